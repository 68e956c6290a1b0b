//! openraft's adapter over [`conclave_state`]: applies a batch, publishes it, then responds.
//!
//! A batch holds the write lock for a bounded time ([`MAX_BATCH_WORK`]), so readers see the state only
//! between batches. Writes are answered after the lock is released. A long-running reader clones
//! the view. Publishing a clone after every batch would need no lock, but would make each write
//! copy the tree path to its key.

use std::io;
use std::sync::Arc;

use conclave_base::runtime::{self, clock};
use conclave_shared::{MemberAddress, limits};
use conclave_state::{Change, ChangeSet, Op, Outcome, PreparedCommand, Requests, State};
use futures::{FutureExt, Stream, StreamExt, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend};

use super::high_water::HighWaterMarks;
use super::published::{PublishedData, PublishedState};
use super::snapshot_builder::{SnapshotBuilder, sync_before_snapshot};
use super::snapshot_file::{Contents, SnapshotFile};
use super::{DiskSpace, ErasableFiles, ExtraLog, LogStore, Snapshot, Snapshots, Wal, encoded_size};
use crate::events::{Events, TAIL_BYTES, Tail};
use crate::metrics::Metrics;
use crate::raft::{Entry, LogId, Member, Membership, NodeId, SnapshotMeta, TypeConfig};

/// Work limit of one batch, in units of about a microsecond. It bounds how long readers and writers
/// wait. A single command, such as a recursive delete, may exceed it.
const MAX_BATCH_WORK: usize = 512;
/// A transaction with more work is applied off the consensus threads. The simulation has only small ones.
const MAX_INLINE_WORK: usize = if runtime::IS_SIMULATED {
    2
} else {
    MAX_BATCH_WORK
};
/// Overhead of a log entry: its id, its framing and its commit record.
const ENTRY_BYTES: usize = 64;

/// The state machine of one node.
#[derive(Debug)]
pub struct StateMachine {
    applied: Option<LogId>,
    membership: Membership,
    published: Arc<PublishedState>,
    snapshots: Snapshots,
    /// The log, if it is durable.
    wal: Option<Wal>,
    /// Last log index of the replay at startup. Up to this index, applying pauses whenever the
    /// history writer falls behind. 0 turns the pauses off.
    paced_until: u64,
    disk: DiskSpace,
    metrics: Metrics,
    high_water: HighWaterMarks,
}

impl StateMachine {
    /// Returns an empty state machine; openraft installs the current snapshot and replays the log.
    #[must_use]
    pub fn new(snapshots: Snapshots, events: Events) -> Self {
        Self {
            applied: None,
            membership: Membership::default(),
            published: Arc::new(PublishedState::new(events)),
            snapshots,
            wal: None,
            paced_until: 0,
            disk: DiskSpace::default(),
            metrics: Metrics::default(),
            high_water: HighWaterMarks::default(),
        }
    }

    /// Records applied entries in `metrics`.
    #[must_use]
    pub fn measured(mut self, metrics: Metrics) -> Self {
        self.metrics = metrics;
        self
    }

    /// Makes revocations and snapshots wait until `log` is synced.
    #[must_use]
    pub fn following(mut self, log: &LogStore) -> Self {
        if let LogStore::Durable(wal) = log {
            self.wal = Some(wal.clone());
            self.paced_until = wal.bounds().committed.map_or(0, |id| id.index());
        }
        self
    }

    /// Postpones snapshots while `disk` has no room for them.
    #[must_use]
    pub fn on_disk(mut self, disk: DiskSpace) -> Self {
        self.disk = disk;
        self
    }

    /// Returns the state that is shared with readers.
    #[must_use]
    pub fn published(&self) -> Arc<PublishedState> {
        self.published.clone()
    }

    /// Returns the limits of the extra log; `None` if the log is not durable, or `history_bytes` is 0.
    pub(crate) fn extra_log(&self, history_bytes: u64) -> Option<ExtraLog> {
        Some(ExtraLog {
            wal: self.wal.clone().filter(|_| history_bytes > 0)?,
            disk: self.disk.clone(),
            published: self.published(),
            history_bytes,
        })
    }

    /// Returns the files that an erasure must clear.
    pub(crate) fn erasable_files(&self) -> ErasableFiles {
        ErasableFiles {
            wal: self.wal.clone(),
            snapshots: self.snapshots.clone(),
        }
    }

    /// Replaces the state with a snapshot's contents.
    pub(super) fn load(&mut self, meta: SnapshotMeta, contents: Contents) {
        let Contents {
            state,
            requests,
            floor,
            tail,
        } = contents;
        self.applied = meta.last_log_id;
        let applied = self.applied.map_or(0, |id| id.index());
        self.membership = meta.last_membership;
        self.published.note_membership(&self.membership);
        {
            let mut live = self.published.live.write();
            self.high_water
                .check_snapshot(applied, &live.view.state, &state);
            self.published.backups.count_all(&live.view.state);
            live.meta.last_membership = self.membership.clone();
            live.view.state = state;
            live.requests = requests;
            live.record_hash(applied);
            self.published.note_erasure(&mut live);
            self.stamp(&mut live);
            self.published.summarise(&live);
        }
        self.published.applied.notify_waiters();
        self.published.events.restore(floor, tail, applied);
    }

    /// Returns everything that a snapshot of the state machine would hold.
    pub(super) fn whole(&self, tail: fn(&Events) -> Tail) -> (SnapshotMeta, State, Requests, Tail) {
        let meta = SnapshotMeta {
            last_log_id: self.applied,
            last_membership: self.membership.clone(),
        };
        let (state, requests) = self.published.freeze();
        (meta, state, requests, tail(&self.published.events))
    }

    /// Applies a batch. A large command, which ends its batch, runs on a copy of the state and on
    /// another thread, so that heartbeats and reads go on.
    async fn apply_ready(&mut self, batch: &mut Vec<EntryResponder<TypeConfig>>) -> io::Result<()> {
        let mut prepared = None;
        if let Some((entry, _)) = batch.last()
            && let EntryPayload::Normal(command) = &entry.payload
            && work(entry) > MAX_INLINE_WORK
            && self
                .published
                .read(|view| view.state.has_more_work(&command.op, MAX_INLINE_WORK))
        {
            let (index, command) = (entry.log_id.index(), command.clone());
            let large = batch.pop();
            if !batch.is_empty() {
                self.apply_batch(batch, None).await;
            }
            batch.extend(large);
            let copy = self.published.read(|view| view.state.clone());
            prepared =
                Some(runtime::blocking(move || PreparedCommand::new(copy, index, &command)).await?);
        }
        // The last reference to the replaced state frees it, which takes time too.
        let replaced = prepared
            .as_ref()
            .map(|_| self.published.read(|view| view.state.clone()));
        self.apply_batch(batch, prepared).await;
        if replaced.is_some() {
            runtime::blocking(move || drop(replaced)).await?;
        }
        Ok(())
    }

    /// Applies entries in order, and responds once readers can see them. `prepared` is the first one.
    async fn apply_batch(
        &mut self,
        batch: &mut Vec<EntryResponder<TypeConfig>>,
        mut prepared: Option<PreparedCommand>,
    ) {
        let bytes: usize = batch
            .iter()
            .map(|(entry, _)| ENTRY_BYTES + encoded_size(&entry.payload))
            .sum();
        let published = self.published.clone();
        let (began, entries) = (clock::now(), batch.len());
        let mut answers = Vec::with_capacity(entries);
        let mut changes = Vec::with_capacity(entries);
        let applied = {
            let mut live = published.live.write();
            for (entry, responder) in batch.drain(..) {
                let outcome = self.apply_entry(entry, prepared.take(), &mut live, &mut changes);
                answers.extend(responder.map(|responder| (responder, outcome)));
            }
            self.stamp(&mut live);
            published.note_erasure(&mut live);
            live.totals.add(entries, bytes, &changes);
            published.backups.count_changes(&changes, &live.view.state);
            published.summarise(&live);
            live.view.applied_index
        };
        self.metrics.applied(entries, clock::since(began));
        published.applied.notify_waiters();
        // Publish after applying, so that a watcher can read every change that it receives.
        let must_wait = published.events.publish(changes, applied);
        for (responder, outcome) in answers {
            responder.send(outcome);
        }
        if must_wait {
            published.events.wait_for_archive().await;
        }
        // Replay is faster than the history writer. Without a pause, the waiting changes would take
        // memory that the allocator cannot release afterwards.
        if applied <= self.paced_until && !published.events.pause_for_archive().await {
            self.paced_until = 0;
        }
    }

    fn apply_entry(
        &mut self,
        entry: Entry,
        prepared: Option<PreparedCommand>,
        live: &mut PublishedData,
        sets: &mut Vec<ChangeSet>,
    ) -> Outcome {
        let (index, earlier_sets) = (entry.log_id.index(), sets.len());
        let state = &mut live.view.state;
        let outcome = match entry.payload {
            EntryPayload::Blank => Outcome::Nothing,
            EntryPayload::Normal(command) => {
                let applied = match prepared {
                    Some(prepared) => prepared.apply(state, &mut live.requests, index, &command),
                    None => conclave_state::apply(state, &mut live.requests, index, &command),
                };
                if !applied.changes.is_empty() {
                    sets.push(ChangeSet {
                        revision: index,
                        log_time_ms: state.log_time_ms(),
                        wall_time_ms: command.wall_time_ms,
                        origin: command.origin.clone(),
                        client: command.client.clone(),
                        changes: applied.changes,
                    });
                }
                applied.outcome
            }
            EntryPayload::Membership(membership) => {
                let before = members(&self.membership);
                self.membership = Membership::new(Some(entry.log_id), membership);
                let change = state.apply_membership(index, before, members(&self.membership));
                sets.extend(change.map(|change| by_the_cluster(index, state, change)));
                live.meta.last_membership = self.membership.clone();
                self.published.note_membership(&self.membership);
                Outcome::Nothing
            }
        };
        self.high_water
            .check_entry(index, state, &sets[earlier_sets..]);
        live.record_hash(index);
        self.applied = Some(entry.log_id);
        outcome
    }

    /// Updates the view's metadata to the last applied entry.
    fn stamp(&self, live: &mut PublishedData) {
        live.meta.last_log_id = self.applied;
        live.view.applied_index = self.applied.map_or(0, |id| id.index());
        live.view.applied_term = self.applied.map_or(0, |id| id.leader_id.term);
        live.view.oldest_outcome = live.requests.oldest();
    }
}

/// Wraps a membership change in a change set. Membership entries have no client and no timestamps,
/// so the set gets the timestamps of the last command.
fn by_the_cluster(index: u64, state: &State, change: Change) -> ChangeSet {
    ChangeSet {
        revision: index,
        log_time_ms: state.log_time_ms(),
        wall_time_ms: state.wall_time_ms(),
        origin: Arc::default(),
        client: None,
        changes: vec![change],
    }
}

pub(super) fn members(membership: &Membership) -> Vec<MemberAddress> {
    let voters: Vec<NodeId> = membership.voter_ids().collect();
    let member = |(id, member): (&NodeId, &Member)| MemberAddress {
        node: member.name.clone(),
        id: *id,
        http: member.http.clone(),
        raft: member.raft.clone(),
        voter: voters.contains(id),
    };
    membership.membership().nodes().map(member).collect()
}

/// Estimates the cost of applying an entry, in the units of `MAX_BATCH_WORK`.
#[warn(clippy::wildcard_enum_match_arm)]
fn work(entry: &Entry) -> usize {
    let EntryPayload::Normal(command) = &entry.payload else {
        return 1;
    };
    let keys = match &command.op {
        Op::PutMany { puts } => puts.len(),
        Op::DeletePrefix { .. } => limits::RECURSIVE_DELETE_KEYS,
        Op::Transaction(transaction) => transaction.work(),
        Op::KeepClaims { claims } => claims.len(),
        Op::Tick => limits::EXPIRIES_PER_TICK,
        Op::RenewLeases { leases } => leases.len(),
        Op::RevokeLease(_) => limits::LEASE_KEYS,
        Op::Batch(batch) => batch.work(),
        // A new quota counts all keys of its prefix.
        Op::SetQuota { .. } => limits::RECURSIVE_DELETE_KEYS,
        Op::Put { .. }
        | Op::Delete { .. }
        | Op::AllocateNode { .. }
        | Op::SettleRequest { .. }
        | Op::AcquireLock { .. }
        | Op::AcquireShared { .. }
        | Op::AsOwner(_)
        | Op::Increment { .. }
        | Op::EraseHistory
        | Op::RenewLock { .. }
        | Op::ReleaseLock { .. }
        | Op::RaiseFormat { .. }
        | Op::GrantLease { .. }
        | Op::Compact { .. } => 1,
    };
    // Hashing takes about a microsecond per 8 KiB.
    keys + (command.op.bytes() >> 13)
}

fn may_revoke(entry: &Entry) -> bool {
    matches!(&entry.payload, EntryPayload::Normal(it) if it.op.may_put_token_key())
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, Membership)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let mut batch = Vec::new();
        while let Some(first) = entries.try_next().await? {
            let mut left = MAX_BATCH_WORK.saturating_sub(work(&first.0));
            batch.push(first);
            // Take the entries that are ready, without waiting for more.
            while left > 0 {
                let Some(next) = entries.next().now_or_never().flatten().transpose()? else {
                    break;
                };
                left = left.saturating_sub(work(&next.0));
                batch.push(next);
            }
            // A node that restarts without a quorum replays its log only up to the saved commit
            // index. Without this sync, a revoked token would work again.
            if let Some(wal) = &self.wal
                && let Some((entry, _)) = batch.iter().rfind(|(entry, _)| may_revoke(entry))
            {
                wal.sync_commit(entry.log_id.index()).await?;
            }
            self.apply_ready(&mut batch).await?;
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotBuilder> {
        let mut builder = self.get_snapshot_builder().await;
        if !force {
            // Preallocate the whole file or skip the snapshot: running out of space midway would
            // stop the node.
            // The estimate has room for a usual tail, but the tail is longer while the history lags.
            let tail: usize = builder.tail.entries.iter().map(|it| it.bytes()).sum();
            let bytes = self.published.snapshot_estimate() + tail.saturating_sub(TAIL_BYTES) as u64;
            let snapshots = self.snapshots.clone();
            let begin = move || snapshots.begin_with(bytes);
            let begun = match self.disk.fits(bytes) {
                true => runtime::blocking(begin).await.flatten(),
                false => Err(io::ErrorKind::StorageFull.into()),
            };
            match begun {
                Ok(incoming) => builder.incoming = Some(incoming),
                Err(error) => {
                    tracing::warn!(%error, "snapshot postponed: {error}");
                    return None;
                }
            }
        }
        Some(builder)
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        let (meta, state, requests, tail) = self.whole(Events::tail);
        SnapshotBuilder {
            incoming: None,
            wal: self.wal.clone(),
            meta,
            point: self.published.start_point(),
            frozen: (state, requests),
            tail,
            published: self.published.clone(),
            snapshots: self.snapshots.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        _meta: &SnapshotMeta,
        file: SnapshotFile,
    ) -> io::Result<()> {
        let (snapshots, bytes) = (self.snapshots.clone(), file.bytes);
        let (meta, contents) = if file.is_new() {
            sync_before_snapshot(self.wal.clone()).await?;
            runtime::blocking(move || snapshots.install(file)).await??
        } else {
            // At startup openraft installs the current snapshot, which is durable already.
            // Read it on the consensus thread, which has no heartbeats to send yet. That saves
            // memory: later writes run on this thread, and the allocator is slow to reuse blocks
            // that another thread allocated.
            let read = file.read_yielding().await?;
            runtime::blocking(move || snapshots.install_read(file, read)).await??
        };
        // The last reference to the replaced state frees it, which takes time.
        let replaced = self.published.freeze();
        self.load(meta, contents);
        runtime::detach(runtime::blocking(move || drop(replaced)).map(drop));
        self.published
            .note_snapshot(bytes, self.published.start_point());
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let current = self.snapshots.current()?;
        Ok(current.map(|(meta, snapshot)| Snapshot { meta, snapshot }))
    }
}
