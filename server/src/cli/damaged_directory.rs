//! What `recover` and `backup --data-dir` do with a damaged or incomplete data directory.

use std::io;

use clap::Args;
use conclave_commands::tool::{Status, ToolError};
use conclave_commands::work_folder::WorkFolder;
use conclave_core::storage::{
    DataDirectory, DirectoryError, IDENTITY_FILE, Identity, ResetRecord, StoppedNode,
};

use super::state_report::directory_error;

#[derive(Debug, Clone, Copy, Args)]
pub(super) struct DamageFlags {
    /// Take what is readable of a damaged --data-dir. Acknowledged writes may be missing.
    #[arg(long, requires = "data_dir")]
    accept_damage: bool,
}

impl DamageFlags {
    /// Warns of missing entries, and refuses damage unless the flag accepts it.
    pub(super) fn check(self, node: &StoppedNode, say: fn(&str)) -> Result<(), ToolError> {
        if let Some(missing) = &node.missing {
            say(&format!(
                "warning: the directory is incomplete, so acknowledged writes may be missing: {missing}"
            ));
        }
        if node.damage.is_empty() {
            return Ok(());
        }
        let text = format!(
            "{}. The data is readable up to entry {}",
            node.damage.join("; "),
            node.state.figures().last.index
        );
        if self.accept_damage {
            say(&format!(
                "warning: {text}, and any later entries are left out"
            ));
            return Ok(());
        }
        let advice =
            "Add --accept-damage to take that, or use another member's directory or a backup";
        Err(ToolError::new(Status::Data, format!("{text}. {advice}")))
    }
}

/// Points to the old files of a directory that was reset and has not joined since.
pub(super) fn refuse_reset(directory: &DataDirectory) -> Result<(), ToolError> {
    let path = directory.path();
    if matches!(ResetRecord::read(path), Ok(None)) || path.join(IDENTITY_FILE).exists() {
        return Ok(());
    }
    let text = format!(
        "`{}` was reset: give its `left-N` folder to --data-dir, which has the old files",
        path.display()
    );
    Err(ToolError::new(Status::Data, text))
}

/// Reads what is readable. The identity is `None` if `node.json` is missing or damaged.
pub(super) async fn read(
    directory: &DataDirectory,
    work: &WorkFolder,
) -> Result<(StoppedNode, Option<Identity>), ToolError> {
    let (identity, damage) = match directory.identity(None) {
        Err(error @ DirectoryError::IdentityDamaged { .. }) => (None, Some(error.to_string())),
        identity => (identity.map_err(directory_error)?, None),
    };
    let read = StoppedNode::read(directory, identity.as_ref(), &work.subfolder("log")?).await;
    let mut node = read.map_err(|error| unreadable(directory, &error))?;
    node.damage.extend(damage);
    Ok((node, identity))
}

fn unreadable(directory: &DataDirectory, error: &io::Error) -> ToolError {
    let error = ToolError::reading(directory.path(), error);
    if error.status != Status::Data {
        return error;
    }
    let text = format!("{error}. Use another member's directory, or restore a backup");
    ToolError::new(Status::Data, text)
}
