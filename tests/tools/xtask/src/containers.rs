//! Starts the script that runs the commands of the container guides. The script owns the options.

use anyhow::Error;

use crate::{process, workspace::Workspace};

/// Replaces this process with the script, so that the prompt returns only after its cleanup, even
/// after Ctrl-C. Returns only on error.
pub(crate) fn run(workspace: &Workspace, arguments: &[String]) -> Error {
    let mut python = workspace.command("python3");
    // -E ignores PYTHONOPTIMIZE, which would remove the assertions.
    python.args(["-BEu", "tests/scripts/manual/containers.py"]);
    process::become_it(python.args(arguments))
}
