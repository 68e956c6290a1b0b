//! Writes the recordings from a released server, or compares them with the server under test.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Map, Value, json};

use crate::difference::{AllowedChange, compare, judge, unrecorded};

/// Environment variable that enables recording and names the output folder.
const RECORD: &str = "CONCLAVE_RELEASED_RECORD";
/// Environment variable that names the commit of the server being recorded.
const COMMIT: &str = "CONCLAVE_RELEASED_COMMIT";
/// The commit and version of each release, oldest first. The version names its folder.
const RELEASES: &str = include_str!("releases.txt");
/// The recordings of answers. Only the newest release has them. Each has a file, and a list in
/// `changes.toml`.
const ANSWERS: [&str; 9] = [
    "routes",
    "members",
    "commands",
    "names",
    "secured",
    "client-commands",
    "etcd",
    "folder-commands",
    "sources",
];
/// The recordings of stored data, each with the first release that has it. Every later release has
/// it too, except for the last one.
const STORED_DATA: [(&str, &str); 5] = [
    ("directories", "f80cfe8"),
    ("killed", "b4c6f4b"),
    ("healed", "8cc373a5"),
    ("marked", "bd45b54d"),
    ("keep-format", "5822dde3"),
];
const CHANGES: &str = include_str!("changes.toml");
/// Preferred maximum line length in a recording.
const WIDTH: usize = 150;

/// Observed behaviour ("facts"), keyed by request, command or name.
pub(crate) type RecordedFacts = Map<String, Value>;

fn releases() -> impl DoubleEndedIterator<Item = (&'static str, &'static str)> {
    RELEASES.lines().filter_map(|it| it.split_once(' '))
}

fn folder(release: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("released")
        .join(releases().find(|it| it.0 == release).expect("a release").1)
}

/// Returns the release that has every recording, and every request that the tests send.
pub(crate) fn newest() -> &'static str {
    releases().next_back().expect("a release").0
}

/// Returns each release that has a recording of stored data, with its folder. In recording mode,
/// returns only the output folder.
pub(crate) fn folders(recording: &str) -> Vec<(String, PathBuf)> {
    if let Some((folder, commit)) = target() {
        return vec![(commit, folder)];
    }
    let folders: Vec<_> = releases()
        .map(|it| it.0)
        .skip_while(|release| !STORED_DATA.contains(&(recording, release)))
        .map(|release| (release.to_owned(), folder(release)))
        .collect();
    assert!(!folders.is_empty(), "no release has `{recording}`");
    folders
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
    fs::create_dir_all(&folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
    Some((folder, commit))
}

/// Returns a recorded file.
///
/// # Panics
///
/// The file is missing or damaged.
pub(crate) fn read(release: &str, recording: &str) -> Value {
    let path = folder(release).join(format!("{recording}.json"));
    let text = fs::read_to_string(&path);
    let text = text.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Compares answers with the recording of the newest release, or records them.
///
/// # Panics
///
/// A difference is not allowed by `changes.toml`.
pub(crate) fn check(recording: &str, facts: &RecordedFacts) {
    check_each(recording, &[(newest().to_owned(), facts.clone())]);
}

/// As [`check`], with the facts that each release's stored data has given.
pub(crate) fn check_each(recording: &str, each: &[(String, RecordedFacts)]) {
    let mut differences = Vec::new();
    for (release, facts) in each {
        if let Some((folder, commit)) = target() {
            let mut text = String::new();
            write(&json!({"commit": commit, "facts": facts}), 0, &mut text);
            text.push('\n');
            let path = folder.join(format!("{recording}.json"));
            fs::write(&path, text).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
            return;
        }
        let released = read(release, recording);
        let released = released["facts"].as_object().expect("recorded facts");
        differences.extend(compare(release, released, facts));
        if release == newest() {
            differences.extend(unrecorded(release, released, facts));
        }
    }
    let known = Vec::from_iter(ANSWERS.into_iter().chain(STORED_DATA.map(|it| it.0)));
    let wanted = AllowedChange::read(CHANGES, recording, &known)
        .unwrap_or_else(|error| panic!("tests/released/changes.toml: {error}"));
    if let Err(verdict) = judge(recording, &differences, &wanted) {
        panic!("{verdict}");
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
