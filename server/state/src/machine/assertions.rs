//! What must hold after every command. Only debug builds assert it.
//!
//! - A stored lock has a holder, and no more holders than the lowest of their limits.
//! - The use of a quota is the sum of its keys. It may exceed a limit that was set too low.
//! - A key's lease exists, even if it is due, and each lease lists and counts exactly its keys.
//!
//! Debug builds also run large states. So only what a command has changed is checked, at about the
//! cost of the command, and all the rest only while the state is small.

use std::collections::{BTreeMap, BTreeSet};

use crate::{Change, Key, LeaseId, Lock, LockName, Op, Quota, Quotas, State};

/// Most keys, leases, claims and quotas, in sum, of a state that is checked as a whole.
pub(crate) const MAX_WHOLE_CHECK_ITEMS: usize = 128;

impl State {
    /// Panics if the state is inconsistent after `op` has made `changes`.
    pub(crate) fn assert_consistent(&self, op: &Op, changes: &[Change], quotas_before: Quotas) {
        self.assert_changed_locks(changes);
        self.assert_changed_leases(changes);

        // Setting a quota changes no key, and the quotas before and after it do not match up.
        if !matches!(op, Op::SetQuota { .. }) {
            self.assert_quotas_follow(changes, quotas_before);
        }

        let items = self.len() + self.leases.len() + self.locks.claims() + self.quotas().len();
        if items <= MAX_WHOLE_CHECK_ITEMS {
            self.assert_all_locks();
            self.assert_all_leases();
            self.assert_all_quotas();
        }
    }

    fn assert_changed_locks(&self, changes: &[Change]) {
        // Each lock is checked once, because one release can grant a whole queue.
        let mut names = BTreeSet::new();
        for change in changes {
            if let Change::Lock(change) = change {
                names.insert(&change.lock);
            }
        }
        for name in names {
            if let Some(lock) = self.locks.get(name) {
                assert_holders(name, lock);
            }
        }
    }

    fn assert_all_locks(&self) {
        for (name, lock) in self.locks.from("") {
            assert_holders(name, lock);
        }
    }

    fn assert_changed_leases(&self, changes: &[Change]) {
        let mut ids = BTreeSet::new();
        for change in changes.iter().filter_map(Change::of_key) {
            let records = [change.previous, change.record].into_iter().flatten();
            for id in records.filter_map(|record| record.lease()) {
                self.assert_link(id, change.key);
                ids.insert(id);
            }
        }

        // An ended lease must have taken all its keys along, not only those among the changes.
        for id in ids {
            if let Some(key) = self.lease_keys(id).next() {
                self.assert_link(id, key);
            } else {
                self.assert_key_count(id, 0);
            }
        }
    }

    fn assert_all_leases(&self) {
        let mut keys_of = BTreeMap::<LeaseId, Vec<&Key>>::new();
        for (key, record) in self.from("") {
            if let Some(id) = record.lease() {
                keys_of.entry(id).or_default().push(key);
            }
        }

        // A look-up for each key is slow, so it only serves to name what is wrong.
        for (id, keys) in &keys_of {
            if self.leases.get(*id).is_none() || !self.lease_keys(*id).eq(keys.iter().copied()) {
                keys.iter().for_each(|key| self.assert_link(*id, key));
            }
        }
        if self.keys.leased.len() != keys_of.values().map(Vec::len).sum::<usize>() {
            for (id, key) in &self.keys.leased {
                self.assert_link(*id, key);
            }
        }
        for id in keys_of.keys().chain(self.keys.leased_counts.keys()) {
            self.assert_key_count(*id, keys_of.get(id).map_or(0, Vec::len));
        }
    }

    /// Asserts that a key and an existing lease name each other, or that neither names the other.
    fn assert_link(&self, id: LeaseId, key: &Key) {
        let is_listed = self.keys.leased.contains(&(id, key.clone()));
        if self.get(key).and_then(|record| record.lease()) == Some(id) {
            let exists = self.leases.get(id).is_some();
            assert!(exists, "the key {key} has the lease {id}, which is gone");
            assert!(is_listed, "the lease {id} does not list its key {key}");
        } else {
            assert!(
                !is_listed,
                "the lease {id} lists {key}, which is not its key"
            );
        }
    }

    fn assert_key_count(&self, id: LeaseId, keys: usize) {
        let counted = self.lease_key_count(id);
        assert!(
            counted == keys,
            "the lease {id} counts {counted} keys, but has {keys}"
        );
    }

    /// Asserts that the use of each quota has moved by exactly the changes.
    fn assert_quotas_follow(&self, changes: &[Change], mut expected: Quotas) {
        for change in changes.iter().filter_map(Change::of_key) {
            if let Some(previous) = change.previous {
                expected.forget(change.key, previous);
            }
            if let Some(record) = change.record {
                expected.count(change.key, record);
            }
        }

        // One comparison of memory spares every command a walk through all quotas.
        if self.quotas().has_use_of(&expected) {
            return;
        }
        for (quota, expected) in self.quotas().iter().zip(expected.iter()) {
            assert_use(&quota, expected.used_bytes);
        }
    }

    fn assert_all_quotas(&self) {
        for quota in self.quotas().iter() {
            assert_use(&quota, self.quota_bytes_below(&quota.prefix));
        }
    }
}

fn assert_holders(name: &LockName, lock: &Lock) {
    let holders = lock.holders.len();
    assert!(holders > 0, "the lock {name} is stored without a holder");

    // A claim keeps the limit that it began with, and that limit binds those who come later.
    let limit = lock.limit().get();
    assert!(
        holders <= usize::from(limit),
        "the lock {name} has {holders} holders, but one of them has the limit {limit}"
    );
}

fn assert_use(quota: &Quota, sum_bytes: u64) {
    let (prefix, used_bytes) = (&quota.prefix, quota.used_bytes);
    assert!(
        used_bytes == sum_bytes,
        "the quota {prefix:?} counts {used_bytes} bytes, but its keys sum to {sum_bytes}"
    );
}
