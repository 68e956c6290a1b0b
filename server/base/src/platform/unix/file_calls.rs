//! The Unix part of [`files`](crate::platform::files).

use std::fs::{self, DirBuilder, File, Metadata, Permissions};
use std::io;
use std::os::fd::AsFd as _;
use std::os::unix::fs::{
    DirBuilderExt as _, FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _,
    PermissionsExt as _,
};
pub use std::os::unix::fs::{FileExt, symlink};
use std::path::Path;

use rustix::fs::{Access, Mode, access};
use rustix::io::Errno;
use rustix::process::umask;

pub(in crate::platform) const BUSY_CODES: [i32; 3] = [
    Errno::TXTBSY.raw_os_error(),
    Errno::MFILE.raw_os_error(),
    Errno::NFILE.raw_os_error(),
];
pub(in crate::platform) const UNSUPPORTED_CODES: [i32; 2] =
    [Errno::NOTSUP.raw_os_error(), Errno::NOTTY.raw_os_error()];
const SET_GROUP_ID: u32 = 0o2000;
/// The rights of the group and of all other users.
const SHARED_MODE_BITS: u32 = 0o077;

pub(in crate::platform) fn open_directory(path: &Path) -> io::Result<File> {
    File::open(path)
}

/// Calls `fsync`. On macOS, the data may then still be in the drive's cache.
pub fn write_to_drive(file: &File) -> io::Result<()> {
    Ok(rustix::io::retry_on_intr(|| rustix::fs::fsync(file))?)
}

/// Creates a file for reading and writing, with `mode` less the umask. Fails if the file exists.
pub fn create(path: &Path, mode: u32) -> io::Result<File> {
    File::options()
        .create_new(true)
        .read(true)
        .write(true)
        .mode(mode)
        .open(path)
}

/// Creates a folder, with `mode` less the umask.
pub fn create_folder(path: &Path, mode: u32) -> io::Result<()> {
    DirBuilder::new().mode(mode).create(path)
}

/// Returns the permission bits of a file or folder.
pub fn mode_of(path: &Path) -> io::Result<u32> {
    Ok(path.metadata()?.mode() & 0o777)
}

/// Sets the permission bits. A folder still passes on an inherited group.
pub fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    match path.metadata()?.mode() {
        before if before & 0o777 == mode => Ok(()),
        before => fs::set_permissions(path, Permissions::from_mode(mode | (before & SET_GROUP_ID))),
    }
}

/// Sets the permission bits of an open file.
pub fn set_file_mode(file: &File, mode: u32) -> io::Result<()> {
    file.set_permissions(Permissions::from_mode(mode))
}

/// Returns the mode 644 less the umask, but at least 600.
#[must_use]
pub fn default_mode() -> u32 {
    // The mask can be read only by setting it.
    let mask = umask(Mode::RWXG | Mode::RWXO);
    umask(mask);
    let unless = |masked, bits| if mask.contains(masked) { 0 } else { bits };
    0o600 | unless(Mode::RGRP, 0o040) | unless(Mode::ROTH, 0o004)
}

/// Makes every file and folder that this process creates from now on private to its user. That
/// includes the files of libraries, which take no mode. Windows needs [`keep_folder_private`].
///
/// Child processes inherit this, so a command that runs its user's program must not call it.
pub fn keep_new_files_private() {
    umask(Mode::RWXG | Mode::RWXO);
}

/// Makes a folder and everything in it private, as far as this user owns it. Links in the folder are
/// not followed. Blocks.
///
/// # Errors
///
/// A mode cannot be changed, as on a file system that has none. The other files are still changed.
pub fn keep_folder_private(path: &Path) -> io::Result<()> {
    let mut result = revoke_shared_rights(path, &path.metadata()?);
    for entry in fs::read_dir(path)? {
        let path = entry?.path();
        let changed = path.symlink_metadata().and_then(|found| {
            // Another user's folder can have this user's files, but `lost+found` or a snapshot cannot.
            if found.is_dir() && access(&path, Access::READ_OK | Access::WRITE_OK).is_ok() {
                return keep_folder_private(&path);
            }
            revoke_shared_rights(&path, &found)
        });
        result = result.and(changed);
    }
    result
}

fn revoke_shared_rights(path: &Path, found: &Metadata) -> io::Result<()> {
    if found.is_symlink() || found.uid() != super::user_id() || found.mode() & SHARED_MODE_BITS == 0
    {
        return Ok(());
    }
    fs::set_permissions(
        path,
        Permissions::from_mode(found.mode() & !SHARED_MODE_BITS),
    )
}

/// Returns the command that makes a file private. `quoted` quotes a path for a POSIX shell.
#[must_use]
pub fn privacy_command(path: &Path, quoted: fn(&Path) -> String) -> String {
    format!("chmod 600 {}", quoted(path))
}

/// Returns the user id of a file's owner.
#[must_use]
pub fn owner_of(file: &Metadata) -> u32 {
    file.uid()
}

/// Gives `path` the owner and group of another file.
pub fn copy_owner(from: &Metadata, path: &Path) -> io::Result<()> {
    std::os::unix::fs::lchown(path, Some(from.uid()), Some(from.gid()))
}

/// Returns a value that is equal for two paths on one file system.
#[must_use]
pub fn device_of(path: &Path) -> Option<u64> {
    Some(path.metadata().ok()?.dev())
}

#[must_use]
pub fn is_pipe_or_device(path: &Path) -> bool {
    path.metadata()
        .is_ok_and(|it| it.file_type().is_fifo() || it.file_type().is_char_device())
}

/// Returns false for a pipe or a device, which cannot be synced.
pub fn is_on_disk(file: &File) -> io::Result<bool> {
    Ok(file.metadata()?.is_file())
}

/// Returns true if standard error goes to the same file or pipe.
pub fn is_standard_error(file: &File) -> io::Result<bool> {
    let errors = File::from(io::stderr().as_fd().try_clone_to_owned()?).metadata()?;
    let found = file.metadata()?;
    Ok(!found.file_type().is_char_device()
        && (found.dev(), found.ino()) == (errors.dev(), errors.ino()))
}

pub fn standard_output() -> io::Result<File> {
    io::stdout().as_fd().try_clone_to_owned().map(File::from)
}

/// Some file systems ignore case, take only UTF-8, or have shorter names.
#[must_use]
pub fn is_name_refused(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::EXIST | Errno::ILSEQ | Errno::NAMETOOLONG)
    )
}
