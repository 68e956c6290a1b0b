//! The `left-N` folders of a data directory: which paths are one, and when one may be deleted.
//! Nothing deletes such a folder automatically.

use std::path::{Component, Path, PathBuf};
use std::{fs, io};

use conclave_base::platform::files;

use super::moving::MOVING_FILE;
use super::reset_record;
use crate::storage::HealingRecord;
use crate::storage::directory::{DataDirectory, DirectoryError, IDENTITY_FILE, LOCK_FILE};
use crate::storage::layout::LEFT;

/// Why a folder was not deleted.
#[derive(Debug, thiserror::Error)]
pub enum DeletionError {
    #[error("`{}` is not a `left-N` folder of `{}`", given.display(), directory.display())]
    NotLeft { given: PathBuf, directory: PathBuf },
    #[error(
        "`{}` may still be needed: a healing, move or reset of this node is unfinished. Try again \
         when the node has started and is a member",
        .0.display()
    )]
    Needed(PathBuf),
    #[error("cannot delete `{}`: {}", path.display(), files::explain(path, r#source))]
    Io { path: PathBuf, r#source: io::Error },
    #[error(transparent)]
    Directory(#[from] DirectoryError),
}

fn number_of(folder: &Path) -> Option<u32> {
    let digits = folder.file_name()?.to_str()?.strip_prefix(LEFT)?;
    digits.parse().ok().filter(|_| !digits.starts_with('+'))
}

/// Returns the data directory that has `folder` as a `left-N` folder. Blocks.
#[must_use]
pub fn directory_of_left(folder: &Path) -> Option<PathBuf> {
    let folder = folder.canonicalize().ok()?;
    number_of(&folder)?;
    let parent = folder.parent()?;
    let marks = [IDENTITY_FILE, LOCK_FILE, MOVING_FILE, reset_record::FILE];
    let is_data_directory = marks.iter().any(|it| parent.join(it).exists());
    is_data_directory.then(|| parent.to_owned())
}

/// Returns the `left-N` folder that was filled last. Numbers are reused, so the time decides.
pub(in crate::storage) fn newest_left(directory: &Path) -> Option<PathBuf> {
    let entries = fs::read_dir(directory).ok()?.flatten();
    let folders = entries.filter(|it| number_of(&it.path()).is_some());
    let newest = folders.max_by_key(|it| it.metadata().and_then(|it| it.modified()).ok());
    newest.map(|it| it.path())
}

impl DataDirectory {
    /// Deletes one `left-N` folder, given by its name or path, and returns its path. A node may be
    /// running on the directory. Blocks.
    ///
    /// # Errors
    ///
    /// See [`DeletionError`].
    pub fn delete_left(&self, given: &Path) -> Result<PathBuf, DeletionError> {
        let not_left = || DeletionError::NotLeft {
            given: given.to_owned(),
            directory: self.path().to_owned(),
        };
        let folder = self.left_folder(given).ok_or_else(not_left)?;
        let failed = |source| DeletionError::Io {
            path: folder.clone(),
            source,
        };
        if !folder.symlink_metadata().map_err(failed)?.is_dir() {
            return Err(not_left());
        }
        if self.may_need(&folder)? {
            return Err(DeletionError::Needed(folder));
        }
        files::remove(&folder).map_err(failed)?;
        files::sync_directory(self.path()).map_err(failed)?;
        Ok(folder)
    }

    fn left_folder(&self, given: &Path) -> Option<PathBuf> {
        number_of(given)?;
        let own = self.path().canonicalize().ok()?;
        let parent = given.parent()?;
        // A status names the folder relative to the node's working directory, which may not be ours.
        let parts = parent.components().filter(|it| *it != Component::CurDir);
        let is_own = parent.canonicalize().map_or_else(
            |_missing| own.ends_with(parts.collect::<PathBuf>()),
            |it| it == own || parent == Path::new("."),
        );
        is_own.then_some(self.path().join(given.file_name()?))
    }

    /// Returns true if the node may still return to the files in `folder`.
    fn may_need(&self, folder: &Path) -> Result<bool, DirectoryError> {
        // The marker is read first, because it ends only after the new identity is written.
        if self.path().join(MOVING_FILE).exists() {
            return Ok(true);
        }
        let identity = match self.identity(None) {
            Err(DirectoryError::IdentityDamaged { .. }) => None,
            identity => identity?,
        };
        let Some(identity) = identity.filter(|it| it.unconfirmed) else {
            return Ok(false);
        };
        if let Some(healing) = HealingRecord::of(self.path(), &identity) {
            return Ok(healing.folder == folder);
        }
        // A move whose join fails is undone by the running process. A reset is never undone.
        let is_reset = self.path().join(reset_record::FILE).exists();
        Ok(!is_reset
            && matches!(
                Self::open_stopped(self.path()),
                Err(DirectoryError::Locked(_))
            ))
    }
}
