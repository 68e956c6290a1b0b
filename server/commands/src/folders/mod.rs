//! The commands for whole folders: `history --prefix`, `diff`, `apply`, `rollback`, `cp` and `mv`.

pub(crate) mod apply;
mod command_line;
pub(crate) mod copy;
pub(crate) mod diff;
mod expected;
mod known_id;
mod plan_flags;
mod reading;
mod report;
pub(crate) mod revisions;
pub(crate) mod rollback;
mod rollback_id;
mod unified;
mod validation;
mod writing;

use conclave_shared::api::access::ADMIN_KEYS;
use conclave_shared::plan::is_reserved;

use super::key_name;
use crate::tool::{Status, ToolError};

pub(crate) use conclave_shared::plan::source::folder_name;
pub(crate) use reading::{read_folder, read_folders};
pub(crate) use writing::part_room;

pub(crate) fn warn_of_empty(folder: &str) {
    super::say(&format!(
        "warning: the folder `{folder}` has no keys; check that this is a folder's name"
    ));
}

/// Returns the folder that a command may change. An empty name often comes from an unset variable.
fn folder_to_write(name: &str, allows_all: bool) -> Result<String, ToolError> {
    if name.is_empty() && !allows_all {
        let text = "the folder's name is empty, which means all keys; add --all if you mean that";
        return Err(ToolError::new(Status::Usage, text));
    }
    let folder = folder_name(name);
    refuse_reserved(folder.as_bytes())?;
    Ok(folder)
}

/// Fails for a key or folder that a plan would silently leave out.
fn refuse_reserved(name: &[u8]) -> Result<(), ToolError> {
    if is_reserved(name) {
        let name = key_name::shown(name);
        let text =
            format!("cannot use `{name}`: the keys below `{ADMIN_KEYS}` belong to Conclave itself");
        return Err(ToolError::new(Status::Usage, text));
    }
    Ok(())
}
