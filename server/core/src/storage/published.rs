//! The latest applied state, which the state machine shares with readers and watchers.

use std::sync::Arc;

use arc_swap::ArcSwap;
use conclave_shared::limits;
use conclave_state::{Position, RequestId, Requests, SettledRequest, State, StateView};
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;

use super::backup_pins::BackupPins;
use super::recent_hashes::RecentHashes;
use super::start_cost::{AppliedTotals, StartPoint};
use crate::events::{Events, TAIL_BYTES};
use crate::raft::{Membership, NodeId, SnapshotMeta};

/// Estimated maximum overhead of a snapshot record, bytes.
const RECORD_BYTES: u64 = 256;

#[derive(Debug, Default)]
pub(super) struct PublishedData {
    pub(super) view: StateView,
    pub(super) requests: Requests,
    /// The last applied entry and membership.
    pub(super) meta: SnapshotMeta,
    pub(super) totals: AppliedTotals,
    hashes: RecentHashes,
    /// The floor of the last erasure that was passed on.
    noted_floor: u64,
}

/// What a write needs to know of the state. It is read without the state's lock, which applying holds
/// for a whole batch.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AppliedSummary {
    pub(crate) position: Position,
    pub(crate) format: u8,
    pub(crate) footprint: u64,
}

impl AppliedSummary {
    fn of(view: &StateView) -> Self {
        Self {
            position: view.position(),
            format: view.state.format(),
            footprint: view.state.footprint(),
        }
    }
}

/// The snapshot that was last built or installed.
#[derive(Debug, Clone, Copy, Default)]
struct LastSnapshot {
    bytes: u64,
    /// Log bytes that this process had applied when the snapshot was finished.
    applied_bytes: u64,
    point: StartPoint,
}

impl PublishedData {
    /// Updates the view's hash, and records it as the hash at `index`.
    pub(super) fn record_hash(&mut self, index: u64) {
        self.view.requests_hash = self.requests.hash();
        self.hashes.record(index, self.view.hash());
    }
}

/// The applied state and its changes, as readers see them.
#[derive(Debug)]
pub struct PublishedState {
    /// Only the state machine writes it, one batch at a time.
    pub(super) live: RwLock<PublishedData>,
    summary: ArcSwap<AppliedSummary>,
    /// After each batch, wakes the tasks that wait for a log index.
    pub(super) applied: Notify,
    /// Wakes the one task that waits for an erasure.
    erased: Notify,
    /// The change stream for watchers.
    pub(super) events: Events,
    pub(super) backups: BackupPins,
    /// Voters of the newest applied membership.
    voters: ArcSwap<Vec<NodeId>>,
    snapshot: Mutex<LastSnapshot>,
}

impl PublishedState {
    pub(super) fn new(events: Events) -> Self {
        Self {
            live: RwLock::default(),
            summary: ArcSwap::from_pointee(AppliedSummary::of(&StateView::default())),
            applied: Notify::new(),
            erased: Notify::new(),
            events,
            backups: BackupPins::default(),
            voters: ArcSwap::default(),
            snapshot: Mutex::default(),
        }
    }

    /// Calls `read` on the latest state under a read lock. Keep `read` short: it blocks applying.
    pub fn read<T>(&self, read: impl FnOnce(&StateView) -> T) -> T {
        read(&self.live.read().view)
    }

    /// Returns the log position of the newest revision.
    #[must_use]
    pub fn position(&self) -> Position {
        self.summary().position
    }

    pub(crate) fn summary(&self) -> AppliedSummary {
        **self.summary.load()
    }

    /// Must be the last step under the write lock. Whoever reads the summary and then the state, or the
    /// other way round, then never goes back.
    pub(super) fn summarise(&self, live: &PublishedData) {
        self.summary.store(Arc::new(AppliedSummary::of(&live.view)));
    }

    /// Returns the state's hash at a log index; `None` unless that entry was applied recently.
    #[must_use]
    pub fn hash_at(&self, index: u64) -> Option<u64> {
        self.live.read().hashes.at(index)
    }

    /// Returns the stream of applied changes.
    #[must_use]
    pub const fn events(&self) -> &Events {
        &self.events
    }

    /// Returns a request's outcome; `None` if the id is unknown or was evicted.
    #[must_use]
    pub(crate) fn settled(&self, id: &RequestId) -> Option<SettledRequest> {
        self.live.read().requests.get(id).cloned()
    }

    /// Waits until a log index is applied. Cancel safe.
    pub async fn reached(&self, requested: u64) {
        loop {
            let next = self.applied.notified();
            if self.position().applied_index >= requested {
                return;
            }
            next.await;
        }
    }

    /// Waits until the state's floor is above `finished`. Only one task may wait. Cancel safe.
    pub(crate) async fn erased_above(&self, finished: u64) {
        while self.read(|view| view.state.erased_index()) <= finished {
            self.erased.notified().await;
        }
    }

    /// Hides the changes that the state has erased, before any reader can see that state.
    pub(super) fn note_erasure(&self, live: &mut PublishedData) {
        let state = &live.view.state;
        if state.erased_index() > live.noted_floor {
            live.noted_floor = state.erased_index();
            self.events.hide_erased(state.erased_revision());
            self.erased.notify_one();
        }
    }

    /// Returns log bytes applied since the last snapshot, and that snapshot's size.
    #[must_use]
    pub(crate) fn snapshot_backlog(&self) -> (u64, u64) {
        let last = *self.snapshot.lock();
        (self.applied_bytes() - last.applied_bytes, last.bytes)
    }

    /// Returns log bytes applied since the start.
    #[must_use]
    pub(crate) fn applied_bytes(&self) -> u64 {
        self.live.read().totals.bytes
    }

    /// Returns the number of changes of keys, locks and members since the start.
    #[must_use]
    pub(crate) fn applied_changes(&self) -> u64 {
        self.live.read().totals.changes
    }

    /// Returns true if replaying the log since the last snapshot has become too much work.
    #[must_use]
    pub(crate) fn has_long_replay(&self) -> bool {
        let last = self.snapshot.lock().point;
        self.start_point().has_long_replay_from(last)
    }

    /// Returns true if a new snapshot would halve the time of the next start.
    #[must_use]
    pub(crate) fn snapshot_halves_start(&self) -> bool {
        let last = self.snapshot.lock().point;
        self.start_point().halves_start_from(last)
    }

    pub(super) fn start_point(&self) -> StartPoint {
        let live = self.live.read();
        StartPoint::of(&live.view.state, &live.requests, live.totals)
    }

    /// Estimates an upper bound on a snapshot's size, in bytes.
    #[must_use]
    pub(crate) fn snapshot_estimate(&self) -> u64 {
        let live = self.live.read();
        let state = &live.view.state;
        let records = state.len() + state.leases().len() + live.requests.len();
        let texts = state.bytes() + state.label_bytes() + state.lock_footprint();
        let quotas = state.quotas().len() as u64 * (RECORD_BYTES + limits::KEY_BYTES as u64);
        texts + quotas + records as u64 * RECORD_BYTES + TAIL_BYTES as u64
    }

    /// Returns the voters of the newest applied membership.
    #[must_use]
    pub(crate) fn voters(&self) -> Arc<Vec<NodeId>> {
        self.voters.load_full()
    }

    pub(super) fn freeze(&self) -> (State, Requests) {
        let live = self.live.read();
        (live.view.state.clone(), live.requests.clone())
    }

    pub(super) fn note_membership(&self, membership: &Membership) {
        self.voters
            .store(Arc::new(membership.voter_ids().collect()));
    }

    pub(super) fn note_snapshot(&self, bytes: u64, point: StartPoint) {
        let applied_bytes = self.applied_bytes();
        *self.snapshot.lock() = LastSnapshot {
            bytes,
            applied_bytes,
            point,
        };
    }
}
