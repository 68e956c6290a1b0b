//! Keys. A key of the replicated state is bytes; a multi-master key is text.

use std::borrow::{Borrow, Cow};
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use conclave_shared::limits;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use smol_str::SmolStr;

/// A key of 1 to 4,096 bytes, in byte order. It has the same encoding as a text.
#[derive(Clone)]
pub struct Key(KeyForm);

#[derive(Clone)]
enum KeyForm {
    /// Up to 23 bytes are stored inline, because the map compares and copies keys constantly.
    Text(SmolStr),
    /// Never valid UTF-8.
    Binary(Arc<[u8]>),
}

/// A key that every data format and every API has: UTF-8, 1 to 1,024 bytes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TextKey(SmolStr);

/// Why a key is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidKey {
    #[error("key is empty; a key has 1 to {} bytes", limits::KEY_BYTES)]
    Empty,
    #[error("key of {bytes} bytes is above the limit of {limit} bytes")]
    TooLong { bytes: usize, limit: usize },
}

const fn check_length(bytes: usize, limit: usize) -> Result<(), InvalidKey> {
    match bytes {
        0 => Err(InvalidKey::Empty),
        _ if bytes > limit => Err(InvalidKey::TooLong { bytes, limit }),
        _ => Ok(()),
    }
}

/// Returns the text before the first byte that is not UTF-8. Bytes start with a text exactly if
/// this part of them does.
#[must_use]
pub fn leading_text(bytes: &[u8]) -> &str {
    bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid())
}

impl Key {
    /// Sorts before every key. Only a bound: no key is empty.
    pub const LEAST: Self = Self(KeyForm::Text(SmolStr::new_inline("")));

    /// # Errors
    ///
    /// The key is empty or too long.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, InvalidKey> {
        check_length(bytes.len(), limits::LONG_KEY_BYTES).map(|()| Self::bound(bytes))
    }

    /// Returns a position among keys, whose length is not checked.
    #[must_use]
    pub fn bound(bytes: &[u8]) -> Self {
        Self(match std::str::from_utf8(bytes) {
            Ok(text) => KeyForm::Text(text.into()),
            Err(_) => KeyForm::Binary(bytes.into()),
        })
    }

    #[must_use]
    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        match &self.0 {
            KeyForm::Text(text) => text.as_bytes(),
            KeyForm::Binary(bytes) => bytes,
        }
    }

    /// Returns `None` if the key is not UTF-8.
    #[must_use]
    pub fn as_text(&self) -> Option<&str> {
        match &self.0 {
            KeyForm::Text(text) => Some(text),
            KeyForm::Binary(_) => None,
        }
    }

    /// Returns the part that decides permissions and folders: see [`leading_text`].
    #[must_use]
    pub fn leading_text(&self) -> &str {
        self.as_text().unwrap_or_else(|| leading_text(self))
    }

    /// Returns the key's first folder, with its slash. A leading slash makes no folder: all keys of
    /// Kubernetes have one.
    #[must_use]
    pub fn top_folder(&self) -> Option<&str> {
        let text = self.leading_text();
        let (slash, _) = text.match_indices('/').find(|(at, _)| *at > 0)?;
        Some(&text[..=slash])
    }

    #[must_use]
    pub fn starts_with(&self, prefix: &str) -> bool {
        self.as_bytes().starts_with(prefix.as_bytes())
    }

    /// Returns the key for display. If it is not UTF-8, its invalid bytes, control characters and
    /// backslashes appear as `\xNN`. Another key may have that very text.
    #[must_use]
    pub fn shown(&self) -> Cow<'_, str> {
        if let Some(text) = self.as_text() {
            return text.into();
        }
        let escaped = |byte: u8| format!("\\x{byte:02x}");
        let mut shown = String::new();
        for chunk in self.utf8_chunks() {
            for letter in chunk.valid().chars() {
                if letter.is_control() || letter == '\\' {
                    shown.extend(letter.encode_utf8(&mut [0; 4]).bytes().map(escaped));
                } else {
                    shown.push(letter);
                }
            }
            shown.extend(chunk.invalid().iter().copied().map(escaped));
        }
        shown.into()
    }

    /// Returns the JSON field `key_base64`, which only a key that is not UTF-8 has.
    #[must_use]
    pub fn base64(&self) -> Option<String> {
        self.as_text()
            .is_none()
            .then(|| BASE64_STANDARD.encode(self))
    }
}

/// Accepts what a [`TextKey`] does.
impl TryFrom<&str> for Key {
    type Error = InvalidKey;

    fn try_from(text: &str) -> Result<Self, InvalidKey> {
        TextKey::try_from(text).map(Self::from)
    }
}

impl From<TextKey> for Key {
    fn from(key: TextKey) -> Self {
        Self(KeyForm::Text(key.0))
    }
}

impl Deref for Key {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.as_bytes()
    }
}

impl AsRef<[u8]> for Key {
    fn as_ref(&self) -> &[u8] {
        self.as_bytes()
    }
}

impl Borrow<[u8]> for Key {
    fn borrow(&self) -> &[u8] {
        self.as_bytes()
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.as_bytes() == other.as_bytes()
    }
}

impl Eq for Key {}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Key {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        self.as_bytes().cmp(other.as_bytes())
    }
}

impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_bytes().hash(state);
    }
}

impl Serialize for Key {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_bytes(self)
    }
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        <&[u8]>::deserialize(from).map(Self::bound)
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.shown(), f)
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.shown())
    }
}

impl TryFrom<&str> for TextKey {
    type Error = InvalidKey;

    fn try_from(text: &str) -> Result<Self, InvalidKey> {
        check_length(text.len(), limits::KEY_BYTES).map(|()| Self(text.into()))
    }
}

impl Deref for TextKey {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl Borrow<str> for TextKey {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for TextKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_as_small_as_a_text_and_has_its_encoding() {
        assert_eq!(size_of::<Key>(), size_of::<SmolStr>());
        for text in ["a".to_owned(), "ü".repeat(300)] {
            let key = Key::try_from(text.as_str()).unwrap();
            assert_eq!(postcard::to_stdvec(&key), postcard::to_stdvec(&text));
        }
    }

    #[test]
    fn a_binary_key_differs_from_its_displayed_name() {
        let key = Key::from_bytes(b"\xc3\xbc/\xfd\\\n.").unwrap();
        assert_eq!(
            (&*key.shown(), key.leading_text()),
            (r"ü/\xfd\x5c\x0a.", "ü/")
        );
        let twin = Key::try_from(&*key.shown()).unwrap();
        assert!(twin < key && twin.base64().is_none());
        assert_eq!(
            postcard::from_bytes(&postcard::to_stdvec(&key).unwrap()),
            Ok(key)
        );
    }
}
