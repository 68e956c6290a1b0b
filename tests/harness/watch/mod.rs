//! Watchers of change streams, and the checker of what they saw.
//!
//! A [`Watcher`] reads a stream, disconnects, resumes at another node, and records everything in a
//! [`WatcherLog`]. One node's whole stream is the [`ReferenceLog`], which is checked against the
//! writers' records ([`ReferenceLog::against`]) and the state. [`check()`] then compares each
//! watcher's log with it. The guarantees and their names are etcd's: see [`Guarantee`].

mod canon;
mod check;
mod message;
mod stream;
mod watcher;

use std::fmt;

pub use canon::{ReferenceLog, WriteIntent};
pub use check::{WatchReport, check};
pub use message::{Message, WatchChange};
pub(crate) use stream::WatchItem;
pub use watcher::{Break, TimedEntry, Watcher, WatcherEntry, WatcherLog, WatcherPlan};

/// The guarantees of a change stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Guarantee {
    /// Each message has the fields and the id that the API contract requires.
    Form,
    /// Revisions increase.
    Ordered,
    /// No change is delivered twice.
    Unique,
    /// No change is missing.
    Reliable,
    /// All changes of a revision come together, with the id on the last of them.
    Atomic,
    /// A resumed stream begins with the first change after the resume point.
    Resumable,
    /// A `progress` event is sent only after all changes up to its revision.
    Bookmarkable,
    /// Only changes that match the subscription are sent.
    Filter,
    /// `previous` is the record as it was before the change.
    Previous,
    /// An idle stream sends `progress`, and its revision never decreases.
    Progress,
}

/// A violated guarantee.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    pub guarantee: Guarantee,
    pub what: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.guarantee, self.what)
    }
}

/// Collects violations; a broken stream can repeat the same one thousands of times.
#[derive(Debug, Default)]
struct Violations(Vec<Violation>);

impl Violations {
    const KEPT: usize = 40;

    fn add(&mut self, guarantee: Guarantee, what: impl Into<String>) {
        if self.0.len() < Self::KEPT {
            let what = what.into();
            self.0.push(Violation { guarantee, what });
        }
    }
}

#[cfg(test)]
mod tests;
