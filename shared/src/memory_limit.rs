//! How a node divides its memory limit.
//!
//! ```text
//! limit = fixed costs + requests in flight + 2 × capacity for keys and locks
//! ```
//!
//! The state counts twice, because a node holds the old and the new one while it installs a
//! snapshot. The same room holds the old values of a snapshot that is being written.

use serde::{Deserialize, Serialize};

const MIB: u64 = 1 << 20;
/// Memory that does not grow with the state: the program, the log's cache, the newest changes,
/// request outcomes, history, proposals, pages that are being rendered, and connections.
const FIXED_BYTES: u64 = 256 * MIB;
/// With `-inmem`, the log and the snapshots are in memory too, and take this many copies of the
/// state in all.
const COPIES_IN_MEMORY: u64 = 8;

/// A node's limit. Members announce it to each other, so its encoding must not change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemoryLimit {
    pub bytes: u64,
    /// The largest state that fits, in estimated bytes.
    pub capacity: u64,
}

impl MemoryLimit {
    /// The smallest limit that can be set.
    pub const LEAST_BYTES: u64 = 64 * MIB;
    /// The smallest limit that has room for all fixed costs beside the state and the requests.
    pub const SAFE_BYTES: u64 = 448 * MIB;

    /// Divides a limit. Below [`Self::SAFE_BYTES`], the state still gets a share: under light load
    /// the fixed costs are far below their maximum.
    #[must_use]
    pub fn new(bytes: u64, has_disk: bool) -> Self {
        let rest = bytes.saturating_sub(FIXED_BYTES + for_requests(bytes));
        let copies = if has_disk { 2 } else { COPIES_IN_MEMORY };
        Self {
            bytes,
            capacity: rest.max(bytes / 4) / copies,
        }
    }

    /// Returns the smallest limit, in whole MiB, with which a node on a disk holds a state of
    /// `footprint` bytes and still takes writes.
    #[must_use]
    pub fn mib_needed_for(footprint: u64) -> u64 {
        let mut mib = Self::LEAST_BYTES.max(2 * footprint) / MIB;
        while Self::new(mib * MIB, true).capacity <= footprint {
            mib += 1;
        }
        mib
    }

    /// Returns the budget of all requests in flight, in bytes.
    #[must_use]
    pub fn request_bytes(self) -> u64 {
        for_requests(self.bytes)
    }
}

fn for_requests(limit: u64) -> u64 {
    (limit / 8).clamp(64 * MIB, 1_024 * MIB)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_needed_limit_is_the_smallest_with_room_for_a_write() {
        let needed =
            [0, 8 * MIB, 96 * MIB - 1, 96 * MIB, 3_456 * MIB - 1].map(MemoryLimit::mib_needed_for);
        assert_eq!(needed, [64, 65, 512, 513, 8_192]);
    }

    #[test]
    fn the_shares_fit_into_the_limit() {
        let shares = |mib: u64| {
            let limit = MemoryLimit::new(mib * MIB, true);
            (limit.request_bytes() / MIB, limit.capacity / MIB)
        };
        let expected = [(64, 32), (64, 64), (64, 96), (128, 320), (1_024, 3_456)];
        assert_eq!([256, 448, 512, 1_024, 8_192].map(shares), expected);
        for bytes in (MemoryLimit::SAFE_BYTES..8_192 * MIB).step_by(7 << 20) {
            let limit = MemoryLimit::new(bytes, true);
            assert!(FIXED_BYTES + limit.request_bytes() + 2 * limit.capacity <= bytes);
        }
    }
}
