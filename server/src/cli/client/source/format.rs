//! Recognises the format of a source file: by its name, or else by how it starts.

use std::path::Path;

use clap::ValueEnum;
use conclave_shared::plan::JsonSlice;
use conclave_shared::plan::source::JsonFormat;

use super::ini_overlap::{self, ENV, INI, NamedReader, TOML};

/// Endings that say more than any other part of a file's name.
const ENDINGS: [&str; 9] = [
    "json",
    "jsonc",
    "jsonl",
    "ndjson",
    "toml",
    "yaml",
    "yml",
    "properties",
    "env",
];
/// Endings that count anywhere in a name, as in `.env.prod` or `app.ini.example`.
const INNER_ENDINGS: [&str; 3] = ["env", "properties", "ini"];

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

/// Returns the part of a file's name that states its format, in lower case.
pub(super) fn ending(path: &Path) -> String {
    let name = path
        .file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .to_lowercase();
    let last = name.rsplit_once('.').unwrap_or_default().1;
    let inner = INNER_ENDINGS
        .into_iter()
        .find(|it| name.split('.').skip(1).any(|part| part == *it));
    match inner {
        Some("env") if last == "ini" => "env.ini",
        Some(inner) if !ENDINGS.contains(&last) => inner,
        _ => last,
    }
    .to_owned()
}

/// How a file is read.
pub(super) enum Reading {
    Named(SourceFormat),
    Guessed(SourceFormat),
    Either([NamedReader; 2]),
    JsonOrExport,
}

impl Reading {
    pub(super) fn recognise(ending: &str, text: &str) -> Result<Self, String> {
        Ok(match ending {
            "json" | "jsonc" => Self::JsonOrExport,
            "jsonl" | "ndjson" => Self::Named(SourceFormat::Export),
            "toml" => Self::Named(SourceFormat::Toml),
            "yaml" | "yml" => Self::Named(SourceFormat::Yaml),
            "properties" => Self::Named(SourceFormat::Properties),
            "env" => Self::Named(SourceFormat::Env),
            "env.ini" => Self::Either([ENV, INI]),
            "ini" | "cnf" | "cfg" => Self::of_ini_name(ending, text),
            _ => match SourceFormat::of_first_line(text)? {
                SourceFormat::Json => Self::JsonOrExport,
                format => Self::Guessed(format),
            },
        })
    }

    fn of_ini_name(ending: &str, text: &str) -> Self {
        // Programs use `.cfg` for any format.
        let is_vague = ending == "cfg";
        let other = match SourceFormat::of_first_line(text) {
            Ok(SourceFormat::Json) => return Self::JsonOrExport,
            Ok(SourceFormat::Yaml) if is_vague => return Self::Guessed(SourceFormat::Yaml),
            Ok(SourceFormat::Toml) => TOML,
            Ok(SourceFormat::Env) => ENV,
            _ => return Self::Named(SourceFormat::Ini),
        };
        if is_vague || ini_overlap::has_other_syntax(text) {
            Self::Either([other, INI])
        } else {
            Self::Either([INI, other])
        }
    }
}

impl SourceFormat {
    fn of_first_line(text: &str) -> Result<Self, String> {
        let mut lines = (1..)
            .zip(text.lines().map(str::trim))
            .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
        let Some((number, line)) = lines.next() else {
            return Ok(Self::Env);
        };
        let is_json_list = line
            .strip_prefix('[')
            .is_some_and(|rest| matches!(rest.trim_start().chars().next(), None | Some('{' | ']')));
        let (name, rest) = line.split_at(line.find(['=', ':']).unwrap_or(line.len()));
        let is_spaced = name.ends_with([' ', '\t']) && !name.starts_with("export ");
        let starts_with_any = |starts: &[&str]| starts.iter().any(|it| line.starts_with(it));
        if starts_with_any(&["{", "//", "/*"]) || is_json_list {
            Ok(Self::Json)
        } else if line.starts_with(';')
            || (line.starts_with('[') && ini_overlap::has_mostly_bare_text(text))
        {
            Ok(Self::Ini)
        } else if line.starts_with('[') || (rest.starts_with('=') && is_spaced) {
            Ok(Self::Toml)
        } else if rest.starts_with('=') {
            Ok(Self::Env)
        } else if starts_with_any(&["---", "%YAML", "- "]) || rest == ":" || rest.starts_with(": ")
        {
            // A failed download leaves a line such as `404: Not Found`, which must not prune a folder.
            lines.next().map(|_| Self::Yaml).ok_or_else(|| format!("line {number}: this single line may be YAML or an error message; add --format yaml if it is YAML"))
        } else {
            Err(format!(
                "line {number}: the format is not recognised; add --format"
            ))
        }
    }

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
