//! The state machine for viewing and editing a value.
//!
//! Invariants: only the user discards a draft, and it can still be restored. A draft keeps the
//! record that it began from, and its save is conditional on that revision. A save is reported as
//! applied or refused only when the cluster confirms it.

use std::{borrow::Cow, sync::Arc};

use super::{
    draft::{Draft, MAX_DISCARDED_DRAFTS},
    merge::{Chunk, Side, chunks, merged},
    record::KeyRecord,
};
use crate::model::news::KeyEvent;

/// The key's load state.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum KeyState {
    #[default]
    Loading,
    /// The record as opened, which edits are based on.
    Present(Arc<KeyRecord>),
    /// The key did not exist at this revision.
    Absent(u64),
    /// The read failed; holds the error message.
    Failed(String),
}

/// A change to the key that is newer than the opened record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteEdit {
    pub event: KeyEvent,
    pub revision: u64,
    /// The client's label, or else its node; empty if a read, not an event, revealed the change.
    pub origin: String,
    /// The leader's wall clock, milliseconds since 1970; 0 if a read revealed the change.
    pub wall_time_ms: u64,
}

/// Progress of a write.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum SaveState {
    #[default]
    Idle,
    Sent,
    /// The response was lost; the outcome is being looked up by request id.
    Asking,
    /// The write was not applied and is being retried with the same request id.
    Retrying,
    /// The write was not applied; holds the message.
    Refused(String),
    /// The outcome is unknown; holds the message.
    Unknown(String),
}

/// A three-way merge of the opened value, the current value ("theirs") and the draft.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DraftMerge {
    /// The current record; `None` if the key was deleted.
    pub theirs: Option<Arc<KeyRecord>>,
    /// Revision of the conflicting write or deletion.
    pub revision: u64,
    /// Who made the conflicting write, as in [`RemoteEdit`].
    pub origin: String,
    /// The chunks of the three texts; empty if any of the values is binary.
    pub chunks: Arc<[Chunk]>,
    /// The side chosen for each chunk.
    pub taken: Vec<Option<Side>>,
}

/// A deletion that can be undone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Deletion {
    pub record: Arc<KeyRecord>,
    /// The undo deadline on the page's monotonic clock, milliseconds.
    pub until_ms: u64,
}

/// The editing state of one key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EditState {
    pub found: KeyState,
    pub draft: Option<Draft>,
    /// The drafts that were discarded or replaced, oldest first, each with the state that it began from.
    pub dropped: Vec<(Draft, KeyState)>,
    /// How often the draft was exchanged, other than by typing.
    pub exchanges: u32,
    /// While a merge is being edited, the draft as it was before.
    pub unmerged: Option<Draft>,
    pub change: Option<RemoteEdit>,
    pub saving: SaveState,
    pub compared: Option<DraftMerge>,
    pub deleted: Option<Deletion>,
}

impl EditState {
    /// Returns the record that edits are based on.
    #[must_use]
    pub const fn opened(&self) -> Option<&Arc<KeyRecord>> {
        match &self.found {
            KeyState::Present(record) => Some(record),
            _ => None,
        }
    }

    /// Returns the text in the editor: the draft's, else the opened one. None for binary data.
    #[must_use]
    pub fn text(&self) -> Option<&str> {
        match (&self.draft, &self.found) {
            (Some(draft), _) => draft.text(),
            (None, KeyState::Present(record)) => record.text(),
            (None, KeyState::Absent(_)) => Some(""),
            (None, _) => None,
        }
    }

    /// Returns the bytes of the draft, or else of the opened value. A typed draft has only `\n`.
    #[must_use]
    pub fn shown_bytes(&self) -> &[u8] {
        match (&self.draft, self.opened()) {
            (Some(Draft::Text(text)), _) => text.as_bytes(),
            (Some(Draft::File { content, .. }), _) => &content.bytes,
            (None, Some(record)) => &record.bytes,
            (None, None) => &[],
        }
    }

    /// As [`Self::shown_bytes`], but with the line endings that a save writes.
    #[must_use]
    pub fn exact_bytes(&self) -> Cow<'_, [u8]> {
        match &self.draft {
            Some(draft) => draft.bytes(self.opened()).into(),
            None => self.shown_bytes().into(),
        }
    }

    #[must_use]
    pub const fn is_writing(&self) -> bool {
        matches!(
            self.saving,
            SaveState::Sent | SaveState::Asking | SaveState::Retrying
        )
    }

    /// Returns whether the state must be kept to avoid losing work.
    #[must_use]
    pub const fn is_needed(&self) -> bool {
        let has_text = self.draft.is_some() || !self.dropped.is_empty();
        has_text || self.is_writing() || self.deleted.is_some()
    }

    /// Returns the revision on which a save is conditional: 0 for a key that must not exist.
    #[must_use]
    pub fn known_revision(&self) -> u64 {
        self.opened().map_or(0, |record| record.revision)
    }

    /// Returns the key's newest known revision.
    fn newest(&self) -> u64 {
        let change = self.change.as_ref().map_or(0, |change| change.revision);
        let compared = self
            .compared
            .as_ref()
            .map_or(0, |compared| compared.revision);
        self.found_revision().max(change).max(compared)
    }

    /// Returns the revision at which the shown value, or its absence, was found.
    #[must_use]
    pub fn found_revision(&self) -> u64 {
        match &self.found {
            KeyState::Present(record) => record.revision,
            KeyState::Absent(revision) => *revision,
            KeyState::Loading | KeyState::Failed(_) => 0,
        }
    }

    /// Handles an event for the key. A deletion is shown at once, unless a draft or a write prevents
    /// that. Any other change leaves the state [behind](Self::is_behind).
    pub fn on_change(&mut self, change: RemoteEdit) {
        if change.revision <= self.newest() {
            return;
        }
        let is_busy =
            matches!(self.found, KeyState::Loading) || self.draft.is_some() || self.is_writing();
        if change.event != KeyEvent::Put && !is_busy {
            self.found = KeyState::Absent(change.revision);
        }
        self.change = Some(change);
    }

    /// Returns whether the displayed value is outdated and no draft or write prevents a reload.
    #[must_use]
    pub fn is_behind(&self) -> bool {
        let newest = self.change.as_ref().map_or(0, |change| change.revision);
        self.draft.is_none() && !self.is_writing() && newest > self.found_revision()
    }

    /// Returns whether a read has found the value, or its absence.
    #[must_use]
    pub const fn has_result(&self) -> bool {
        matches!(self.found, KeyState::Present(_) | KeyState::Absent(_))
    }

    /// Handles a read's result: the record, or the revision at which the key did not exist.
    pub fn arrived(&mut self, read: Result<Arc<KeyRecord>, u64>) {
        let revision = match &read {
            Ok(record) => record.revision,
            Err(revision) => *revision,
        };
        let is_first = matches!(self.found, KeyState::Loading | KeyState::Failed(_));
        if !is_first && revision < self.found_revision() {
            // Ignore a read that is older than the displayed value.
            return;
        }
        if read.is_ok() && !self.is_writing() {
            // The key has been recreated.
            self.deleted = None;
        }
        if self.draft.is_none() || is_first {
            self.found = read.map_or_else(KeyState::Absent, KeyState::Present);
            let newer = |change: &RemoteEdit| change.revision > revision;
            if is_first && !self.change.as_ref().is_some_and(newer) {
                self.change = None;
            }
            return;
        }
        let is_same = match (&read, &self.found) {
            (Ok(read), KeyState::Present(opened)) => read.revision == opened.revision,
            (Err(_), KeyState::Absent(_)) => true,
            _ => false,
        };
        let is_reported = self
            .change
            .as_ref()
            .is_some_and(|change| change.revision >= revision);
        if !is_same && !is_reported && revision > self.known_revision() {
            let event = if read.is_ok() {
                KeyEvent::Put
            } else {
                KeyEvent::Delete
            };
            let (origin, wall_time_ms) = (String::new(), 0);
            self.change = Some(RemoteEdit {
                event,
                revision,
                origin,
                wall_time_ms,
            });
        }
    }

    /// Records a failed read. A displayed value is kept.
    pub fn failed(&mut self, sentence: String) {
        if matches!(self.found, KeyState::Loading | KeyState::Failed(_)) {
            self.found = KeyState::Failed(sentence);
        }
    }

    /// Updates the draft from the editor's text.
    pub fn typed(&mut self, text: &str) {
        let opened = match &self.found {
            KeyState::Present(record) => record.text(),
            KeyState::Absent(_) => Some(""),
            KeyState::Loading | KeyState::Failed(_) => None,
        };
        let is_opened = opened == Some(text);
        self.draft = match self.draft.take() {
            // An edited file keeps its own line endings and type.
            Some(Draft::File { name, content }) => Some(Draft::file(
                name,
                content.edited(text),
                content.content_type.clone(),
            )),
            _ => (!is_opened).then(|| Draft::Text(text.into())),
        };
        self.settle();
    }

    /// Takes a file as the draft. An earlier draft can be fetched back.
    pub fn chose(&mut self, draft: Draft) {
        self.discard();
        self.draft = Some(draft);
        self.settle();
    }

    /// Clears what does not apply to a new draft.
    fn settle(&mut self) {
        if !self.is_writing() {
            self.saving = SaveState::Idle;
        }
        if self.draft.is_none() {
            self.unmerged = None;
            return;
        }
        // The draft began from this change, so the two do not conflict.
        let found = self.found_revision();
        self.change.take_if(|change| change.revision <= found);
    }

    /// Adds a copy of the draft to those that can be fetched back.
    fn keep_draft(&mut self) {
        let Some(draft) = self.draft.clone() else {
            return;
        };
        self.dropped.retain(|it| it.0 != draft);
        if self.dropped.len() == MAX_DISCARDED_DRAFTS {
            self.dropped.remove(0);
        }
        self.dropped.push((draft, self.found.clone()));
    }

    /// Discards the draft; [`EditState::fetch_back`] restores it.
    pub fn discard(&mut self) {
        self.keep_draft();
        (self.draft, self.compared) = (None, None);
        self.exchanges += 1;
        self.settle();
    }

    /// Restores the last discarded draft. The present one becomes the oldest, so that repeating
    /// this reaches them all.
    pub fn fetch_back(&mut self) {
        // The end of the write would make its result the base of the restored draft.
        if self.is_writing() {
            return;
        }
        let Some((draft, base)) = self.dropped.pop() else {
            return;
        };
        let had_draft = self.draft.is_some();
        self.discard();
        self.dropped.rotate_right(usize::from(had_draft));
        let shown = self.opened().cloned().ok_or(self.found_revision());
        (self.draft, self.found) = (Some(draft), base);
        self.arrived(shown);
        self.settle();
    }

    /// Records that `draft` was saved as `record`; without a draft, only the TTL was written.
    pub fn saved(&mut self, record: Arc<KeyRecord>, draft: Option<&Draft>) {
        let revision = record.revision;
        self.found = KeyState::Present(record);
        self.saving = SaveState::Idle;
        self.compared = None;
        self.dropped.retain(|it| Some(&it.0) != draft);
        self.deleted = None;
        self.change = self
            .change
            .take()
            .filter(|change| change.revision > revision);
        // Text typed during the write stays as a draft on top of the saved value.
        if self.draft.as_ref() == draft {
            (self.draft, self.unmerged) = (None, None);
        }
    }

    /// Records a deletion that can be undone for a while. Returns whether the key changed since and
    /// needs a reload.
    pub fn gone(&mut self, revision: u64, deleted: Deletion) -> bool {
        self.found = KeyState::Absent(revision);
        self.saving = SaveState::Idle;
        self.compared = None;
        self.change = self
            .change
            .take()
            .filter(|change| change.revision > revision);
        self.deleted = Some(deleted);
        self.change.is_some()
    }

    /// Compares the draft with the current record, or with the key's absence at a revision.
    pub fn compare(&mut self, read: Result<Arc<KeyRecord>, u64>) {
        // The change stays noted, for a user who leaves the comparison.
        self.arrived(read.clone());
        if self.draft.is_none() {
            return;
        }
        let (theirs, revision) = match read {
            Ok(record) => (Some(Arc::clone(&record)), record.revision),
            Err(revision) => (None, revision),
        };
        let opened = match self.opened() {
            Some(record) => record.text(),
            None => Some(""),
        };
        let theirs_text = theirs.as_ref().map_or(Some(""), |record| record.text());
        let chunks: Arc<[Chunk]> = match (opened, theirs_text, self.text()) {
            (Some(opened), Some(theirs), Some(yours)) => chunks(opened, theirs, yours).into(),
            _ => Arc::from([]),
        };
        let known = self
            .change
            .as_ref()
            .filter(|change| change.revision == revision);
        self.compared = Some(DraftMerge {
            theirs,
            revision,
            origin: known
                .map(|change| change.origin.clone())
                .unwrap_or_default(),
            taken: chunks.iter().map(Chunk::natural).collect(),
            chunks,
        });
        self.settle();
    }

    /// Chooses the side to use for chunk `at`.
    pub fn take(&mut self, at: usize, side: Side) {
        let compared = self.compared.as_mut();
        if let Some(taken) = compared.and_then(|compared| compared.taken.get_mut(at)) {
            *taken = Some(side);
        }
    }

    /// Resolves the conflict in favour of the current value. The discarded draft can be restored.
    pub fn take_theirs(&mut self) {
        let compared = self.compared.take();
        self.discard();
        if let Some(compared) = compared {
            self.rebase(&compared);
        }
    }

    /// Continues with the merged text, based on the conflicting revision. If the merge leaves out a
    /// change of the draft, the draft can be fetched back.
    pub fn merge(&mut self) {
        let Some(compared) = self.compared.take_if(|it| !it.chunks.is_empty()) else {
            return;
        };
        let mut choices = compared.chunks.iter().zip(&compared.taken);
        if choices.any(|(chunk, side)| chunk.drops_yours(*side)) {
            self.keep_draft();
        }
        self.rebase(&compared);
        self.unmerged = self.draft.clone();
        self.typed(&merged(&compared.chunks, &compared.taken));
    }

    fn rebase(&mut self, compared: &DraftMerge) {
        self.found = match &compared.theirs {
            Some(record) => KeyState::Present(Arc::clone(record)),
            None => KeyState::Absent(compared.revision),
        };
        self.exchanges += 1;
    }
}

#[cfg(test)]
mod random_tests;
#[cfg(test)]
mod tests;
