//! Watch clients. Each follows one node's change stream for a while, then resumes on another node
//! after the last revision it received. Either node may fail meanwhile.

use std::sync::Arc;
use std::time::Duration;

use conclave_base::runtime::{self, clock};
use conclave_core::events::{ChangeKind, Filter, RingEntry};
use conclave_core::node::ServiceError;
use conclave_core::node::watch::{StatePart, Watch, WatchEvent, WatchRequest};
use conclave_core::raft::NodeId;
use conclave_state::Change;
use parking_lot::Mutex;

use crate::cluster::SimCluster;
use crate::random;
use crate::workload::Notes;

/// Number of watchers in each run.
pub(crate) const WATCHERS: usize = 3;
/// Longest time that a watcher follows one stream, milliseconds.
const FOLLOWED_MS: u64 = 2_500;
/// Time to follow a stream after faults have ended, in milliseconds. Longer than a run.
const CALM_MS: u64 = 600_000;
/// Longest time that a watcher stays disconnected, in milliseconds.
const AWAY_MS: u64 = 3_000;
/// Longest time that a slow watcher spends on an event, in milliseconds.
const SLOWNESS_MS: u64 = 1_500;

/// An event that a watcher received.
#[derive(Debug)]
pub(crate) enum Delivery {
    /// A stream begins, on a node that has applied this log index.
    Opened(u64),
    Changes(Vec<Arc<RingEntry>>),
    /// The matching changes of one revision.
    Selected(u64, Vec<Change>),
    /// All changes up to this revision have been delivered.
    UpTo(u64),
    /// The full state follows, because the changes were compacted.
    Reset,
    State(StatePart),
    /// The state at this revision has been delivered.
    Synced(u64),
    /// Changes up to this revision were compacted.
    Gone(u64),
    /// A violation: an unexpected error or an event out of order.
    Wrong(String),
}

/// One watcher's log.
#[derive(Debug)]
pub(crate) struct DeliveryLog {
    pub(crate) filter: Filter,
    pub(crate) told: Vec<Delivery>,
    /// Number of streams that the watcher opened.
    pub(crate) streams: u64,
}

/// A simulated watch client.
pub(crate) struct SimWatcher {
    number: usize,
    cluster: SimCluster,
    notes: Arc<Mutex<Notes>>,
    /// All changes up to this revision were delivered or reported as compacted.
    position: u64,
}

/// Returns a watcher's filter: everything, some names, or locks.
fn filter(number: usize) -> Filter {
    let some = ["register/a", "counter/", "lock/a", "guarded/"].map(str::to_owned);
    match number {
        0 => Filter::prefixes(ChangeKind::ALL, Vec::new()),
        1 => Filter::prefixes(ChangeKind::ALL, some.into()),
        _ => Filter::prefixes([ChangeKind::Lock, ChangeKind::Member], Vec::new()),
    }
}

impl SimWatcher {
    /// Registers a new watcher in the run's records.
    pub(crate) fn new(cluster: &SimCluster, notes: &Arc<Mutex<Notes>>) -> Self {
        let mut entered = notes.lock();
        let number = entered.watched.len();
        entered.watched.push(DeliveryLog {
            filter: filter(number),
            told: Vec::new(),
            streams: 0,
        });
        Self {
            number,
            cluster: cluster.clone(),
            notes: notes.clone(),
            position: 0,
        }
    }

    fn note(&self, told: Delivery) {
        let mut notes = self.notes.lock();
        notes.visibility.saw(self.position);
        notes.watched[self.number].told.push(told);
    }

    /// Moves between nodes until faults end, then stays with one. Never returns.
    pub(crate) async fn run(mut self) {
        loop {
            let is_away = !self.cluster.is_calm() && random::once_in(4);
            let away = if is_away { AWAY_MS } else { 100 };
            runtime::sleep(Duration::from_millis(random::below(away))).await;
            self.visit().await;
        }
    }

    /// Follows one node's stream for a while.
    async fn visit(&mut self) {
        let id = random::pick(&self.cluster.ids());
        let Some(process) = self.cluster.network.process(id) else {
            return;
        };
        let request = WatchRequest {
            filter: filter(self.number),
            since: Some(self.position),
            reset_when_gone: random::once_in(2),
            leader: random::once_in(2),
            requires_leader: false,
            heartbeat: None,
        };
        let applied = process.consensus.published().position().applied_index;
        match process.node.watch(request).await {
            Ok(watch) => {
                self.note(Delivery::Opened(applied));
                self.notes.lock().watched[self.number].streams += 1;
                let network = self.cluster.network.clone();
                tokio::select! {
                    biased;
                    () = network.ended(id, process.number) => {}
                    () = self.follow(watch, id, process.number) => {}
                }
            }
            Err(ServiceError::Removed | ServiceError::Starting(_)) => {}
            Err(ServiceError::RevisionGone { oldest, .. }) => {
                self.position = oldest - 1;
                self.note(Delivery::Gone(oldest - 1));
            }
            Err(error) => self.note(Delivery::Wrong(error.to_string())),
        }
    }

    /// Reads events until the stream ends, its process crashes or the time is up.
    async fn follow(&mut self, mut watch: Watch, id: NodeId, number: u64) {
        let is_calm = self.cluster.is_calm();
        let is_slow = !is_calm && random::once_in(3);
        let followed = if is_calm {
            CALM_MS
        } else {
            random::below(FOLLOWED_MS)
        };
        let until = clock::now() + Duration::from_millis(followed);
        let mut first = true;
        loop {
            let left = until.saturating_duration_since(clock::now());
            let Ok(next) = runtime::timeout(left, watch.next()).await else {
                return;
            };
            // A crashed process sends no events.
            let process = self.cluster.network.process(id);
            if process.is_none_or(|process| process.number != number) {
                return;
            }
            match next {
                Ok(Some(event)) if first == matches!(event, WatchEvent::Hello(_)) => {
                    self.take(event);
                }
                Ok(Some(event)) => {
                    let what = format!("`{event:?}` arrived out of order");
                    return self.note(Delivery::Wrong(what));
                }
                Ok(None) | Err(ServiceError::Removed) => return,
                Err(error) => return self.note(Delivery::Wrong(error.to_string())),
            }
            first = false;
            if !is_calm && (clock::now() >= until || random::once_in(20)) {
                return;
            }
            if is_slow {
                runtime::sleep(Duration::from_millis(random::below(SLOWNESS_MS))).await;
            }
        }
    }

    fn take(&mut self, event: WatchEvent) {
        let told = match event {
            WatchEvent::Hello(_) | WatchEvent::Leader { .. } | WatchEvent::Heartbeat(..) => return,
            WatchEvent::Changes(selection) => {
                let entries = selection.entries().to_vec();
                self.position = entries.last().map_or(self.position, |e| e.revision());
                Delivery::Changes(entries)
            }
            // These events give a resume point. After `Lagged`, the stream ends.
            WatchEvent::Progress(revision)
            | WatchEvent::NoLeader(revision)
            | WatchEvent::Lagged {
                resume: revision, ..
            } => {
                self.position = revision;
                Delivery::UpTo(revision)
            }
            WatchEvent::Reset { .. } => Delivery::Reset,
            WatchEvent::State(part) => Delivery::State(part),
            WatchEvent::Synced(revision) => {
                self.position = revision;
                Delivery::Synced(revision)
            }
        };
        self.note(told);
    }
}
