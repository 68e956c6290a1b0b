//! The files that a package ships with the binary.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use crate::process::{output_of, run};
use crate::workspace::Workspace;

/// Repository files that are packaged unchanged.
const FILES: [&str; 7] = [
    "LICENSE-APACHE",
    "LICENSE-MIT",
    "CHANGELOG.md",
    "packaging/alerts.yml",
    "packaging/conclave.service",
    "packaging/conclave.sysusers",
    "packaging/conclave.toml.example",
];

/// Fills a folder with the stripped binary and its accompanying files.
///
/// # Errors
///
/// When a file cannot be made or copied.
pub(super) fn gather(workspace: &Workspace, program: &Path, folder: &Path) -> Result<()> {
    if folder.exists() {
        fs::remove_dir_all(folder).context("clearing a package's content")?;
    }
    fs::create_dir_all(folder).context("a package's content")?;
    strip(workspace, program, &folder.join("conclave"))?;
    for file in FILES {
        let from = workspace.root().join(file);
        let name = from.file_name().context("a file has a name")?;
        fs::copy(&from, folder.join(name)).context(file)?;
    }
    manual(workspace.cargo(&[]), &folder.join("manual"))
}

/// Copies a binary and strips its symbols to reduce its size.
///
/// # Errors
///
/// When the binary cannot be stripped.
pub(super) fn strip(workspace: &Workspace, program: &Path, copy: &Path) -> Result<()> {
    let mut strip = workspace.command("strip");
    strip.arg("-o").arg(copy).arg(program);
    run(strip)
}

/// Writes the manual pages and shell completions to `folder`. `cargo` must have no arguments yet.
///
/// # Errors
///
/// When the generator does not compile or fails.
pub(super) fn manual(mut cargo: Command, folder: &Path) -> Result<()> {
    cargo
        .args(["run", "--quiet", "--locked", "--example", "manual", "--"])
        .arg(folder);
    run(cargo)
}

/// Writes the changelog required by Debian policy, and compresses it and the manual pages.
///
/// # Errors
///
/// When a file cannot be written or compressed.
pub(super) fn compress_for_debian(workspace: &Workspace, folder: &Path) -> Result<()> {
    let version = env!("CARGO_PKG_VERSION");
    let mut date = workspace.command("date");
    date.arg("-R");
    let date = output_of(date).context("the date")?;
    let changelog = format!(
        "conclave ({version}) unstable; urgency=medium\n\n  * Version {version}.\n\n \
         -- Conclave maintainers <maintainers@conclave.example>  {date}\n"
    );
    fs::write(folder.join("changelog"), changelog).context("the changelog")?;
    let mut gzip = workspace.command("gzip");
    gzip.args(["-9", "--no-name"]).arg(folder.join("changelog"));
    for page in fs::read_dir(folder.join("manual")).context("the manual")? {
        let page = page.context("the manual")?.path();
        if page.extension().is_some_and(|end| end == "1") {
            gzip.arg(page);
        }
    }
    run(gzip)
}
