//! Folders for a tool's unfinished work. A killed tool leaves its folder, and the next run removes it.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};
use tempfile::TempDir;

use super::tool::{Status, ToolError};

/// Name prefix of the folders that hold an unfinished backup or temporary files.
pub(super) const UNFINISHED: &str = "conclave-unfinished-";

/// A folder that only this user can read, deleted on drop.
#[derive(Debug)]
pub(super) struct WorkFolder {
    folder: TempDir,
    /// Held as long as this process lives. A process id would not do: every container has the same.
    _lock: File,
}

impl WorkFolder {
    /// Creates a folder in `parent`, and removes abandoned ones with the same prefix.
    pub(super) fn create(parent: &Path, prefix: &str) -> io::Result<Self> {
        for (path, _lock) in abandoned(parent, prefix) {
            // Best effort: the folder may be another user's.
            drop(fs::remove_dir_all(path));
        }
        let mut builder = tempfile::Builder::new();
        let private = std::os::unix::fs::PermissionsExt::from_mode(0o700);
        let folder = builder
            .prefix(prefix)
            .permissions(private)
            .tempdir_in(parent);
        // Keep the cause, without the temporary name.
        let folder = folder.map_err(|error| io::Error::from(error.kind()))?;
        Ok(Self {
            _lock: lock(folder.path())?,
            folder,
        })
    }

    /// Creates a folder for temporary files in the first place that can be written. A container may
    /// have no other place than the data directory that is being read.
    pub(super) fn anywhere(data_dir: &Path) -> Result<Self, ToolError> {
        let temporary = std::env::temp_dir();
        let places = [&temporary, Path::new("."), data_dir, Path::new("/dev/shm")];
        let mut made = places
            .into_iter()
            .map(|place| Self::create(place, UNFINISHED));
        made.find_map(Result::ok).ok_or_else(|| {
            let text = format!(
                "cannot create temporary files in `{}`: set TMPDIR to a folder that can be written",
                temporary.display()
            );
            ToolError::new(Status::CannotCreate, text)
        })
    }

    pub(super) fn path(&self) -> &Path {
        self.folder.path()
    }

    /// Creates an empty folder inside this one.
    pub(super) fn subfolder(&self, name: &str) -> Result<PathBuf, ToolError> {
        let path = self.path().join(name);
        fs::create_dir(&path).map_err(|error| ToolError::writing(&path, &error))?;
        Ok(path)
    }
}

/// Returns the work folders in `parent` whose process has ended, each with its lock.
pub(super) fn abandoned(parent: &Path, prefix: &str) -> Vec<(PathBuf, File)> {
    let entries = fs::read_dir(parent).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix))
        .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
        .filter_map(|entry| Some((entry.path(), lock(&entry.path()).ok()?)))
        .collect()
}

fn lock(folder: &Path) -> io::Result<File> {
    let mut options = File::options();
    let file = options
        .create(true)
        .append(true)
        .open(folder.join("LOCK"))?;
    flock(&file, FlockOperation::NonBlockingLockExclusive)?;
    Ok(file)
}
