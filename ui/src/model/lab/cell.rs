//! One cell of the grid: what one member answered at one level.

use std::sync::Arc;

use conclave_shared::{ErrorCode, ReadLevel};

use crate::model::{
    failure::UserMessage,
    nodes::probe::{micros, millis},
    text::{age, count},
};

/// Characters of a value that a cell shows.
const MAX_SHOWN_CHARS: usize = 24;
/// Bytes that a cell shows before the place where the values differ.
const CONTEXT_BYTES: usize = 8;

/// Describes a read level's guarantee.
#[must_use]
pub const fn guarantee(level: ReadLevel) -> &'static str {
    match level {
        ReadLevel::Stale => {
            "The node's own copy, which may be old. It works without a leader. Choose it when an old answer is better than none."
        }
        ReadLevel::Default => {
            "The newest value, from the leader, as long as clocks run at the same rate. Choose it for everyday reads."
        }
        ReadLevel::Consistent => {
            "The newest value, confirmed by a majority for this read. Choose it when you cannot rely on the clocks."
        }
    }
}

/// The result of a successful read, including "no such key".
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LabRead {
    /// The value as text, or a mask for a secret; none when there is no such key.
    pub value: Option<Arc<str>>,
    /// Revision of the key's last write; none when there is no such key.
    pub revision: Option<u64>,
    /// Revision at which the key was created.
    pub created: Option<u64>,
    /// Number of writes to the key since it was created.
    pub version: Option<u64>,
    /// The store's revision at the time of the read.
    pub state: u64,
    /// Name of the node that served the read.
    pub served_by: String,
    pub leader: Option<String>,
    pub forwarded: bool,
    /// `Server-Timing`: what the node waited for.
    pub timing: String,
    /// Upper bound on the state's age, milliseconds.
    pub last_contact_ms: Option<u64>,
    /// The size of the whole value.
    pub bytes: usize,
}

/// What a member answered at a level.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Cell {
    /// No request was sent.
    #[default]
    Empty,
    Asking,
    Read(Box<LabRead>),
    Refused {
        code: Option<ErrorCode>,
        reason: UserMessage,
    },
    /// This browser got no answer.
    OutOfReach {
        reason: String,
    },
}

impl Cell {
    /// Returns the value of `data-cell`.
    #[must_use]
    pub const fn as_str(&self) -> &'static str {
        match self {
            Self::Empty => "empty",
            Self::Asking => "asking",
            Self::Read(_) => "read",
            Self::Refused { .. } => "refused",
            Self::OutOfReach { .. } => "out-of-reach",
        }
    }

    /// Returns the read's result, if the read succeeded.
    #[must_use]
    pub fn read(&self) -> Option<&LabRead> {
        match self {
            Self::Read(read) => Some(read),
            _ => None,
        }
    }
}

impl LabRead {
    /// Compares with the newest read that a majority has confirmed: `newest`, `2 writes behind`.
    #[must_use]
    pub fn behind(&self, confirmed: Option<&Self>, level: ReadLevel) -> String {
        let Some(newest) = confirmed else {
            return "may be outdated".to_owned();
        };
        match (self.version, newest.version) {
            _ if self.revision == newest.revision => "newest".to_owned(),
            _ if level != ReadLevel::Stale || self.state > newest.state => {
                "changed meanwhile".to_owned()
            }
            (Some(own), Some(last)) if last > own && self.created == newest.created => {
                format!("{} behind", count(last - own, "write", "writes"))
            }
            _ => "outdated".to_owned(),
        }
    }

    /// Returns true if a proxy has passed the read for `node` to another node.
    #[must_use]
    pub fn is_diverted(&self, node: &str) -> bool {
        !self.forwarded && !self.served_by.is_empty() && self.served_by != node
    }

    /// Describes how the read was served.
    #[must_use]
    pub fn path(&self, node_id: &str, level: ReadLevel) -> String {
        let leader = self.leader.as_deref().unwrap_or("the leader");
        match level {
            _ if self.is_diverted(node_id) => format!("a proxy sent it to {}", self.served_by),
            _ if self.forwarded && self.served_by != node_id => {
                format!("forwarded to {}", self.served_by)
            }
            _ if self.forwarded => format!("forwarded to {leader}"),
            ReadLevel::Stale => "its own state".to_owned(),
            ReadLevel::Default => "under the leader lease".to_owned(),
            ReadLevel::Consistent if leader == node_id => "after a quorum round".to_owned(),
            ReadLevel::Consistent => format!("its own state, after asking {leader}"),
        }
    }

    /// Describes the response's staleness bound, if the read level provides one.
    #[must_use]
    pub fn bound(&self, level: ReadLevel) -> Option<String> {
        let ms = self.last_contact_ms.filter(|_| level == ReadLevel::Stale)?;
        Some(format!("at most {} old", age(ms.max(100))))
    }

    /// Says how long the node has waited for others, by its own report. A forwarded read's time
    /// includes the leader's.
    #[must_use]
    pub fn waited(&self) -> String {
        let times = self
            .timing
            .split(',')
            .filter_map(|it| it.split_once("dur="));
        let longest = times.filter_map(|(_, ms)| ms.parse().ok()).reduce(f64::max);
        match longest.map_or(0, micros) {
            ..100 => "no wait".to_owned(),
            us => format!("waited {}", millis(us)),
        }
    }
}

/// Returns a part of a value as one line. It includes the byte `common`, where the values begin to differ.
#[must_use]
pub fn short(value: &str, common: usize) -> String {
    let start = value.floor_char_boundary(common.saturating_sub(CONTEXT_BYTES));
    let mut letters = value[start..]
        .chars()
        .map(|it| if it.is_control() { ' ' } else { it });
    let mut short = String::from(if start > 0 { "…" } else { "" });
    short.extend(letters.by_ref().take(MAX_SHOWN_CHARS));
    short.extend(letters.next().map(|_| '…'));
    short
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::model::lab) fn read(revision: u64, version: u64, value: &str) -> LabRead {
        LabRead {
            value: Some(value.into()),
            revision: Some(revision),
            version: Some(version),
            state: revision,
            leader: Some("n1".to_owned()),
            ..LabRead::default()
        }
    }

    #[test]
    fn behind_counts_writes_of_the_key() {
        let (old, new) = (read(10, 2, "2"), read(17, 5, "5"));
        let behind = |read: &LabRead, newest| read.behind(newest, ReadLevel::Stale);
        assert_eq!(behind(&new, Some(&new)), "newest");
        assert_eq!(behind(&old, Some(&new)), "3 writes behind");
        assert_eq!(behind(&new, Some(&old)), "changed meanwhile");
        assert_eq!(behind(&new, None), "may be outdated");
        assert_eq!(
            new.behind(
                Some(&LabRead {
                    state: 18,
                    ..LabRead::default()
                }),
                ReadLevel::Stale
            ),
            "outdated"
        );
    }

    #[test]
    fn the_path_says_who_answered() {
        let mut answer = read(10, 1, "1");
        assert_eq!(answer.path("n2", ReadLevel::Stale), "its own state");
        assert_eq!(
            answer.path("n2", ReadLevel::Consistent),
            "its own state, after asking n1"
        );
        assert_eq!(
            answer.path("n1", ReadLevel::Consistent),
            "after a quorum round"
        );
        assert_eq!(
            answer.path("n1", ReadLevel::Default),
            "under the leader lease"
        );
        answer.served_by = "n1".to_owned();
        assert_eq!(answer.path("n2", ReadLevel::Stale), "a proxy sent it to n1");
        answer.forwarded = true;
        assert_eq!(answer.path("n2", ReadLevel::Default), "forwarded to n1");
        answer.served_by = "n2".to_owned();
        assert_eq!(answer.path("n2", ReadLevel::Default), "forwarded to n1");
    }

    #[test]
    fn the_time_is_the_longest_that_the_node_reports() {
        let waited = |timing: &str| {
            let timing = timing.to_owned();
            LabRead {
                timing,
                ..LabRead::default()
            }
            .waited()
        };
        assert_eq!(waited("local"), "no wait");
        assert_eq!(waited("read_index;dur=1.452"), "waited 1.4 ms");
        assert_eq!(
            waited("read_index;dur=1.042, forward;dur=20.999"),
            "waited 20 ms"
        );
    }

    #[test]
    fn a_long_value_is_cut_and_lines_are_one() {
        assert_eq!(short("a\nb", 0), "a b");
        assert_eq!(
            short(&"ü".repeat(30), 0).chars().count(),
            MAX_SHOWN_CHARS + 1
        );
    }
}
