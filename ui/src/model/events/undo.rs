//! Undoing a revision: which keys it concerns, and the outcome in words.

use crate::model::{
    key_id,
    keys::erase::counted,
    news::{KeyEvent, LiveEvent},
    text::grouped,
};

/// A write that gives a key the value that it had before a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UndoStep {
    pub key: String,
    /// Revision whose value comes back.
    pub restore: u64,
    /// The key must still have this revision; 0 means that it must not exist.
    pub expected: u64,
}

impl UndoStep {
    /// Returns `None` unless the event changed a key that had a value.
    #[must_use]
    pub fn of(event: &LiveEvent) -> Option<Self> {
        let LiveEvent::Key(kind, change) = event else {
            return None;
        };
        change.previous_revision.map(|_| Self {
            key: key_id::of_change(change),
            restore: change.revision - 1,
            expected: if *kind == KeyEvent::Put {
                change.revision
            } else {
                0
            },
        })
    }
}

/// The progress of an undo.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UndoTally {
    pub restored: u64,
    /// Keys that have changed since, or exist again.
    pub skipped: u64,
    /// The error that ended the undo.
    pub failure: Option<String>,
}

impl UndoTally {
    /// Describes the progress or the result.
    #[must_use]
    pub fn sentence(&self) -> String {
        let mut text = format!("Restored {}.", counted(self.restored));
        if self.skipped > 0 {
            let skipped = grouped(self.skipped);
            text += &format!(" Skipped {skipped} that somebody has written since.");
        }
        if let Some(failure) = &self.failure {
            text += &format!(" Stopped: {failure}");
        }
        text
    }
}
