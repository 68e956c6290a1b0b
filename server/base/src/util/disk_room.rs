//! How much of a disk may hold data that a node can do without: older history, and the extra log.

/// Each kind of such data takes at most the disk's size divided by this.
const DISK_DIVISOR: u64 = 10;

/// A disk as one kind of such data sees it. All sizes are in bytes.
#[derive(Debug, Clone, Copy, Default)]
pub struct DiskRoom {
    pub total: u64,
    pub free: u64,
    /// The free space that the rest of the node needs.
    pub needed: u64,
}

impl DiskRoom {
    /// Returns the most that one kind of data may take of an empty disk.
    #[must_use]
    pub const fn share(self) -> u64 {
        self.total / DISK_DIVISOR
    }

    /// Returns how large data may be that takes `size` at present.
    #[must_use]
    pub fn affordable(self, size: u64) -> u64 {
        let spare = self.free.saturating_add(size).saturating_sub(self.needed);
        // The data's size must be free once more.
        self.share().min(spare / 2)
    }

    /// Returns by how much data of this size must shrink.
    #[must_use]
    pub fn excess(self, size: u64) -> u64 {
        size.saturating_sub(self.affordable(size))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_takes_a_tenth_of_the_disk_and_leaves_its_size_free() {
        let excess = |total, free, size| {
            let needed = 100;
            DiskRoom {
                total,
                free,
                needed,
            }
            .excess(size)
        };
        assert_eq!(excess(10_000, 1_100, 1_000), 0);
        assert_eq!(excess(10_000, 9_000, 1_001), 1);
        // Deleting 300 leaves 700, with 800 free.
        assert_eq!(excess(10_000, 500, 1_000), 300);
        // A file system that reports no size can spare nothing.
        assert_eq!(excess(0, u64::MAX, 1_000), 1_000);
    }
}
