//! The files and folders that a data directory may contain.

use std::path::Path;
use std::{fs, io};

use conclave_base::platform::files;

use super::directory::{DirectoryError, IDENTITY_FILE, LOCK_FILE, SEEKING_FILE};
use super::markers::moving::MOVING_FILE;

const OWN_ENTRIES: [&str; 23] = [
    IDENTITY_FILE,
    "node.json.tmp",
    SEEKING_FILE,
    "formation.json.tmp",
    MOVING_FILE,
    "moving.json.tmp",
    LOCK_FILE,
    super::etcd_addresses::FILE,
    "etcd-addresses.json.tmp",
    super::markers::lower_bound::FILE,
    super::markers::reset_record::FILE,
    "reset.json.tmp",
    super::markers::rival_cluster::FILE,
    "suspended.json.tmp",
    "raft",
    "snapshots",
    "history",
    "multi",
    "secret",
    "secret.tmp",
    "secret.old",
    "certificate",
    "certificate.tmp",
];
pub(super) const LEFT: &str = "left-";
/// Name prefixes of the folders that hold a damaged history, or the node's files from before it
/// rejoined or moved to another cluster.
const SET_ASIDE: [&str; 2] = ["history.broken-", LEFT];

/// Name prefix of the folder in which `restore` and `recover` build a data directory.
pub const UNFINISHED_RESTORE: &str = "restore-unfinished-";

/// Returns true if a node has used the directory, even if its identity is lost. Blocks.
#[must_use]
pub fn has_node_files(path: &Path) -> bool {
    let signs = [
        LOCK_FILE,
        SEEKING_FILE,
        MOVING_FILE,
        super::markers::reset_record::FILE,
        super::markers::lower_bound::FILE,
        "raft",
        "snapshots",
        "multi",
    ];
    signs.iter().any(|name| path.join(name).exists())
}

/// Returns the paths of a data directory's folders that a repair has set aside, sorted. Blocks.
pub(super) fn set_aside_folders(path: &Path) -> io::Result<Vec<String>> {
    let mut folders = Vec::new();
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        if is_set_aside(&entry.file_name().to_string_lossy()) {
            folders.push(entry.path().display().to_string());
        }
    }
    folders.sort();
    Ok(folders)
}

fn is_set_aside(name: &str) -> bool {
    SET_ASIDE.iter().any(|start| name.starts_with(start))
}

/// Refuses a directory that belongs to no node and contains files that are not Conclave's.
pub(super) fn only_own_entries(path: &Path) -> Result<(), DirectoryError> {
    let io_error = |source| DirectoryError::Io {
        path: path.to_owned(),
        source,
    };
    let mut names = Vec::new();
    for entry in fs::read_dir(path).map_err(io_error)? {
        let name = entry.map_err(io_error)?.file_name();
        names.push(name.to_string_lossy().into_owned());
    }
    // While a node changes its identity, the identity file is in a `left-N` folder. A reset node
    // may have none at all.
    let has_identity = |name: &String| {
        name == IDENTITY_FILE
            || name == super::markers::reset_record::FILE
            || (name.starts_with(LEFT) && path.join(name).join(IDENTITY_FILE).exists())
    };
    if names.iter().any(has_identity) {
        return Ok(());
    }
    if names
        .iter()
        .any(|name| name.starts_with(UNFINISHED_RESTORE))
    {
        return Err(DirectoryError::Unfinished(path.to_owned()));
    }
    let is_known = |name: &str| {
        OWN_ENTRIES.contains(&name)
            || files::is_added_by_system(name.as_ref())
            || is_set_aside(name)
    };
    match names.into_iter().find(|name| !is_known(name)) {
        None => Ok(()),
        Some(entry) => Err(DirectoryError::Foreign {
            path: path.to_owned(),
            entry,
        }),
    }
}
