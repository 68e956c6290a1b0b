//! The bodies of `GET /api/history` and `POST /api/history/erase`.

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

/// Response to `POST /api/history/erase`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct HistoryErased {
    /// All changes before this revision are hidden. A member has deleted its older files once
    /// `erasure.finished` in its status has reached this number.
    pub floor: u64,
}

/// How far a node has erased the history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ErasureStatus {
    /// The newest floor that this node has applied.
    pub floor: u64,
    /// The newest floor whose older files this node has deleted; 0 if there is none.
    pub finished: u64,
    /// Folders of this node that a repair has set aside. They may still have erased values.
    pub set_aside: Vec<String>,
    /// Why this node cannot finish at present, in words.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<String>,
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
