//! Rolling restarts from the server of an earlier commit to that of this checkout.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};
use xtask::{
    process::{output_of, run, run_reading},
    suites,
    workspace::Workspace,
};

/// Name prefixes of the tests that use the earlier server.
const TESTS: [&str; 8] = [
    "rolling::",
    "mixed_versions::",
    "history_upgrade::",
    "format_switch::",
    "upgrade_with_locks::",
    "clients::empty_restart",
    "client_jobs::locks::",
    "gaps::writes_pause",
];
/// The line that each test prints when it finishes.
const RESULT: &str = "measured: rolling restart from the earlier server";

/// Builds the server at `commit`, unless it is cached, and runs the rolling restart tests from it.
///
/// # Errors
///
/// When there is no such commit, its server cannot be built, or a test fails or does not run.
pub(crate) fn from_commit(workspace: &Workspace, commit: &str) -> Result<()> {
    let server = server_of(workspace, commit)?;
    // Build first: compiling during the tests would look like a cluster pause.
    run(workspace.optimised_cargo(&["build", "--locked", "--bin", "conclave"]))?;
    let mut cargo = workspace.optimised_cargo(&["test", "--locked"]);
    cargo
        .args(["--test", "quick", "--test", "faults", "--", "--nocapture"])
        .arg("--include-ignored")
        .args(TESTS)
        .env(suites::TIER, "long")
        .env("CONCLAVE_BIN", workspace.dev_server())
        .env("CONCLAVE_EARLIER_BIN", server);
    let mut results = 0;
    run_reading(cargo, |line| {
        results += usize::from(line.starts_with(RESULT));
    })?;
    if results == 0 {
        bail!("no test of rolling restarts has run");
    }
    Ok(())
}

/// Returns a commit's server binary, cached by commit id in the target directory.
fn server_of(workspace: &Workspace, commit: &str) -> Result<PathBuf> {
    let mut git = workspace.command("git");
    let revision = format!("{commit}^{{commit}}");
    git.args(["rev-parse", "--verify", "--quiet", "--end-of-options"])
        .arg(revision);
    let id =
        output_of(git).with_context(|| format!("`{commit}` is not a commit in this repository"))?;
    let folder = workspace.target().join("rolling");
    let server = folder.join(format!("conclave-{id}"));
    if server.is_file() {
        return Ok(server);
    }
    fs::create_dir_all(&folder).context("creating a folder for the earlier server")?;
    let checkout = Checkout::of(workspace, &id, folder.join(&id))?;
    let target = folder.join("target");
    let mut cargo = workspace.cargo(&["build", "--locked", "--package", "conclave-server"]);
    cargo
        .args(["--bin", "conclave", "--target-dir"])
        .arg(&target)
        .current_dir(&checkout.folder);
    run(cargo)?;
    // Copy, then rename, so that a partial copy is never used.
    let copy = folder.join("unfinished");
    fs::copy(target.join("debug/conclave"), &copy).context("copying the earlier server")?;
    fs::rename(&copy, &server).context("renaming the earlier server binary")?;
    Ok(server)
}

/// A temporary checkout of a commit, removed on drop.
struct Checkout<'a> {
    workspace: &'a Workspace,
    folder: PathBuf,
}

impl<'a> Checkout<'a> {
    fn of(workspace: &'a Workspace, id: &str, folder: PathBuf) -> Result<Self> {
        // Remove leftovers from an interrupted run.
        remove(workspace, &folder);
        let mut git = workspace.command("git");
        git.args(["worktree", "add", "--quiet", "--detach"])
            .arg(&folder)
            .arg(id);
        run(git)?;
        Ok(Self { workspace, folder })
    }
}

impl Drop for Checkout<'_> {
    fn drop(&mut self) {
        remove(self.workspace, &self.folder);
        if self.folder.exists() {
            println!("    cannot remove {}", self.folder.display());
        }
    }
}

fn remove(workspace: &Workspace, folder: &Path) {
    if folder.exists() {
        let mut git = workspace.command("git");
        git.args(["worktree", "remove", "--force"]).arg(folder);
        // Best effort: a caller that needs the checkout gone checks for itself.
        drop(run(git));
    }
}
