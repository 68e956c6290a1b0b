//! What a directory and a bucket must do to hold backups. Every function blocks, and every error is
//! a complete message with its remedy.

use std::io::{self, Read};
use std::path::Path;

use bytes::Bytes;
use conclave_api::backup_file::BOTH_PARTS;
use conclave_api::multi::state_file;
use conclave_core::storage::StateSummary;
use tokio::sync::mpsc;

use super::names::BackupStamp;

/// Size of what `conclave doctor` writes to a destination.
pub(super) const PROBE_BYTES: usize = 4 << 10;

/// A file or an object with one of the node's names.
#[derive(Debug)]
pub(super) struct BackupFile {
    pub(super) stamp: BackupStamp,
    pub(super) bytes: u64,
}

/// What reading a backup has shown.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum BackupCondition {
    Intact,
    /// It was read whole, and is wrong. With the verification's error.
    Damaged(String),
    /// Nothing is proven. With a complete message.
    Unreadable(String),
}

pub(super) trait BackupDestination: Send + Sync {
    /// Returns a backup's path or URL. Does not block.
    fn locate(&self, name: &str) -> String;

    fn is_on_data_disk(&self) -> bool {
        false
    }

    /// Returns the wanted names with their sizes, in any order.
    fn list(&self, is_wanted: &dyn Fn(&str) -> bool) -> Result<Vec<(String, u64)>, String>;

    /// Removes what a killed backup has left, as far as possible.
    fn remove_unfinished(&self) -> Result<(), String> {
        Ok(())
    }

    /// Makes the checks that are cheaper than encoding a backup of about `bytes`.
    fn prepare(&self, _bytes: u64) -> Result<(), String> {
        Ok(())
    }

    /// Writes a backup of about `expected` bytes, and returns its size. It gets its name only if
    /// [`verify`] accepts it, so never if `chunks` ends early.
    fn store(
        &self,
        name: &str,
        chunks: mpsc::Receiver<Bytes>,
        expected: u64,
    ) -> Result<u64, String>;

    /// Writes a short text. A file that has the name already may stay as it is.
    fn store_text(&self, name: &str, text: &'static str) -> Result<(), String>;

    /// Finds out whether the stored bytes are a backup.
    fn inspect(&self, name: &str) -> BackupCondition;

    fn remove(&self, name: &str) -> Result<(), String>;
}

/// Reads a backup to its end, and checks every checksum. An error may name `path`.
pub(super) fn verify(mut input: impl Read, path: &Path) -> io::Result<()> {
    let mut start = vec![0; BOTH_PARTS.len()];
    input.read_exact(&mut start)?;
    if start == BOTH_PARTS {
        start.clear();
        state_file::verify(&mut input, path)?;
    }
    StateSummary::of_snapshot(start.chain(input)).map(drop)
}
