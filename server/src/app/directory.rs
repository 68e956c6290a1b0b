//! Opens the data directory at the start of a node.

use anyhow::Context as _;

use super::earlier_data;
use super::rejoin::moving;
use crate::config::Config;
use crate::platform::files;
use crate::storage::DataDirectory;

/// Locks the data directory, and creates it if needed. Returns `None` with `-inmem`.
pub(super) fn open(config: &Config) -> anyhow::Result<Option<DataDirectory>> {
    let Some(path) = &config.data_dir else {
        return Ok(None);
    };
    if config.is_secured() {
        files::keep_new_files_private();
    }
    crate::storage::refuse_root(path)?;
    earlier_data::warn(config, path);
    let directory = DataDirectory::open(path)?;
    if config.is_secured() {
        files::keep_folder_private(path)
            .with_context(|| format!("cannot make `{}` private", path.display()))?;
    }
    if moving::undo(&directory)? {
        tracing::warn!(
            "a healing or a move to another cluster was interrupted and has been rolled back"
        );
    }
    Ok(Some(directory))
}
