//! The files and folders that a data directory may contain.

use std::fs;
use std::path::Path;

use super::directory::{DirectoryError, IDENTITY_FILE, LOCK_FILE, SEEKING_FILE};
use super::moving::MOVING_FILE;

const OWN_ENTRIES: [&str; 18] = [
    IDENTITY_FILE,
    "node.json.tmp",
    SEEKING_FILE,
    "formation.json.tmp",
    MOVING_FILE,
    "moving.json.tmp",
    LOCK_FILE,
    "raft",
    "snapshots",
    "history",
    "multi",
    "secret",
    "secret.tmp",
    "secret.old",
    "certificate",
    "certificate.tmp",
    "lost+found", // present if the directory is the root of a file system
    ".DS_Store",  // written by the Finder on macOS
];
/// Name prefixes of the folders that hold a damaged history, or the node's files from before it
/// rejoined or moved to another cluster.
const SET_ASIDE: [&str; 2] = ["history.broken-", "left-"];

/// Refuses a directory that contains files that are not Conclave's.
pub(super) fn only_own_entries(path: &Path) -> Result<(), DirectoryError> {
    let io_error = |source| DirectoryError::Io {
        path: path.to_owned(),
        source,
    };
    for entry in fs::read_dir(path).map_err(io_error)? {
        let name = entry.map_err(io_error)?.file_name();
        let text = name.to_string_lossy();
        let is_set_aside = SET_ASIDE.iter().any(|start| text.starts_with(start));
        if !is_set_aside && !OWN_ENTRIES.iter().any(|own| name == *own) {
            let entry = name.to_string_lossy().into_owned();
            return Err(DirectoryError::Foreign {
                path: path.to_owned(),
                entry,
            });
        }
    }
    Ok(())
}
