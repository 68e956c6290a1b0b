//! Opens the data directory at the start of a node.

use std::path::Path;

use conclave_base::platform::{IS_WINDOWS, files};
use conclave_core::storage::DataDirectory;

use super::earlier_data;
use crate::config::Config;
use crate::identity::rejoin::moving;

/// Locks the data directory, and creates it if needed. Returns `None` with `-inmem`.
pub(super) fn open(config: &Config) -> anyhow::Result<Option<DataDirectory>> {
    let Some(path) = &config.data_dir else {
        return Ok(None);
    };
    conclave_core::storage::refuse_root(path)?;
    earlier_data::refuse(config, path)?;
    let directory = DataDirectory::open(path)?;
    // Only now is it known that this is no foreign directory, such as the user's home.
    make_private(config, path);
    if moving::undo(&directory)? {
        tracing::warn!(
            "a healing or a move to another cluster was interrupted and has been rolled back"
        );
    }
    Ok(Some(directory))
}

/// Takes other users' rights away, also on an open node: it may be secured later, and it goes on
/// writing to the same files.
fn make_private(config: &Config, path: &Path) {
    let shown = path.display();
    match files::keep_folder_private(path) {
        // Some file systems take their modes only from the options of the mount.
        Err(error) => tracing::warn!(
            "cannot make `{shown}` private: {error}. Mount it so that only this user can read it"
        ),
        Ok(()) if IS_WINDOWS && config.is_secured() => tracing::warn!(
            "access lists are experimental on Windows: check with `icacls \"{shown}\" /t` that only \
             this user can read the secret and the data"
        ),
        Ok(()) => {}
    }
}
