//! The key list of the Keys screen: folders and keys, loaded in pages and updated by events.
//!
//! [`level`] holds one folder's entries, [`tree`] the open folders and their rows ([`row`]).
//! [`window`] selects the rows to render, and [`name`] formats key names. None of them does I/O:
//! the screen fetches what [`tree::Tree::next_requests`] returns.

pub mod entry;
pub mod level;
pub mod name;
pub mod row;
pub mod tree;
pub mod window;

use super::news::{KeyEvent, LiveEvent};
use crate::model::key_id;

/// A change to one key, taken from an event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyUpdate {
    /// See [`key_id`].
    pub key: String,
    pub revision: u64,
    /// The key was deleted, or has expired.
    pub is_gone: bool,
    /// The key did not exist before.
    pub is_new: bool,
}

impl KeyUpdate {
    /// Returns `None` for events that are not about a key.
    #[must_use]
    pub fn of(news: &LiveEvent) -> Option<Self> {
        let LiveEvent::Key(event, change) = news else {
            return None;
        };
        let is_put = *event == KeyEvent::Put;
        Some(Self {
            key: key_id::of_change(change),
            revision: change.revision,
            is_gone: !is_put,
            is_new: is_put && change.previous_revision.is_none(),
        })
    }
}

#[cfg(test)]
mod tests;
