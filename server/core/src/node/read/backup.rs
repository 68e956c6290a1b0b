//! Snapshots that clients request: backups, which are encoded from memory, and Raft's own on disk.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use conclave_base::runtime::{self, clock};
use conclave_shared::ReadLevel;
use tokio::sync::OwnedSemaphorePermit;

use crate::node::{Answer, Node, ReadOptions, ServiceError};
use crate::storage::{BackupStream, PinnedState};

/// Maximum concurrent backups.
pub(super) const MAX_BACKUPS: usize = 4;
const PIN_RETRY_INTERVAL: Duration = Duration::from_millis(1);
/// Longest wait for the snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(60);
/// Raft ignores a snapshot request while it is building one, so the request is repeated at this
/// interval.
const REQUEST_INTERVAL: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A snapshot that is being read.
#[derive(Debug)]
pub struct Backup {
    stream: BackupStream,
    _permit: OwnedSemaphorePermit,
}

impl Backup {
    /// Returns the snapshot's size in bytes.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.stream.bytes
    }

    /// See [`BackupStream::next_chunk`].
    ///
    /// # Errors
    ///
    /// The backup was ended to save memory.
    pub async fn next_chunk(&mut self) -> io::Result<Option<Bytes>> {
        self.stream.next_chunk().await
    }
}

impl Node {
    /// Returns a snapshot at least as fresh as a read at `level`, with that read's metadata.
    ///
    /// # Errors
    ///
    /// As [`Self::view`]; `Overloaded` when too many backups are in progress; `Diverged`, except
    /// at `stale`.
    pub async fn backup(&self, level: ReadLevel) -> Result<Answer<Backup>, ServiceError> {
        let permit = self.0.reads.backups.clone().try_acquire_owned();
        let permit = permit.map_err(|_taken| ServiceError::Overloaded)?;
        // The view is taken only to wait for the read level, and is dropped at once.
        let meta = self.view(&ReadOptions::level(level)).await?.meta;
        if level != ReadLevel::Stale {
            self.check_replicas().await?;
        }
        let security = self.status().security;
        let stream = self.pin_state().await?.encode(security).await;
        let stream = stream.map_err(|error| match error.kind() {
            io::ErrorKind::OutOfMemory => ServiceError::Overloaded,
            _ => ServiceError::Internal(format!("cannot encode a backup: {error}")),
        })?;
        let value = Backup {
            stream,
            _permit: permit,
        };
        Ok(Answer { value, meta })
    }

    async fn pin_state(&self) -> Result<PinnedState, ServiceError> {
        let ceiling = self.0.options.memory.state_ceiling();
        let deadline = clock::now() + self.leader_wait();
        loop {
            if let Some(pinned) = self.0.consensus.published().pin(ceiling) {
                return Ok(pinned);
            }
            if clock::now() >= deadline {
                return Err(ServiceError::Starting("it has no state to save yet".into()));
            }
            runtime::sleep(PIN_RETRY_INTERVAL).await;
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
        let deadline = clock::now() + SNAPSHOT_TIMEOUT;
        let mut asked = None;
        loop {
            let snapshot = consensus.progress().snapshot;
            if snapshot >= wanted {
                return Ok(snapshot);
            }
            // Raft ignores the request while it is building another snapshot.
            if asked.is_none_or(|at| clock::since(at) > REQUEST_INTERVAL) {
                if !consensus.has_room_for_snapshot() {
                    return Err(ServiceError::DiskFull);
                }
                let started = consensus.build_snapshot().await;
                started.map_err(ServiceError::Internal)?;
                asked = Some(clock::now());
            }
            if clock::now() >= deadline {
                let late = format!("the snapshot was not built within {SNAPSHOT_TIMEOUT:?}");
                return Err(ServiceError::Internal(late));
            }
            runtime::sleep(POLL_INTERVAL).await;
        }
    }
}
