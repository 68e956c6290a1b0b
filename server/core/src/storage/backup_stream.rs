//! Encodes the applied state as a snapshot, without touching the data disk.
//!
//! Each backup has a thread that owns the pinned state. The thread encodes the state twice: to
//! learn its size, and to send it. It can free the state even while the reader takes nothing.

use std::io::{self, Write};

use bytes::Bytes;
use conclave_shared::api::access::SecurityMode;
use conclave_state::{Requests, SettledRequest, State};
use futures::executor::block_on;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{PublishedState, snapshot_file};
use crate::events::{TAIL_BYTES, Tail};
use crate::raft::SnapshotMeta;

const CHUNK_BYTES: usize = 256 << 10;
const MAX_QUEUED_CHUNKS: usize = 2;
const OUT_OF_MEMORY: &str = "the backup was ended, because the values that were overwritten \
    during it took too much memory; use a faster link or disk, or raise -memory-limit";

/// Everything that a backup holds, at one log index.
#[derive(Debug)]
pub struct PinnedState {
    meta: SnapshotMeta,
    state: State,
    requests: Requests,
    tail: Tail,
    end: DropGuard,
}

impl PublishedState {
    /// Pins the applied state. The backup is ended before it and the live state together take more
    /// than `ceiling_bytes`.
    ///
    /// Returns `None` before the first membership is applied, and in the short time between applying
    /// a batch and publishing its changes.
    #[must_use]
    pub fn pin(&self, ceiling_bytes: u64) -> Option<PinnedState> {
        // The lock holds back the next batch, so that the state and its changes stay at one index.
        let live = self.live.read();
        let index = live.view.applied_index;
        if live.meta.last_log_id.is_none() || self.events.applied() != index {
            return None;
        }
        let (tail, tail_bytes) = trimmed(self.events.backup_tail());
        let copied = tail_bytes + live.requests.len() * size_of::<SettledRequest>();
        let end = self.backups.add(&live.view, copied as u64, ceiling_bytes);
        Some(PinnedState {
            meta: live.meta.clone(),
            state: live.view.state.clone(),
            requests: live.requests.clone(),
            tail,
            end: end.drop_guard(),
        })
    }
}

/// Cuts a tail to [`TAIL_BYTES`], and returns its size. It is longer while the history lags.
fn trimmed(mut tail: Tail) -> (Tail, usize) {
    let mut bytes: usize = tail.entries.iter().map(|entry| entry.bytes()).sum();
    tail.entries.retain(|entry| {
        let fits = bytes <= TAIL_BYTES;
        if !fits {
            bytes -= entry.bytes();
            tail.floor = entry.revision();
        }
        fits
    });
    (tail, bytes)
}

impl PinnedState {
    /// Starts encoding, and returns once the size is known. `security` is the node's. Cancel safe.
    ///
    /// # Errors
    ///
    /// `OutOfMemory` if the backup was ended to save memory. Also fails if no thread can be started.
    pub async fn encode(self, security: SecurityMode) -> io::Result<BackupStream> {
        let (sender, chunks) = mpsc::channel(MAX_QUEUED_CHUNKS);
        let (size_sender, size) = oneshot::channel();
        let encode = move || {
            let counted = self.write(&sender, EncodingPass::Count, security);
            let has_size = counted.is_ok();
            if size_sender.send(counted).is_ok() && has_size {
                // The reader notices the missing bytes.
                drop(self.write(&sender, EncodingPass::Send, security));
            }
        };
        let thread = std::thread::Builder::new().name("backup-encoder".to_owned());
        thread.spawn(encode)?;
        let bytes = size.await.map_err(io::Error::other)??;
        Ok(BackupStream {
            bytes,
            unread_bytes: bytes,
            chunks,
        })
    }

    fn write(
        &self,
        chunks: &mpsc::Sender<Bytes>,
        pass: EncodingPass,
        security: SecurityMode,
    ) -> io::Result<u64> {
        let mut out = ChunkWriter {
            chunks,
            end: self.end.token(),
            pass,
            bytes: 0,
        };
        match snapshot_file::write_backup(
            &mut out,
            &self.meta,
            &self.state,
            &self.requests,
            &self.tail,
            security,
        ) {
            Ok(()) => Ok(out.bytes),
            Err(_) if out.end.is_cancelled() => {
                tracing::warn!("{OUT_OF_MEMORY}");
                Err(out_of_memory())
            }
            Err(error) => Err(error),
        }
    }
}

fn out_of_memory() -> io::Error {
    io::Error::new(io::ErrorKind::OutOfMemory, OUT_OF_MEMORY)
}

enum EncodingPass {
    Count,
    Send,
}

/// Fails as soon as the backup must end, or its reader is gone.
struct ChunkWriter<'a> {
    chunks: &'a mpsc::Sender<Bytes>,
    end: &'a CancellationToken,
    pass: EncodingPass,
    bytes: u64,
}

impl Write for ChunkWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(Ok(slot)) = block_on(self.end.run_until_cancelled(self.chunks.reserve())) else {
            return Err(io::ErrorKind::BrokenPipe.into());
        };
        let chunk = &bytes[..bytes.len().min(CHUNK_BYTES)];
        if matches!(self.pass, EncodingPass::Send) {
            slot.send(Bytes::copy_from_slice(chunk));
        }
        self.bytes += chunk.len() as u64;
        Ok(chunk.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The bytes of a backup. Dropping it ends the encoding.
#[derive(Debug)]
pub struct BackupStream {
    /// The size of the whole backup.
    pub bytes: u64,
    unread_bytes: u64,
    chunks: mpsc::Receiver<Bytes>,
}

impl BackupStream {
    /// Returns the next chunk; `None` after the last one. Cancel safe.
    ///
    /// # Errors
    ///
    /// The backup was ended to save memory.
    pub async fn next_chunk(&mut self) -> io::Result<Option<Bytes>> {
        if self.unread_bytes == 0 {
            return Ok(None);
        }
        let chunk = self.chunks.recv().await.ok_or_else(out_of_memory)?;
        self.unread_bytes -= chunk.len() as u64;
        Ok(Some(chunk))
    }
}
