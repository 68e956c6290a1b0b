//! Atomic output: written next to its destination under a temporary name, then synced and renamed.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::{Status, ToolError};

/// A staging folder next to a new data directory, deleted on drop. If the process is killed, the
/// leftover has `.unfinished-` in its name and is safe to delete.
#[derive(Debug)]
pub(super) struct NewDirectory {
    folder: PathBuf,
    out: PathBuf,
}

impl NewDirectory {
    /// Checks that `out` is missing or empty, and creates the staging folder.
    pub(super) fn at(out: &Path) -> Result<Self, ToolError> {
        let cannot = |reason: String| cannot_make(out, &reason);
        match fs::read_dir(out) {
            Ok(mut entries) => {
                if let Some(entry) = entries.next() {
                    let entry = entry.map_err(|error| cannot(error.to_string()))?;
                    let name = entry.file_name().to_string_lossy().into_owned();
                    return Err(cannot(format!(
                        "it is not empty (it contains `{name}`); use an empty or new directory"
                    )));
                }
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(cannot(error.to_string())),
        }
        let folder =
            unfinished(out).ok_or_else(|| cannot("the path has no file name".to_owned()))?;
        let parent = parent(out);
        let made = fs::create_dir_all(parent)
            .and_then(|()| fs::create_dir(&folder))
            .and_then(|()| fs::create_dir(folder.join("scratch")));
        made.map_err(|error| cannot(error.to_string()))?;
        Ok(Self {
            folder,
            out: out.to_owned(),
        })
    }

    /// Returns the path at which to build the new data directory before `publish` renames it.
    pub(super) fn path(&self) -> PathBuf {
        self.folder.join("new")
    }

    /// Returns an empty directory for temporary files.
    pub(super) fn scratch(&self) -> PathBuf {
        self.folder.join("scratch")
    }

    /// Syncs the directory and renames it to its destination.
    pub(super) fn publish(self) -> Result<(), ToolError> {
        let published = File::open(self.path())
            .and_then(|folder| folder.sync_all())
            .and_then(|()| fs::rename(self.path(), &self.out))
            .and_then(|()| File::open(parent(&self.out))?.sync_all());
        published.map_err(|error| cannot_make(&self.out, &error.to_string()))
    }
}

impl Drop for NewDirectory {
    fn drop(&mut self) {
        // Best effort: a leftover is recognisable by its name.
        drop(fs::remove_dir_all(&self.folder));
    }
}

/// A file being written, deleted on drop unless it was published.
#[derive(Debug)]
pub(super) struct NewFile {
    path: PathBuf,
    /// The destination; `None` for a temporary file.
    out: Option<PathBuf>,
    pub(super) file: File,
}

impl NewFile {
    /// Creates a staging file for `out`, which must not exist.
    pub(super) fn at(out: &Path) -> Result<Self, ToolError> {
        let cannot = |reason: String| cannot_make(out, &reason);
        if out.symlink_metadata().is_ok() {
            return Err(cannot(
                "it already exists; choose another file name".to_owned(),
            ));
        }
        let path = unfinished(out).ok_or_else(|| cannot("the path has no file name".to_owned()))?;
        let file = create(&path).map_err(|error| cannot(error.to_string()))?;
        Ok(Self {
            path,
            out: Some(out.to_owned()),
            file,
        })
    }

    /// Creates a temporary file.
    pub(super) fn temporary() -> Result<Self, ToolError> {
        let path = std::env::temp_dir().join(format!("conclave-{}", std::process::id()));
        let file = create(&path).map_err(|error| ToolError::writing(&path, &error))?;
        Ok(Self {
            path,
            out: None,
            file,
        })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Syncs the file and renames it to its destination.
    pub(super) fn publish(self) -> Result<(), ToolError> {
        let Some(out) = &self.out else {
            return Ok(());
        };
        if out.symlink_metadata().is_ok() {
            return Err(cannot_make(
                out,
                "another process created it in the meantime",
            ));
        }
        let published = self
            .file
            .sync_all()
            .and_then(|()| fs::rename(&self.path, out))
            .and_then(|()| File::open(parent(out))?.sync_all());
        published.map_err(|error| ToolError::writing(out, &error))
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        // Fails harmlessly if the file was published.
        drop(fs::remove_file(&self.path));
    }
}

fn cannot_make(out: &Path, reason: &str) -> ToolError {
    let text = format!("cannot create `{}`: {reason}", out.display());
    ToolError::new(Status::CannotCreate, text)
}

fn create(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    options.create_new(true).read(true).write(true);
    options.open(path)
}

fn unfinished(out: &Path) -> Option<PathBuf> {
    let mut name = out.file_name()?.to_owned();
    name.push(format!(".unfinished-{}", std::process::id()));
    Some(parent(out).join(name))
}

fn parent(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if parent != Path::new("") => parent,
        _ => Path::new("."),
    }
}
