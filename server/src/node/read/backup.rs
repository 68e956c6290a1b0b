//! Backups: snapshots of this node's state, built on demand for clients.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use conclave_shared::ReadLevel;
use tokio::sync::OwnedSemaphorePermit;

use crate::clock;
use crate::node::{Answer, Node, ReadOptions, ServiceError};
use crate::runtime;
use crate::storage::SnapshotFile;

/// Maximum concurrent backups. Each keeps its snapshot file open, even after a newer snapshot
/// replaces it.
pub(super) const AT_ONCE: usize = 4;
/// Size of the chunks in which a backup is read, which bounds its memory use.
const CHUNK_BYTES: usize = 256 << 10;
/// Longest wait for the snapshot.
const BUILD: Duration = Duration::from_secs(60);
/// Raft ignores a snapshot request while it is building one, so the request is repeated at this
/// interval.
const ASK_AGAIN: Duration = Duration::from_secs(1);
const LOOK_AGAIN: Duration = Duration::from_millis(20);

/// A snapshot that is being read.
#[derive(Debug)]
pub struct Backup {
    file: SnapshotFile,
    _permit: OwnedSemaphorePermit,
}

impl Backup {
    /// Returns the snapshot's size in bytes.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.file.bytes
    }

    /// Reads the chunk at byte offset `position`. An empty chunk marks the end of the snapshot.
    ///
    /// # Errors
    ///
    /// Reading the snapshot file fails.
    pub async fn read(&self, position: u64) -> io::Result<Bytes> {
        let file = self.file.clone();
        let read = move || {
            let mut chunk = vec![0; CHUNK_BYTES];
            let length = file.read_at(&mut chunk, position)?;
            chunk.truncate(length);
            Ok(Bytes::from(chunk))
        };
        runtime::blocking(read).await?
    }
}

impl Node {
    /// Returns a snapshot at least as fresh as a read at `level`, with that read's metadata.
    ///
    /// # Errors
    ///
    /// As [`Self::view`]; `Overloaded` when too many backups are in progress.
    pub async fn backup(&self, level: ReadLevel) -> Result<Answer<Backup>, ServiceError> {
        let permit = self.0.reads.backups.clone().try_acquire_owned();
        let permit = permit.map_err(|_taken| ServiceError::Overloaded)?;
        // The view is taken only to wait for the read level, and is dropped at once.
        let meta = self.view(&ReadOptions::level(level)).await?.meta;
        self.snapshot().await?;
        let newest = self.0.consensus.newest_snapshot().await;
        match newest.map_err(ServiceError::Internal)? {
            Some(file) => Ok(Answer {
                value: Backup {
                    file,
                    _permit: permit,
                },
                meta,
            }),
            None => Err(ServiceError::Internal(
                "the snapshot no longer exists".to_owned(),
            )),
        }
    }

    /// Builds a snapshot unless the newest one is current, and returns the log index it covers.
    ///
    /// # Errors
    ///
    /// `DiskFull` if the snapshot does not fit. Also fails if Raft has stopped or the build takes
    /// over 60 s.
    pub async fn snapshot(&self) -> Result<u64, ServiceError> {
        let consensus = &self.0.consensus;
        let wanted = consensus.published().position().applied_index;
        let deadline = clock::now() + BUILD;
        let mut asked = None;
        loop {
            let snapshot = consensus.progress().snapshot;
            if snapshot >= wanted {
                return Ok(snapshot);
            }
            // Raft ignores the request while it is building another snapshot.
            if asked.is_none_or(|at| clock::since(at) > ASK_AGAIN) {
                if !consensus.has_room_for_snapshot() {
                    return Err(ServiceError::DiskFull);
                }
                let started = consensus.build_snapshot().await;
                started.map_err(ServiceError::Internal)?;
                asked = Some(clock::now());
            }
            if clock::now() >= deadline {
                let late = format!("the snapshot was not built within {BUILD:?}");
                return Err(ServiceError::Internal(late));
            }
            runtime::sleep(LOOK_AGAIN).await;
        }
    }
}
