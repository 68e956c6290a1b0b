//! The format of a source file. Only its name decides, because the same text can have different keys
//! and values as INI, TOML, YAML or `.env`. JSON needs no name: it has one meaning.

use std::path::Path;

use clap::ValueEnum;
use conclave_shared::plan::JsonSlice;
use conclave_shared::plan::source::JsonFormat;

/// Endings that state a format wherever they stand, as in `.env.prod` or `app.ini.example`.
const INNER_ENDINGS: [&str; 3] = ["env", "properties", "ini"];
const UNKNOWN: &str = "only JSON and exports are recognised without a file ending such as .yaml, .toml, .ini, .properties or .env; name the format with --format";

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum SourceFormat {
    #[value(alias = "jsonc")]
    Json,
    #[value(alias = "yml")]
    Yaml,
    Toml,
    Ini,
    Properties,
    Env,
    // Any of the following three.
    Export,
    Conclave,
    Etcd,
    Consul,
}

/// How a file is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reading {
    As(SourceFormat),
    JsonOrExport,
}

impl Reading {
    /// Returns `None` if the name states no format, as with `app.conf` or a pipe.
    pub(super) fn of_name(path: &Path) -> Option<Self> {
        let name = path.file_name()?.to_string_lossy().to_lowercase();
        let mut endings = name.split('.').skip(1).collect::<Vec<_>>();
        Self::of_ending(endings.pop()?).or_else(|| {
            let inner = endings.into_iter().rfind(|it| INNER_ENDINGS.contains(it));
            Self::of_ending(inner?)
        })
    }

    fn of_ending(ending: &str) -> Option<Self> {
        Some(Self::As(match ending {
            "json" | "jsonc" => return Some(Self::JsonOrExport),
            "jsonl" | "ndjson" => SourceFormat::Export,
            "toml" => SourceFormat::Toml,
            "yaml" | "yml" => SourceFormat::Yaml,
            "ini" | "cnf" => SourceFormat::Ini,
            "properties" => SourceFormat::Properties,
            "env" => SourceFormat::Env,
            _ => return None,
        }))
    }

    /// Accepts a text that starts like a JSON object, or like a list of objects.
    pub(super) fn of_unnamed(text: &str) -> Result<Self, String> {
        let text = text.trim_start();
        let is_object = ["{", "//", "/*"].iter().any(|it| text.starts_with(it));
        let is_list = text
            .strip_prefix('[')
            .is_some_and(|rest| rest.trim_start().starts_with(['{', ']']));
        if is_object || is_list {
            Ok(Self::JsonOrExport)
        } else {
            Err(UNKNOWN.to_owned())
        }
    }
}

impl SourceFormat {
    /// Tells an export from a nested object.
    pub(super) fn of_json(text: &str) -> Result<Self, String> {
        if text.trim_start().starts_with('[') {
            return Ok(Self::Export);
        }
        let mut documents = JsonSlice::documents(text);
        let Some(Ok(first)) = documents.next() else {
            // The reader reports the error.
            return Ok(Self::Json);
        };
        match JsonFormat::of(first, documents.next().is_some()) {
            JsonFormat::Nested => Ok(Self::Json),
            JsonFormat::Export => Ok(Self::Export),
            JsonFormat::EtcdListing => Ok(Self::Etcd),
            JsonFormat::Ambiguous => Err("this may be an export of one key, or an object with the names `key` and `value`; add --format export or --format json".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_ending_that_states_a_format_decides() {
        for (name, format) in [
            ("dir.yaml/APP.TOML", Some(SourceFormat::Toml)),
            (".env", Some(SourceFormat::Env)),
            (".env.prod", Some(SourceFormat::Env)),
            (".env.yml", Some(SourceFormat::Yaml)),
            ("prod.env.ini", Some(SourceFormat::Ini)),
            ("app.ini.example", Some(SourceFormat::Ini)),
            ("my.cnf", Some(SourceFormat::Ini)),
            ("app.conf", None),
            ("app.cfg", None),
            ("env", None),
            ("-", None),
        ] {
            let reading = Reading::of_name(Path::new(name));
            assert_eq!(reading, format.map(Reading::As), "{name}");
        }
    }
}
