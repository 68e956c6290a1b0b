//! An unsaved value: typed text, or a file.

use std::sync::Arc;

use super::{
    record::{KeyRecord, RecordStamps},
    syntax,
};

/// The most discarded drafts that one key keeps. The oldest makes room.
pub const MAX_DISCARDED_DRAFTS: usize = 50;
const UNKNOWN_TYPE: &str = "application/octet-stream";

/// The unsaved new value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Draft {
    Text(Arc<str>),
    File {
        name: String,
        content: Arc<KeyRecord>,
    },
}

impl Draft {
    #[must_use]
    pub fn file(name: String, bytes: Vec<u8>, content_type: String) -> Self {
        let content = KeyRecord::new(bytes, content_type, RecordStamps::default()).into();
        Self::File { name, content }
    }

    /// Makes the draft of a chosen file. `guessed` is the browser's guess of its content type, and may
    /// be empty. The key's readers rely on the stored type, so that stays if it can be true.
    #[must_use]
    pub fn replacing(
        opened: Option<&KeyRecord>,
        name: String,
        bytes: Vec<u8>,
        guessed: &str,
    ) -> Self {
        let file = KeyRecord::new(bytes, UNKNOWN_TYPE.to_owned(), RecordStamps::default());
        let is_unknown = matches!(guessed, "" | UNKNOWN_TYPE);
        let content_type = match (opened, file.text()) {
            (Some(old), Some(_)) if old.text().is_some() => &old.content_type,
            _ if !is_unknown => guessed,
            (Some(old), None) if old.guess() == file.guess() => &old.content_type,
            (_, Some(text)) => syntax::content_type(&name, text),
            (_, None) => UNKNOWN_TYPE,
        };
        Self::file(name, file.bytes, content_type.to_owned())
    }

    /// Returns the text; `None` for a binary file.
    #[must_use]
    pub fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            Self::File { content, .. } => content.text(),
        }
    }

    /// Returns the bytes and the content type that a save over `opened` writes to the key `name`.
    #[must_use]
    pub fn bytes_and_type(&self, name: &str, opened: Option<&Arc<KeyRecord>>) -> (Vec<u8>, String) {
        let content_type = match (self, opened) {
            (Self::File { content, .. }, _) => content.content_type.as_str(),
            (Self::Text(_), Some(opened)) => &opened.content_type,
            (Self::Text(text), None) => syntax::content_type(name, text),
        };
        (self.bytes(opened), content_type.to_owned())
    }

    pub(super) fn bytes(&self, opened: Option<&Arc<KeyRecord>>) -> Vec<u8> {
        match (self, opened) {
            (Self::File { content, .. }, _) => content.bytes.clone(),
            (Self::Text(text), Some(opened)) => opened.edited(text),
            (Self::Text(text), None) => text.as_bytes().to_vec(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_keeps_the_stored_content_type_if_that_can_be_true() {
        const YAML: &str = "application/yaml";
        let of = |old: Option<(&[u8], &str)>, file: &[u8], guessed: &str| {
            let old = old.map(|(bytes, content_type)| {
                KeyRecord::new(bytes.into(), content_type.into(), RecordStamps::default())
            });
            let draft = Draft::replacing(old.as_ref(), "f.yaml".into(), file.into(), guessed);
            draft.bytes_and_type("key", None).1
        };
        for guessed in ["", UNKNOWN_TYPE, "text/plain"] {
            assert_eq!(of(Some((b"a: 1", YAML)), b"a: 2", guessed), YAML);
        }
        assert_eq!(of(Some((b"\xff", "a/proto")), b"\xfe", ""), "a/proto");
        assert_eq!(of(Some((b"a: 1", YAML)), b"\xfe", ""), UNKNOWN_TYPE);
        assert_eq!(of(Some((b"\xff", "a/b")), b"\xfe", "c/d"), "c/d");
        assert_eq!(of(None, b"a: 2", ""), YAML);
    }
}
