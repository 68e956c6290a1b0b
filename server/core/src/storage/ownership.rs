//! Keeps root from running another user's node. That user could not open the files that root creates.

use std::fs;
use std::io;
use std::path::Path;

use conclave_base::platform::files;

use super::directory::{DirectoryError, IDENTITY_FILE, LOCK_FILE};

/// The folders in which a running node creates files.
const FOLDERS: [&str; 4] = ["raft", "snapshots", "history", "multi"];

/// Checks that this process will not make a data directory unusable for its owner.
///
/// # Errors
///
/// This process is root, and so far only another user has run the node.
pub fn refuse_root(path: &Path) -> Result<(), DirectoryError> {
    // A directory that was reset, or has lost its identity, still has an owner.
    let owned = [
        IDENTITY_FILE,
        super::markers::reset_record::FILE,
        LOCK_FILE,
        "raft",
    ];
    let first = owned.iter().find_map(|it| fs::metadata(path.join(it)).ok());
    let owner = first.map_or(0, |it| files::owner_of(&it));
    if owner == 0 || conclave_base::platform::user_id() != 0 {
        return Ok(());
    }
    // Some mounted volumes give every file to one user.
    let new_file = tempfile::tempfile_in(path).and_then(|file| file.metadata());
    if !new_file.is_ok_and(|it| files::owner_of(&it) == 0)
        || FOLDERS.iter().any(|it| has_file_of_root(&path.join(it)))
    {
        return Ok(());
    }
    let text = format!(
        "it belongs to user {owner}, who could not open the files that root creates; run conclave \
         as that user, or give the directory to root with chown -R"
    );
    Err(DirectoryError::Io {
        path: path.to_owned(),
        source: io::Error::new(io::ErrorKind::PermissionDenied, text),
    })
}

fn has_file_of_root(folder: &Path) -> bool {
    fs::read_dir(folder)
        .into_iter()
        .flatten()
        .flatten()
        .any(|entry| {
            entry.metadata().is_ok_and(|it| {
                if it.is_dir() {
                    has_file_of_root(&entry.path())
                } else {
                    files::owner_of(&it) == 0
                }
            })
        })
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use super::*;

    #[test]
    fn root_is_refused_unless_it_has_run_the_node_before() {
        let folder = tempfile::tempdir().unwrap();
        let (path, identity) = (folder.path(), folder.path().join(IDENTITY_FILE));
        fs::write(&identity, "").unwrap();
        assert!(refuse_root(path).is_ok());
        // Only root can give a file away.
        let is_given = std::os::unix::fs::chown(&identity, Some(54_321), None).is_ok();
        assert_eq!(refuse_root(path).is_err(), is_given);
        fs::create_dir(path.join("history")).unwrap();
        fs::write(path.join("history/db"), "").unwrap();
        assert!(refuse_root(path).is_ok());
    }
}
