//! Folders for a tool's unfinished work. A killed tool leaves its folder, and the next run removes it.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use conclave_base::platform::files;

use super::tool::{Status, ToolError};

/// Name prefix of the folders that hold an unfinished backup or temporary files.
pub const UNFINISHED: &str = "conclave-unfinished-";

/// A folder that only this user can read, deleted on drop.
#[derive(Debug)]
pub struct WorkFolder {
    folder: PathBuf,
    /// Held as long as this process lives. A process id would not do: every container has the same.
    lock: Option<File>,
}

impl Drop for WorkFolder {
    fn drop(&mut self) {
        // Windows and NFS keep a folder while one of its files is open.
        self.lock = None;
        drop(files::remove(&self.folder));
    }
}

impl WorkFolder {
    /// Creates a folder in `parent`, and removes abandoned ones with the same prefix.
    pub fn create(parent: &Path, prefix: &str) -> io::Result<Self> {
        for (path, lock) in abandoned(parent, prefix) {
            drop(lock);
            // Best effort: the folder may be another user's.
            drop(fs::remove_dir_all(path));
        }
        let folder =
            std::path::absolute(parent.join(format!("{prefix}{:08x}", rand::random::<u32>())))?;
        files::create_folder(&folder, files::PRIVATE_FOLDER_MODE).map_err(|error| error.kind())?;
        Ok(Self {
            lock: Some(lock(&folder).inspect_err(|_| drop(files::remove(&folder)))?),
            folder,
        })
    }

    /// Creates a folder for temporary files in the first place that can be written. A container may
    /// have no other place than the data directory that is being read.
    pub fn anywhere(data_dir: &Path) -> Result<Self, ToolError> {
        let temporary = std::env::temp_dir();
        let places = [&temporary, Path::new("."), data_dir, Path::new("/dev/shm")];
        let mut made = places
            .into_iter()
            .map(|place| Self::create(place, UNFINISHED));
        made.find_map(Result::ok).ok_or_else(|| {
            let text = format!(
                "cannot create temporary files in `{}`: set {} to a folder that can be written",
                temporary.display(),
                if conclave_base::platform::IS_WINDOWS {
                    "TMP"
                } else {
                    "TMPDIR"
                }
            );
            ToolError::new(Status::CannotCreate, text)
        })
    }

    pub fn path(&self) -> &Path {
        &self.folder
    }

    /// Creates an empty folder inside this one.
    pub fn subfolder(&self, name: &str) -> Result<PathBuf, ToolError> {
        let path = self.path().join(name);
        fs::create_dir(&path).map_err(|error| ToolError::writing(&path, &error))?;
        Ok(path)
    }
}

/// Returns the work folders in `parent` whose process has ended, each with its lock.
pub fn abandoned(parent: &Path, prefix: &str) -> Vec<(PathBuf, File)> {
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
        .write(true)
        .truncate(false)
        .open(folder.join("LOCK"))?;
    file.try_lock()?;
    Ok(file)
}
