//! Recognises values that have passwords or private keys, and describes them without their data.
//!
//! Everything is hidden that is not known to be harmless. That includes all annotations, because
//! `kubectl apply` and other tools copy the data into them.

use std::collections::BTreeSet;

use super::{
    editing::{Draft, EditState},
    json, kubernetes,
    record::beginning,
};

/// Bytes of a masked value that are shown.
const SHOWN_BYTES: usize = 256 << 10;

/// Endings of a word that names a secret, as in `PGPASS`, and ordinary words that end so.
const SECRET_ENDINGS: &str =
    "pass pwd pw passphrase secret token credential apikey secretkey privatekey accesskey";
const ORDINARY_WORDS: &str = "bypass compass proxypass";
/// Endings of a field's name that mark its value as a secret.
const SECRET_FIELDS: [&str; 9] = [
    "password",
    "passwd",
    "passphrase",
    "secret",
    "token",
    "apikey",
    "secretkey",
    "privatekey",
    "accesskey",
];

/// Matches `db/password`, `API_KEY` and `clientSecret2`, but not `tokenizer`.
fn is_named_like_secret(key: &str) -> bool {
    let mut letters = String::new();
    let mut rest = key.chars().peekable();
    while let Some(letter) = rest.next() {
        if !letter.is_ascii_alphabetic() {
            continue;
        }
        letters.push(letter.to_ascii_lowercase());
        if rest.peek().is_some_and(|next| {
            next.is_ascii_lowercase() || (next.is_ascii_uppercase() && letter.is_ascii_uppercase())
        }) {
            continue;
        }
        let singular = letters.strip_suffix('s').unwrap_or(&letters);
        let ends_with_any = |words: &str| {
            words
                .split(' ')
                .any(|it| letters.ends_with(it) || singular.ends_with(it))
        };
        if ends_with_any(SECRET_ENDINGS) && !ends_with_any(ORDINARY_WORDS) {
            return true;
        }
    }
    letters.contains("password") || letters.contains("passwd")
}

/// Matches `postgres://app:hunter2@db`.
fn has_password_in_url(text: &str) -> bool {
    text.split("://").skip(1).any(|rest| {
        let ends_authority = |it: char| it.is_whitespace() || matches!(it, '/' | '"' | '\'');
        let authority = rest.split(ends_authority).next().unwrap_or_default();
        let login = authority
            .rsplit_once('@')
            .and_then(|it| it.0.split_once(':'));
        login.is_some_and(|(_, password)| !password.is_empty() && !password.starts_with("${"))
    })
}

/// Matches `"password": "a"`, `api_key: a` and `DB_PASSWORD=a`, but not `secretName: a`,
/// `token: 7`, `usePassword: true` or `password: ${DB}`.
fn has_secret_field(text: &str) -> bool {
    let is_filler = |it: char| matches!(it, ' ' | '\t' | '"' | '\'' | '\\');
    text.match_indices([':', '=']).any(|(at, _)| {
        let name = text[..at].trim_end_matches(is_filler);
        let ends_with = |word: &&str| {
            let mut letters = name.bytes().rev().filter(|it| !matches!(it, b'_' | b'-'));
            let mut wanted = word.bytes().rev();
            wanted.all(|it| {
                letters
                    .next()
                    .is_some_and(|letter| letter.eq_ignore_ascii_case(&it))
            })
        };
        let Some(word) = SECRET_FIELDS.into_iter().find(ends_with) else {
            return false;
        };
        let rest = text[at + 1..].trim_start_matches([' ', '\t', '\\']);
        let rest = rest.strip_prefix(['"', '\'']).unwrap_or(rest);
        let ends_value = |it: char| is_filler(it) || matches!(it, ',' | '}' | '\r' | '\n');
        let value = rest.split(ends_value).next().unwrap_or_default();
        let is_count = word == "token" && value.bytes().all(|it| it.is_ascii_digit());
        let is_no_data = ["", "true", "false", "null"]
            .iter()
            .any(|it| value.eq_ignore_ascii_case(it));
        !(is_no_data || is_count || value.starts_with(['{', '[']) || value.starts_with("${"))
    })
}

/// Returns true for what may be a secret: by its name, by a password or a private key in its text,
/// or by its kind in protobuf, JSON or YAML. The kind may be at any depth, as in a list or a quoted
/// manifest.
#[must_use]
pub fn is_secret(key: &str, value: &[u8]) -> bool {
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
        || has_password_in_url(&text)
        || has_secret_field(&text)
}

/// Describes a Secret without its data; `None` for any other value.
#[must_use]
pub fn masked(key: &str, value: &[u8]) -> Option<String> {
    is_secret(key, value)
        .then(|| beginning(&SecretMask::default().apply(value), SHOWN_BYTES).to_owned())
}

/// As [`masked`], for the values of an editor. Typed text does not count, so that the field never
/// disappears while the user types.
#[must_use]
pub fn masked_edit(key: &str, state: &EditState) -> Option<String> {
    let file = match &state.draft {
        Some(Draft::File { content, .. }) => masked(key, &content.bytes),
        _ => None,
    };
    file.or_else(|| masked(key, &state.opened()?.bytes))
        .or_else(|| masked(key, &state.compared.as_ref()?.theirs.as_ref()?.bytes))
}

/// Describes two versions without their data. The lines of changed entries differ.
pub(super) fn masked_pair(old: &[u8], new: &[u8]) -> [String; 2] {
    let mut mask = SecretMask::default();
    let first = mask.apply(old);
    mask.is_comparing = !old.is_empty();
    [first, mask.apply(new)]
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
            "secret:\n  name: db\npassword: ${DB}\nmax_tokens: many",
        ] {
            assert!(!is_secret("db", value.as_bytes()), "{value}");
        }
    }

    #[test]
    fn a_diff_names_the_changed_entry_and_shows_no_data() {
        for (old, new) in forms("hunter2").iter().zip(forms("hunter3")) {
            let [old, new] = masked_pair(old, &new).map(|it| it.replace('"', ""));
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
}
