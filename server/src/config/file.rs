//! The configuration file: TOML with one key for each flag, or the JSON file of `YzmaDB`.

use std::any::TypeId;
use std::fmt;
use std::path::Path;

use clap::{Arg, ArgAction};
use conclave_shared::text::decode;
use toml::de::{DeTable, DeValue};

use super::{BackupRetention, yzma};

/// Maximum edit distance for suggesting a key.
const MAX_EDIT_DISTANCE: usize = 2;
/// Maximum size of a configuration file.
const FILE_BYTES: u64 = 1 << 20;

/// Where a value is written: `conclave.toml:3`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FileLine {
    file: String,
    line: usize,
}

impl FileLine {
    pub(super) fn new(file: &str, line: usize) -> Self {
        Self {
            file: file.to_owned(),
            line,
        }
    }
}

impl fmt::Display for FileLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file, self.line)
    }
}

/// The type of a setting's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SettingType {
    Text,
    Number,
    NumberOrAll,
    Size,
    Duration,
    Switch,
    List,
}

impl SettingType {
    pub(super) fn of(flag: &Arg) -> Self {
        let value = flag.get_value_parser().type_id();
        let is = |types: &[TypeId]| types.iter().any(|one| value == *one);
        if matches!(flag.get_action(), ArgAction::Append) {
            Self::List
        } else if is(&[TypeId::of::<bool>()]) {
            Self::Switch
        } else if is(&[TypeId::of::<std::time::Duration>()]) {
            Self::Duration
        } else if is(&[TypeId::of::<BackupRetention>()]) {
            Self::NumberOrAll
        } else if flag
            .get_value_names()
            .is_some_and(|names| names == ["BYTES"])
        {
            Self::Size
        } else if is(&[
            TypeId::of::<u64>(),
            TypeId::of::<u32>(),
            TypeId::of::<u16>(),
            TypeId::of::<u8>(),
            TypeId::of::<usize>(),
        ]) {
            Self::Number
        } else {
            Self::Text
        }
    }

    const fn expected(self) -> &'static str {
        match self {
            Self::Text => "a string in quotes",
            Self::Number => "a whole number",
            Self::NumberOrAll => "a whole number or \"all\"",
            Self::Size => "a whole number or a size such as \"64MiB\"",
            Self::Duration => "a duration in quotes, such as \"30s\"",
            Self::Switch => "true or false",
            Self::List => "a list of strings",
        }
    }
}

/// One key of the file, with its values in command-line form.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Setting {
    pub(super) key: String,
    pub(super) location: FileLine,
    pub(super) values: Vec<String>,
}

/// Reads a file whose keys are the names of `flags`.
///
/// # Errors
///
/// The file is unreadable, is not valid TOML, or has an unknown key or a value of the wrong type.
/// The message names the file, line and key.
pub(super) fn read(path: &Path, flags: &[&Arg]) -> Result<Vec<Setting>, String> {
    let shown = path.display();
    let cannot = |error: std::io::Error| format!("cannot read `{shown}`: {error}");
    let bytes = std::fs::metadata(path).map_err(cannot)?.len();
    if bytes > FILE_BYTES {
        return Err(format!(
            "`{shown}` is too large for a configuration file: {bytes} bytes"
        ));
    }
    let bytes = std::fs::read(path).map_err(cannot)?;
    let text = decode(&bytes).map_err(|error| format!("cannot read `{shown}`: {error}"))?;
    match yzma::is_it(&text) {
        true => yzma::parse(&shown.to_string(), &text),
        false => parse(&shown.to_string(), &text, flags),
    }
}

fn parse(file: &str, text: &str, flags: &[&Arg]) -> Result<Vec<Setting>, String> {
    let location = |at: usize| FileLine {
        file: file.to_owned(),
        line: 1 + text.bytes().take(at).filter(|byte| *byte == b'\n').count(),
    };
    let table = DeTable::parse(text).map_err(|error| {
        let at = error.span().map_or(0, |span| span.start);
        format!("{}: {}", location(at), error.message())
    })?;
    let mut entries: Vec<_> = table.get_ref().iter().collect();
    entries.sort_by_key(|(key, _)| key.span().start);
    let mut settings = Vec::new();
    for (key, value) in entries {
        let (name, location) = (key.get_ref().as_ref(), location(key.span().start));
        let flag = flags.iter().find(|flag| flag.get_long() == Some(name));
        let flag = flag.ok_or_else(|| format!("{location}: {}", unknown(name, flags)))?;
        let kind = SettingType::of(flag);
        let values = values(kind, value.get_ref()).ok_or_else(|| {
            let (expected, found) = (kind.expected(), value.get_ref().type_str());
            format!("{location}: `{name}` must be {expected}, found {found}")
        })?;
        settings.push(Setting {
            key: name.to_owned(),
            location,
            values,
        });
    }
    Ok(settings)
}

fn values(kind: SettingType, value: &DeValue<'_>) -> Option<Vec<String>> {
    let text = |value: &DeValue<'_>| value.as_str().map(str::to_owned);
    match kind {
        SettingType::Text | SettingType::Duration => Some(vec![text(value)?]),
        SettingType::Size | SettingType::NumberOrAll => {
            values(SettingType::Text, value).or_else(|| values(SettingType::Number, value))
        }
        SettingType::Switch => Some(vec![value.as_bool()?.to_string()]),
        SettingType::Number => {
            let number = value.as_integer()?;
            let number = u64::from_str_radix(number.as_str(), number.radix()).ok()?;
            Some(vec![number.to_string()])
        }
        SettingType::List => {
            let items = value.as_array()?.iter();
            items.map(|item| text(item.get_ref())).collect()
        }
    }
}

fn unknown(name: &str, flags: &[&Arg]) -> String {
    let names = flags.iter().filter_map(|flag| flag.get_long());
    let near = names
        .map(|known| (distance(name, known), known))
        .filter(|(distance, known)| *distance <= MAX_EDIT_DISTANCE && *distance < known.len())
        .min();
    match near {
        Some((_, known)) => format!("unknown key `{name}`: did you mean `{known}`?"),
        None => {
            format!("unknown key `{name}`: keys are the flags of conclave --help without dashes")
        }
    }
}

/// Returns the edit distance, treating `_` as `-`.
fn distance(from: &str, to: &str) -> usize {
    strsim::levenshtein(&from.replace('_', "-"), to)
}

#[cfg(test)]
mod tests {
    use clap::builder::ValueParser;

    use super::*;

    fn flags() -> [Arg; 4] {
        [
            Arg::new("haddr").long("haddr"),
            Arg::new("inmem")
                .long("inmem")
                .value_parser(ValueParser::bool()),
            Arg::new("keep")
                .long("snapshot-log-keep")
                .value_parser(clap::value_parser!(u64)),
            Arg::new("join").long("join").action(ArgAction::Append),
        ]
    }

    fn read(text: &str) -> Result<Vec<(String, usize, Vec<String>)>, String> {
        let flags = flags();
        let flags: Vec<&Arg> = flags.iter().collect();
        let settings = parse("f.toml", text, &flags)?;
        Ok(settings
            .into_iter()
            .map(|one| (one.key, one.location.line, one.values))
            .collect())
    }

    #[test]
    fn every_type_is_read_with_its_line() {
        let text = "# a comment\nhaddr = \"a:1\"\n\njoin = [\n  \"b:1\", # with\n  \"c:2\"]\n\
                    inmem = true\nsnapshot-log-keep = 1_000\n";
        let text = text.replace("b:1\",", "b:1\",\n");
        let found = read(&text).unwrap();
        let entry = |key: &str, line, values: &[&str]| {
            let values = values.iter().map(|value| (*value).to_owned()).collect();
            (key.to_owned(), line, values)
        };
        assert_eq!(
            found,
            [
                entry("haddr", 2, &["a:1"]),
                entry("join", 4, &["b:1", "c:2"]),
                entry("inmem", 8, &["true"]),
                entry("snapshot-log-keep", 9, &["1000"]),
            ]
        );
    }

    #[test]
    fn what_is_wrong_is_named_with_file_line_and_key() {
        for (text, expected) in [
            (
                "haddr = 1",
                "f.toml:1: `haddr` must be a string in quotes, found integer",
            ),
            (
                "\n\ninmem = \"yes\"",
                "f.toml:3: `inmem` must be true or false",
            ),
            (
                "join = \"a:1\"",
                "f.toml:1: `join` must be a list of strings",
            ),
            ("join = [1]", "f.toml:1: `join` must be a list of strings"),
            (
                "snapshot-log-keep = -1",
                "f.toml:1: `snapshot-log-keep` must be a whole number",
            ),
            (
                "snapshot-log-keep = 1.5",
                "f.toml:1: `snapshot-log-keep` must be a whole number",
            ),
            (
                "inmem = true\nhadr = \"\"",
                "f.toml:2: unknown key `hadr`: did you mean `haddr`?",
            ),
            ("snapshot_log_keep = 1", "did you mean `snapshot-log-keep`?"),
            (
                "[cluster]\nname = 1",
                "f.toml:1: unknown key `cluster`: keys are",
            ),
            (
                "haddr.port = 1",
                "f.toml:1: `haddr` must be a string in quotes, found table",
            ),
            (
                "haddr = \"a:1\"\nhaddr = \"b:1\"",
                "f.toml:2: duplicate key",
            ),
            ("haddr = ", "f.toml:1: "),
        ] {
            let error = read(text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
