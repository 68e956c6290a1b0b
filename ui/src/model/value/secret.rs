//! Recognises values that have passwords or private keys, and describes them without their data.
//!
//! In a JSON or YAML mapping, `masking` finds the parts to hide. Of any other secret value,
//! everything is hidden that is not known to be harmless. That includes all annotations of a
//! Kubernetes object, because `kubectl apply` and other tools copy the data into them.

use std::{collections::BTreeSet, sync::Arc};

use super::{
    diff::{self, DiffOp},
    editing::{Draft, EditState},
    json, kubernetes,
    masking::{MaskedText, has_secret_data},
    record::{KeyRecord, beginning},
    secret_signs::{has_password_in_url, has_secret_field, is_named_like_secret},
};

/// Bytes of a masked value that are shown.
const SHOWN_BYTES: usize = 256 << 10;

/// Returns true for a value that is a secret, or has one in it.
#[must_use]
pub fn is_secret(key: &str, value: &[u8]) -> bool {
    let text = String::from_utf8_lossy(value);
    is_all_secret(key, value)
        || has_password_in_url(&text)
        || has_secret_field(&text)
        || has_secret_data(&text)
}

/// Returns true for what is secret as a whole: by its name, by a private key in its text, or by its
/// kind in protobuf, JSON or YAML. The kind may be at any depth, as in a list or a quoted manifest.
fn is_all_secret(key: &str, value: &[u8]) -> bool {
    let text = String::from_utf8_lossy(value);
    let is_filler = |it: char| it.is_ascii_whitespace() || matches!(it, '"' | '\'' | '\\' | ':');
    let names_secret = |rest: &str| {
        let mut words = rest
            .trim_start_matches(is_filler)
            .split(|it: char| !it.is_ascii_alphabetic());
        matches!(words.next(), Some("Secret" | "SecretList"))
    };
    is_named_like_secret(key)
        || (value.starts_with(kubernetes::MAGIC) && text.contains("\x12\x06Secret"))
        || text.split("kind").skip(1).any(names_secret)
        || text.contains("PRIVATE KEY-----")
        || text.contains("PRIVATE KEY BLOCK-----")
}

/// Describes a value without its secrets; `None` if it has none.
#[must_use]
pub fn masked(key: &str, value: &[u8]) -> Option<String> {
    is_secret(key, value).then(|| {
        let [_, text] = masked_pair(Some(key), &[], value);
        shortened(&text)
    })
}

/// Returns the values that decide whether an editor has a secret. Typed text does not count, so
/// that the field never disappears while the user types.
#[must_use]
pub fn edited_records(state: &EditState) -> [Option<Arc<KeyRecord>>; 3] {
    let file = match &state.draft {
        Some(Draft::File { content, .. }) => Some(content),
        _ => None,
    };
    let theirs = state.compared.as_ref().and_then(|it| it.theirs.as_ref());
    [file, state.opened(), theirs].map(Option::<&Arc<KeyRecord>>::cloned)
}

/// As [`masked`], for what an editor shows: the draft or else the opened value, and in a conflict
/// the changes of both sides.
#[must_use]
pub fn masked_edit(key: &str, state: &EditState) -> Option<String> {
    let records = edited_records(state);
    records
        .iter()
        .flatten()
        .find(|it| is_secret(key, &it.bytes))?;
    let [_, opened, theirs] = records
        .each_ref()
        .map(|it| it.as_ref().map_or(&[][..], |it| &it.bytes));
    let draft = state.draft.as_ref().map(|it| it.bytes(state.opened()));
    let text = match (&draft, &state.compared) {
        (Some(draft), Some(_)) => {
            // One side that is hidden as a whole may have the same secret as the others.
            let pairs = [(opened, theirs), (opened, draft), (theirs, draft)];
            let key = Some(key).filter(|key| {
                pairs
                    .iter()
                    .all(|it| masked_parts(key, it.0, it.1).is_some())
            });
            let [theirs, yours] =
                [theirs, draft].map(|new| changed_lines(&masked_pair(key, opened, new)));
            format!("Now on the cluster:\n{theirs}\nYours:\n{yours}")
        }
        (Some(draft), None) => masked_pair(Some(key), opened, draft)[1].clone(),
        (None, _) => masked_pair(Some(key), &[], opened)[1].clone(),
    };
    Some(shortened(&text))
}

fn shortened(text: &str) -> String {
    let note = if text.len() > SHOWN_BYTES {
        "\n… Showing only the beginning."
    } else {
        ""
    };
    [beginning(text, SHOWN_BYTES), note].concat()
}

fn changed_lines([old, new]: &[String; 2]) -> String {
    let mut text = String::new();
    for row in diff::rows(old, new, 2) {
        text += match row.kind {
            DiffOp::Same => "  ",
            DiffOp::Old => "- ",
            DiffOp::New => "+ ",
            DiffOp::Skipped(_) => "  …",
        };
        for piece in row.pieces {
            text += piece.text.trim_end_matches(['\r', '\n']);
        }
        text.push('\n');
    }
    text
}

/// Describes two versions of `key` without their secrets. The lines of changed secrets differ.
/// Without a key, both are secret as a whole.
pub(super) fn masked_pair(key: Option<&str>, old: &[u8], new: &[u8]) -> [String; 2] {
    let parts = key.and_then(|key| masked_parts(key, old, new));
    let mut mask = SecretMask::default();
    let mut describe = |side: usize, value: &[u8]| {
        mask.is_comparing = side == 1 && !old.is_empty();
        let Some(parts) = &parts else {
            return mask.apply(value);
        };
        // While the same fields are masked, their order tells the items of a list apart.
        let [before, after] = parts
            .each_ref()
            .map(|it| it.masks.iter().map(|it| &it.path));
        let step = usize::from(before.eq(after));
        let mut text = String::new();
        for (at, shown) in parts[side].shown.iter().enumerate() {
            text += shown;
            if let Some(it) = parts[side].masks.get(at) {
                text += mask.hide(&format!("{} {}", at * step, it.path), it.data.as_bytes());
            }
        }
        text
    };
    [describe(0, old), describe(1, new)]
}

/// Masks only the secrets of two versions; `None` if either must be hidden as a whole.
fn masked_parts(key: &str, old: &[u8], new: &[u8]) -> Option<[MaskedText; 2]> {
    let mask = |value: &[u8]| {
        let text = str::from_utf8(value)
            .ok()
            .filter(|_| !is_all_secret(key, value))?;
        // Kubernetes stores JSON as one long line.
        let formatted = kubernetes::title(value).and_then(|_| json::format(text).ok());
        MaskedText::of(key, formatted.as_deref().unwrap_or(text))
    };
    let sides = [mask(old)?, mask(new)?];
    let is_safe = |one: &MaskedText| !sides.iter().any(|other| one.is_betrayed_by(other));
    sides.iter().all(is_safe).then_some(sides)
}

/// Replaces values with placeholders.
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
            return "(hidden, new value)";
        }
        "(hidden)"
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
        kubernetes::title(value)?;
        let text = json::format(str::from_utf8(value).ok()?).ok()?;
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
    use crate::model::value::{
        editing::{DraftMerge, KeyState},
        kubernetes::tests::{entry, field, object},
        record::RecordStamps,
    };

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
    fn a_name_hides_a_value_by_whole_words() {
        for name in "db/password PGPASSWORD DB_PASS DBPass rootpw passwordhash api-key clientSecret2 tokens/ci secret_key.pem"
            .split(' ')
        {
            assert!(is_secret(name, b"1"), "{name}");
        }
        for name in "tokenizer/model secretary bypass passenger db/pool key".split(' ') {
            assert!(!is_secret(name, b"1"), "{name}");
        }
    }

    #[test]
    fn a_password_or_a_private_key_in_the_text_hides_a_value() {
        for value in [
            "postgres://app:hunter2@db/shop",
            r#"{"cache": "redis://:hunter2@cache"}"#,
            "-----BEGIN EC PRIVATE KEY-----\nMHc",
            r#"{"host":"db","password":"hunter2"}"#,
            r#"{"config":"{\"clientSecret\": \"a\"}"}"#,
            "db:\n  api_key: a",
            "HOST=db\r\nDB_PASSWORD=1234",
        ] {
            assert!(is_secret("db", value.as_bytes()), "{value}");
        }
        for value in [
            "https://db:8443/users/ada@example.org",
            "ssh://git@host:22/repository",
            "-----BEGIN CERTIFICATE-----",
            r#"{"password":"","token":7,"secret":{"secretName":"db"},"usePassword":true}"#,
            "secret:\n  name: db\npassword: ${DB}\nmax_tokens: 80",
        ] {
            assert!(!is_secret("db", value.as_bytes()), "{value}");
        }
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
    fn an_editor_shows_its_draft_and_a_conflict_without_the_password() {
        let record = |text: &str| {
            Arc::new(KeyRecord::new(
                text.into(),
                String::new(),
                RecordStamps::default(),
            ))
        };
        let mut state = EditState {
            found: KeyState::Present(record("pool: 1\npassword: hunter1")),
            draft: Some(Draft::Text("pool: 2\npassword: hunter1".into())),
            ..EditState::default()
        };
        assert_eq!(
            masked_edit("db", &state).unwrap(),
            "pool: 2\npassword: (hidden)"
        );
        state.compared = Some(DraftMerge {
            theirs: Some(record("pool: 1\npassword: hunter2")),
            revision: 2,
            origin: String::new(),
            chunks: Arc::default(),
            taken: Vec::new(),
        });
        let shown = masked_edit("db", &state).unwrap();
        assert!(
            shown.contains("+ password: (hidden, new value)") && shown.contains("+ pool: 2"),
            "{shown}"
        );
        assert!(!shown.contains("hunter"), "{shown}");
        state.draft = Some(Draft::Text("pasword: hunter2".into()));
        assert!(!masked_edit("db", &state).unwrap().contains("hunter"));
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
}
