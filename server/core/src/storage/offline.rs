//! The whole state outside a running node, and the creation of a single-node cluster from it.
//!
//! The new cluster has a new id, so it and the old members refuse each other. Its membership counts
//! as a committed entry after the old log's end. That entry's index is the new member's id
//! (invariant 10), and its term is above every term of the old log.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;

use conclave_base::platform::files;
use conclave_base::runtime::clock;
use conclave_shared::MemberAddress;
use conclave_shared::api::access::SecurityMode;
use conclave_state::{
    CLAIM_BYTES, CLUSTER_FORMAT, Change, ChangeSet, Key, LEASE_BYTES, Lock, LockName, Record,
    Requests, State, record_footprint,
};
use openraft::storage::RaftLogStorage;

use super::snapshot_file::{self, Contents, SnapshotReader, SnapshotSection};
use super::state_machine::members;
use super::{
    DataDirectory, Formation, Identity, Snapshots, StateMachine, Storage, codec, secured_mark,
};
use crate::events::{Events, RingEntry as EventEntry, TAIL_BYTES, Tail};
use crate::metrics::Metrics;
use crate::raft::{ClusterId, LogId, Member, Membership, NodeId, SnapshotMeta, Vote};

/// The whole replicated state, and its log position.
#[derive(Debug)]
pub struct FullState {
    meta: SnapshotMeta,
    state: State,
    requests: Requests,
    tail: Tail,
    /// The state is known to come from a secured cluster. Its backups and directories record that.
    pub is_secured: bool,
}

/// A summary of a state, for display.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StateSummary {
    pub revision: u64,
    pub keys: u64,
    pub locks: u64,
    /// Estimated memory of the keys, locks and leases, bytes.
    pub footprint: u64,
    /// Wall time of the last change to a key, milliseconds since 1970. If the recent changes have none,
    /// the time of the last command; 0 without any.
    pub last_write_ms: u64,
    /// The last applied entry.
    pub last: LogPosition,
    /// Members by id, and whether each is a voter.
    pub members: BTreeMap<NodeId, (Member, bool)>,
}

/// Index and term of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogPosition {
    pub index: u64,
    pub term: u64,
}

impl LogPosition {
    pub(super) fn of(id: Option<LogId>) -> Self {
        Self {
            index: id.map_or(0, |id| id.index()),
            term: id.map_or(0, |id| id.leader_id.term),
        }
    }
}

fn members_by_id(meta: &SnapshotMeta) -> BTreeMap<NodeId, (Member, bool)> {
    let voters: BTreeSet<NodeId> = meta.last_membership.voter_ids().collect();
    let member = |(id, member): (&NodeId, &Member)| (*id, (member.clone(), voters.contains(id)));
    meta.last_membership
        .membership()
        .nodes()
        .map(member)
        .collect()
}

/// Returns the wall time of a change set that has changed a key.
fn write_time(set: &ChangeSet) -> Option<u64> {
    let has_key = set.changes.iter().any(|change| change.of_key().is_some());
    has_key.then_some(set.wall_time_ms)
}

/// Returns the members in a data directory's newest snapshot, or an empty list if there is no
/// snapshot. Works even while a node is using the directory.
///
/// # Errors
///
/// The snapshot is damaged, or the disk fails.
pub fn last_known_members(directory: &Path) -> io::Result<Vec<MemberAddress>> {
    let snapshots = directory.join("snapshots");
    if !snapshots.is_dir() {
        return Ok(Vec::new());
    }
    let current = Snapshots::read_only(&snapshots).current()?;
    Ok(current.map_or_else(Vec::new, |(meta, _)| members(&meta.last_membership)))
}

impl StateSummary {
    /// Returns true for the state of [`FullState::of_etcd`]. That of a cluster always has a member.
    #[must_use]
    pub fn is_of_etcd(&self) -> bool {
        self.members.is_empty()
    }

    /// Verifies all checksums of a snapshot and summarises it. Blocks; memory is bounded by one
    /// record.
    ///
    /// # Errors
    ///
    /// The input is corrupt, truncated or not a snapshot, or cannot be read.
    pub fn of_snapshot(input: impl Read) -> io::Result<Self> {
        let (mut footprint, mut last_write) = (0, None);
        let header = snapshot_file::verify(input, |section, bytes| {
            match section {
                SnapshotSection::Keys => {
                    let (key, record): (Key, Record) = codec::decode(bytes)?;
                    footprint += record_footprint(&key, &record);
                }
                SnapshotSection::Locks => {
                    let (_, lock): (LockName, Lock) = codec::decode(bytes)?;
                    footprint += (lock.holders.len() + lock.waiters.len()) as u64 * CLAIM_BYTES;
                }
                SnapshotSection::Leases => footprint += LEASE_BYTES,
                SnapshotSection::Changes => {
                    last_write = write_time(&codec::decode(bytes)?).or(last_write)
                }
                SnapshotSection::Quotas | SnapshotSection::Requests => {}
            }
            Ok(())
        })?;
        Ok(Self {
            revision: header.revision,
            keys: header.keys,
            locks: header.locks,
            footprint,
            last_write_ms: last_write.unwrap_or(header.wall_time_ms),
            last: LogPosition::of(header.meta.last_log_id),
            members: members_by_id(&header.meta),
        })
    }
}

impl FullState {
    /// Wraps the keys and leases of an etcd. They have no members and no history.
    #[must_use]
    pub fn of_etcd(state: State) -> Self {
        Self {
            meta: SnapshotMeta {
                last_log_id: Some(LogId::new_term_index(1, state.revision())),
                last_membership: Membership::default(),
            },
            requests: Requests::default(),
            tail: Tail {
                floor: state.revision(),
                entries: Vec::new(),
            },
            state,
            is_secured: false,
        }
    }

    /// Reads and verifies a snapshot. Blocks.
    ///
    /// # Errors
    ///
    /// The input is corrupt, truncated or not a snapshot, or cannot be read.
    pub fn of_snapshot(input: impl Read) -> io::Result<Self> {
        let reader = SnapshotReader::open(input)?;
        let is_secured = reader.header.is_secured;
        let (meta, contents) = reader.finish()?;
        let Contents {
            state,
            requests,
            floor,
            tail,
        } = contents;
        let entries = tail.into_iter().map(|set| Arc::new(EventEntry::new(set)));
        let tail = Tail {
            floor,
            entries: entries.collect(),
        };
        Ok(Self {
            meta,
            state,
            requests,
            tail,
            is_secured,
        })
    }

    /// Returns the state that a state machine has reached; `None` if it has applied nothing.
    pub(super) fn of_machine(machine: &StateMachine) -> Option<Self> {
        let (meta, state, requests, tail) = machine.whole(Events::backup_tail);
        meta.last_log_id.map(|_| Self {
            meta,
            state,
            requests,
            tail,
            is_secured: false,
        })
    }

    /// Returns the keys, locks and leases.
    #[must_use]
    pub const fn state(&self) -> &State {
        &self.state
    }

    /// Replaces the record of an existing key, without a new revision.
    pub fn amend_key(&mut self, key: &Key, record: Record) {
        self.state.amend_key(key, Arc::new(record));
    }

    /// Returns a summary of the state.
    #[must_use]
    pub fn figures(&self) -> StateSummary {
        let last_write = self
            .tail
            .entries
            .iter()
            .rev()
            .find_map(|it| write_time(it.set()));
        StateSummary {
            revision: self.state.revision(),
            keys: self.state.len() as u64,
            locks: self.state.locks().len() as u64,
            footprint: self.state.footprint(),
            last_write_ms: last_write.unwrap_or(self.wall_time_ms()),
            last: LogPosition::of(self.meta.last_log_id),
            members: members_by_id(&self.meta),
        }
    }

    /// Returns the leader's wall clock at the last write, milliseconds since 1970.
    #[must_use]
    pub(crate) const fn wall_time_ms(&self) -> u64 {
        self.state.wall_time_ms()
    }

    /// As [`Self::wall_time_ms`], but a restore counts too, because it has raised the revision.
    #[must_use]
    pub fn numbered_at_ms(&self) -> u64 {
        let last_change = self.tail.entries.last().map(|it| it.set());
        let restore = last_change.filter(|set| set.is_restore());
        self.wall_time_ms()
            .max(restore.map_or(0, |set| set.wall_time_ms))
    }

    /// Writes the state as a snapshot. Blocks.
    ///
    /// # Errors
    ///
    /// The disk fails or is full.
    pub fn write(&self, out: impl Write) -> io::Result<()> {
        let Self {
            meta,
            state,
            requests,
            tail,
            is_secured,
        } = self;
        let security = match is_secured {
            true => SecurityMode::Secured,
            false => SecurityMode::Open,
        };
        snapshot_file::write_backup(out, meta, state, requests, tail, security)
    }

    /// Writes this state as the data directory of a new cluster whose only member is `member`, in a
    /// term above `term`. Its revisions continue at `revision`, which must be above the log's end,
    /// or else directly after that end. The identity is written last: a directory without one is
    /// never started.
    ///
    /// # Errors
    ///
    /// The directory cannot be created or is not empty, or the disk fails.
    pub async fn found(
        mut self,
        path: &Path,
        member: &Member,
        term: u64,
        revision: Option<u64>,
    ) -> io::Result<Identity> {
        let directory = DataDirectory::open(path).map_err(io::Error::other)?;
        let last = LogPosition::of(self.meta.last_log_id);
        let term = last.term.max(term) + 1;
        let id: NodeId = revision.unwrap_or(last.index + 1);
        let entry = LogId::new_term_index(term, id);
        let voters = BTreeSet::from([id]);
        let nodes = BTreeMap::from([(id, member.clone())]);
        let membership =
            openraft::Membership::new(vec![voters], nodes).map_err(io::Error::other)?;
        let meta = SnapshotMeta {
            last_log_id: Some(entry),
            last_membership: Membership::new(Some(entry), membership),
        };
        // A watch may start at the current revision. The changes of etcd's last one are unknown, so
        // that revision must not stay the current one.
        let lacks_last_changes = self.tail.entries.is_empty() && self.figures().is_of_etcd();
        if revision.is_some() || lacks_last_changes {
            self.continue_at((last.index, id), &meta.last_membership);
        }
        // The state has been verified in its old format, and no other member has its hash yet.
        self.state
            .restore_format(CLUSTER_FORMAT, self.state.compacted());
        let mut storage = Storage::open(&directory, Metrics::default())?;
        let snapshots = &storage.snapshots;
        let incoming = snapshots.begin()?;
        snapshots.build(incoming, &meta, &self.state, &self.requests, &self.tail)?;
        storage.log.purge(entry).await?;
        // Syncing the vote also makes the purge durable.
        storage.log.save_vote(&Vote::new(term, id)).await?;
        storage.log.close().await;
        for folder in ["raft", "snapshots"] {
            files::sync_directory(path.join(folder))?;
        }
        if self.is_secured {
            secured_mark::write(path)?;
        }
        let identity = Identity {
            format: self.state.format(),
            cluster: ClusterId::random(),
            id,
            name: member.name.clone(),
            formation: Formation::Formed,
            directory: None,
            founding: None,
            unconfirmed: false,
        };
        directory.write_identity(&identity)?;
        Ok(identity)
    }

    /// Moves the state from the log index `last` to `revision`, and records that for watchers.
    fn continue_at(&mut self, (last, revision): (u64, u64), membership: &Membership) {
        let mut changes = self.state.continue_at(revision);
        if self.figures().is_of_etcd() && revision > last + 1 {
            // All of etcd's revisions count as compacted, as after `etcdutl --mark-compacted`.
            self.state.restore_format(self.state.format(), revision);
        }
        let new_members = Change::Members {
            before: members(&self.meta.last_membership),
            after: members(membership),
        };
        changes.push(new_members.clone());
        let times = (self.state.log_time_ms(), clock::wall_ms());
        let entry_of =
            |changes| EventEntry::new(ChangeSet::of_restore((last, revision), times, changes));
        let mut entry = entry_of(changes);
        if entry.bytes() > TAIL_BYTES {
            // Too many locks for one record. Without earlier history, all watchers of the lost
            // cluster start over, so none needs the locks' changes.
            self.tail = Tail {
                floor: revision - 1,
                entries: Vec::new(),
            };
            entry = entry_of(vec![new_members]);
        }
        self.tail.entries.push(Arc::new(entry));
    }
}

#[cfg(test)]
mod tests {
    use conclave_state::{Claim, Lock, LockLimit, LockName, SessionId};

    use super::*;

    /// Otherwise the next restore would take its revision for one that is ahead of the clock.
    #[test]
    fn a_restore_counts_as_the_time_of_the_last_number() {
        let mut whole = FullState::of_etcd(State::restore(10, 0, 7));
        assert_eq!(whole.numbered_at_ms(), 7);
        let before = clock::wall_ms();
        whole.continue_at((10, 99), &Membership::default());
        assert!(whole.numbered_at_ms() >= before);
    }

    #[test]
    fn history_begins_with_a_restore_whose_lock_changes_exceed_a_record() {
        let holder = Claim {
            session: SessionId(1),
            owner: "o".repeat(256).into(),
            node: "node".into(),
            ttl_ms: 1,
            deadline_ms: 1,
            since_ms: 0,
            limit: LockLimit::ONE,
        };
        let mut state = State::restore(10, 0, 0);
        for number in 0..TAIL_BYTES / 512 {
            let name = LockName::try_from(format!("{number:0256}").as_str()).unwrap();
            state.restore_lock(&name, Lock::held(holder.clone(), 1));
        }
        let mut whole = FullState::of_etcd(state);
        whole.continue_at((10, 99), &Membership::default());

        // A watch from revision 99 resumes after 98. All earlier resume points are gone.
        assert_eq!(whole.tail.floor, 98);
        let kept: Vec<_> = whole.tail.entries.iter().map(|it| it.revision()).collect();
        assert_eq!(kept, [99]);
        assert!(whole.tail.entries[0].bytes() <= TAIL_BYTES);
    }
}
