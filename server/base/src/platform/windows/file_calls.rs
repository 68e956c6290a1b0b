//! The Windows part of [`files`](crate::platform::files).
//!
//! A mode without rights for the group and others becomes an access list with only this user. With any
//! other mode, a file inherits its folder's list.

use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::os::windows::fs::OpenOptionsExt as _;
use std::os::windows::io::AsHandle as _;
use std::path::{Component, Path, Prefix};

use windows_permissions::constants::SeObjectType::{SE_FILE_OBJECT, SE_KERNEL_OBJECT};
use windows_permissions::constants::{AccessRights, AceType, SecurityInformation};
use windows_permissions::utilities::current_process_sid;
use windows_permissions::wrappers::{GetNamedSecurityInfo, SetNamedSecurityInfo, SetSecurityInfo};
use windows_permissions::{Ace, LocalBox, SecurityDescriptor};

use crate::platform::files::{PRIVATE_FILE_MODE, PRIVATE_FOLDER_MODE};

/// Too many open files, a sharing or lock violation, a pending deletion, and a mapped file.
pub(in crate::platform) const BUSY_CODES: [i32; 5] = [4, 32, 33, 303, 1224];
/// `ERROR_INVALID_FUNCTION` and `ERROR_NOT_SUPPORTED`.
pub(in crate::platform) const UNSUPPORTED_CODES: [i32; 2] = [1, 50];
const FILE_ADD_SUBDIRECTORY: u32 = 0x4;
const WRITE_DAC: u32 = 0x4_0000;
const FILE_SHARE_DELETE: u32 = 0x4;
const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;
/// The groups Everyone, Authenticated Users and Users.
const ALL_USERS: [&str; 3] = ["S-1-1-0", "S-1-5-11", "S-1-5-32-545"];

/// Reads and writes at an offset. Unlike on Unix, these calls move the file's cursor.
pub trait FileExt: std::os::windows::fs::FileExt {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.seek_read(buffer, offset)
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let mut done = 0;
        while done < buffer.len() {
            match self.seek_read(&mut buffer[done..], offset + done as u64)? {
                0 => return Err(ErrorKind::UnexpectedEof.into()),
                read => done += read,
            }
        }
        Ok(())
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut done = 0;
        while done < bytes.len() {
            match self.seek_write(&bytes[done..], offset + done as u64)? {
                0 => return Err(ErrorKind::WriteZero.into()),
                written => done += written,
            }
        }
        Ok(())
    }
}

impl FileExt for File {}

/// A sync needs a right to write. In `C:\`, ordinary users have only the right to add folders.
pub(in crate::platform) fn open_directory(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    options.write(true).custom_flags(FILE_FLAG_BACKUP_SEMANTICS);
    crate::platform::files::retry(|| {
        options.open(path).or_else(|_| {
            options
                .clone()
                .access_mode(FILE_ADD_SUBDIRECTORY)
                .open(path)
        })
    })
}

pub fn write_to_drive(file: &File) -> io::Result<()> {
    file.sync_all()
}

/// Nobody else can open the file while the result is open, and so not before it has its access list.
pub fn create(path: &Path, mode: u32) -> io::Result<File> {
    let file = File::options()
        .create_new(true)
        .read(true)
        .write(true)
        .share_mode(FILE_SHARE_DELETE)
        .open(path)?;
    set_mode(path, mode).inspect_err(|_| drop(fs::remove_file(path)))?;
    Ok(file)
}

pub fn create_folder(path: &Path, mode: u32) -> io::Result<()> {
    fs::create_dir(path)?;
    set_mode(path, mode).inspect_err(|_| drop(fs::remove_dir(path)))
}

pub fn mode_of(path: &Path) -> io::Result<u32> {
    let descriptor = GetNamedSecurityInfo(path, SE_FILE_OBJECT, SecurityInformation::Dacl)?;
    let lets_all_read = |entry: &Ace| {
        entry.ace_type() == AceType::ACCESS_ALLOWED_ACE_TYPE
            // Bit 0 is `FILE_READ_DATA`.
            && entry.mask().contains(AccessRights::Bit0)
            && entry.sid().is_some_and(|it| ALL_USERS.contains(&&*it.to_string()))
    };
    let is_public = descriptor.dacl().is_none_or(|list| {
        (0..list.len())
            .filter_map(|at| list.get_ace(at))
            .any(lets_all_read)
    });
    Ok(if is_public {
        default_mode()
    } else {
        PRIVATE_FILE_MODE
    })
}

pub fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    if mode & 0o077 != 0 {
        return Ok(());
    }
    // Full access for this user, which a folder passes on. Nothing is inherited from above.
    let inheritance = if path.is_dir() { "OICI" } else { "" };
    let descriptor: LocalBox<SecurityDescriptor> =
        format!("D:P(A;{inheritance};FA;;;{})", current_process_sid()?).parse()?;
    let parts = SecurityInformation::Dacl | SecurityInformation::ProtectedDacl;
    let list = descriptor.dacl();
    SetNamedSecurityInfo(path, SE_FILE_OBJECT, parts, None, None, list, None)?;
    if mode_of(path)? != PRIVATE_FILE_MODE {
        // Wine has added the parent's entries. This call inherits nothing, but reaches no child.
        let mut file = File::options()
            .access_mode(WRITE_DAC)
            .custom_flags(FILE_FLAG_BACKUP_SEMANTICS)
            .open(path)?;
        SetSecurityInfo(&mut file, SE_KERNEL_OBJECT, parts, None, None, list, None)?;
    }
    Ok(())
}

/// The handle of a redirection lacks the right to change the access list.
pub fn set_file_mode(_: &File, _: u32) -> io::Result<()> {
    Err(ErrorKind::Unsupported.into())
}

#[must_use]
pub const fn default_mode() -> u32 {
    0o644
}

pub const fn keep_new_files_private() {}

pub fn keep_folder_private(path: &Path) -> io::Result<()> {
    set_mode(path, PRIVATE_FOLDER_MODE)
}

#[must_use]
pub fn privacy_command(path: &Path, _: fn(&Path) -> String) -> String {
    format!(
        "icacls \"{}\" /inheritance:r /grant:r \"{}:F\"",
        path.display(),
        super::account_name()
    )
}

#[must_use]
pub const fn owner_of(_: &Metadata) -> u32 {
    super::user_id()
}

pub fn copy_owner(_: &Metadata, _: &Path) -> io::Result<()> {
    Err(ErrorKind::Unsupported.into())
}

/// Symbolic links need a privilege.
pub fn symlink(_: impl AsRef<Path>, _: impl AsRef<Path>) -> io::Result<()> {
    Err(ErrorKind::Unsupported.into())
}

/// Returns the drive or share.
#[must_use]
pub fn device_of(path: &Path) -> Option<OsString> {
    Some(path.canonicalize().ok()?.iter().next()?.to_owned())
}

/// Looks only at the name, such as `NUL` or `\\.\pipe\NAME`: opening a pipe would connect to it.
#[must_use]
pub fn is_pipe_or_device(path: &Path) -> bool {
    std::path::absolute(path).is_ok_and(|path| {
        matches!(path.components().next(), Some(Component::Prefix(it)) if matches!(it.kind(), Prefix::DeviceNS(_)))
    })
}

/// `Metadata::is_file` is true for a pipe too.
pub fn is_on_disk(file: &File) -> io::Result<bool> {
    Ok(winapi_util::file::typ(file)?.is_disk())
}

/// Not detected on Windows.
pub const fn is_standard_error(_: &File) -> io::Result<bool> {
    Ok(false)
}

pub fn standard_output() -> io::Result<File> {
    io::stdout()
        .as_handle()
        .try_clone_to_owned()
        .map(File::from)
}

#[must_use]
pub fn is_name_refused(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::AlreadyExists | ErrorKind::InvalidFilename
    )
}
