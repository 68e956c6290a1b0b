//! The files of `packaging/` and the manual pages, each checked with the tool that reads it.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

use super::files;
use crate::debian;
use crate::lints::linting_cargo;
use crate::process::{run, which};
use crate::workspace::Workspace;

/// This validator bundles the Kubernetes schemas.
const KUBERNETES: &str = "kubernetes-validate==1.35.0";

/// Checks the systemd unit, the alert rules, the Kubernetes manifest and the manual pages.
///
/// # Errors
///
/// When a tool cannot be installed or finds something wrong.
pub(crate) fn packaging(workspace: &Workspace) -> Result<()> {
    let folder = workspace.target().join("package/lint");
    fs::create_dir_all(&folder).context("creating a folder for the checks")?;
    unit(workspace, &folder)?;
    let mut promtool = debian_tool(workspace, "promtool", "prometheus")?;
    promtool.args(["check", "rules", "packaging/alerts.yml"]);
    run(promtool)?;
    manifest(workspace, &folder)?;
    manual(workspace, &folder.join("manual"))
}

/// Returns a command for the tool `name`. Installs the Debian `package` if the tool is missing.
fn debian_tool(workspace: &Workspace, name: &str, package: &str) -> Result<std::process::Command> {
    if which(name).is_none() {
        debian::install_without_services(workspace, package)?;
    }
    Ok(workspace.command(name))
}

fn unit(workspace: &Workspace, folder: &Path) -> Result<()> {
    let path = workspace.root().join("packaging/conclave.service");
    let unit = fs::read_to_string(&path).context("the unit")?;
    // Point the unit at the dev binary, because the server may not be installed.
    let server = workspace.dev_server();
    let unit = unit.replace("/usr/bin/conclave", &server.to_string_lossy());
    let copy = folder.join("conclave.service");
    fs::write(&copy, unit).context("a copy of the unit")?;
    let mut systemd = debian_tool(workspace, "systemd-analyze", "systemd")?;
    systemd.args(["verify", "--man=no"]).arg(copy);
    run(systemd)
}

fn manifest(workspace: &Workspace, folder: &Path) -> Result<()> {
    let environment = folder.join("python");
    let validator = environment.join("bin/kubernetes-validate");
    if !validator.is_file() {
        let mut python = workspace.command("python3");
        python.args(["-m", "venv"]).arg(&environment);
        run(python)?;
        let mut pip = workspace.command(environment.join("bin/pip"));
        pip.args(["install", "--quiet", KUBERNETES]);
        run(pip)?;
    }
    let mut validator = workspace.command(validator);
    validator.args(["--strict", "packaging/conclave.yaml"]);
    run(validator)
}

fn manual(workspace: &Workspace, folder: &Path) -> Result<()> {
    // `linting_cargo` reuses the server that was already compiled for the tests.
    files::manual(linting_cargo(workspace, &[]), folder)?;
    let files = fs::read_dir(folder).context("the manual")?;
    let paths = files.map(|file| anyhow::Ok(file?.path()));
    let mut pages = paths.collect::<Result<Vec<PathBuf>>>()?;
    pages.retain(|page| page.extension().is_some_and(|end| end == "1"));
    if pages.is_empty() {
        bail!("there are no manual pages");
    }
    let mut mandoc = debian_tool(workspace, "mandoc", "mandoc")?;
    mandoc.args(["-T", "lint", "-W", "error"]).args(pages);
    run(mandoc)
}
