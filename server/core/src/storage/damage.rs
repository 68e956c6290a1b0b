//! Verifies a node's Raft files before a start changes any of them, and tells damage from other
//! failures. Only damage is a reason to heal.

use std::io;

use super::codec::{UnknownFormat, invalid};
use super::log::Wal;
use super::log_facts::LogBounds;
use super::{DataDirectory, LogStore, Snapshots, Storage, SyncedPosition};
use crate::metrics::Metrics;
use crate::raft::{SnapshotMeta, Vote};

/// Why the Raft files were not opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// A file is damaged, too short or missing. The text names the file or its folder.
    #[error("{0}")]
    Damaged(String),
    /// The files may be intact: the disk fails or is full, access is denied, or the format is newer.
    #[error(transparent)]
    Other(io::Error),
}

impl From<io::Error> for OpenError {
    fn from(error: io::Error) -> Self {
        if is_damage(&error) {
            Self::Damaged(error.to_string())
        } else {
            Self::Other(error)
        }
    }
}

pub(super) fn is_damage(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidData, UnexpectedEof};
    matches!(error.kind(), InvalidData | UnexpectedEof) && !UnknownFormat::is_cause_of(error)
}

impl Storage {
    /// As [`Self::open`], but first verifies that the files are intact and reach `bound`. Blocks.
    ///
    /// # Errors
    ///
    /// See [`OpenError`]. Damaged files are left unchanged.
    pub fn open_verified(
        directory: &DataDirectory,
        bound: SyncedPosition,
        metrics: Metrics,
    ) -> Result<Self, OpenError> {
        let log_folder = directory.path().join("raft");
        let snapshot_folder = directory.path().join("snapshots");
        let snapshots = Snapshots::open(&snapshot_folder)?;
        let snapshot = snapshots.current()?.map(|(_, file)| file.verify());
        let snapshot = snapshot.transpose()?.unwrap_or_default();
        let check = |vote: Option<Vote>, bounds: LogBounds| {
            if bounds.first() > snapshot.last_log_id.map_or(0, |id| id.index() + 1) {
                return Err(invalid(format!(
                    "`{}` is incomplete: no snapshot has the entries before {}",
                    snapshot_folder.display(),
                    bounds.first()
                )));
            }
            missing_from_log(vote, bounds, &snapshot, bound).map_or(Ok(()), |missing| {
                let folder = log_folder.display();
                Err(invalid(format!("`{folder}` is incomplete: {missing}")))
            })
        };
        let wal = Wal::open_checked(&log_folder, metrics, &check)?;
        // A crash can come between a received snapshot and its purge. openraft repeats that purge,
        // unless the shorter log ends in a higher term.
        let bounds = wal.bounds();
        if let Some(end) = snapshot.last_log_id
            && end.index() + 1 >= bounds.next()
            && Some(end) < bounds.last
        {
            wal.purge(end).map_err(OpenError::Other)?;
        }
        let log = LogStore::Durable(wal);
        Ok(Self { log, snapshots })
    }
}

fn missing_from_log(
    vote: Option<Vote>,
    bounds: LogBounds,
    snapshot: &SnapshotMeta,
    bound: SyncedPosition,
) -> Option<String> {
    let ends = bounds.last.into_iter().chain(snapshot.last_log_id);
    let end = ends.max_by_key(|id| id.index());
    let term = vote.map_or(0, |vote| vote.leader_id.term);
    // This needs no bound: a vote is synced before any snapshot is written.
    let has_peers = snapshot.last_membership.nodes().count() > 1;
    let is_lost = vote.is_none() && has_peers;
    let lost = is_lost.then(|| "there is a snapshot, but no log".to_owned());
    bound.shortfall(term, end).or(lost)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn open_with_snapshot(record: &[u8], checksum: u32) -> OpenError {
        let folder = tempfile::tempdir().unwrap();
        let directory = DataDirectory::open(folder.path()).unwrap();
        let length = u32::try_from(record.len()).unwrap();
        let bytes = [&length.to_be_bytes(), &checksum.to_be_bytes(), record].concat();
        fs::create_dir(folder.path().join("snapshots")).unwrap();
        fs::write(folder.path().join("snapshots/1.snap"), bytes).unwrap();
        Storage::open_verified(&directory, SyncedPosition::default(), Metrics::default())
            .unwrap_err()
    }

    #[test]
    fn a_newer_format_is_no_damage() {
        let newer = open_with_snapshot(&[200], crc32fast::hash(&[200]));
        assert!(matches!(newer, OpenError::Other(_)), "{newer}");
        let flipped = open_with_snapshot(&[200], crc32fast::hash(&[3]));
        assert!(matches!(flipped, OpenError::Damaged(_)), "{flipped}");
    }

    #[test]
    fn a_failing_or_full_disk_is_no_damage() {
        use io::ErrorKind::{Other, PermissionDenied, ReadOnlyFilesystem, StorageFull};
        for kind in [Other, PermissionDenied, ReadOnlyFilesystem, StorageFull] {
            assert!(!is_damage(&kind.into()), "{kind}");
        }
    }
}
