//! The changes applied on this node, in revision order, for watchers.
//!
//! ```text
//! storage/state_machine ─publish─► ring ─► readers that keep up
//!                                   └─► archive (history) ─► readers that are behind
//! ```
//!
//! Readers pull. Each keeps a resume point and reads the changes after it: from the ring, or from
//! the archive once the ring has evicted them. A stalled reader therefore holds no buffer, and
//! publishing never waits for it (invariant 17). The ring evicts only archived changes. If neither
//! has a reader's resume point any more, the reader gets [`EventBatch::Gone`]. So does a reader whose
//! resume point was skipped by a restore.
//!
//! `subscriptions` tells a watch when to read, `search` finds its changes, and `past` undoes them.

mod age;
mod erasure;
mod filter;
mod name_range;
mod past;
mod range_tree;
mod ring;
mod search;
mod selection;
mod subscriptions;
#[cfg(test)]
mod tests;
mod trimmed;

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::Duration;

use conclave_base::runtime::{self, clock};
use conclave_state::{ChangeSet, Record};
use tokio::sync::{Notify, Semaphore};

use crate::raft::timeouts::HISTORY_WAIT;

pub(crate) use age::AgeClock;
pub use filter::{ChangeKind, Filter};
pub(crate) use name_range::{NameRange, RangeEnd};
pub use past::PastKeys;
pub(crate) use past::{
    ChangeLocation, FetchReplaced, PastRecord, ReplacedQuery, ReplacedRecords, ReplacedWindow,
};
pub use ring::{Rendering, RingEntry};
pub(crate) use search::{ChangeSearch, MissingChanges};
pub use selection::Selection;
pub(crate) use subscriptions::{Subscription, WokenWatches};

use ring::Ring;
use selection::Selections;
use subscriptions::WatchIndex;

/// Maximum size of the changes included in a snapshot, in bytes.
pub(crate) const TAIL_BYTES: usize = 8 << 20;
/// Longest time that log replay waits to keep the ring within its usual limits.
const ARCHIVE_WAIT: Duration = Duration::from_millis(500);
const ARCHIVE_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Maximum concurrent archive reads; further readers wait.
const MAX_ARCHIVE_READS: usize = 4;

/// Keeps the changes that the ring evicts.
pub trait Archive: Send + Sync {
    /// Returns the revision after which every change is kept, here or in the ring.
    fn floor(&self) -> u64;

    /// Returns the revision up to which every change is archived; `None` if the archive is
    /// disabled.
    fn taken(&self) -> Option<u64>;

    /// Advances a search by a bounded amount of work. Blocks.
    ///
    /// # Errors
    ///
    /// The changes were trimmed, the disk fails, or the archived data is corrupt.
    fn search(&self, search: &mut ChangeSearch) -> Result<(), MissingChanges>;

    /// Adds the records that the changes up to the archived revision `upto` have replaced. Blocks.
    ///
    /// # Errors
    ///
    /// As [`Self::search`].
    fn find_replaced(
        &self,
        replaced: &mut ReplacedRecords,
        upto: u64,
    ) -> Result<(), MissingChanges>;

    /// Reads the record of `revision` that a change has replaced. Blocks.
    ///
    /// # Errors
    ///
    /// As [`Self::search`].
    fn replaced_record(
        &self,
        change: ChangeLocation,
        revision: u64,
    ) -> Result<Arc<Record>, MissingChanges>;

    /// Makes archived changes durable, as far as possible. Blocks.
    ///
    /// # Errors
    ///
    /// The disk fails.
    fn sync(&self) -> io::Result<()>;

    /// See [`Events::hide_erased`]. Must not block.
    fn hide_erased(&self, revision: u64);

    /// Deletes all changes that [`Self::hide_erased`] has hidden. Blocks.
    ///
    /// # Errors
    ///
    /// The archive is disabled, or a file cannot be deleted.
    fn delete_erased(&self) -> io::Result<()>;

    /// Disables the archive, so that the ring may evict unarchived changes.
    fn give_up(&self, reason: &str);
}

/// The result of reading the changes after a resume point.
#[derive(Debug)]
pub enum EventBatch {
    /// Changes after the resume point, oldest first; never empty.
    Changes(Vec<Arc<RingEntry>>),
    /// There are no new changes up to this applied index.
    UpTo(u64),
    /// The resume point is too old; the oldest kept revision is `oldest`.
    Gone { oldest: u64 },
}

/// The newest changes, for inclusion in a snapshot: every change after `floor`.
#[derive(Debug, Default)]
pub(crate) struct Tail {
    pub floor: u64,
    pub entries: Vec<Arc<RingEntry>>,
}

/// Handle to the changes of one node; clones share them.
#[derive(Clone, Default)]
pub struct Events(Arc<EventsInner>);

#[derive(Default)]
struct EventsInner {
    ring: parking_lot::RwLock<Ring>,
    /// Lock order: the ring first, then one of these mutexes.
    watches: parking_lot::Mutex<WatchIndex>,
    selections: parking_lot::Mutex<Selections>,
    past_counts: parking_lot::Mutex<VecDeque<past::PastCount>>,
    trimmed: parking_lot::Mutex<trimmed::DelayedFloor>,
    max_age: OnceLock<Duration>,
    /// The last revision that is known to be older than `max_age`.
    expired: AtomicU64,
    erased: erasure::ErasedRevisions,
    archive: OnceLock<Arc<dyn Archive>>,
    reads: Reads,
    /// Wakes the readers of all changes.
    published: Notify,
    /// Wakes tasks that wait for the archive to make progress.
    archived: Notify,
}

/// Limits concurrent archive reads, each of which needs a thread and a buffer.
struct Reads(Arc<Semaphore>);

impl Default for Reads {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(MAX_ARCHIVE_READS)))
    }
}

impl std::fmt::Debug for Events {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Events")
            .field("ring", &*self.0.ring.read())
            .finish_non_exhaustive()
    }
}

/// For the simulation.
impl Events {
    /// Limits the ring to `most` entries, so that resume points expire within a short run.
    #[must_use]
    pub fn keeping(most: usize) -> Self {
        Self(Arc::new(EventsInner {
            ring: parking_lot::RwLock::new(Ring::keeping(most)),
            ..EventsInner::default()
        }))
    }
}

/// For the state machine.
impl Events {
    /// Publishes a batch's changes, and advances the applied index to `applied`.
    ///
    /// Returns true when the archive must catch up before more changes are published: see
    /// [`Self::wait_for_archive`].
    pub fn publish(&self, changes: Vec<ChangeSet>, applied: u64) -> bool {
        let is_empty = changes.is_empty();
        let (is_full, notify_watches) = {
            let now = clock::now();
            let mut ring = self.0.ring.write();
            let mut watches = self.0.watches.lock();
            for set in changes {
                // Only the founding membership has revision 0.
                debug_assert!(
                    set.revision > ring.last() || ring.last() == 0,
                    "invariant 17: a revision is published out of order"
                );
                watches.match_set(&set);
                ring.push(now, Arc::new(RingEntry::new(set)));
            }
            ring.note_applied(applied);
            ring.evict(self.taken());
            (
                ring.is_overfull(self.taken()),
                watches.end_batch(applied, now),
            )
        };
        notify_watches();
        if !is_empty {
            self.0.published.notify_waiters();
        }
        is_full
    }

    /// Waits until the archive has made room in the ring. Disables the archive on timeout.
    pub(crate) async fn wait_for_archive(&self) {
        let room = self.wait_while(|ring| ring.is_overfull(self.taken()));
        if runtime::timeout(HISTORY_WAIT, room).await.is_err() {
            if let Some(archive) = self.0.archive.get() {
                archive.give_up("it cannot keep up with the writes");
            }
            self.make_room();
        }
    }

    /// Waits until the ring is within its usual limits. Returns false after a short timeout.
    pub(crate) async fn pause_for_archive(&self) -> bool {
        let room = self.wait_while(Ring::is_above_limits);
        runtime::timeout(ARCHIVE_WAIT, room).await.is_ok()
    }

    /// Waits until the archive has every change up to a log index, or is disabled.
    pub(crate) async fn archived(&self, index: u64) {
        self.wait_while(|ring| {
            self.taken()
                .is_some_and(|taken| taken < index.min(ring.last()))
        })
        .await;
    }

    /// Checks the ring each time that the archive has made progress.
    async fn wait_while(&self, is_full: impl Fn(&Ring) -> bool + Send) {
        loop {
            let archived = self.0.archived.notified();
            if !is_full(&self.0.ring.read()) {
                return;
            }
            // The archive takes a large revision long before it has indexed it and reports progress.
            let (Ok(()) | Err(runtime::Elapsed)) =
                runtime::timeout(ARCHIVE_CHECK_INTERVAL, archived).await;
        }
    }

    /// Resets the ring from a snapshot, whose `tail` has every change after revision `floor`.
    pub fn restore(&self, floor: u64, tail: Vec<ChangeSet>, applied: u64) {
        let notify_watches = {
            let mut ring = self.0.ring.write();
            self.0.selections.lock().clear();
            self.0.past_counts.lock().clear();
            let now = clock::now();
            ring.start_over(floor);
            for set in tail {
                ring.push(now, Arc::new(RingEntry::new(set)));
            }
            ring.note_applied(applied);
            let mut watches = self.0.watches.lock();
            watches.match_all(ring.last());
            watches.end_batch(applied, now)
        };
        notify_watches();
        self.0.published.notify_waiters();
    }

    /// Returns the newest `TAIL_BYTES` of changes, and any older ones not yet archived. Stops at a
    /// single revision larger than `TAIL_BYTES`, which a snapshot does not store; after a crash,
    /// history may then report a gap. Leaves out erased changes, and those above the age limit.
    #[must_use]
    pub(crate) fn tail(&self) -> Tail {
        // Without a working archive, only the size limit applies.
        let taken = self.taken().unwrap_or(u64::MAX);
        let hidden = self.expired().max(self.erased());
        let ring = self.0.ring.read();
        let mut tail = Tail {
            floor: ring.floor().max(hidden),
            entries: Vec::new(),
        };
        let mut bytes = 0;
        let is_kept = |entry: &RingEntry| hidden == 0 || entry.revision() > hidden;
        for entry in ring.iter().rev().take_while(|it| is_kept(it)) {
            bytes += entry.bytes();
            // Keep unarchived changes even above the limit: they are stored nowhere else.
            let is_elsewhere = entry.revision() <= taken;
            if entry.bytes() > TAIL_BYTES || (bytes > TAIL_BYTES && is_elsewhere) {
                tail.floor = entry.revision();
                break;
            }
            tail.entries.push(entry.clone());
        }
        tail.entries.reverse();
        tail
    }

    /// Syncs the archive before the log is purged. Disables the archive on failure. Blocks.
    pub(crate) fn sync_archive(&self) {
        if let Some(archive) = self.0.archive.get()
            && let Err(error) = archive.sync()
        {
            archive.give_up(&error.to_string());
        }
    }
}

/// For the archive.
impl Events {
    /// Attaches an archive to the ring. Later calls are ignored.
    pub fn attach(&self, archive: Arc<dyn Archive>) {
        self.0.archive.get_or_init(|| {
            self.set_trimmed(archive.floor());
            archive
        });
    }

    /// Waits until there are changes after a revision, and returns those still in the ring, up to
    /// `bytes`. Cancel safe.
    ///
    /// Also returns the ring's floor, the revision after which it has every change. After a reset
    /// from a snapshot the floor may be above `revision`: then there is a gap, and the list may be
    /// empty.
    pub(crate) async fn wait_after(
        &self,
        revision: u64,
        bytes: usize,
    ) -> (u64, Vec<Arc<RingEntry>>) {
        loop {
            let published = self.0.published.notified();
            {
                let ring = self.0.ring.read();
                let found = ring.after(revision.max(ring.floor()), usize::MAX, bytes);
                if !found.is_empty() || ring.floor() > revision {
                    return (ring.floor(), found);
                }
            }
            published.await;
        }
    }

    /// Returns the revision of the newest change.
    #[must_use]
    pub(crate) fn last_change(&self) -> u64 {
        self.0.ring.read().last()
    }

    /// Evicts entries after the archive has advanced or was disabled.
    pub(crate) fn make_room(&self) {
        if let Some(archive) = self.0.archive.get() {
            self.0.trimmed.lock().raise(archive.floor(), clock::now());
        }
        self.0.ring.write().evict(self.taken());
        self.0.archived.notify_waiters();
    }

    /// Returns the revision up to which the ring may evict; `None`: no limit.
    fn taken(&self) -> Option<u64> {
        self.0.archive.get()?.taken()
    }
}

/// For readers.
impl Events {
    /// Returns the oldest revision that a new reader gets.
    #[must_use]
    pub fn oldest(&self) -> u64 {
        let ring = self.0.ring.read().floor();
        let archive = self
            .0
            .archive
            .get()
            .filter(|archive| archive.taken().is_some());
        let kept = archive.map_or(ring, |archive| archive.floor().min(ring));
        kept.max(self.trimmed()) + 1
    }

    /// Returns the last log index that has been applied and published.
    #[must_use]
    pub fn applied(&self) -> u64 {
        self.0.ring.read().applied()
    }

    /// Returns changes after a resume point, limited by `most` and `bytes`, but at least one whole
    /// revision. Older changes are read from disk.
    ///
    /// # Errors
    ///
    /// The archive cannot be read.
    pub async fn take(&self, after: u64, most: usize, bytes: usize) -> io::Result<EventBatch> {
        static ALL: LazyLock<Filter> =
            LazyLock::new(|| Filter::prefixes(ChangeKind::ALL, Vec::new()));
        let mut search = ChangeSearch::new(&ALL, (after, self.matched_upto()), most, bytes);
        let searched = match self.search_recent(&mut search) {
            Ok(false) => Box::pin(self.search_archive(search)).await,
            searched => searched.map(|_| search),
        };
        match searched {
            Ok(search) if search.found.is_empty() => Ok(EventBatch::UpTo(search.after)),
            Ok(search) => Ok(EventBatch::Changes(search.found)),
            Err(MissingChanges::Gone { oldest }) => Ok(EventBatch::Gone { oldest }),
            Err(MissingChanges::Failed(error)) => Err(error),
        }
    }

    /// Waits until there may be a change after the resume point. Cancel safe.
    pub async fn changed(&self, after: u64) {
        loop {
            let published = self.0.published.notified();
            {
                let ring = self.0.ring.read();
                if ring.last() > after || after < ring.floor() {
                    return;
                }
            }
            published.await;
        }
    }
}
