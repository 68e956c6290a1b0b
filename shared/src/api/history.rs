//! The body of `GET /api/history`.

use serde::{Deserialize, Serialize};

use super::events::{KeyChange, LockChange, MemberChange};

/// `GET /api/history`: one page of earlier changes, newest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ChangePage {
    /// Revision of the node's state. A stream with `since=` this revision continues the history.
    pub revision: u64,
    pub events: Vec<RecordedEvent>,
    /// The `before` of the following page; null at the end. A page with few or no events can have
    /// a following page.
    pub next: Option<String>,
    /// First revision that is kept.
    pub oldest: u64,
    /// Time of the oldest change that is kept, in milliseconds since 1970; null if there is none.
    pub oldest_wall_time_ms: Option<u64>,
}

/// A change, with the fields of its event in `GET /api/events?values=false`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(tag = "type", rename_all = "lowercase")]
pub enum RecordedEvent {
    Put(KeyChange),
    Delete(KeyChange),
    Expire(KeyChange),
    Lock(LockChange),
    Member(MemberChange),
}
