//! Ranges of key and lock names, as the index of watches and the index of history use them.

use bytes::Bytes;
use conclave_state::Span;
use serde::{Deserialize, Serialize};

/// The names from `start` on, in byte order.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NameRange {
    pub start: Bytes,
    pub end: RangeEnd,
}

/// The upper bound of a range. A greater bound includes more names.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RangeEnd {
    Before(Bytes),
    Open,
}

impl RangeEnd {
    pub(super) const fn bound(&self) -> Option<&Bytes> {
        match self {
            Self::Before(end) => Some(end),
            Self::Open => None,
        }
    }

    #[must_use]
    pub(crate) fn is_above(&self, name: &[u8]) -> bool {
        match self {
            Self::Before(end) => name < &end[..],
            Self::Open => true,
        }
    }
}

impl NameRange {
    pub fn only(name: &[u8]) -> Self {
        let end = Bytes::from([name, &[0]].concat());
        Self {
            start: end.slice(..name.len()),
            end: RangeEnd::Before(end),
        }
    }

    pub(super) fn of_prefix(prefix: &str) -> Self {
        Self::from(&Span::of_prefix(prefix))
    }

    /// Returns the keys of the range from `start` on.
    #[must_use]
    pub fn rest(&self, start: &[u8]) -> Span {
        Span::Range {
            start: Bytes::copy_from_slice(start.max(&self.start)),
            end: self.end.bound().cloned(),
        }
    }

    #[must_use]
    pub(crate) fn starts_above(&self, name: &[u8]) -> bool {
        name < &self.start[..]
    }

    #[must_use]
    pub fn contains(&self, name: &[u8]) -> bool {
        !self.starts_above(name) && self.end.is_above(name)
    }
}

impl From<&Span> for NameRange {
    fn from(span: &Span) -> Self {
        match span {
            Span::Key(key) => Self::only(key),
            Span::Range { start, end } => Self {
                start: start.clone(),
                end: end.clone().map_or(RangeEnd::Open, RangeEnd::Before),
            },
        }
    }
}
