//! The log's files and their folder. Every change of them passes through here, so that the tests can
//! interrupt the log after each one. Syncs track their caller, so that the tests can drop those of one line.

use std::fmt::Display;
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use conclave_base::platform;
use conclave_base::platform::files::{self, FileExt as _};

#[cfg(test)]
use super::tests::disk::{DiskCall, IS_NEARLY_FULL, observe};
use crate::storage::codec::invalid;
use crate::storage::{cut_marker, disk_space};

/// The allocated size of a file, unless its first group needs more.
pub(super) const FILE_BYTES: u64 = 4 << 20;
/// The unit that a disk writes whole or not at all. An allocated file ends in this many zeros.
pub(super) const SECTOR_BYTES: usize = 512;
/// The next file until it has its first records, or the repaired copy of the last file.
const SUCCESSOR: &str = "next.tmp";

#[derive(Debug, Clone)]
pub(super) struct LogFolder(pub(super) PathBuf);

#[derive(Debug)]
pub(super) struct LogFile {
    pub(super) path: PathBuf,
    /// The total length of all earlier files, which is also in the name.
    pub(super) start: u64,
    handle: File,
}

pub(super) fn name_of(start: u64) -> String {
    let mut digits = format!("{start:020}");
    for at in [17, 14, 11, 8, 5, 2] {
        digits.insert(at, '_');
    }
    format!("r-{digits}.wal")
}

pub(super) fn start_of(name: &str) -> Option<u64> {
    let start = name
        .strip_prefix("r-")?
        .strip_suffix(".wal")?
        .replace('_', "")
        .parse()
        .ok()?;
    (name_of(start) == name).then_some(start)
}

fn named<T>(path: &Path, result: io::Result<T>) -> io::Result<T> {
    result.map_err(|error| io::Error::new(error.kind(), format!("`{}`: {error}", path.display())))
}

impl LogFolder {
    /// Creates the folder durably, and locks it until the result is dropped.
    pub(super) fn lock(&self) -> io::Result<File> {
        named(&self.0, fs::create_dir_all(&self.0))?;
        self.sync_parent()?;
        let LogFile { path, handle, .. } = Self::create(self.0.join("LOCK"))?;
        named(&path, handle.try_lock().map_err(io::Error::from))?;
        Ok(handle)
    }

    /// Opens all log files for reading, oldest first. A backup program on Windows may deny writers.
    pub(super) fn files(&self) -> io::Result<Vec<LogFile>> {
        let mut starts = Vec::new();
        for entry in named(&self.0, fs::read_dir(&self.0))? {
            starts.extend(entry?.file_name().to_str().and_then(start_of));
        }
        starts.sort_unstable();
        starts
            .into_iter()
            .map(|start| self.open(start, false))
            .collect()
    }

    pub(super) fn open(&self, start: u64, writes: bool) -> io::Result<LogFile> {
        let path = self.0.join(name_of(start));
        let open = || File::options().read(true).write(writes).open(&path);
        let handle = named(&path, files::retry(open))?;
        Ok(LogFile {
            path,
            start,
            handle,
        })
    }

    /// Does not retry, because a write must not wait for a successor.
    fn create(path: PathBuf) -> io::Result<LogFile> {
        #[cfg(test)]
        observe(&path, || DiskCall::Create);
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(false);
        let handle = named(&path, options.open(&path))?;
        Ok(LogFile {
            path,
            start: 0,
            handle,
        })
    }

    /// Opens or creates the successor, which is empty.
    pub(super) fn successor(&self) -> io::Result<LogFile> {
        Self::create(self.0.join(SUCCESSOR))
    }

    /// Deletes an earlier run's successor, or empties it if the deletion is refused.
    pub(super) fn remove_successor(&self) -> io::Result<()> {
        remove(&self.0.join(SUCCESSOR)).or_else(|_refused| {
            let leftover = self.successor()?;
            leftover.set_length(0)?;
            leftover.sync()
        })
    }

    /// Replaces a closed file with `bytes` in one step. The caller must sync the folder, or remove the
    /// successor after an error.
    pub(super) fn replace(&self, start: u64, bytes: &[u8]) -> io::Result<()> {
        let copy = self.successor()?;
        copy.write(bytes, 0)?;
        #[cfg(test)]
        if IS_NEARLY_FULL.get() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        copy.sync()?;
        self.publish(copy, start).map(drop)
    }

    /// A marker that stays does no harm, because the log's next mark overrides it.
    pub(super) fn discard_cut_markers(&self) {
        for marker in cut_marker::all_in(&self.0).unwrap_or_default() {
            if let Err(error) = remove(&marker) {
                tracing::warn!("cannot delete a file that is no longer needed: {error}");
            }
        }
    }

    /// Returns true if space that a file releases may not be available again.
    pub(super) fn is_nearly_full(&self) -> bool {
        #[cfg(test)]
        if IS_NEARLY_FULL.get() {
            return true;
        }
        !fs4::statvfs(&self.0).is_ok_and(|it| disk_space::free_space(&it) >= 2 * FILE_BYTES)
    }

    /// Gives the successor its name.
    pub(super) fn publish(&self, file: LogFile, start: u64) -> io::Result<LogFile> {
        let path = self.0.join(name_of(start));
        #[cfg(test)]
        observe(&file.path, || DiskCall::Rename(name_of(start)));
        named(&path, files::rename(&file.path, &path))?;
        Ok(LogFile {
            path,
            start,
            ..file
        })
    }

    #[track_caller]
    pub(super) fn sync(&self) -> io::Result<()> {
        #[cfg(test)]
        observe(&self.0, || DiskCall::SyncFolder);
        named(&self.0, files::sync_directory(&self.0))
    }

    #[track_caller]
    fn sync_parent(&self) -> io::Result<()> {
        #[cfg(test)]
        observe(&self.0, || DiskCall::SyncParent);
        self.0.parent().map_or(Ok(()), files::sync_directory)
    }
}

/// Deletes a file, unless it is missing.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    #[cfg(test)]
    observe(path, || DiskCall::Remove);
    match files::retry(|| fs::remove_file(path)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => named(path, removed),
    }
}

impl LogFile {
    pub(super) fn length(&self) -> io::Result<u64> {
        Ok(named(&self.path, self.handle.metadata())?.len())
    }

    /// Replaces the contents of `buffer`.
    pub(super) fn read(&self, range: Range<u32>, buffer: &mut Vec<u8>) -> io::Result<()> {
        buffer.resize(range.len(), 0);
        match self.handle.read_exact_at(buffer, range.start.into()) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                Err(self.damaged(range.start as usize, "the file has become shorter"))
            }
            read => named(&self.path, read),
        }
    }

    /// See [`platform::written_ranges`].
    pub(super) fn written_ranges(&self) -> io::Result<Vec<Range<u64>>> {
        named(&self.path, platform::written_ranges(&self.handle))
    }

    pub(super) fn write(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        #[cfg(test)]
        observe(&self.path, || {
            DiskCall::Write(offset as usize, bytes.to_vec())
        });
        named(&self.path, self.handle.write_all_at(bytes, offset))
    }

    pub(super) fn set_length(&self, length: u64) -> io::Result<()> {
        #[cfg(test)]
        observe(&self.path, || DiskCall::SetLength(length as usize));
        named(&self.path, self.handle.set_len(length))
    }

    /// Reserves disk space for `length` bytes. Returns false if that fails, as on a full disk.
    pub(super) fn reserve(&self, length: u64) -> bool {
        let reserved = named(&self.path, platform::preallocate(&self.handle, 0..length));
        reserved
            .inspect_err(|error| tracing::debug!("cannot allocate a log file: {error}"))
            .is_ok()
    }

    /// Syncs the bytes and the length.
    #[track_caller]
    pub(super) fn sync(&self) -> io::Result<()> {
        #[cfg(test)]
        observe(&self.path, || DiskCall::Sync);
        named(&self.path, self.handle.sync_data())
    }

    pub(super) fn damaged(&self, offset: usize, reason: impl Display) -> io::Error {
        invalid(format!(
            "`{}` is damaged at byte {offset}: {reason}",
            self.path.display()
        ))
    }
}
