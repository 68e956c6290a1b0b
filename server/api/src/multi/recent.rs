//! The view that readers get, with a buffer of recent changes for members that are slightly behind.

use std::collections::VecDeque;
use std::sync::Arc;

use imbl::OrdMap;

use super::state::{ChangeGap, ChangeId, MultiChange, MultiState};

/// Size limit of the buffer of recent changes, in bytes.
const KEPT_BYTES: usize = 16 << 20;
/// Approximate overhead of a change, bytes.
const CHANGE_BYTES: usize = 64;

/// The state and the recent changes at one moment.
#[derive(Debug, Clone, Default)]
pub struct MultiView {
    pub state: MultiState,
    pub recent: OrdMap<ChangeId, Arc<MultiChange>>,
    /// The run id of this process's own changes; `None` until its first write.
    pub run: Option<u64>,
}

impl MultiView {
    /// Returns the id of this process's next change. The run id is drawn at the first write, and never
    /// read from disk: a node that has lost data would then reuse change ids (invariant 22).
    pub(super) fn next_change_id(&mut self, random: impl FnOnce() -> u64) -> ChangeId {
        let run = *self.run.get_or_insert_with(random);
        let n = self.state.last(run) + 1;
        ChangeId { run, n }
    }
}

/// Applies changes to a view, and bounds its buffer of recent changes.
#[derive(Debug, Clone)]
pub(super) struct ViewWriter {
    pub(super) view: MultiView,
    /// The id and size of each buffered change, in arrival order.
    order: VecDeque<(ChangeId, usize)>,
    bytes: usize,
    most: usize,
}

impl Default for ViewWriter {
    fn default() -> Self {
        Self::keeping(KEPT_BYTES)
    }
}

impl ViewWriter {
    /// Creates a writer that buffers up to `most` bytes of changes.
    pub(super) fn keeping(most: usize) -> Self {
        Self {
            view: MultiView::default(),
            order: VecDeque::new(),
            bytes: 0,
            most,
        }
    }

    /// Returns to an earlier view, after changes that could not be written.
    pub(super) fn roll_back(&mut self, view: MultiView) {
        let sizes = view.recent.iter();
        self.order = sizes
            .map(|(name, change)| (*name, change.bytes() + CHANGE_BYTES))
            .collect();
        self.bytes = self.order.iter().map(|(_, bytes)| bytes).sum();
        self.view = view;
    }

    /// As [`MultiState::take`], and also buffers a new change.
    pub(super) fn take(&mut self, change: &Arc<MultiChange>) -> Result<bool, ChangeGap> {
        if !self.view.state.take(change)? {
            return Ok(false);
        }
        let bytes = change.bytes() + CHANGE_BYTES;
        self.view.recent.insert(change.name, change.clone());
        self.order.push_back((change.name, bytes));
        self.bytes += bytes;
        while self.bytes > self.most
            && let Some((oldest, bytes)) = self.order.pop_front()
        {
            self.view.recent.remove(&oldest);
            self.bytes -= bytes;
        }
        Ok(true)
    }
}
