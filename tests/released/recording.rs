//! Writes the recordings from a released server, or compares them with the server under test.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Map, Value, json};

use crate::difference::{AllowedChange, compare, judge};

/// Environment variable that enables recording and names the output folder.
const RECORD: &str = "CONCLAVE_RELEASED_RECORD";
/// Environment variable that names the commit of the server being recorded.
const COMMIT: &str = "CONCLAVE_RELEASED_COMMIT";
/// The recording names. Each has a file, and a list in `changes.toml`.
const RECORDINGS: [&str; 5] = ["routes", "members", "commands", "names", "directories"];
const CHANGES: &str = include_str!("changes.toml");
/// Preferred maximum line length in a recording.
const WIDTH: usize = 150;

/// Observed behaviour ("facts"), keyed by request, command or name.
pub(crate) type RecordedFacts = Map<String, Value>;

/// Returns the folder of the recordings.
pub(crate) fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("released")
}

/// Returns the output folder and the recorded commit, or `None` in comparison mode.
///
/// # Panics
///
/// The commit of the recorded server is not set.
pub(crate) fn target() -> Option<(PathBuf, String)> {
    let folder = PathBuf::from(env::var_os(RECORD)?);
    let commit = env::var(COMMIT);
    let commit = commit.unwrap_or_else(|_| panic!("{RECORD} needs {COMMIT} as well"));
    Some((folder, commit))
}

/// Returns a recorded file.
///
/// # Panics
///
/// The file is missing or damaged.
pub(crate) fn read(recording: &str) -> Value {
    let path = folder().join(format!("{recording}.json"));
    let text = fs::read_to_string(&path);
    let text = text.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Compares facts with what was recorded, or records them.
///
/// # Panics
///
/// A difference is not allowed by `changes.toml`.
pub(crate) fn check(recording: &str, facts: &RecordedFacts) {
    if let Some((folder, commit)) = target() {
        let file = json!({"commit": commit, "facts": facts});
        let mut text = String::new();
        write(&file, 0, &mut text);
        text.push('\n');
        let path = folder.join(format!("{recording}.json"));
        fs::write(&path, text).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        return;
    }
    let released = read(recording);
    let commit = &released["commit"];
    let released = released["facts"].as_object().expect("recorded facts");
    let wanted = AllowedChange::read(CHANGES, recording, &RECORDINGS)
        .unwrap_or_else(|error| panic!("tests/released/changes.toml: {error}"));
    if let Err(verdict) = judge(recording, &compare(released, facts), &wanted) {
        panic!("compared with commit {commit}: {verdict}");
    }
}

/// Writes JSON with each value on one line where it fits, for readable diffs.
fn write(value: &Value, indent: usize, out: &mut String) {
    let line = value.to_string();
    let (open, close, items): (_, _, Vec<_>) = match value {
        _ if indent > 0 && indent + line.len() <= WIDTH => return out.push_str(&line),
        Value::Object(fields) => {
            let name = |name: &String| format!("{}: ", Value::from(name.as_str()));
            let fields = fields.iter().map(|(key, value)| (name(key), value));
            ('{', '}', fields.collect())
        }
        Value::Array(items) => {
            let items = items.iter().map(|item| (String::new(), item));
            ('[', ']', items.collect())
        }
        _ => return out.push_str(&line),
    };
    out.push(open);
    for (index, (name, item)) in items.iter().enumerate() {
        out.push_str(if index == 0 { "\n" } else { ",\n" });
        out.push_str(&" ".repeat(indent + 2));
        out.push_str(name);
        write(item, indent + 2, out);
    }
    out.push('\n');
    out.push_str(&" ".repeat(indent));
    out.push(close);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recording_is_the_json_that_was_given() {
        let long = "x".repeat(WIDTH);
        let value = json!({"a": {"b": [1, {"c": long}, []], "d": {}}, "e": null});
        let mut text = String::new();
        write(&value, 0, &mut text);
        assert_eq!(serde_json::from_str::<Value>(&text).expect("JSON"), value);
        assert!(text.lines().count() > 5, "{text}");
    }
}
