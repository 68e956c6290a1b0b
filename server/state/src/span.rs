//! Spans: one key, or the keys between two bounds. Bounds are bytes, and need not be UTF-8.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::leading_text;

/// A set of keys that are adjacent in byte order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Span {
    Key(Bytes),
    /// From `start` on, up to but without `end`. Empty if `end` is not above `start`.
    Range {
        start: Bytes,
        end: Option<Bytes>,
    },
}

impl Span {
    /// Contains no key.
    pub const EMPTY: Self = Self::Key(Bytes::new());

    /// Returns the span of the keys that start with `prefix`.
    #[must_use]
    pub fn of_prefix(prefix: &str) -> Self {
        Self::Range {
            start: Bytes::copy_from_slice(prefix.as_bytes()),
            end: (!prefix.is_empty()).then(|| after_prefix(prefix)),
        }
    }

    /// Returns the parts before and after the keys that start with `prefix`, which the span must
    /// overlap.
    #[must_use]
    pub fn around(&self, prefix: &str) -> [Self; 2] {
        let Self::Range { start, end } = self else {
            return [Self::EMPTY, Self::EMPTY];
        };
        let first = Bytes::copy_from_slice(prefix.as_bytes());
        let before = if *start < first {
            Self::Range {
                start: start.clone(),
                end: Some(first),
            }
        } else {
            Self::EMPTY
        };
        [
            before,
            Self::Range {
                start: after_prefix(prefix),
                end: end.clone(),
            },
        ]
    }

    /// Returns the lower bound.
    #[must_use]
    pub const fn start(&self) -> &Bytes {
        let (Self::Key(start) | Self::Range { start, .. }) = self;
        start
    }

    #[must_use]
    pub fn contains(&self, key: impl AsRef<[u8]>) -> bool {
        let key = key.as_ref();
        match self {
            Self::Key(only) => key == only,
            Self::Range { start, end } => {
                key >= &start[..] && end.as_ref().is_none_or(|end| key < &end[..])
            }
        }
    }

    /// Returns true if the span can contain a key that starts with `prefix`.
    #[must_use]
    pub fn overlaps(&self, prefix: &str) -> bool {
        self.start().starts_with(prefix.as_bytes()) || self.contains(prefix)
    }

    /// Returns the longest text that every key of the span starts with.
    #[must_use]
    pub fn common_prefix(&self) -> &str {
        let start = self.start();
        let length = match self {
            Self::Key(_) => start.len(),
            Self::Range { end: None, .. } => 0,
            Self::Range { end: Some(end), .. } => {
                let same = start.iter().zip(end).take_while(|(a, b)| a == b).count();
                // The keys below `a/` end at `a0`, which shares one byte less with `a/`.
                let successor = start.get(same).and_then(|byte| byte.checked_add(1));
                let ends_prefix = end.len() == same + 1 && successor == Some(end[same]);
                same + usize::from(ends_prefix)
            }
        };
        leading_text(&start[..length])
    }

    /// Returns the size of the bounds, in bytes.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Key(key) => key.len(),
            Self::Range { start, end } => start.len() + end.as_ref().map_or(0, Bytes::len),
        }
    }
}

/// Returns a bound directly above the keys that start with `prefix`, which is not empty.
pub(super) fn after_prefix(prefix: &str) -> Bytes {
    let mut bound = prefix.as_bytes().to_vec();
    if let Some(last) = bound.last_mut() {
        // UTF-8 never has the byte 0xff.
        *last += 1;
    }
    bound.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(start: &'static [u8], end: &'static [u8]) -> Span {
        Span::Range {
            start: start.into(),
            end: (!end.is_empty()).then(|| end.into()),
        }
    }

    #[test]
    fn the_common_prefix_covers_the_whole_span() {
        let cases: [(&[u8], &[u8], &str); 9] = [
            (b"a/", b"a0", "a/"),
            (b"a/x\0", b"a0", "a/"),
            (b"a/", b"a0\0", "a"),
            (b"a/", b"a1", "a"),
            (b"a/b", b"a/d", "a/"),
            (b"a/", b"a/x", "a/"),
            (b"a/", b"", ""),
            (b"a/\xff", b"a/\xff\xff", "a/"),
            (b"\xc3\xa9", b"\xc3\xaa", "é"),
        ];
        for (start, end, prefix) in cases {
            assert_eq!(range(start, end).common_prefix(), prefix, "{start:?}");
        }
        assert_eq!(Span::Key("a/b".into()).common_prefix(), "a/b");
    }

    #[test]
    fn a_span_overlaps_a_prefix_from_inside_or_from_before() {
        assert!(range(b"a", b"d").overlaps("c/"));
        assert!(range(b"c/x", b"c/y").overlaps("c/"));
        assert!(range(b"\0", b"").overlaps("c/"));
        assert!(!range(b"a", b"c/").overlaps("c/"));
        assert!(!range(b"c0", b"").overlaps("c/"));
    }
}
