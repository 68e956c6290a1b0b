//! Finds differences from a recording and checks which of them are allowed.
//!
//! Facts form a tree. Every recorded object field, array element (in any order)
//! and scalar must still be present. Additions do not count as differences.

use std::fmt;

use serde_json::{Map, Value};
use toml::de::{DeTable, DeValue};

use crate::shape::Shape;

/// Names of the fields that hold a JSON shape rather than a literal value.
const SHAPES: [&str; 2] = ["json", "data"];

/// One difference from the released behaviour.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Difference {
    /// The commit of the release.
    pub(crate) release: String,
    /// The request, command or name whose behaviour differs.
    pub(crate) at: String,
    /// The released value and the current value.
    pub(crate) change: String,
}

/// A difference that `changes.toml` allows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AllowedChange {
    release: String,
    at: String,
    change: String,
}

impl AllowedChange {
    /// Reads the entries for one recording out of the text of `changes.toml`.
    ///
    /// # Errors
    ///
    /// An entry is invalid; the error names it.
    pub(crate) fn read(text: &str, recording: &str, known: &[&str]) -> Result<Vec<Self>, String> {
        let file = DeTable::parse(text).map_err(|error| error.to_string())?;
        let mut found = Vec::new();
        for (name, entries) in file.get_ref() {
            let name: &str = name.get_ref();
            if !known.contains(&name) {
                return Err(format!("`{name}` is not a recording; use one of {known:?}"));
            }
            let entries = entries.get_ref().as_array();
            let entries = entries.ok_or_else(|| format!("an entry begins with [[{name}]]"))?;
            for entry in entries.iter() {
                let wanted = Self::of(entry.get_ref());
                let wanted =
                    wanted.map_err(|gone| format!("an entry of `{name}` has no `{gone}`"))?;
                found.extend((name == recording).then_some(wanted));
            }
        }
        Ok(found)
    }

    /// Parses one entry. The error names what is missing.
    fn of(entry: &DeValue<'_>) -> Result<Self, &'static str> {
        let field = |name: &'static str| {
            let text = entry.get(name).and_then(|text| text.get_ref().as_str());
            let text = text.filter(|text| !text.is_empty());
            text.map(str::to_owned).ok_or(name)
        };
        field("reason")?;
        Ok(Self {
            at: field("at")?,
            change: field("change")?,
            release: field("release")?,
        })
    }

    fn matches(&self, difference: &Difference) -> bool {
        let fits = |pattern: &str, text: &str| match pattern.strip_suffix('*') {
            Some(start) => text.starts_with(start),
            None => text == pattern,
        };
        fits(&self.release, &difference.release)
            && fits(&self.at, &difference.at)
            && fits(&self.change, &difference.change)
    }
}

/// Compares a release's recorded facts with current facts, name by name.
pub(crate) fn compare(
    release: &str,
    released: &Map<String, Value>,
    now: &Map<String, Value>,
) -> Vec<Difference> {
    let mut found = Vec::new();
    for (at, released) in released {
        let mut report = |path: &str, was: &str, is: &str| {
            found.push(Difference {
                release: release.to_owned(),
                at: at.clone(),
                change: format!("{path}: {was} became {is}"),
            });
        };
        match now.get(at) {
            Some(now) => compare_facts(released, now, "", &mut report),
            None => report("all", "recorded", "not asked for"),
        }
    }
    found
}

/// Reports the current facts that a release has no recording of. They would go unchecked.
pub(crate) fn unrecorded(
    release: &str,
    released: &Map<String, Value>,
    now: &Map<String, Value>,
) -> Vec<Difference> {
    let names = now.keys().filter(|at| !released.contains_key(*at));
    let differences = names.map(|at| Difference {
        release: release.to_owned(),
        at: at.clone(),
        change: "all: not recorded became asked for".to_owned(),
    });
    differences.collect()
}

fn compare_facts(
    released: &Value,
    now: &Value,
    path: &str,
    report: &mut impl FnMut(&str, &str, &str),
) {
    match (released, now) {
        (Value::Object(released), Value::Object(now)) => {
            for (name, released) in released {
                let path = match path {
                    "" => name.clone(),
                    path => format!("{path}.{name}"),
                };
                match now.get(name) {
                    None => report(&path, &short(released), "nothing"),
                    Some(now) if SHAPES.contains(&name.as_str()) => {
                        let now = Shape::from_json(now);
                        Shape::from_json(released).compare(&now, &path, report);
                    }
                    Some(now) => compare_facts(released, now, &path, report),
                }
            }
        }
        (Value::Array(released), Value::Array(now)) => {
            for gone in released.iter().filter(|one| !now.contains(one)) {
                report(path, &short(gone), "nothing");
            }
        }
        (released, now) if released == now => {}
        (released, now) => report(path, &short(released), &short(now)),
    }
}

/// Returns a short description of a fact.
fn short(fact: &Value) -> String {
    match fact {
        Value::String(text) => text.clone(),
        Value::Object(_) => "what it was".to_owned(),
        other => other.to_string(),
    }
}

/// Checks the differences against those allowed by `changes.toml`.
///
/// # Errors
///
/// A difference is not allowed, or an entry matches nothing.
pub(crate) fn judge(
    recording: &str,
    differences: &[Difference],
    wanted: &[AllowedChange],
) -> Result<(), DiffReport> {
    let is_wanted = |difference: &&Difference| wanted.iter().any(|it| it.matches(difference));
    let is_stale = |wanted: &&AllowedChange| !differences.iter().any(|it| wanted.matches(it));
    let verdict = DiffReport {
        recording: recording.to_owned(),
        unwanted: differences
            .iter()
            .filter(|it| !is_wanted(it))
            .cloned()
            .collect(),
        stale: wanted.iter().filter(is_stale).cloned().collect(),
    };
    match verdict.unwanted.is_empty() && verdict.stale.is_empty() {
        true => Ok(()),
        false => Err(verdict),
    }
}

/// Why a comparison failed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct DiffReport {
    recording: String,
    unwanted: Vec<Difference>,
    stale: Vec<AllowedChange>,
}

impl fmt::Display for DiffReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            recording,
            unwanted,
            stale,
        } = self;
        if !unwanted.is_empty() {
            writeln!(
                f,
                "{} differences from the release would affect users. Restore the behaviour, or \
                 add the entry to tests/released/changes.toml with the reason.",
                unwanted.len()
            )?;
        }
        for Difference {
            release,
            at,
            change,
        } in unwanted
        {
            let (at, change) = (Value::from(at.as_str()), Value::from(change.as_str()));
            writeln!(
                f,
                "\n[[{recording}]]\nrelease = \"{release}\"\nat = {at}\nchange = {change}\nreason = \"\""
            )?;
        }
        for AllowedChange { at, change, .. } in stale {
            writeln!(
                f,
                "\ntests/released/changes.toml: there is no such difference any more; remove it from \
                 `{recording}`: at `{at}`, change `{change}`"
            )?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const KNOWN: [&str; 2] = ["routes", "names"];

    fn facts(value: Value) -> Map<String, Value> {
        match value {
            Value::Object(facts) => facts,
            other => panic!("{other}"),
        }
    }

    fn released() -> Map<String, Value> {
        facts(json!({
            "GET /a": {
                "status": 200,
                "allow": ["GET", "HEAD"],
                "json": {"count": "integer", "names": ["string"]},
            },
            "conclave": {"flags": {"--id": "value"}, "exit code": 0},
        }))
    }

    /// Returns the differences after changing the value at a JSON pointer.
    fn after(pointer: &str, value: Option<Value>) -> Vec<String> {
        let mut now = Value::Object(released());
        let (parent, name) = pointer.rsplit_once('/').expect("a pointer");
        let parent = now.pointer_mut(parent).expect("a place");
        let fields = parent.as_object_mut().expect("an object");
        match value {
            Some(value) => drop(fields.insert(name.to_owned(), value)),
            None => drop(fields.remove(name)),
        }
        let now = facts(now);
        let mut found = compare("old", &released(), &now);
        found.extend(unrecorded("old", &released(), &now));
        let lines = found
            .into_iter()
            .map(|it| format!("{} {}", it.at, it.change));
        lines.collect()
    }

    #[test]
    fn each_kind_of_difference_is_told_with_what_was_and_what_is() {
        let answer = "/GET ~1a";
        for (pointer, value, wanted) in [
            ("status", Some(json!(404)), "GET /a status: 200 became 404"),
            (
                "allow",
                Some(json!(["GET"])),
                "GET /a allow: HEAD became nothing",
            ),
            (
                "json",
                Some(json!({"names": ["string"]})),
                "GET /a json.count: integer became nothing",
            ),
            (
                "json",
                Some(json!({"count": "string", "names": ["string"]})),
                "GET /a json.count: integer became string",
            ),
            ("json", None, "GET /a json: what it was became nothing"),
        ] {
            assert_eq!(after(&format!("{answer}/{pointer}"), value), [wanted]);
        }
        let flag = after("/conclave/flags/--id", None);
        assert_eq!(flag, ["conclave flags.--id: value became nothing"]);
        let code = after("/conclave/exit code", Some(json!(64)));
        assert_eq!(code, ["conclave exit code: 0 became 64"]);
        let command = after("/conclave", None);
        assert_eq!(command, ["conclave all: recorded became not asked for"]);
        let unknown = after("/conclave new", Some(json!({})));
        assert_eq!(unknown, ["conclave new all: not recorded became asked for"]);
    }

    #[test]
    fn what_is_new_is_no_difference() {
        for (pointer, value) in [
            ("/GET ~1a/allow", json!(["HEAD", "PUT", "GET"])),
            ("/GET ~1a/etag", json!("\"N\"")),
            (
                "/GET ~1a/json",
                json!({"count": "integer", "names": [], "more": "string"}),
            ),
            ("/conclave/flags/--new", json!("value")),
        ] {
            assert_eq!(after(pointer, Some(value)), [""; 0], "{pointer}");
        }
    }

    #[test]
    fn a_wanted_change_passes_and_a_stale_one_fails() {
        let text = r#"
            [[routes]]
            release = "old"
            at = "GET /a*"
            change = "status: 200 became 404"
            reason = "a test"
        "#;
        let wanted = AllowedChange::read(text, "routes", &KNOWN).expect("a good file");
        let difference = |at: &str, change: &str| Difference {
            release: "old".to_owned(),
            at: at.to_owned(),
            change: change.to_owned(),
        };
        let found = [difference("GET /a?b", "status: 200 became 404")];
        assert_eq!(judge("routes", &found, &wanted), Ok(()));

        let unwanted = judge("routes", &found, &[]).expect_err("a difference");
        let message = unwanted.to_string();
        for part in ["[[routes]]", r#"at = "GET /a?b""#, "200 became 404"] {
            assert!(message.contains(part), "{message}");
        }
        let stale = judge("routes", &[], &wanted).expect_err("a stale entry");
        assert!(stale.to_string().contains("no such difference"), "{stale}");
        let other = [difference("GET /a", "status: 200 became 500")];
        let both = judge("routes", &other, &wanted).expect_err("both");
        assert_eq!((both.unwanted.len(), both.stale.len()), (1, 1));
        let later = [Difference {
            release: "new".to_owned(),
            ..found[0].clone()
        }];
        judge("routes", &later, &wanted).expect_err("the entry is for another release");
        let names = AllowedChange::read(text, "names", &KNOWN);
        assert_eq!(names, Ok(Vec::new()), "each recording has its own entries");
    }

    #[test]
    fn an_entry_without_a_reason_or_of_no_recording_is_refused() {
        for (text, named) in [
            ("[[routes]]\nat = \"a\"\nchange = \"b\"", "reason"),
            (
                "[[routes]]\nat = \"a\"\nchange = \"b\"\nreason = \"\"",
                "reason",
            ),
            ("[[routes]]\nreason = \"a\"\nchange = \"b\"", "`at`"),
            ("[[rutes]]\nreason = \"a\"", "rutes"),
            ("[routes]\nreason = \"a\"", "[[routes]]"),
            ("[[routes]", "expected"),
        ] {
            let error = AllowedChange::read(text, "routes", &KNOWN).expect_err(text);
            assert!(error.contains(named), "{text}: {error}");
        }
    }
}
