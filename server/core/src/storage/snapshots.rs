//! Stores a node's current snapshot: one file, replaced by rename. Unfinished files are ignored.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use conclave_base::platform;
use conclave_base::platform::files;
use conclave_base::util::bulk_sync::BulkWriter;
use conclave_state::{FIRST_FORMAT, Requests, State};
use parking_lot::Mutex;

use super::DataDirectory;
use super::snapshot_file::{self, Contents, PartialFile, SnapshotFile};
use crate::events::Tail;
use crate::raft::SnapshotMeta;

#[derive(Debug)]
enum SnapshotStore {
    Directory(PathBuf),
    /// The current snapshot of an `-inmem` node.
    Memory(Mutex<Option<SnapshotFile>>),
}

/// Handle to a node's snapshots; clones share it.
#[derive(Debug, Clone)]
pub struct Snapshots {
    store: Arc<SnapshotStore>,
    /// Gives unfinished files distinct names.
    unfinished: Arc<AtomicU64>,
}

/// A snapshot that is being written or received. The file is deleted on drop unless finished.
#[derive(Debug)]
pub struct IncomingSnapshot {
    file: File,
    /// `None` for an in-memory snapshot.
    unfinished: Option<PartialFile>,
    bytes: u64,
}

impl IncomingSnapshot {
    /// Appends bytes. Blocks.
    ///
    /// # Errors
    ///
    /// The disk fails or is full.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.writer().write_all(bytes)
    }

    const fn writer(&mut self) -> BulkWriter<'_> {
        BulkWriter {
            file: &self.file,
            length: &mut self.bytes,
        }
    }

    /// Syncs the finished file. It is verified and replaces the current snapshot only when it is
    /// installed.
    ///
    /// # Errors
    ///
    /// The received size differs from the announced size, or the disk fails.
    pub fn finish(mut self, announced: u64) -> io::Result<SnapshotFile> {
        if self.bytes != announced {
            let message = format!("snapshot has {} bytes, expected {announced}", self.bytes);
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, message));
        }
        // Release unused preallocated space.
        self.file.set_len(self.bytes)?;
        self.file.sync_all()?;
        let file = Arc::new(self.file.try_clone()?);
        let unfinished = self.unfinished.take();
        Ok(SnapshotFile {
            path: unfinished.as_ref().map(|it| it.0.clone()),
            file,
            bytes: self.bytes,
            unfinished: unfinished.map(Arc::new),
            loaded: Arc::default(),
        })
    }
}

impl Snapshots {
    /// Opens or creates the directory, and deletes unfinished files.
    ///
    /// # Errors
    ///
    /// The directory cannot be read or written.
    pub fn open(directory: &Path) -> io::Result<Self> {
        fs::create_dir_all(directory)?;
        if let Some(parent) = directory.parent() {
            files::sync_directory(parent)?;
        }
        // A killed process may have left a rename unsynced, and Raft purges the log up to that snapshot.
        files::sync_directory(directory)?;
        let unfinished = with_extension(directory, "tmp")?;
        files::discard(&unfinished);
        let snapshots = Self::at(SnapshotStore::Directory(directory.to_owned()));
        // A file that could not be deleted keeps its name.
        let numbers = unfinished
            .iter()
            .filter_map(|path| path.file_stem()?.to_str()?.parse::<u64>().ok());
        snapshots.unfinished.store(
            numbers.max().map_or(0, |last| last.wrapping_add(1)),
            Ordering::Relaxed,
        );
        Ok(snapshots)
    }

    /// Opens a directory for reading, without changing it.
    pub(super) fn read_only(directory: &Path) -> Self {
        Self::at(SnapshotStore::Directory(directory.to_owned()))
    }

    pub(super) fn in_memory() -> Self {
        Self::at(SnapshotStore::Memory(Mutex::default()))
    }

    fn at(store: SnapshotStore) -> Self {
        Self {
            store: Arc::new(store),
            unfinished: Arc::default(),
        }
    }

    /// Starts a snapshot and preallocates `bytes` for it. Blocks.
    ///
    /// # Errors
    ///
    /// The file cannot be created, or the disk has no room for it.
    pub fn begin_with(&self, bytes: u64) -> io::Result<IncomingSnapshot> {
        let incoming = self.begin()?;
        if incoming.unfinished.is_some() && bytes > 0 {
            platform::preallocate(&incoming.file, 0..bytes)?;
        }
        Ok(incoming)
    }

    /// Creates the temporary file for a new snapshot.
    ///
    /// # Errors
    ///
    /// The file cannot be created.
    pub fn begin(&self) -> io::Result<IncomingSnapshot> {
        let number = self.unfinished.fetch_add(1, Ordering::Relaxed);
        let (file, unfinished) = match &*self.store {
            SnapshotStore::Directory(directory) => {
                let path = directory.join(format!("{number}.tmp"));
                let file = File::options()
                    .create(true)
                    .truncate(true)
                    .read(true)
                    .write(true)
                    .open(&path)?;
                (file, Some(PartialFile(path)))
            }
            SnapshotStore::Memory(_) => (platform::memory_file()?, None),
        };
        Ok(IncomingSnapshot {
            file,
            unfinished,
            bytes: 0,
        })
    }

    /// Writes a state as the current snapshot. Blocks; memory is bounded by one record.
    pub(super) fn build(
        &self,
        mut incoming: IncomingSnapshot,
        meta: &SnapshotMeta,
        state: &State,
        requests: &Requests,
        tail: &Tail,
    ) -> io::Result<SnapshotFile> {
        snapshot_file::write(incoming.writer(), meta, state, requests, tail)?;
        let bytes = incoming.bytes;
        self.publish(meta, incoming.finish(bytes)?)
    }

    /// Verifies a whole snapshot and makes it the current one. Blocks.
    pub(super) fn install(&self, file: SnapshotFile) -> io::Result<(SnapshotMeta, Contents)> {
        let loaded = file.loaded.lock().take();
        let read = loaded.map_or_else(|| file.read(), Ok)?;
        self.install_read(file, read)
    }

    /// Makes a snapshot the current one, after the caller has read and verified it. Blocks.
    pub(super) fn install_read(
        &self,
        file: SnapshotFile,
        (meta, contents): (SnapshotMeta, Contents),
    ) -> io::Result<(SnapshotMeta, Contents)> {
        if let Some(data) = self.data_directory()
            && contents.state.format() > FIRST_FORMAT
        {
            DataDirectory::raise_format(data, contents.state.format())?;
        }
        self.publish(&meta, file)?;
        Ok((meta, contents))
    }

    /// Returns the current snapshot. Only its header is verified.
    ///
    /// # Errors
    ///
    /// The file cannot be read, or its header is damaged.
    pub fn current(&self) -> io::Result<Option<(SnapshotMeta, SnapshotFile)>> {
        let file = match &*self.store {
            SnapshotStore::Memory(current) => current.lock().clone(),
            SnapshotStore::Directory(directory) => loop {
                let Some(path) = newest(directory)? else {
                    break None;
                };
                match files::retry(|| SnapshotFile::open(&path)) {
                    Ok(file) => break Some(file),
                    // A newer snapshot has just replaced this file.
                    Err(error)
                        if error.kind() == io::ErrorKind::NotFound
                            && newest(directory)? != Some(path) => {}
                    Err(error) => return Err(error),
                }
            },
        };
        let Some(file) = file else { return Ok(None) };
        let meta = snapshot_file::read_meta(&file.file).map_err(|error| file.with_name(error))?;
        Ok(Some((meta, file)))
    }

    /// Returns `None` for snapshots in memory.
    pub(super) fn data_directory(&self) -> Option<&Path> {
        match &*self.store {
            SnapshotStore::Directory(directory) => directory.parent(),
            SnapshotStore::Memory(_) => None,
        }
    }

    /// Durably deletes the older snapshots. Fails while an unfinished one exists, which only its writer
    /// may delete. Blocks.
    pub(super) fn keep_only_current(&self) -> io::Result<()> {
        let SnapshotStore::Directory(directory) = &*self.store else {
            return Ok(());
        };
        if let Some(path) = with_extension(directory, "tmp")?.first() {
            let text = format!("the snapshot `{}` is unfinished", path.display());
            return Err(io::Error::other(text));
        }

        // The newest file's name must be durable before its predecessor goes.
        let found = complete(directory)?;
        files::sync_directory(directory)?;
        for path in found.iter().rev().skip(1) {
            files::remove(path).map_err(|error| {
                io::Error::other(format!("`{}` cannot be deleted: {error}", path.display()))
            })?;
        }
        files::sync_directory(directory)
    }

    /// Renames a synced file to its final name, and deletes older snapshots.
    fn publish(&self, meta: &SnapshotMeta, file: SnapshotFile) -> io::Result<SnapshotFile> {
        let (directory, from) = match (&*self.store, file.path.as_deref()) {
            (SnapshotStore::Memory(current), _) => {
                let mut current = current.lock();
                let kept = current
                    .as_ref()
                    .map(|kept| snapshot_file::read_meta(&kept.file));
                // A snapshot received during this build may be newer.
                let is_newest = kept
                    .transpose()?
                    .is_none_or(|kept| kept.last_log_id <= meta.last_log_id);
                if is_newest {
                    *current = Some(file.clone());
                }
                return Ok(file);
            }
            (SnapshotStore::Directory(_), None) => {
                return Err(io::Error::other(
                    "a snapshot in memory cannot be made durable",
                ));
            }
            (SnapshotStore::Directory(directory), Some(from)) => (directory, from),
        };
        let to = directory.join(name_of(meta));
        if from != to {
            files::rename(from, &to)?;
            files::sync_directory(directory)?;
        }
        files::discard(complete(directory)?.into_iter().filter(|path| *path < to));
        Ok(SnapshotFile {
            path: Some(to),
            ..file
        })
    }
}

fn name_of(meta: &SnapshotMeta) -> String {
    let next = meta.last_log_id.map_or(0, |id| id.index() + 1);
    format!("{next:020}.snap")
}

/// Returns the paths of complete snapshots. The names are zero-padded, so they sort in log order.
fn complete(directory: &Path) -> io::Result<Vec<PathBuf>> {
    with_extension(directory, "snap")
}

fn with_extension(directory: &Path, wanted: &str) -> io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path
            .extension()
            .is_some_and(|extension| extension == wanted)
            && !path.file_name().is_some_and(files::is_added_by_system)
        {
            paths.push(path);
        }
    }
    paths.sort();
    Ok(paths)
}

fn newest(directory: &Path) -> io::Result<Option<PathBuf>> {
    Ok(complete(directory)?.pop())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A new snapshot is loaded off the consensus thread, where it cannot delay heartbeats.
    #[test]
    fn a_received_snapshot_is_new_on_disk_and_in_memory() {
        let directory = tempfile::tempdir().unwrap();
        let on_disk = Snapshots::open(directory.path()).unwrap();
        for snapshots in [on_disk, Snapshots::in_memory()] {
            assert!(snapshots.begin().unwrap().finish(0).unwrap().is_new());
        }
        let stored = directory.path().join("1.snap");
        fs::write(&stored, []).unwrap();
        assert!(!SnapshotFile::open(&stored).unwrap().is_new());
    }
}
