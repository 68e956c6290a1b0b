//! Refuses `-inmem` where its user may expect the data on a disk. The node would serve an empty store,
//! and lose every write at its next start.

use std::path::Path;

use conclave_core::storage::IDENTITY_FILE;

use super::cli::default_directory;
use super::image::is_in_image;
use super::layers::{Layers, Source};
use super::{Config, ConfigError};

/// The data directory that the container image sets for every container.
const IMAGE_DIRECTORY: &str = "/data";

/// Checks a configuration against `given`, the data directory that one of its layers names.
///
/// # Errors
///
/// The node would run in memory, and ignore a data directory.
pub(crate) fn refuse_ignored_directory(
    config: &Config,
    given: Option<&Path>,
    layers: &Layers,
) -> Result<(), ConfigError> {
    if config.data_dir.is_some() {
        return Ok(());
    }
    let (switch, setting) = (layers.source("inmem"), layers.source("data-dir"));
    let default = default_directory(&config.name);
    let (directory, to_stay_in_memory) = match given {
        Some(path) if is_in_image() && path == Path::new(IMAGE_DIRECTORY) => {
            if !has_data(path) {
                return Ok(());
            }
            (path, "start the container without that volume")
        }
        Some(path) => (path, "remove the data directory from the settings"),
        // A variable or a file may be left over from another node.
        None if has_data(&default) && !layers.is_flag("inmem") => {
            (default.as_path(), "add the flag -inmem")
        }
        None => return Ok(()),
    };
    let text = format!(
        "-inmem ({switch}) would ignore the data directory `{}` ({setting}). To keep the data on \
         disk, remove -inmem there. To run in memory, {to_stay_in_memory}",
        directory.display()
    );
    Err(match (switch, setting) {
        (Source::File(_), _) | (_, Source::File(_)) => ConfigError::File(text),
        _ => ConfigError::Usage(text),
    })
}

fn has_data(directory: &Path) -> bool {
    directory.join(IDENTITY_FILE).exists()
}
