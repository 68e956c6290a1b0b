//! File calls that work on every system.
//!
//! Windows has rules that Linux and Wine do not enforce. Sync only a handle that can write. Never lock or
//! truncate a handle that can only append. Never read a file that is locked. Close a folder's files
//! before renaming it. After a read or write at an offset, the cursor is undefined.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

pub use super::system::file_calls::*;

/// The modes of a file and a folder that only their owner can use.
pub const PRIVATE_FILE_MODE: u32 = 0o600;
pub const PRIVATE_FOLDER_MODE: u32 = 0o700;
/// A refused call is tried again for 2 s: a virus scanner or backup program may hold the file.
const MAX_RETRIES: u32 = 100;
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// What operating systems and file managers add to a directory. Windows varies the case.
const SYSTEM_NAMES: [&str; 18] = [
    ".DS_Store",
    ".AppleDouble",
    ".DocumentRevisions-V100",
    ".fseventsd",
    ".localized",
    ".Spotlight-V100",
    ".TemporaryItems",
    ".Trashes",
    "__MACOSX",
    "Icon\r",
    "Thumbs.db",
    "ehthumbs.db",
    "desktop.ini",
    "$RECYCLE.BIN",
    "System Volume Information",
    ".directory",
    "@eaDir",
    "lost+found",
];

/// Returns true for a file or folder that a system has added, and not the user.
#[must_use]
pub fn is_added_by_system(name: &OsStr) -> bool {
    SYSTEM_NAMES.iter().any(|it| name.eq_ignore_ascii_case(it))
        // The attributes of a file from macOS or Windows, on a file system that has none.
        || name.as_encoded_bytes().starts_with(b"._")
        || name.as_encoded_bytes().ends_with(b":Zone.Identifier")
}

/// Describes an error about `path`. If the system has denied access to another user's file or folder, adds
/// both users and the remedy: a container's user rarely owns a mounted folder.
#[must_use]
pub fn explain(path: &Path, error: &io::Error) -> String {
    let user = super::user_id();
    let is_denied = error.kind() == ErrorKind::PermissionDenied && user != 0;
    let path = std::path::absolute(path).unwrap_or_default();
    let nearest = path
        .ancestors()
        .find_map(|it| Some((it, owner_of(&fs::metadata(it).ok()?))));
    let Some((existing, owner)) = nearest.filter(|(_, owner)| is_denied && *owner != user) else {
        return error.to_string();
    };
    let remedy = if existing == path {
        format!("Give it to user {user} with chown, or run as its owner")
    } else {
        format!("Use a folder of user {user}, or run as another user")
    };
    format!(
        "{error}. This process runs as user {user}, and `{}` belongs to user {owner}. {remedy}",
        existing.display()
    )
}

/// Returns true if the same call may succeed later.
#[must_use]
pub fn is_refused(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::PermissionDenied | ErrorKind::ResourceBusy
    ) || error
        .raw_os_error()
        .is_some_and(|code| BUSY_CODES.contains(&code))
}

/// Repeats a call for up to 2 s while it is refused. Blocks.
pub fn retry<T>(call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    repeat(MAX_RETRIES, call)
}

/// As [`retry`], for a minute. For a step that can be neither skipped nor put off.
pub fn retry_long<T>(call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    repeat(30 * MAX_RETRIES, call)
}

fn repeat<T>(retries: u32, mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    for _ in 0..retries {
        match call() {
            Err(error) if is_refused(&error) => std::thread::sleep(RETRY_DELAY),
            result => return result,
        }
    }
    call()
}

/// Renames a file or folder, with [`retry`].
pub fn rename(from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<()> {
    retry(|| fs::rename(&from, &to))
}

/// Deletes a file or a whole folder, unless it is missing.
pub fn remove_once(path: &Path) -> io::Result<()> {
    let removed = path
        .symlink_metadata()
        .and_then(|found| match found.is_dir() {
            true => fs::remove_dir_all(path),
            false => fs::remove_file(path),
        });
    match removed {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// As [`remove_once`], with [`retry`].
pub fn remove(path: &Path) -> io::Result<()> {
    retry(|| remove_once(path))
}

/// Deletes files or folders that do no harm if they stay, with one [`retry`] for all. A failure is only
/// logged: the caller's next clean-up finds the file again.
pub fn discard<P: AsRef<Path>>(paths: impl IntoIterator<Item = P>) {
    let mut left = Vec::from_iter(paths);
    let removed = retry(|| {
        let mut result = Ok(());
        left.retain(|path| {
            remove_once(path.as_ref())
                .map_err(|error| result = Err(error))
                .is_err()
        });
        result
    });
    if let (Err(error), Some(path)) = (removed, left.last()) {
        tracing::warn!(
            "cannot delete `{}`, which is no longer needed: {error}",
            path.as_ref().display()
        );
    }
}

/// Makes the names in a directory durable.
pub fn sync_directory(path: impl AsRef<Path>) -> io::Result<()> {
    open_directory(path.as_ref())?.sync_all()
}

/// Syncs a file that may be on a network share, with `sync`. On macOS, SMB refuses the full sync that
/// std uses, and gets a plain `fsync`.
pub fn sync_shared(file: &File, sync: fn(&File) -> io::Result<()>) -> io::Result<()> {
    match sync(file) {
        Err(error) if is_unsupported(&error) => write_to_drive(file),
        synced => synced,
    }
}

/// As [`sync_directory`]. Some network file systems cannot sync a directory at all.
pub fn sync_shared_directory(path: &Path) -> io::Result<()> {
    match sync_shared(&open_directory(path)?, File::sync_all) {
        Err(error) if is_unsupported(&error) => Ok(()),
        synced => synced,
    }
}

fn is_unsupported(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::InvalidInput | ErrorKind::Unsupported
    ) || error
        .raw_os_error()
        .is_some_and(|code| UNSUPPORTED_CODES.contains(&code))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_refused_call_is_repeated() {
        let mut errors = [
            ErrorKind::PermissionDenied,
            ErrorKind::ResourceBusy,
            ErrorKind::StorageFull,
        ]
        .into_iter();
        let result = retry(|| errors.next().map_or(Ok(()), |kind| Err(kind.into())));
        assert_eq!(result.unwrap_err().kind(), ErrorKind::StorageFull);
    }

    #[test]
    fn an_unsupported_sync_falls_back_and_a_failed_one_does_not() {
        let file = tempfile::tempfile().unwrap();
        sync_shared(&file, |_| {
            Err(io::Error::from_raw_os_error(UNSUPPORTED_CODES[0]))
        })
        .unwrap();
        sync_shared(&file, |_| Err(ErrorKind::StorageFull.into())).unwrap_err();
    }
}
