//! Rebuilds a state from a snapshot.

use std::sync::Arc;

use crate::{Change, Key, Lease, LeaseId, Lock, LockName, Locks, Record, State};

impl State {
    /// Returns an empty state with a snapshot's revision, log time and wall time.
    #[must_use]
    pub fn restore(revision: u64, log_time_ms: u64, wall_time_ms: u64) -> Self {
        Self {
            revision,
            log_time_ms,
            wall_time_ms,
            ..Self::default()
        }
    }

    /// Continues a restored state at a later revision, and returns the changes of its locks. They
    /// stay held until their TTL, but no client has their sessions and tokens: the lost cluster may
    /// have granted them again.
    pub fn continue_at(&mut self, revision: u64) -> Vec<Change> {
        let mut changes = Vec::new();
        self.revision = revision;
        self.with_locks((revision, &mut changes), Locks::supersede_all);
        changes
    }

    /// Restores ascending keys. Inserted in order, they would leave each leaf of the tree half
    /// empty. So every second key goes first, and the others fill the leaves.
    pub fn restore_keys(&mut self, keys: &[(Key, Arc<Record>)]) {
        let (even, odd) = (keys.iter().step_by(2), keys.iter().skip(1).step_by(2));
        for (key, record) in even.chain(odd) {
            self.restore_key(key, record.clone());
        }
    }

    /// Restores one key.
    pub fn restore_key(&mut self, key: &Key, record: Arc<Record>) {
        self.keys.insert(key, record);
    }

    /// Replaces the record of a key during a restore. A running node must not call this.
    pub fn amend_key(&mut self, key: &Key, record: Arc<Record>) {
        self.keys.remove(key);
        self.keys.insert(key, record);
    }

    /// Restores one lock from a snapshot.
    pub fn restore_lock(&mut self, name: &LockName, lock: Lock) {
        self.locks.restore(name, lock);
    }

    /// Restores one lease from a snapshot.
    pub fn restore_lease(&mut self, id: LeaseId, lease: Lease) {
        self.leases.insert(id, lease);
    }

    /// Restores [`Self::last_number`] from a snapshot.
    pub const fn restore_last_number(&mut self, number: u64) {
        self.last_number = number;
    }

    /// Restores [`Self::erased_index`] and [`Self::erased_revision`] from a snapshot.
    pub const fn restore_erasure(&mut self, index: u64, revision: u64) {
        (self.erased_index, self.erased_revision) = (index, revision);
    }

    /// Restores the data format and the revision of the last compaction from a snapshot.
    pub fn restore_format(&mut self, format: u8, compacted: u64) {
        self.raise_format(format);
        self.compacted = compacted;
    }
}
