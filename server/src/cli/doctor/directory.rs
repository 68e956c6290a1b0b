//! Checks which node owns the data directory and whether it is usable.

use std::io;
use std::path::{Path, PathBuf};

use conclave_core::storage::{
    DataDirectory, DirectoryError, Identity, LowerBound, ResetRecord, last_known_members,
    reset_command,
};
use conclave_shared::MemberAddress;

use super::Finding;
use crate::config::{Config, HostPort};

/// Facts about the data directory that other checks need.
#[derive(Debug, Default)]
pub(super) struct DirectoryInfo {
    /// The directory or its nearest existing ancestor; `None` with `-inmem`.
    pub(super) existing: Option<PathBuf>,
    pub(super) identity: Option<Identity>,
    /// A process holds the directory's lock.
    pub(super) is_in_use: bool,
    /// The HTTP address that the lock's holder has recorded.
    pub(super) address: Option<HostPort>,
    /// This user may not read the directory.
    pub(super) is_denied: bool,
    /// The members recorded in the last snapshot.
    pub(super) members: Vec<MemberAddress>,
}

pub(super) fn examine(config: &Config) -> (DirectoryInfo, Vec<Finding>) {
    const WHAT: &str = "directory";
    let Some(path) = &config.data_dir else {
        let text = "none: -inmem writes nothing, and every start is a new member";
        return (DirectoryInfo::default(), vec![Finding::ok(WHAT, text)]);
    };
    let shown = path.display();
    let mut dir_info = DirectoryInfo {
        existing: nearest(path),
        ..DirectoryInfo::default()
    };
    dir_info.is_denied = path
        .read_dir()
        .is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied);
    if !path.exists() && !dir_info.is_denied {
        let text = format!("`{shown}` does not exist yet: the node creates it at startup");
        return (dir_info, vec![Finding::ok(WHAT, text)]);
    }
    let locked = match DataDirectory::open_stopped(path) {
        Ok(_unlocked_again) => Ok(false),
        Err(DirectoryError::Locked(_)) => Ok(true),
        Err(error) => Err(error),
    };
    let name = config.name_given.then_some(config.name.as_str());
    let found = locked.and_then(|is_in_use| {
        dir_info.is_in_use = is_in_use;
        let directory = DataDirectory::look_at(path)?;
        if is_in_use {
            dir_info.address = directory.address_of_holder().and_then(|it| it.parse().ok());
        }
        directory.identity(name)
    });
    let use_of_it = if dir_info.is_in_use {
        "; in use by a running process"
    } else {
        ""
    };
    let finding = match found {
        Err(error) => Finding::fail(WHAT, error.to_string()),
        Ok(None) if matches!(ResetRecord::read(path), Ok(Some(_))) => Finding::ok(
            WHAT,
            format!("`{shown}` was reset: its node only joins a cluster{use_of_it}"),
        ),
        Ok(None) => Finding::ok(WHAT, format!("`{shown}` is not initialised yet{use_of_it}")),
        Ok(Some(identity)) => {
            let Identity {
                cluster, id, name, ..
            } = &identity;
            let text =
                format!("`{shown}` is node `{name}` (id {id}) of cluster {cluster}{use_of_it}");
            dir_info.members = last_known_members(path).unwrap_or_default();
            let original = LowerBound::of(path, &identity).and_then(|it| it.original_at);
            dir_info.identity = Some(identity);
            match original {
                None => Finding::ok(WHAT, text),
                Some(original) => Finding::fail(WHAT, copy_text(&text, &original, path)),
            }
        }
    };
    (dir_info, vec![finding])
}

fn copy_text(identity: &str, original: &str, path: &Path) -> String {
    format!(
        "{identity}, but it is a copy of the node at {original}, and does not start. To join as a \
         new member, run `{} --id NEW_NAME`, which keeps the folder `multi`",
        reset_command(path)
    )
}

fn nearest(path: &Path) -> Option<PathBuf> {
    let absolute = std::path::absolute(path).ok()?;
    let there = absolute.ancestors().find(|part| part.is_dir());
    there.map(Path::to_owned)
}
