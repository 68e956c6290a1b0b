//! A fetched value and its detected format.

use super::{binary, json, kubernetes, line_ends};

/// A value's format, guessed from its bytes and content type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValueKind {
    Empty,
    Json,
    Text,
    /// Not editable as text; holds the name of the guessed format.
    Binary(&'static str),
}

impl ValueKind {
    /// Returns the display name.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Empty => "empty",
            Self::Json => "JSON",
            Self::Text => "text",
            Self::Binary(word) => word,
        }
    }
}

/// A text's line endings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LineEndings {
    Lf,
    CrLf,
    Mixed,
}

/// A value with its metadata, as one read found it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyRecord {
    pub bytes: Vec<u8>,
    pub content_type: String,
    /// Revision of the last write.
    pub revision: u64,
    /// Revision of the write that created the key.
    pub create_revision: u64,
    /// Number of writes to the key since it was created.
    pub version: u64,
    /// Remaining TTL at the time of the read, milliseconds.
    pub ttl_ms: Option<u64>,
    /// Id of the lease that the key ends with.
    pub lease: Option<String>,
    /// Time of the read on the page's monotonic clock, milliseconds.
    pub read_at_ms: u64,
    /// The staleness bound, if the value is a local copy that no leader confirmed.
    pub copy_age: Option<CopyAge>,
    text: Option<String>,
    ends: LineEndings,
    guess: ValueKind,
}

/// The metadata of a record.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RecordStamps {
    pub revision: u64,
    pub create_revision: u64,
    pub version: u64,
    pub ttl_ms: Option<u64>,
    pub lease: Option<String>,
    pub read_at_ms: u64,
    pub copy_age: Option<CopyAge>,
}

/// How stale a value from the node's local state may be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CopyAge {
    /// At most this many milliseconds.
    Ms(u64),
    /// The node has had no leader contact since it started.
    Unknown,
}

impl KeyRecord {
    /// Creates a record and detects its format.
    #[must_use]
    pub fn new(bytes: Vec<u8>, content_type: String, stamps: RecordStamps) -> Self {
        let raw = text_of(&bytes, &content_type);
        let guess = match raw {
            None => ValueKind::Binary(look(&bytes)),
            Some("") => ValueKind::Empty,
            Some(text) => {
                let is_declared = content_type.contains("json") && json::check(text).is_ok();
                if is_declared || json::is_document(text) {
                    ValueKind::Json
                } else {
                    ValueKind::Text
                }
            }
        };
        let ends = raw.map_or(LineEndings::Lf, ends);
        let text = raw.map(line_ends::shown);
        Self {
            content_type,
            revision: stamps.revision,
            create_revision: stamps.create_revision,
            version: stamps.version,
            ttl_ms: stamps.ttl_ms,
            lease: stamps.lease,
            read_at_ms: stamps.read_at_ms,
            copy_age: stamps.copy_age,
            text,
            ends,
            guess,
            bytes,
        }
    }

    /// Returns the value as a text field shows it; none for binary data.
    #[must_use]
    pub fn text(&self) -> Option<&str> {
        self.text.as_deref()
    }

    #[must_use]
    pub const fn guess(&self) -> ValueKind {
        self.guess
    }

    #[must_use]
    pub const fn ends(&self) -> LineEndings {
        self.ends
    }

    /// Returns the bytes for an edit of [`Self::text`], with this value's line endings.
    #[must_use]
    pub fn edited(&self, text: &str) -> Vec<u8> {
        let original = text_of(&self.bytes, &self.content_type);
        line_ends::written(text, original.unwrap_or_default()).into_bytes()
    }

    /// Returns the remaining TTL; 0 once it has elapsed.
    #[must_use]
    pub fn ttl_left_ms(&self, now_ms: u64) -> Option<u64> {
        let since = now_ms.saturating_sub(self.read_at_ms);
        self.ttl_ms.map(|ttl| ttl.saturating_sub(since))
    }
}

/// Returns a value's text; `None` if it is binary. The etcd API stores text and protobuf under one
/// content type, and protobuf is often valid UTF-8, so there the control characters decide.
#[must_use]
pub fn text_of<'a>(bytes: &'a [u8], content_type: &str) -> Option<&'a str> {
    let text = str::from_utf8(bytes).ok()?;
    let is_text = match content_type {
        "application/octet-stream" => binary::is_plain(text),
        _ => !text.contains('\0'),
    };
    is_text.then_some(text)
}

/// Detects the line endings of a text.
fn ends(text: &str) -> LineEndings {
    let all = text.matches('\n').count();
    let with_return = text.matches("\r\n").count();
    let returns = text.matches('\r').count();
    match (returns, with_return) {
        (0, _) => LineEndings::Lf,
        (returns, pairs) if returns == pairs && pairs == all => LineEndings::CrLf,
        _ => LineEndings::Mixed,
    }
}

/// The beginning of a text, at most this many bytes, cut between characters.
#[must_use]
pub fn beginning(text: &str, bytes: usize) -> &str {
    &text[..text.floor_char_boundary(bytes)]
}

/// Guesses a binary format from its magic number.
fn look(bytes: &[u8]) -> &'static str {
    const SIGNS: [(&[u8], &str); 11] = [
        (kubernetes::MAGIC, "Kubernetes protobuf"),
        (b"k8s:enc:", "encrypted by Kubernetes"),
        (b"\x89PNG\r\n", "PNG image"),
        (b"\xff\xd8\xff", "JPEG image"),
        (b"GIF8", "GIF image"),
        (b"%PDF-", "PDF"),
        (b"PK\x03\x04", "ZIP archive"),
        (b"\x1f\x8b", "gzip"),
        (b"\x28\xb5\x2f\xfd", "Zstandard"),
        (b"\x7fELF", "ELF program"),
        (b"\0asm", "WebAssembly"),
    ];
    let sign = SIGNS.iter().find(|(sign, _)| bytes.starts_with(sign));
    sign.map_or("binary", |(_, word)| word)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(bytes: &[u8], content_type: &str) -> KeyRecord {
        KeyRecord::new(
            bytes.to_vec(),
            content_type.to_owned(),
            RecordStamps::default(),
        )
    }

    #[test]
    fn a_value_is_what_its_bytes_say() {
        let guess = |bytes: &[u8], declared: &str| record(bytes, declared).guess();
        assert_eq!(guess(b"{\"a\": 1}", "text/plain"), ValueKind::Json);
        assert_eq!(guess(b"17", "application/json"), ValueKind::Json);
        assert_eq!(guess(b"17", "text/plain"), ValueKind::Text);
        assert_eq!(guess(b"{oops", "application/json"), ValueKind::Text);
        assert_eq!(guess(b"", "application/json"), ValueKind::Empty);
        assert_eq!(guess(b"a\0b", "text/plain"), ValueKind::Binary("binary"));
        assert_eq!(
            guess(b"\xff\xfe", "text/plain"),
            ValueKind::Binary("binary")
        );
        assert_eq!(
            guess(b"\x89PNG\r\n\x1a\n\0", "text/plain"),
            ValueKind::Binary("PNG image")
        );
        assert_eq!(record(b"\xff", "text/plain").text(), None);
    }

    #[test]
    fn a_value_of_the_etcd_api_is_text_unless_it_has_control_characters() {
        let guess = |bytes: &[u8]| record(bytes, "application/octet-stream").guess();
        assert_eq!(guess(b"{\"a\": 1}"), ValueKind::Json);
        assert_eq!(guess(b"a\tb\r\n"), ValueKind::Text);
        assert_eq!(guess(b"\x0a\x02v1"), ValueKind::Binary("binary"));
        assert_eq!(guess(b"k8s\0"), ValueKind::Binary("Kubernetes protobuf"));
    }

    #[test]
    fn line_endings_are_named_and_normalised() {
        for (bytes, expected) in [
            ("a\nb", LineEndings::Lf),
            ("a\r\nb\r\n", LineEndings::CrLf),
            ("a\r\nb\n", LineEndings::Mixed),
            ("a\rb", LineEndings::Mixed),
        ] {
            let record = record(bytes.as_bytes(), "text/plain");
            assert_eq!(record.ends(), expected, "{bytes:?}");
            assert!(!record.text().unwrap().contains('\r'));
        }
    }

    #[test]
    fn time_left_runs_down_to_nothing() {
        let stamps = RecordStamps {
            ttl_ms: Some(5_000),
            read_at_ms: 100,
            ..RecordStamps::default()
        };
        let record = KeyRecord::new(Vec::new(), String::new(), stamps);
        assert_eq!(record.ttl_left_ms(1_100), Some(4_000));
        assert_eq!(record.ttl_left_ms(90_000), Some(0));
    }

    #[test]
    fn a_beginning_ends_between_characters() {
        assert_eq!(beginning("a\u{1f511}b", 3), "a");
        assert_eq!(beginning("ab", 9), "ab");
    }
}
