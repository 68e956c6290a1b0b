//! Warns of data that a node leaves behind in an earlier default data directory. That directory
//! follows the node's name, which follows `-raddr` unless `-id` is set.

use std::fs;
use std::path::{Path, PathBuf};

use super::bootstrap::PeerFlags;
use super::parts::peer_flags;
use crate::config::Config;
use crate::config::cli::default_directory;
use crate::storage::IDENTITY_FILE;
use crate::util::shell::quoted_path;

/// Maximum number of directories to name.
const SHOWN: usize = 5;

/// Warns if `path` is a new default data directory beside used ones.
pub(super) fn warn(config: &Config, path: &Path) {
    if path != default_directory(&config.name).as_path() || is_used(path) {
        return;
    }
    // The members of a cluster on one machine have their directories side by side.
    let seeks_others = matches!(peer_flags(config), PeerFlags::Join | PeerFlags::Group);
    if seeks_others && config.raft.is_loopback() {
        return;
    }
    for earlier in used_beside(path).iter().take(SHOWN) {
        tracing::warn!(
            "this node starts empty in `{}`, but `{}` has a node's data. The default directory \
             depends on -id and -raddr. To use that data, restart with -data-dir {} and the \
             earlier -id, if there was one",
            path.display(),
            earlier.display(),
            quoted_path(earlier)
        );
    }
}

fn is_used(path: &Path) -> bool {
    path.join(IDENTITY_FILE).exists()
}

fn used_beside(path: &Path) -> Vec<PathBuf> {
    let Some(Ok(entries)) = path.parent().map(fs::read_dir) else {
        return Vec::new();
    };
    let paths = entries.flatten().map(|entry| entry.path());
    let mut used: Vec<_> = paths.filter(|it| is_used(it)).collect();
    used.sort_unstable();
    used
}
