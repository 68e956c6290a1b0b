//! Interns strings that many commands and records share: content types, node names and client labels.
//!
//! Decoding reuses an equal string from a per-thread cache. This saves memory and has no other
//! effect.

use std::cell::RefCell;
use std::fmt;
use std::sync::Arc;

use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer};
use xxhash_rust::xxh3::xxh3_64;

/// Number of strings cached per thread.
const MAX_CACHED_TEXTS: usize = 64;
/// Maximum length of a cached string, in bytes.
const MAX_TEXT_BYTES: usize = 256;

thread_local! {
    static TEXTS: RefCell<[Option<Arc<str>>; MAX_CACHED_TEXTS]> = const { RefCell::new([const { None }; MAX_CACHED_TEXTS]) };
}

/// Returns the string, from the cache if possible.
#[must_use]
pub fn shared(text: &str) -> Arc<str> {
    if text.len() > MAX_TEXT_BYTES {
        return text.into();
    }
    let slot = xxh3_64(text.as_bytes()) as usize % MAX_CACHED_TEXTS;
    TEXTS.with_borrow_mut(|texts| match &texts[slot] {
        Some(known) if **known == *text => known.clone(),
        _ => {
            let text: Arc<str> = text.into();
            texts[slot] = Some(text.clone());
            text
        }
    })
}

/// Deserializes a string and interns it with [`shared`]. For `#[serde(deserialize_with)]`.
pub fn decode<'de, D: Deserializer<'de>>(from: D) -> Result<Arc<str>, D::Error> {
    from.deserialize_str(TextVisitor)
}

/// As [`decode`], for an optional string.
pub(super) fn decode_optional<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Option<Arc<str>>, D::Error> {
    #[derive(Deserialize)]
    #[serde(transparent)]
    struct InternedText(#[serde(deserialize_with = "decode")] Arc<str>);

    Ok(Option::deserialize(from)?.map(|InternedText(text)| text))
}

struct TextVisitor;

impl Visitor<'_> for TextVisitor {
    type Value = Arc<str>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Arc<str>, E> {
        Ok(shared(text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_text_is_one_allocation_and_a_long_one_is_itself() {
        assert!(Arc::ptr_eq(&shared("text/plain"), &shared("text/plain")));
        let long = "x".repeat(MAX_TEXT_BYTES + 1);
        assert!(!Arc::ptr_eq(&shared(&long), &shared(&long)));
        // More strings than cache slots.
        for number in 0..4 * MAX_CACHED_TEXTS {
            let text = number.to_string();
            assert_eq!(*shared(&text), *text);
        }
    }
}
