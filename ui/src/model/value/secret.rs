//! Describes values without their secrets, which [`conclave_shared::secrets`] finds.
//!
//! Of a Kubernetes object that is secret as a whole, everything is hidden that is not known to be
//! harmless. That includes all annotations, because `kubectl apply` copies the data into them.

use std::collections::BTreeSet;

pub use conclave_shared::secrets::is_secret;
use conclave_shared::secrets::{HIDDEN, HIDDEN_NEW, masked_texts};

use super::{json, kubernetes, record::beginning};

/// Bytes of a masked value that are shown.
const SHOWN_BYTES: usize = 256 << 10;

/// Describes a value without its secrets; `None` if it has none.
#[must_use]
pub fn masked(key: &str, value: &[u8]) -> Option<String> {
    is_secret(key, value).then(|| shortened(&masked_pair(Some(key), &[], value)[1]))
}

/// Describes a value as if all of it were secret.
#[must_use]
pub fn hidden(value: &[u8]) -> String {
    shortened(&SecretMask::default().apply(value))
}

pub(in crate::model) fn shortened(text: &str) -> String {
    let note = if text.len() > SHOWN_BYTES {
        "\n… Showing only the beginning."
    } else {
        ""
    };
    [beginning(text, SHOWN_BYTES), note].concat()
}

/// Describes two versions of `key` without their secrets. The lines of changed secrets differ.
/// Without a key, both are secret as a whole.
pub(in crate::model) fn masked_pair(key: Option<&str>, old: &[u8], new: &[u8]) -> [String; 2] {
    let parts = key.and_then(|key| masked_parts(key, old, new));
    parts.unwrap_or_else(|| {
        let mut mask = SecretMask::default();
        let before = mask.apply(old);
        mask.is_comparing = !old.is_empty();
        [before, mask.apply(new)]
    })
}

/// Returns false if two versions of `key` must be hidden as a whole.
pub(in crate::model) fn is_partly_shown(key: &str, old: &[u8], new: &[u8]) -> bool {
    masked_parts(key, old, new).is_some()
}

fn masked_parts(key: &str, old: &[u8], new: &[u8]) -> Option<[String; 2]> {
    let [old, new] = [old, new].map(|it| kubernetes_lines(it).map_or(it.to_vec(), Vec::from));
    masked_texts([(key, &old), (key, &new)])
}

/// Formats an object in JSON, which Kubernetes stores as one long line.
fn kubernetes_lines(value: &[u8]) -> Option<String> {
    kubernetes::title(value)?;
    json::format(str::from_utf8(value).ok()?).ok()
}

/// Replaces a whole value, or the fields of a Kubernetes object, with placeholders.
#[derive(Debug, Default)]
pub struct SecretMask {
    /// The hidden names and values of the first version.
    earlier: BTreeSet<String>,
    is_comparing: bool,
}

impl SecretMask {
    pub(super) fn hide(&mut self, name: &str, value: &[u8]) -> &'static str {
        let entry = format!("{name}\0{}", value.escape_ascii());
        if !self.is_comparing {
            self.earlier.insert(entry);
        } else if !self.earlier.contains(&entry) {
            return HIDDEN_NEW;
        }
        HIDDEN
    }

    fn apply(&mut self, value: &[u8]) -> String {
        if value.is_empty() {
            return String::new();
        }
        kubernetes::fields(value, Some(self))
            .or_else(|| self.apply_to_json(value))
            .unwrap_or_else(|| self.hide("", value).to_owned())
    }

    fn apply_to_json(&mut self, value: &[u8]) -> Option<String> {
        let text = kubernetes_lines(value)?;
        let (mut out, mut copied) = (String::new(), 0);
        let mut replace = |path: &[&str], start: usize, token: &str| match path {
            ["apiVersion" | "kind" | "type" | "immutable"] => {}
            ["metadata", name, ..] if kubernetes::is_public_metadata(name) => {}
            _ => {
                out += &text[copied..start];
                out += self.hide(path.last().unwrap_or(&""), token.as_bytes());
                copied = start + token.len();
            }
        };
        json::scalars(&text, &mut replace).ok()?;
        Some(out + &text[copied..])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::value::kubernetes::tests::{entry, field, object};

    fn forms(password: &str) -> [Vec<u8>; 2] {
        let metadata = field(
            1,
            &[field(1, b"db"), entry(12, "applied", password)].concat(),
        );
        let unknown = field(9, password.as_bytes());
        let fields = [
            metadata,
            entry(2, "password", password),
            entry(2, "user", "hunter"),
            unknown,
        ];
        let json = r#"{"apiVersion":"v1","data":{"password":"X","type":"X","user":"hunter"},
            "kind":"Secret","metadata":{"annotations":{"name":"X"},"name":"db"},"other":["X"]}"#;
        [
            object("Secret", &fields),
            json.replace('X', password).into(),
        ]
    }

    #[test]
    fn a_diff_names_the_changed_entry_and_shows_no_data() {
        for (old, new) in forms("hunter2").iter().zip(forms("hunter3")) {
            let [old, new] = masked_pair(Some("copy"), old, &new).map(|it| it.replace('"', ""));
            assert!(!old.contains("hunter") && !new.contains("hunter"), "{new}");
            for line in [
                "name: db",
                "password: (hidden, new value)",
                "user: (hidden)",
            ] {
                assert!(new.contains(line), "{new}");
            }
        }
    }

    #[test]
    fn a_truncated_secret_shows_no_data() {
        for value in forms("hunter2") {
            for end in 0..value.len() {
                let shown = masked("/registry/secrets/a/db", &value[..end]).unwrap();
                assert!(!shown.contains("hunt"), "{shown}");
            }
        }
    }

    #[test]
    fn a_secret_is_known_by_its_kind_under_any_key() {
        assert!(forms("a").iter().all(|it| is_secret("copy", it)));
        assert_eq!(
            masked("copy", b"kind: Secret\ndata: {a: b}").unwrap(),
            "(hidden)"
        );
        assert_eq!(masked("copy", b"kind: SecretStore\nname: Secret"), None);
    }

    #[test]
    fn a_file_hides_only_its_secret_unless_all_values_are_hidden() {
        let [old, new] = ["POOL=1\nDB_PASS=a", "POOL=2\nDB_PASS=b"].map(str::as_bytes);
        assert_eq!(masked("app.env", old).unwrap(), "POOL=1\nDB_PASS=(hidden)");
        assert_eq!(
            masked_pair(Some("app.env"), old, new)[1],
            "POOL=2\nDB_PASS=(hidden, new value)"
        );
        assert_eq!(masked_pair(None, old, new), [HIDDEN, HIDDEN_NEW]);
        assert_eq!([hidden(b"POOL=1"), hidden(b"")], [HIDDEN, ""]);
    }
}
