//! Quotas: limits on the size of the keys below a prefix.
//!
//! Prefixes and limits are replicated state. The use of each quota follows from the keys: the key
//! space reports every record that it gains or loses, so a snapshot does not store it.

use std::collections::BTreeMap;
use std::sync::Arc;

use conclave_shared::api::access::ADMIN_KEYS;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{Change, Record};

/// Bytes counted for each key beside its name and its value. Part of data format 6: it decides
/// which entries of a log are refused.
pub const QUOTA_KEY_BYTES: u64 = 320;

/// Returns what a key counts towards each quota above it. Keys below `conclave/` count nothing, so
/// that no quota can refuse a revocation.
#[must_use]
pub fn quota_bytes(key: &[u8], value: &[u8]) -> u64 {
    if key.starts_with(ADMIN_KEYS.as_bytes()) {
        return 0;
    }
    (key.len() + value.len()) as u64 + QUOTA_KEY_BYTES
}

/// One quota and its use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    pub prefix: Arc<str>,
    pub limit_bytes: u64,
    /// The sum of [`quota_bytes`] below the prefix. It exceeds a limit that was set too low.
    pub used_bytes: u64,
}

#[derive(Debug, Clone)]
struct QuotaLimit {
    prefix: Arc<str>,
    limit_bytes: u64,
    /// Position of the quota with the longest prefix that this one starts with.
    parent: Option<usize>,
}

/// All quotas at one log index.
#[derive(Debug, Clone, Default)]
pub struct Quotas {
    /// Sorted by prefix.
    limits: Arc<Vec<QuotaLimit>>,
    /// The use of each of `limits`. It is apart from them, so that a write after a clone of the
    /// state copies only numbers.
    used_bytes: Arc<Vec<u64>>,
    hash: u64,
}

impl Quotas {
    /// Adds a quota, or replaces the one with its prefix.
    pub(super) fn insert(&mut self, quota: Quota) {
        let at = match self.search(quota.prefix.as_bytes()) {
            Ok(at) => {
                self.remove_at(at);
                at
            }
            Err(at) => at,
        };
        let limit = QuotaLimit {
            prefix: quota.prefix,
            limit_bytes: quota.limit_bytes,
            parent: None,
        };
        self.hash = self.hash.wrapping_add(hash(&limit));
        Arc::make_mut(&mut self.limits).insert(at, limit);
        Arc::make_mut(&mut self.used_bytes).insert(at, quota.used_bytes);
        self.link_parents();
    }

    /// Returns false if no quota has this prefix.
    pub(super) fn remove(&mut self, prefix: &str) -> bool {
        let Ok(at) = self.search(prefix.as_bytes()) else {
            return false;
        };
        self.remove_at(at);
        self.link_parents();
        true
    }

    fn remove_at(&mut self, at: usize) {
        let limit = Arc::make_mut(&mut self.limits).remove(at);
        Arc::make_mut(&mut self.used_bytes).remove(at);
        self.hash = self.hash.wrapping_sub(hash(&limit));
    }

    fn link_parents(&mut self) {
        let limits = Arc::make_mut(&mut self.limits);
        for at in 0..limits.len() {
            let prefix = limits[at].prefix.as_bytes();
            limits[at].parent = innermost(&limits[..at], at.checked_sub(1), prefix);
        }
    }

    /// Counts a record that the key space has gained.
    pub(super) fn count(&mut self, key: &[u8], record: &Record) {
        for at in above(&self.limits, key) {
            Arc::make_mut(&mut self.used_bytes)[at] += quota_bytes(key, &record.value);
        }
    }

    /// Undoes [`Self::count`].
    pub(super) fn forget(&mut self, key: &[u8], record: &Record) {
        for at in above(&self.limits, key) {
            Arc::make_mut(&mut self.used_bytes)[at] -= quota_bytes(key, &record.value);
        }
    }

    /// Returns a quota that is above its limit, and that these changes have grown in sum. The
    /// changes are counted already, but the result has the use before them. Of nested quotas, the
    /// innermost is returned.
    pub(super) fn exceeded_by(&self, changes: &[Change]) -> Option<Quota> {
        if self.is_empty() {
            return None;
        }
        // The bytes that were added and removed, for each quota above its limit.
        let mut sums = BTreeMap::<usize, (u64, u64)>::new();
        for change in changes.iter().filter_map(Change::of_key) {
            let size = |record: &Arc<Record>| quota_bytes(change.key, &record.value);
            for at in above(&self.limits, change.key) {
                if self.used_bytes[at] > self.limits[at].limit_bytes {
                    let (added, removed) = sums.entry(at).or_default();
                    *added += change.record.map_or(0, size);
                    *removed += change.previous.map_or(0, size);
                }
            }
        }
        let mut sums = sums.into_iter();
        let (at, (added, removed)) = sums.rfind(|(_, (added, removed))| added > removed)?;
        let mut quota = self.quota_at(at);
        quota.used_bytes -= added - removed;
        Some(quota)
    }

    fn search(&self, prefix: &[u8]) -> Result<usize, usize> {
        self.limits
            .binary_search_by(|limit| limit.prefix.as_bytes().cmp(prefix))
    }

    fn quota_at(&self, at: usize) -> Quota {
        Quota {
            prefix: self.limits[at].prefix.clone(),
            limit_bytes: self.limits[at].limit_bytes,
            used_bytes: self.used_bytes[at],
        }
    }

    /// Returns true if each quota has the use of the one at its position in `other`.
    pub(super) fn has_use_of(&self, other: &Self) -> bool {
        self.used_bytes == other.used_bytes
    }

    pub(super) const fn hash(&self) -> u64 {
        self.hash
    }

    /// Returns the quota with exactly this prefix.
    #[must_use]
    pub fn get(&self, prefix: &str) -> Option<Quota> {
        let at = self.search(prefix.as_bytes()).ok()?;
        Some(self.quota_at(at))
    }

    /// Returns all quotas, in the byte order of their prefixes.
    pub fn iter(&self) -> impl Iterator<Item = Quota> {
        (0..self.len()).map(|at| self.quota_at(at))
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.limits.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.limits.is_empty()
    }
}

/// Returns the positions of the quotas whose prefixes `key` starts with, innermost first.
fn above<'a>(limits: &'a [QuotaLimit], key: &[u8]) -> impl Iterator<Item = usize> + use<'a> {
    let after = limits.partition_point(|limit| limit.prefix.as_bytes() <= key);
    let first = innermost(limits, after.checked_sub(1), key);
    std::iter::successors(first, |at| limits[*at].parent)
}

/// Returns the quota with the longest prefix of `key`. `last` is the last quota that does not sort
/// after the key. Whatever sorts between a prefix and its key starts with that prefix too, so the
/// result is `last` or one of its ancestors.
fn innermost(limits: &[QuotaLimit], last: Option<usize>, key: &[u8]) -> Option<usize> {
    let mut ancestors = std::iter::successors(last, |at| limits[*at].parent);
    ancestors.find(|at| key.starts_with(limits[*at].prefix.as_bytes()))
}

fn hash(limit: &QuotaLimit) -> u64 {
    xxh3_64_with_seed(limit.prefix.as_bytes(), limit.limit_bytes)
}
