//! The file that marks a data directory as reset. Its node only joins a cluster, and never founds one.
//! The mark stays until the node has seen itself in a committed membership.

use std::path::Path;
use std::{fs, io};

use conclave_base::platform::files;
use conclave_base::util::shell::quoted_path;
use serde::{Deserialize, Serialize};

use super::moving::MOVING_FILE;
use crate::storage::directory::{IDENTITY_FILE, write_durably};

pub(in crate::storage) const FILE: &str = "reset.json";

/// What `conclave reset` leaves for the next start.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResetRecord {
    /// The name under which the node must join; `None` if any name will do.
    pub name: Option<String>,
    /// Of a copy: the names of its original and the other members, which a second reset refuses too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub taken_names: Vec<String>,
    /// The operator has confirmed that the member of this name is gone, so the node may replace it from
    /// any address.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub original_gone: bool,
}

impl ResetRecord {
    /// Returns the record of a directory that is not a copy.
    #[must_use]
    pub const fn named(name: Option<String>) -> Self {
        Self {
            name,
            taken_names: Vec::new(),
            original_gone: false,
        }
    }

    /// Reads the record; `None` if the directory is not marked. Blocks.
    ///
    /// # Errors
    ///
    /// The file is unreadable or damaged. The node must not take it for absent.
    pub fn read(directory: &Path) -> io::Result<Option<Self>> {
        match fs::read(directory.join(FILE)) {
            Ok(bytes) => Ok(Some(serde_json::from_slice(&bytes)?)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Writes the record durably. Blocks.
    ///
    /// # Errors
    ///
    /// The disk fails.
    pub fn write(&self, directory: &Path) -> io::Result<()> {
        write_durably(directory, FILE, self)
    }

    /// Deletes the record, if there is one. Blocks.
    ///
    /// # Errors
    ///
    /// The disk fails.
    pub fn remove(directory: &Path) -> io::Result<()> {
        files::remove(&directory.join(FILE))
    }
}

/// Returns true if a start under another name needs a reset of the directory first. Blocks.
#[must_use]
pub fn is_bound_to_name(directory: &Path) -> bool {
    // An unfinished move brings the identity back.
    let has_identity = [IDENTITY_FILE, MOVING_FILE]
        .iter()
        .any(|file| directory.join(file).exists());
    let record = ResetRecord::read(directory).ok().flatten();
    has_identity || record.is_some_and(|it| it.name.is_some())
}

/// Returns the command that resets a data directory, quoted for the shell.
#[must_use]
pub fn reset_command(directory: &Path) -> String {
    format!("conclave reset --data-dir {}", quoted_path(directory))
}

/// Returns the command that deletes a `left-N` folder, quoted for the shell.
#[must_use]
pub fn delete_command(folder: &Path) -> String {
    let directory = folder.parent().filter(|it| !it.as_os_str().is_empty());
    format!(
        "{} --delete {}",
        reset_command(directory.unwrap_or(Path::new("."))),
        quoted_path(Path::new(folder.file_name().unwrap_or_default()))
    )
}

/// Returns the step that lets the node of a data directory join as a new member. It fits after "To
/// rejoin, ". The directory may be that of a clone or of a replaced machine, which must not keep the name.
#[must_use]
pub fn reset_advice(directory: &Path) -> String {
    format!(
        "run `{}` while the node is stopped (it keeps the secret and the folder `multi`; add --id \
         NEW-NAME if another machine now has this node's name)",
        reset_command(directory)
    )
}
