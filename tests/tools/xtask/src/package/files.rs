//! The files that a package ships with the binary.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::licences;
use crate::docs;
use crate::process::{output_of, run};
use crate::workspace::Workspace;

/// Repository files that are packaged unchanged.
const FILES: [&str; 9] = [
    "LICENSE-APACHE",
    "LICENSE-MIT",
    "packaging/alerts.yml",
    "packaging/back-to-etcd.sh",
    "packaging/compose.yaml",
    "packaging/conclave.service",
    "packaging/conclave.sysusers",
    "packaging/conclave.toml.example",
    "packaging/grafana.json",
];

/// Fills a folder with the stripped binary and its accompanying files.
///
/// # Errors
///
/// When a file cannot be made or copied.
pub(super) fn gather(workspace: &Workspace, content: &PackageContent, folder: &Path) -> Result<()> {
    if folder.exists() {
        fs::remove_dir_all(folder).context("clearing a package's content")?;
    }
    fs::create_dir_all(folder).context("a package's content")?;
    content.write(workspace, folder)?;
    for file in FILES {
        let from = workspace.root().join(file);
        let name = from.file_name().context("a file has a name")?;
        fs::copy(&from, folder.join(name)).context(file)?;
    }
    documentation(workspace, folder)?;
    manual(workspace.cargo(&[]), &folder.join("manual"))
}

/// Writes `docs/` and the changelog to `folder`.
///
/// # Errors
///
/// When a link is broken, or a file cannot be copied.
pub(super) fn documentation(workspace: &Workspace, folder: &Path) -> Result<()> {
    docs::copy(workspace.root(), folder)?;
    let changelog = Path::new("CHANGELOG.md");
    docs::copy_file(workspace.root(), changelog, folder, changelog).map(drop)
}

/// What every package has: the binary, and the licences of its dependencies.
#[derive(Debug)]
pub(super) struct PackageContent {
    pub(super) program: PathBuf,
    pub(super) licences: String,
}

impl PackageContent {
    /// Writes the licences and a copy of the binary without symbols to `folder`.
    ///
    /// # Errors
    ///
    /// When a file cannot be written, or the binary cannot be stripped.
    pub(super) fn write(&self, workspace: &Workspace, folder: &Path) -> Result<()> {
        fs::write(folder.join(licences::FILE), &self.licences).context(licences::FILE)?;
        let mut rustc = workspace.command("rustc");
        rustc.args(["--print", "target-libdir"]);
        let libraries = PathBuf::from(output_of(rustc).context("rustc names no library folder")?);
        // Unlike the system's `strip`, the toolchain's objcopy reads every architecture.
        let mut strip = workspace.command(libraries.with_file_name("bin").join("rust-objcopy"));
        strip
            .env("LD_LIBRARY_PATH", libraries.join("../../.."))
            .arg("--strip-all")
            .arg(&self.program)
            .arg(folder.join(self.program.file_name().context("the program's name")?));
        run(strip)
    }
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

/// Writes the changelog required by Debian policy, and compresses it, the licences and the manual.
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
    gzip.arg(folder.join(licences::FILE));
    for page in fs::read_dir(folder.join("manual")).context("the manual")? {
        let page = page.context("the manual")?.path();
        if page.extension().is_some_and(|end| end == "1") {
            gzip.arg(page);
        }
    }
    run(gzip)
}
