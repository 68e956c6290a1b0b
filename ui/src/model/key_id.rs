//! Key ids: one string for each key, also for those that are not UTF-8.
//!
//! A text key is its own id. A binary key's id is its text up to the first invalid byte, a
//! separator, and the rest in hex. A text key that already ends like that gets one more separator,
//! so two keys never share an id. An id starts with every text prefix of its key.

use std::{borrow::Cow, cmp::Ordering};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use conclave_shared::{
    Envelope,
    api::{events::KeyChange, lease::LeaseInfo},
    limits,
};

use super::{address::escape, invisible::visible};

/// A noncharacter, which Unicode reserves for a program's internal use.
const SEPARATOR: char = '\u{fdd0}';

/// Returns the text and the hex digits of an id that has a separator.
fn split(id: &str) -> Option<(&str, &str)> {
    let head = id.trim_end_matches(|it: char| it.is_ascii_hexdigit());
    Some((head.strip_suffix(SEPARATOR)?, &id[head.len()..]))
}

fn push_hex(text: &mut String, before_each: &str, bytes: &[u8]) {
    for byte in bytes {
        text.push_str(&format!("{before_each}{byte:02x}"));
    }
}

/// Returns the id of a key.
#[must_use]
pub fn of(key: &[u8]) -> String {
    let text = key.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    let mut id = text.to_owned();
    if text.len() < key.len() || split(text).is_some() {
        id.push(SEPARATOR);
        push_hex(&mut id, "", &key[text.len()..]);
    }
    id
}

/// Returns the id for a pair of API fields, such as `key` and `key_base64`.
#[must_use]
pub fn of_fields(name: &str, base64: Option<&str>) -> String {
    match base64 {
        Some(encoded) => of(&BASE64_STANDARD.decode(encoded).unwrap_or_default()),
        None => of(name.as_bytes()),
    }
}

#[must_use]
pub fn of_record(record: &Envelope) -> String {
    of_fields(&record.key, record.key_base64.as_deref())
}

#[must_use]
pub fn of_change(change: &KeyChange) -> String {
    of_fields(&change.key, change.key_base64.as_deref())
}

#[must_use]
pub fn of_lease(lease: &LeaseInfo) -> Vec<String> {
    let mut encoded = lease.keys_base64.iter().flatten().map(String::as_str);
    let names = lease.keys.iter().flatten();
    names.map(|name| of_fields(name, encoded.next())).collect()
}

/// Returns the key up to its first invalid byte. Only this part has folders and prefixes.
#[must_use]
pub fn text(id: &str) -> &str {
    split(id).map_or(id, |(text, _)| text)
}

#[must_use]
pub fn is_binary(id: &str) -> bool {
    split(id).is_some_and(|(_, hex)| !hex.is_empty())
}

/// Returns the key itself.
#[must_use]
pub fn bytes(id: &str) -> Cow<'_, [u8]> {
    let Some((text, hex)) = split(id) else {
        return id.as_bytes().into();
    };
    let byte = |at: usize| u8::from_str_radix(&hex[2 * at..2 * at + 2], 16).unwrap_or_default();
    text.bytes().chain((0..hex.len() / 2).map(byte)).collect()
}

/// Compares two keys by their bytes, as the node does.
#[must_use]
pub fn order(one: &str, other: &str) -> Ordering {
    bytes(one).cmp(&bytes(other))
}

/// Returns the smallest key above this one; `None` if there can be none.
#[must_use]
pub fn after(id: &str) -> Option<String> {
    let mut key = bytes(id).into_owned();
    if key.len() >= limits::LONG_KEY_BYTES {
        return after_prefix(id);
    }
    key.push(0);
    Some(of(&key))
}

/// Returns the smallest key above all that start with `prefix`; `None` if there can be none.
#[must_use]
pub fn after_prefix(prefix: &str) -> Option<String> {
    let mut key = bytes(prefix).into_owned();
    let last = key.iter().rposition(|byte| *byte < u8::MAX)?;
    key[last] += 1;
    Some(of(&key[..=last]))
}

/// Returns the name for display, as the node writes it.
#[must_use]
pub fn shown(id: &str) -> String {
    if !is_binary(id) {
        return text(id).to_owned();
    }
    let mut name = String::new();
    for chunk in bytes(id).utf8_chunks() {
        for letter in chunk.valid().chars() {
            if letter.is_control() || letter == '\\' {
                push_hex(&mut name, "\\x", letter.encode_utf8(&mut [0; 4]).as_bytes());
            } else {
                name.push(letter);
            }
        }
        push_hex(&mut name, "\\x", chunk.invalid());
    }
    name
}

/// Returns the name for display, with a note that tells a binary key from a text of the same look.
#[must_use]
pub fn label(id: &str) -> String {
    visible(&shown(id)) + if is_binary(id) { " (binary key)" } else { "" }
}

/// Returns the query parameter `name=…`, or `name_base64=…` for a binary key.
#[must_use]
pub fn parameter(name: &str, id: &str) -> String {
    if is_binary(id) {
        format!(
            "{name}_base64={}",
            escape(&BASE64_STANDARD.encode(bytes(id)))
        )
    } else {
        format!("{name}={}", escape(text(id)))
    }
}

/// Returns the path and query of a key in the API.
#[must_use]
pub fn target(id: &str) -> String {
    format!("/api/keys?{}", parameter("key", id))
}

/// Explains why a put cannot write this key; `None` if it can.
#[must_use]
pub fn why_not_editable(id: &str) -> Option<&'static str> {
    if is_binary(id) {
        Some(
            "Binary key: the name is not UTF-8, and \\xNN stands for one byte. Change the value through the etcd API.",
        )
    } else if text(id).len() > limits::KEY_BYTES {
        Some("Long key: the name has more than 1,024 bytes. Change the value through the etcd API.")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_keep_the_bytes_and_the_order_of_keys() {
        let lookalike = of(b"a\xff");
        let keys = [
            b"a",
            &b"a\\xff"[..],
            b"a\x80/b",
            b"a\xc3",
            "aé".as_bytes(),
            lookalike.as_bytes(),
            b"a\xff",
        ];
        for key in keys {
            assert_eq!(bytes(&of(key)), key);
            assert_eq!(is_binary(&of(key)), str::from_utf8(key).is_err());
            for other in keys {
                assert_eq!(order(&of(key), &of(other)), key.cmp(other));
            }
        }
    }

    #[test]
    fn a_binary_key_is_shown_escaped_and_sent_in_base64() {
        assert_eq!(shown(&of(b"a\\\n\xff/")), r"a\x5c\x0a\xff/");
        assert_eq!(parameter("key", &of(b"\xff")), "key_base64=%2Fw%3D%3D");
        assert_eq!(parameter("key", &of(br"\xff")), "key=%5Cxff");
    }

    #[test]
    fn the_key_after_a_longest_key_is_within_the_limit() {
        let mut key = [u8::MAX; limits::LONG_KEY_BYTES];
        assert_eq!(after(&of(&key)), None);
        key[0] = b'a';
        assert_eq!(after(&of(&key)).as_deref(), Some("b"));
        assert_eq!(after("a").as_deref(), Some("a\0"));
    }
}
