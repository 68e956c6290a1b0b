//! The complete committed log, including purged entries, and the result of applying it.
//!
//! Each disk records the entries that its node commits. This checks that no two nodes commit
//! different entries at one index (Raft paper, State Machine Safety). After the run, the real state
//! machine replays the log to find each entry's changes.

use std::collections::BTreeMap;
use std::sync::Arc;

use conclave_core::events::{self, EventBatch, Events};
use conclave_core::raft::Entry;
use conclave_core::storage::{StateMachine, Storage};
use conclave_state::StateView;
use futures::stream;
use openraft::storage::RaftStateMachine;
use parking_lot::Mutex;

/// Entries to apply before collecting their changes. Must be below the number that `Events`
/// retains.
const STEP: usize = 1_000;
/// Number of final entries whose digests are kept, since a node may be at any of them.
const LAST: usize = 32;

/// The entries committed by all nodes of one run. Clones share their state.
#[derive(Clone, Default)]
pub(crate) struct Ledger(Arc<Mutex<LedgerInner>>);

#[derive(Default)]
struct LedgerInner {
    entries: BTreeMap<u64, Entry>,
    leader_applied: BTreeMap<u64, u64>,
    wrong: Vec<String>,
}

impl Ledger {
    /// Records an entry that a node reports as committed, while it has applied up to `applied`.
    /// Returns true if no node has reported the entry before.
    pub(crate) fn enter(&self, entry: &Entry, applied: u64) -> bool {
        let mut inner = self.0.lock();
        let index = entry.log_id.index();
        let Some(known) = inner.entries.get(&index) else {
            inner.entries.insert(index, entry.clone());
            inner.leader_applied.insert(index, applied);
            return true;
        };
        if known.log_id != entry.log_id || known.payload != entry.payload {
            let what = format!("conflicting commits: {known:?} and {entry:?}");
            inner.wrong.push(what);
        }
        false
    }

    /// Replays the log on an empty state machine.
    pub(crate) async fn history(&self) -> CommitHistory {
        let mut history = {
            let inner = self.0.lock();
            CommitHistory {
                entries: inner.entries.clone(),
                leader_applied: inner.leader_applied.clone(),
                changes: BTreeMap::new(),
                hashes: BTreeMap::new(),
                wrong: inner.wrong.clone(),
            }
        };
        history.apply().await;
        history
    }
}

/// The committed entries and their effects.
pub(crate) struct CommitHistory {
    pub(crate) entries: BTreeMap<u64, Entry>,
    /// The leader's applied index when it committed each entry.
    pub(crate) leader_applied: BTreeMap<u64, u64>,
    /// Changes by log index, for entries that changed the state.
    pub(crate) changes: BTreeMap<u64, Arc<events::RingEntry>>,
    /// State digests by applied index.
    hashes: BTreeMap<u64, u64>,
    pub(crate) wrong: Vec<String>,
}

impl CommitHistory {
    async fn apply(&mut self) {
        let events = Events::default();
        let snapshots = Storage::in_memory().snapshots;
        let mut machine = StateMachine::new(snapshots, events.clone());
        let published = machine.published();
        let mut places = (0..).zip(self.entries.keys());
        if let Some((missing, _)) = places.find(|(place, index)| place != *index) {
            let what = format!("no node reported entry {missing} as committed");
            self.wrong.push(what);
            return;
        }
        let entries: Vec<_> = self.entries.values().cloned().collect();
        let (most, last) = entries.split_at(entries.len().saturating_sub(LAST));
        for step in most.chunks(STEP).chain(last.chunks(1)) {
            let step = step.iter().map(|entry| Ok((entry.clone(), None)));
            if let Err(error) = machine.apply(stream::iter(step)).await {
                self.wrong.push(format!("log replay failed: {error}"));
                return;
            }
            let view = published.read(StateView::clone);
            self.hashes.insert(view.applied_index, view.hash());
            let told = self.changes.keys().next_back().copied().unwrap_or(0);
            if let Ok(EventBatch::Changes(new)) = events.take(told, usize::MAX, usize::MAX).await {
                let new = new.into_iter().map(|entry| (entry.revision(), entry));
                self.changes.extend(new);
            }
        }
    }

    /// Returns the digest of the state after one of the last entries.
    pub(crate) fn hash_at(&self, index: u64) -> Option<u64> {
        self.hashes
            .range(..=index)
            .next_back()
            .map(|(_, hash)| *hash)
    }
}
