//! The files of `packaging/` and the manual pages, each checked with the tool that reads it.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

use super::files;
use crate::lints::linting_cargo;
use crate::process::run;
use crate::report::Tally;
use crate::workspace::Workspace;
use crate::{needs, tools};

/// This validator bundles the Kubernetes schemas.
const KUBERNETES: &str = "kubernetes-validate==1.35.0";

/// Checks the systemd unit, the alert rules, the Kubernetes manifest and the manual pages.
///
/// # Errors
///
/// When a tool cannot be installed or finds something wrong.
pub(crate) fn packaging(workspace: &Workspace) -> Result<Tally> {
    let folder = workspace.target().join("package/lint");
    fs::create_dir_all(&folder).context("creating a folder for the checks")?;
    let checks: [(&str, &dyn Fn() -> Result<()>); 4] = [
        ("systemd-analyze", &|| unit(workspace, &folder)),
        ("promtool", &|| alerts(workspace)),
        (needs::VENV, &|| manifest(workspace)),
        ("mandoc", &|| manual(workspace, &folder.join("manual"))),
    ];
    let mut tally = Tally::default();
    for (need, check) in checks {
        tally.add(needs::with(&[need], || check().map(|()| Tally::PASS))?);
    }
    Ok(tally)
}

fn alerts(workspace: &Workspace) -> Result<()> {
    let mut promtool = workspace.command("promtool");
    promtool.args(["test", "rules", "tests/scripts/alerts.test.yml"]);
    promtool.arg("tests/scripts/alerts-daily.test.yml");
    run(promtool)
}

fn unit(workspace: &Workspace, folder: &Path) -> Result<()> {
    let path = workspace.root().join("packaging/conclave.service");
    let unit = fs::read_to_string(&path).context("the unit")?;
    // Point the unit at the dev binary, because the server may not be installed.
    let server = workspace.dev_server();
    let unit = unit.replace("/usr/bin/conclave", &server.to_string_lossy());
    let copy = folder.join("conclave.service");
    fs::write(&copy, unit).context("a copy of the unit")?;
    let mut systemd = workspace.command("systemd-analyze");
    systemd.args(["verify", "--man=no"]).arg(copy);
    run(systemd)
}

fn manifest(workspace: &Workspace) -> Result<()> {
    let validator = tools::ensure_python(workspace, KUBERNETES)?.join("kubernetes-validate");
    let mut validator = workspace.command(validator);
    validator.args([
        "--strict",
        "packaging/conclave.yaml",
        "packaging/rescue.yaml",
        "packaging/restore.yaml",
        "packaging/verify-backup.yaml",
    ]);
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
    let mut mandoc = workspace.command("mandoc");
    mandoc.args(["-T", "lint", "-W", "error"]).args(pages);
    run(mandoc)
}
