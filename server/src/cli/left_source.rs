//! Finds the secret and the multi-master keys for `recover` and `backup --data-dir`. A `left-N`
//! folder has neither, because both stay in the data directory around it.

use std::io;
use std::path::{Path, PathBuf};

use conclave_api::multi::{self, MultiState};
use conclave_core::storage::{DataDirectory, DirectoryError, directory_of_left, secured_mark};
use conclave_security::security::{SECRET_FILE, was_secured};

/// Returns the directory that has the secret of the Raft files in `source`, if they have one.
pub(super) fn secret_directory(source: &Path) -> PathBuf {
    let has_own = source.join(SECRET_FILE).exists();
    let around = directory_of_left(source).filter(|_| !has_own);
    around.unwrap_or_else(|| source.to_owned())
}

/// Returns true if the Raft files in `source` are those of a secured cluster.
pub(super) fn is_secured(source: &Path) -> bool {
    let directory = secret_directory(source);
    // Only the certificate can show that a node with a secret still admits callers without credentials.
    if directory.join(secured_mark::FILE).exists() {
        return was_secured(&directory);
    }
    directory.join(SECRET_FILE).exists() || secured_mark::awaits_secret(source)
}

/// Copies the multi-master keys that belong to `source` into the directory `to`, and returns them.
pub(super) fn copy_multi(source: &Path, to: &Path, say: fn(&str)) -> io::Result<MultiState> {
    let copy = |from: &Path| multi::copy_folder(&from.join(multi::FOLDER), &to.join(multi::FOLDER));
    let has_multi = |directory: &Path| directory.join(multi::FOLDER).exists();
    let around = directory_of_left(source).filter(|it| !has_multi(source) && has_multi(it));
    let Some(around) = around else {
        return copy(source);
    };
    match DataDirectory::open_stopped(&around) {
        Ok(stopped) => copy(stopped.path()),
        // The files of a running node change while they are copied.
        Err(DirectoryError::Locked(_)) => {
            say(&format!(
                "the multi-master keys are left out: the node that runs on `{}` still has them. To \
                 include them, stop that node first",
                around.display()
            ));
            Ok(MultiState::default())
        }
        Err(error) => Err(io::Error::other(error)),
    }
}
