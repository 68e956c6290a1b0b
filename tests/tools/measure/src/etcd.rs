//! Validates the fault campaigns and checkers by running them against etcd.

use anyhow::{Result, bail};
use xtask::{
    debian,
    process::{run, run_reading, which},
    workspace::Workspace,
};

/// Name prefix of the etcd tests.
const TESTS: &str = "etcd::";
/// Output that shows that the tests ran and were not skipped.
const RESULT: &str = "measured: etcd";

/// Installs Debian's etcd server if needed, and runs the etcd tests.
///
/// # Errors
///
/// When etcd cannot be installed, or a test fails or does not run.
pub(crate) fn judge(workspace: &Workspace) -> Result<()> {
    if which("etcd").is_none() {
        debian::install_without_services(workspace, "etcd-server")?;
    }
    run(workspace.optimised_cargo(&["build", "--locked", "--bin", "conclave"]))?;
    let mut cargo = workspace.optimised_cargo(&["test", "--locked"]);
    cargo
        .args(["--test", "faults", "--", TESTS, "--nocapture"])
        .arg("--include-ignored")
        .env("CONCLAVE_BIN", workspace.dev_server())
        .env(xtask::suites::TIER, "full");
    let mut results = 0;
    run_reading(cargo, |line| {
        results += usize::from(line.starts_with(RESULT));
    })?;
    if results == 0 {
        bail!("no etcd test ran");
    }
    Ok(())
}
