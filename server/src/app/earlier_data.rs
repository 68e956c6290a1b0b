//! Keeps a node from starting empty while its data lies in an earlier default data directory. That
//! directory follows the node's name, which follows `-raddr` unless `-id` is set.

use std::fs;
use std::path::{Path, PathBuf};

use conclave_base::util::shell::{flag, quoted_path};
use conclave_core::storage::{
    DataDirectory, DirectoryError, Formation, IDENTITY_FILE, LowerBound, ResetRecord,
    is_bound_to_name,
};

use crate::config::Config;
use crate::identity::bootstrap::PeerFlags;
use crate::identity::parts::peer_flags;

/// Maximum number of directories to name.
const MAX_SHOWN_DIRS: usize = 5;

/// Checks a data directory before it is created.
///
/// # Errors
///
/// `path` is a new default data directory, and one beside it may have this node's data.
pub(super) fn refuse(config: &Config, path: &Path) -> anyhow::Result<()> {
    if config.data_dir_given || has_had_member(path) {
        return Ok(());
    }
    let earlier = used_beside(path);
    let earlier = earlier.iter().filter(|it| may_be_own(config, it));
    let choices: Vec<_> = earlier
        .take(MAX_SHOWN_DIRS)
        .map(|it| flags_for(it))
        .collect();
    anyhow::ensure!(
        choices.is_empty(),
        "this node would start empty in `{}`, beside the data of a stopped node. The default data \
         directory depends on -id and -raddr. To use that data, start with {}. To start a new node, \
         add -data-dir {}",
        path.display(),
        choices.join(", or with "),
        quoted_path(path)
    );
    Ok(())
}

/// A node that was reset, is moving or must heal may have no identity. The files of a start that has
/// failed do not count.
fn has_had_member(path: &Path) -> bool {
    is_bound_to_name(path)
        || !matches!(ResetRecord::read(path), Ok(None))
        || LowerBound::read(path).is_some()
}

fn used_beside(path: &Path) -> Vec<PathBuf> {
    let Some(Ok(entries)) = path.parent().map(fs::read_dir) else {
        return Vec::new();
    };
    let paths = entries.flatten().map(|entry| entry.path());
    let mut used: Vec<_> = paths.filter(|it| it.join(IDENTITY_FILE).exists()).collect();
    used.sort_unstable();
    used
}

/// Returns false if a used directory is certainly not the one that this start means.
fn may_be_own(config: &Config, earlier: &Path) -> bool {
    let Ok(directory) = DataDirectory::look_at(earlier) else {
        return true;
    };
    // No node can start from the directory of a removed member.
    if matches!(directory.identity(None), Ok(Some(it)) if it.formation == Formation::Removed) {
        return false;
    }
    // The members of a cluster on one machine have their directories side by side, and start in any order.
    if config.raft.is_loopback() && !config.may_derive_addresses() {
        let has_own_address = directory.address_of_holder() == Some(config.http.to_string());
        match peer_flags(config) {
            PeerFlags::Join => return false,
            // Nodes that have all changed their names would form an empty cluster.
            PeerFlags::Group if !has_own_address => return false,
            PeerFlags::Group | PeerFlags::GroupOfOne | PeerFlags::Absent => {}
        }
    }
    // A node that runs is another node.
    !matches!(
        DataDirectory::open_stopped(earlier),
        Err(DirectoryError::Locked(_))
    )
}

/// Returns the flags that start the node of a used directory.
fn flags_for(earlier: &Path) -> String {
    let identity = DataDirectory::look_at(earlier).and_then(|it| it.identity(None));
    let directory = format!("-data-dir {}", quoted_path(earlier));
    match identity {
        Ok(Some(identity)) => format!("{} {directory}", flag("-id", &identity.name)),
        Ok(None) | Err(_) => directory,
    }
}
