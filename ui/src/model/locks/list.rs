//! The lock table's data: the newest list wins, and TTLs count down between polls.

use conclave_shared::{LockInfo, LockList};

/// The last list and when it was read.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct LockTable {
    pub revision: u64,
    pub all: Vec<LockInfo>,
    /// True if the list was truncated.
    pub is_cut: bool,
    /// When the list was read, on the tab's clock, milliseconds.
    pub read_at: f64,
}

impl LockTable {
    /// Stores a list unless it is older than the current one, so displayed tokens never decrease.
    pub fn take(&mut self, list: LockList, now: f64) {
        if list.revision < self.revision {
            return;
        }
        *self = Self {
            revision: list.revision,
            all: list.locks,
            is_cut: list.next.is_some(),
            read_at: now,
        };
    }

    /// Returns a lock by its name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&LockInfo> {
        self.all.iter().find(|lock| lock.name == name)
    }

    /// Returns the oldest holder's remaining TTL, milliseconds.
    #[must_use]
    pub fn left(&self, lock: &LockInfo, now: f64) -> Option<u64> {
        let holder = lock.holder.as_ref()?;
        Some(holder.ttl_ms.saturating_sub(self.passed(now)))
    }

    /// Returns for how long a lock has been held now, milliseconds.
    #[must_use]
    pub fn held(&self, lock: &LockInfo, now: f64) -> Option<u64> {
        Some(lock.held_ms? + self.passed(now))
    }

    /// Returns the time since the list was read, milliseconds.
    #[must_use]
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a difference of times that is not below zero"
    )]
    pub fn passed(&self, now: f64) -> u64 {
        (now - self.read_at).max(0.0) as u64
    }
}

#[cfg(test)]
mod tests {
    use conclave_shared::LockHolder;

    use super::*;
    use crate::model::locks::words::{after_force, held_by};

    fn list(revision: u64, token: u64, ttl_ms: u64) -> LockList {
        let holder = LockHolder {
            owner: "o".into(),
            session: "s".into(),
            node: "n".into(),
            token,
            ttl_ms,
            limit: None,
            held_ms: None,
        };
        let lock = LockInfo {
            name: "jobs".into(),
            token: Some(token),
            holder: Some(holder.clone()),
            holders: vec![holder],
            held_ms: Some(500),
            ttl_ms: Some(ttl_ms),
            next: Vec::new(),
        };
        LockList {
            revision,
            locks: vec![lock],
            next: None,
        }
    }

    #[test]
    fn an_older_list_changes_nothing() {
        let mut locks = LockTable::default();
        locks.take(list(10, 9, 1_000), 0.0);
        locks.take(list(8, 7, 1_000), 1.0);
        assert_eq!(locks.get("jobs").unwrap().token, Some(9));
    }

    #[test]
    fn a_ttl_runs_down_between_two_lists() {
        let mut locks = LockTable::default();
        locks.take(list(10, 9, 10_000), 0.0);
        locks.take(list(11, 9, 8_000), 100.0);
        let lock = locks.get("jobs").unwrap();
        assert_eq!(locks.left(lock, 3_100.0), Some(5_000));
        assert_eq!(locks.left(lock, 60_000.0), Some(0));
        assert_eq!(locks.held(lock, 1_100.0), Some(1_500));
    }

    #[test]
    fn a_lock_is_described_by_all_its_holders() {
        let mut lock = list(10, 1 << 52, 1_000).locks.remove(0);
        assert_eq!(held_by(&lock), "o");
        assert_eq!(
            after_force(&lock.holders),
            "Token 4503599627370496 is current, held by o."
        );
        lock.holders = vec![lock.holders[0].clone(); 3];
        assert_eq!(held_by(&lock), "o and 2 more");
        assert_eq!(after_force(&lock.holders), "The lock has 3 holders now.");
        assert_eq!(after_force(&[]), "Nobody holds the lock now.");
    }
}
