//! What readers see of a state: its keys, its sizes, its digest and its marks.

use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::{FIRST_FORMAT, Key, Locks, Record, Span, State};

/// Estimated memory of a lock's holder or waiter with the longest names, bytes.
pub const CLAIM_BYTES: u64 = 1 << 10;
/// Estimated memory of a lease without its keys, bytes.
pub const LEASE_BYTES: u64 = 256;

impl State {
    /// Returns the log index of the last change.
    #[must_use]
    pub const fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns the newest log time applied, milliseconds.
    #[must_use]
    pub const fn log_time_ms(&self) -> u64 {
        self.log_time_ms
    }

    /// Returns the wall time of the last command, milliseconds since 1970.
    #[must_use]
    pub const fn wall_time_ms(&self) -> u64 {
        self.wall_time_ms
    }

    /// Returns the number of keys.
    #[must_use]
    pub fn len(&self) -> usize {
        self.keys.len()
    }

    /// Returns true when there is no key.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the total size of all keys and values, in bytes.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.keys.bytes()
    }

    /// Returns the total size of the keys' content types, origins and authors, in bytes.
    #[must_use]
    pub const fn label_bytes(&self) -> u64 {
        self.keys.label_bytes
    }

    /// Estimates the memory that keys, leases and locks take, in bytes.
    #[must_use]
    pub fn footprint(&self) -> u64 {
        self.keys.footprint() + self.lease_footprint() + self.lock_footprint()
    }

    /// Returns the leases' part of [`Self::footprint`], without their keys.
    #[must_use]
    pub fn lease_footprint(&self) -> u64 {
        self.leases.len() as u64 * LEASE_BYTES
    }

    /// Returns the locks' part of [`Self::footprint`].
    #[must_use]
    pub fn lock_footprint(&self) -> u64 {
        self.locks.claims() as u64 * CLAIM_BYTES
    }

    /// Returns a digest of all keys, records, leases, claims and quotas, kept incrementally: the wrapping
    /// sum of one XXH3 hash for each, so that it does not depend on the order of the writes.
    #[must_use]
    pub fn hash(&self) -> u64 {
        // 0 in the first format, whose digest must stay as it is.
        let numbers = self
            .raised_format
            .map_or(0, |format| xxh3_64_with_seed(&[format], self.compacted));
        let parts = [
            self.keys.hash(),
            self.locks.hash(),
            self.leases.hash(),
            self.quotas().hash(),
            self.hash_of_marks(),
        ];
        parts.into_iter().fold(numbers, u64::wrapping_add)
    }

    /// 0 while the marks of format 6 are unset, so that an older state keeps its digest.
    fn hash_of_marks(&self) -> u64 {
        let marks = [self.last_number, self.erased_index, self.erased_revision];
        if marks == [0; 3] {
            return 0;
        }
        xxh3_64_with_seed(marks.map(u64::to_le_bytes).as_flattened(), 0)
    }

    /// Returns the last session or fencing token of format 6; 0 if there was none.
    #[must_use]
    pub const fn last_number(&self) -> u64 {
        self.last_number
    }

    /// Returns the log index of the last command that erased the history; 0 if there was none.
    #[must_use]
    pub const fn erased_index(&self) -> u64 {
        self.erased_index
    }

    /// Returns the revision at [`Self::erased_index`]. The changes up to it are hidden, but the keys
    /// as they were at that revision are not.
    #[must_use]
    pub const fn erased_revision(&self) -> u64 {
        self.erased_revision
    }

    /// Returns the cluster's data format.
    #[must_use]
    pub fn format(&self) -> u8 {
        self.raised_format.unwrap_or(FIRST_FORMAT)
    }

    /// Returns the revision of the last compaction; 0 if there was none.
    #[must_use]
    pub const fn compacted(&self) -> u64 {
        self.compacted
    }

    /// Returns the keys of a span, in byte order.
    pub fn span<'a>(
        &'a self,
        span: &Span,
    ) -> impl Iterator<Item = (&'a Key, &'a Arc<Record>)> + use<'a> {
        self.keys.span(span)
    }

    /// Returns a key's record.
    #[must_use]
    pub fn get(&self, key: &(impl AsRef<[u8]> + ?Sized)) -> Option<&Arc<Record>> {
        self.keys.get(key.as_ref())
    }

    /// Returns the keys from `start` on, in byte order.
    pub fn from<'a>(
        &'a self,
        start: &'a (impl AsRef<[u8]> + ?Sized),
    ) -> impl Iterator<Item = (&'a Key, &'a Arc<Record>)> {
        self.keys.from(start.as_ref())
    }

    /// Returns the keys that start with `prefix`, in byte order.
    pub fn with_prefix<'a>(
        &'a self,
        prefix: &'a str,
    ) -> impl Iterator<Item = (&'a Key, &'a Arc<Record>)> {
        self.from(prefix)
            .take_while(move |(key, _)| key.starts_with(prefix))
    }

    /// Returns the locks.
    #[must_use]
    pub const fn locks(&self) -> &Locks {
        &self.locks
    }

    /// Returns the earliest deadline of any key, lease or claim, in log time; `None` if nothing has a TTL.
    #[must_use]
    pub fn next_deadline_ms(&self) -> Option<u64> {
        let all = [
            self.keys.next_deadline_ms(),
            self.leases.next_deadline_ms(),
            self.locks.next_deadline_ms(),
        ];
        all.into_iter().flatten().min()
    }
}
