//! Builds and compresses the dashboard into `ui/dist` and checks its size budget. A build is
//! committed in `server/dashboard`, so that plain `cargo build` includes the dashboard.
//!
//! CI requires that the committed build has the stamp of the present sources. That also shows that
//! the pages have passed their lints, which run before the stamp is written.

use std::{fs, path::Path, time::Instant};

use anyhow::{Context, Result, bail};

use crate::{
    process::{path_with, run},
    stamp::{self, files_below},
    tools::{self, Tools, WASM},
    workspace::Workspace,
};

pub(crate) const PACKAGE: &str = "conclave-ui";
/// The cargo profile of the wasm build, as `ui/index.html` names it.
pub(crate) const PROFILE: &str = "wasm-release";
/// Limits of a page load: its brotli-compressed bytes, and its files.
const BUDGET_BYTES: u64 = 960_000;
const BUDGET_FILES: u64 = 8;

/// The folders of the latest build and of the committed build.
pub(crate) const BUILT: &str = "ui/dist";
const KEPT: &str = "server/dashboard";
/// Environment variable that overrides the dashboard folder embedded by the
/// server build and used by browser tests.
pub(crate) const EMBEDDED: &str = "CONCLAVE_UI_DIST";
/// The file with the stamp of the committed build.
const STAMP: &str = "STAMP";
/// Also committed uncompressed, because the server's build reads this file as text.
const PAGE: &str = "index.html";

/// Builds the dashboard unless it is up to date.
///
/// # Errors
///
/// When the tools cannot be installed or the build fails.
pub(crate) fn build(workspace: &Workspace) -> Result<()> {
    let tools = tools::ensure(workspace)?;
    let dist = workspace.root().join(BUILT);
    let stamp = stamp::of_sources(workspace)?;
    if fs::read_to_string(dist.join(".stamp")).is_ok_and(|old| old == stamp) {
        println!("==> the dashboard is up to date");
        return Ok(());
    }
    println!("==> building the dashboard");
    let begin = Instant::now();
    trunk(workspace, &tools)?;
    let mut node = workspace.command("node");
    node.arg("tests/tools/xtask/compress.mjs").arg(&dist);
    run(node)?;
    // Write the stamp last, so that an interrupted build is redone.
    fs::write(dist.join(".stamp"), stamp).context("ui/dist/.stamp")?;
    println!("    built in {:.1} s", begin.elapsed().as_secs_f64());
    Ok(())
}

/// Lints the pages and their documentation. A native build contains only the dashboard's logic.
///
/// # Errors
///
/// When there is a warning.
pub(crate) fn lint(workspace: &Workspace) -> Result<()> {
    // The profile of the build, so that its compiled macros are reused.
    let pages = [
        "--locked",
        "--package",
        PACKAGE,
        "--profile",
        PROFILE,
        "--target",
        WASM,
    ];
    let mut clippy = workspace.cargo(&["clippy"]);
    clippy.args(pages).args(["--", "-Dwarnings"]);
    run(clippy)?;
    let mut doc = workspace.cargo(&["doc", "--lib", "--no-deps", "--document-private-items"]);
    doc.args(pages).env("RUSTDOCFLAGS", "-Dwarnings");
    run(doc)
}

/// Replaces the committed build with the current build, using each file's compressed copies where
/// they exist.
///
/// # Errors
///
/// When the build exceeds its size budget, a lint warns, or a file cannot be read or written.
pub(crate) fn keep(workspace: &Workspace) -> Result<()> {
    check_size(workspace)?;
    lint(workspace)?;
    let (dist, folder) = (workspace.root().join(BUILT), workspace.root().join(KEPT));
    let files = files_below(&dist, Path::new(""))?;
    if folder.exists() {
        fs::remove_dir_all(&folder).context(KEPT)?;
    }
    for (name, path) in &files {
        if name != PAGE && files.contains_key(&format!("{name}.br")) {
            continue;
        }
        let copy = folder.join(name);
        fs::create_dir_all(copy.parent().context("a file is in a folder")?).context(KEPT)?;
        fs::copy(path, &copy).with_context(|| name.clone())?;
    }
    fs::copy(dist.join(".stamp"), folder.join(STAMP)).context(STAMP)?;
    println!("==> copied the build to {KEPT}");
    Ok(())
}

/// Checks that the committed build was made from the present sources.
///
/// # Errors
///
/// When the committed build is outdated or missing.
pub(crate) fn check_kept(workspace: &Workspace) -> Result<()> {
    let found = fs::read_to_string(workspace.root().join(KEPT).join(STAMP)).context(KEPT)?;
    if found != stamp::of_sources(workspace)? {
        bail!(
            "{KEPT} was not built from the present ui/, shared/, assets/ and their dependencies, so \
             installs would ship an old page: run `cargo xtask dashboard`, and commit its result"
        );
    }
    Ok(())
}

/// Prints each dashboard file's size and checks the budget.
///
/// # Errors
///
/// When the build is missing or unreadable, or exceeds the budget.
pub(crate) fn check_size(workspace: &Workspace) -> Result<()> {
    let dist = workspace.root().join(BUILT);
    let files = files_below(&dist, Path::new(""))?;
    let (mut bytes, mut count) = (0, 0);
    for (name, path) in &files {
        // Licences are not part of a page load. Compressed copies are counted with their originals.
        if matches!(extension(path), "br" | "txt") {
            continue;
        }
        let raw = fs::metadata(path).with_context(|| name.clone())?.len();
        let sent = files.get(&format!("{name}.br")).map_or(Ok(raw), |copy| {
            fs::metadata(copy)
                .map(|copy| copy.len())
                .with_context(|| name.clone())
        })?;
        println!("    {raw:>8} {sent:>8} br  {name}");
        bytes += sent;
        count += 1;
    }
    println!("    {bytes} of {BUDGET_BYTES} bytes, in {count} of {BUDGET_FILES} files");
    let has_program = files.values().any(|path| extension(path) == "wasm");
    if !has_program || bytes > BUDGET_BYTES || count > BUDGET_FILES {
        bail!("the dashboard is missing or exceeds its size budget");
    }
    Ok(())
}

fn trunk(workspace: &Workspace, tools: &Tools) -> Result<()> {
    let mut trunk = workspace.command("trunk");
    trunk
        .args(["build", "--release", "--locked=true"])
        .env("PATH", path_with(&tools.path)?);
    // Some CI systems set NO_COLOR=1, which Trunk 0.21 takes for a malformed flag.
    trunk.env_remove("NO_COLOR");
    run(trunk)
}

fn extension(path: &Path) -> &str {
    path.extension()
        .and_then(|extension| extension.to_str())
        .unwrap_or_default()
}
