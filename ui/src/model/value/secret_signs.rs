//! The names and patterns by which a secret is known in any text.

use super::record::beginning;

/// Endings of a word that names a secret, as in `PGPASS`, and ordinary words that end so.
const SECRET_ENDINGS: [&str; 13] = [
    "pass",
    "password",
    "passwd",
    "pwd",
    "pw",
    "passphrase",
    "secret",
    "token",
    "credential",
    "apikey",
    "secretkey",
    "privatekey",
    "accesskey",
];
const ORDINARY_WORDS: [&str; 3] = ["bypass", "compass", "proxypass"];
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
/// Endings of the names that are always doubtful.
const DOUBTFUL_FIELDS: &str = "authorization accountkey encryptionkey signingkey masterkey \
    licensekey keydata webhook webhookurl salt";
/// Bytes of an assigned value that are looked at.
const ASSIGNED_BYTES: usize = 64;

fn has_secret_ending(letters: &str) -> bool {
    let singular = letters.strip_suffix('s').unwrap_or(letters);
    let ends_with_any = |words: &[&str]| {
        words
            .iter()
            .any(|it| letters.ends_with(it) || singular.ends_with(it))
    };
    ends_with_any(&SECRET_ENDINGS) && !ends_with_any(&ORDINARY_WORDS)
}

/// Matches `db_pass` and `credentials`, but not `secretName` or `token_url`.
pub(super) fn ends_like_secret(name: &str) -> bool {
    let mut letters = name.to_ascii_lowercase();
    letters.retain(|it| it.is_ascii_alphabetic());
    has_secret_ending(&letters)
}

/// Matches `db/password`, `API_KEY` and `clientSecret2`, but not `tokenizer`. It also matches every
/// name that ends in one of [`SECRET_FIELDS`].
pub(super) fn is_named_like_secret(key: &str) -> bool {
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
        if has_secret_ending(&letters) {
            return true;
        }
    }
    letters.contains("password") || letters.contains("passwd")
}

/// Matches `postgres://app:hunter2@db`.
pub(super) fn has_password_in_url(text: &str) -> bool {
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
pub(super) fn has_secret_field(text: &str) -> bool {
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

/// Matches a field that does not make a value secret, but is masked in a value that is: one such as
/// `signing_key`, or any `key` or `auth` whose value is not a plain word.
pub(super) fn is_doubtful(name: &str, value: &str) -> bool {
    let letters = name.to_ascii_lowercase().replace(['_', '-'], "");
    let is_mixed = value.contains(|it: char| it.is_ascii_digit() || it.is_ascii_uppercase());
    let is_long_word = value.len() >= 16 && value.bytes().all(|it| it.is_ascii_alphabetic());
    let is_opaque = (value.len() >= 8 && is_mixed) || is_long_word;
    DOUBTFUL_FIELDS.split(' ').any(|it| letters.ends_with(it))
        || (is_opaque && (letters.ends_with("key") || letters.ends_with("auth")))
}

/// Matches `DB_PASSWORD` and `--token`, which can name a secret but have no room for one.
pub(super) fn is_name(text: &str) -> bool {
    text.chars().all(|it| is_in_name(it) || it == '/')
}

const fn is_in_name(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || matches!(letter, '_' | '-' | '.')
}

/// Finds each `name=value` and `name: value` in any text whose name may be that of a secret.
pub(super) fn secret_assignments(text: &str) -> Vec<(&str, &str)> {
    let is_filler = |it: char| " \t\"'\\".contains(it);
    let mut found = Vec::new();
    for (at, _) in text.match_indices([':', '=']) {
        let before = text[..at].trim_end_matches(is_filler);
        let name = &before[before.trim_end_matches(is_in_name).len()..];
        let rest = beginning(text[at + 1..].trim_start_matches(is_filler), ASSIGNED_BYTES);
        let value = rest
            .split(|it| is_filler(it) || ";&,}\r\n".contains(it))
            .next()
            .unwrap_or_default();
        if is_named_like_secret(name) || is_doubtful(name, value) {
            found.push((name, value));
        }
    }
    found
}

/// Returns false for an empty value, a switch, a number and a placeholder.
pub(super) fn is_data(value: &str) -> bool {
    let mut words = "true false null yes no on off ~".split(' ');
    !(value.bytes().all(|it| it.is_ascii_digit() || it == b'.')
        || value.starts_with("${")
        || words.any(|it| value.eq_ignore_ascii_case(it)))
}
