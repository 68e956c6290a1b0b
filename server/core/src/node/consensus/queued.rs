//! Tells the append sessions whether the leader has proposals that wait for the next batch.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::Consensus;

/// Counts the proposals that wait for their batch. Clones share the count.
#[derive(Debug, Clone, Default)]
pub struct QueuedProposals(Arc<AtomicUsize>);

/// Counts as one proposal until it is dropped.
#[derive(Debug)]
pub(in crate::node) struct CountedProposal(QueuedProposals);

impl QueuedProposals {
    pub(in crate::node) fn count_one(&self) -> CountedProposal {
        self.0.fetch_add(1, Ordering::Relaxed);
        CountedProposal(self.clone())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.load(Ordering::Relaxed) == 0
    }
}

impl Drop for CountedProposal {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Consensus {
    pub(in crate::node) fn queued_proposals(&self) -> QueuedProposals {
        self.queued_proposals.clone()
    }
}
