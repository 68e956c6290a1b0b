//! Limits the extra log: the entries that a node keeps only because another member lacks them.

use std::sync::Arc;

use conclave_base::platform;
use conclave_base::util::disk_room::DiskRoom;

use super::{DiskSpace, PublishedState, Wal};

/// A start reads every file of the log, and each stays open.
const MAX_FILES: u64 = 512;
/// The log takes at most the limit of open files divided by this.
const FILE_LIMIT_DIVISOR: u64 = 4;

/// The log's files, and the disk that they are on.
#[derive(Debug)]
pub(crate) struct ExtraLog {
    pub(super) wal: Wal,
    pub(super) disk: DiskSpace,
    pub(super) published: Arc<PublishedState>,
    /// The limit of the history. A member that lacks more would trim its earlier changes anyway.
    pub(super) history_bytes: u64,
}

impl ExtraLog {
    /// Returns the highest purge index that leaves at least `bytes` in whole files.
    pub(crate) fn before_newest(&self, bytes: u64) -> u64 {
        self.wal.before_newest(bytes, u64::MAX)
    }

    /// Returns the lowest index after which this node has the log, and can afford to keep it.
    pub(crate) fn affordable_after(&self) -> u64 {
        let files = MAX_FILES.min(platform::file_limit() / FILE_LIMIT_DIVISOR);
        self.wal.before_newest(self.affordable_bytes(), files)
    }

    /// Returns the size of the largest log that the disk can spare the space for.
    pub(crate) fn affordable_bytes(&self) -> u64 {
        let disk = self.disk.status().map(|status| DiskRoom {
            total: self.disk.total_bytes(),
            free: status.free_bytes,
            needed: status.reserve_bytes,
        });
        let sizes = DataSizes {
            log: self.wal.stored_bytes(),
            snapshot: self.published.snapshot_estimate(),
            history_limit: self.history_bytes,
        };
        sizes.affordable_log(disk.unwrap_or_default())
    }
}

/// What a node stores, in bytes.
#[derive(Debug, Clone, Copy)]
struct DataSizes {
    log: u64,
    snapshot: u64,
    history_limit: u64,
}

impl DataSizes {
    /// Returns how large the log may be on a disk that needs only its reserve.
    fn affordable_log(self, mut disk: DiskRoom) -> u64 {
        // Without room for the next snapshots, the log could not be purged any further.
        disk.needed = disk.needed.saturating_add(2 * self.snapshot);

        // The history trims unless its size is free once more. The extra log must go before that.
        let history = self.history_limit.min(disk.share());
        disk.needed = disk.needed.saturating_add(history);

        disk.affordable(self.log).min(self.history_limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_extra_log_yields_to_the_reserve_the_snapshots_and_the_history() {
        let affordable = |free, log, history_limit| {
            let sizes = DataSizes {
                log,
                snapshot: 200,
                history_limit,
            };
            sizes.affordable_log(DiskRoom {
                total: 10_000,
                free,
                needed: 100,
            })
        };
        assert_eq!(affordable(9_000, 0, 5_000), 1_000, "a tenth of the disk");
        assert_eq!(affordable(9_000, 0, 300), 300, "the history's limit");
        assert_eq!(affordable(2_500, 1_000, 5_000), 1_000);
        assert_eq!(affordable(1_500, 1_000, 5_000), 500, "the disk fills");
        assert_eq!(affordable(1_500, 0, 5_000), 0);
        assert_eq!(affordable(1_000, 0, 300), 100, "a small history");
    }
}
