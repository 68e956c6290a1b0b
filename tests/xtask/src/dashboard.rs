//! Builds and compresses the dashboard into `ui/dist` and checks its size budget. A build is
//! committed in `server/dashboard`, so that plain `cargo build` includes the dashboard.
//!
//! The stamp in `ui/dist` is a digest of the sources, used to skip rebuilds. The stamp in
//! `server/dashboard` has a digest of the API, and one of the dashboard's own sources.

use std::{
    collections::BTreeMap,
    fs,
    hash::{DefaultHasher, Hash, Hasher},
    path::{Path, PathBuf},
    time::Instant,
};

use anyhow::{Context, Result, bail};

use crate::{
    process::{path_with, run},
    tools::{self, Tools},
    workspace::Workspace,
};

pub(crate) const PACKAGE: &str = "conclave-ui";
/// The cargo profile of the wasm build, as `ui/index.html` names it.
pub(crate) const PROFILE: &str = "wasm-release";
/// Limits of a page load: its brotli-compressed bytes, and its files.
const BUDGET_BYTES: u64 = 800_000;
const BUDGET_FILES: u64 = 8;

/// The folders of the latest build and of the committed build.
pub(crate) const BUILT: &str = "ui/dist";
const KEPT: &str = "server/dashboard";
/// Environment variable that overrides the dashboard folder embedded by the
/// server build and used by browser tests.
pub(crate) const EMBEDDED: &str = "CONCLAVE_UI_DIST";
/// The file that holds the digests of `API` and `OWN_SOURCES` for the committed dashboard.
const STAMP: &str = "STAMP";
const API: &str = "shared/src";
const OWN_SOURCES: [&str; 5] = [
    "ui",
    "assets",
    "Trunk.toml",
    "tests/xtask/compress.mjs",
    "tests/xtask/src/dashboard.rs",
];
/// Also committed uncompressed, because the server's build reads this file as text.
const PAGE: &str = "index.html";
/// The inputs of the dashboard build.
const SOURCES: [&str; 7] = [
    "ui",
    "shared",
    "assets",
    "tests/xtask",
    "Trunk.toml",
    "Cargo.toml",
    "Cargo.lock",
];

/// Builds the dashboard unless it is up to date.
///
/// # Errors
///
/// When the tools cannot be installed or the build fails.
pub(crate) fn build(workspace: &Workspace) -> Result<()> {
    let tools = tools::ensure(workspace)?;
    let dist = workspace.root().join(BUILT);
    let stamp = stamp(workspace, &tools)?;
    if fs::read_to_string(dist.join(".stamp")).is_ok_and(|old| old == stamp) {
        println!("==> the dashboard is up to date");
        return Ok(());
    }
    println!("==> building the dashboard");
    let begin = Instant::now();
    trunk(workspace, &tools)?;
    let mut node = workspace.command("node");
    node.arg("tests/xtask/compress.mjs").arg(&dist);
    run(node)?;
    // Write the stamp last, so that an interrupted build is redone.
    fs::write(dist.join(".stamp"), stamp).context("ui/dist/.stamp")?;
    println!("    built in {:.1} s", begin.elapsed().as_secs_f64());
    Ok(())
}

/// Returns the folder of the committed build.
pub(crate) fn kept(workspace: &Workspace) -> PathBuf {
    workspace.root().join(KEPT)
}

/// Replaces the committed build with the current build, using each file's compressed copies where
/// they exist.
///
/// # Errors
///
/// When the build exceeds its size budget, or a file cannot be read or written.
pub(crate) fn keep(workspace: &Workspace) -> Result<()> {
    check_size(workspace)?;
    let (dist, folder) = (workspace.root().join(BUILT), kept(workspace));
    let files = files_below(&dist, Path::new(""))?;
    if folder.exists() {
        fs::remove_dir_all(&folder).context(KEPT)?;
    }
    for (name, path) in &files {
        if name != PAGE && files.contains_key(&format!("{name}.gz")) {
            continue;
        }
        let copy = folder.join(name);
        fs::create_dir_all(copy.parent().context("a file is in a folder")?).context(KEPT)?;
        fs::copy(path, &copy).with_context(|| name.clone())?;
    }
    fs::write(folder.join(STAMP), kept_stamp(workspace)?).context(STAMP)?;
    println!("==> copied the build to {KEPT}");
    Ok(())
}

/// Checks that the committed build was made for the present API.
///
/// # Errors
///
/// When the committed build is outdated or missing.
pub(crate) fn check_kept(workspace: &Workspace) -> Result<()> {
    let stamp = kept(workspace).join(STAMP);
    let api = digest(workspace, &[API])?;
    if fs::read_to_string(stamp).is_ok_and(|stamp| stamp.starts_with(&api)) {
        return Ok(());
    }
    bail!("{KEPT} is out of date with the API in {API}: run `cargo xtask dashboard`");
}

/// Returns whether the committed build was made from the present sources.
pub(crate) fn is_kept_current(workspace: &Workspace) -> bool {
    let found = fs::read_to_string(kept(workspace).join(STAMP));
    found.is_ok_and(|found| kept_stamp(workspace).is_ok_and(|stamp| stamp == found))
}

fn kept_stamp(workspace: &Workspace) -> Result<String> {
    Ok(digest(workspace, &[API])? + &digest(workspace, &OWN_SOURCES)?)
}

/// Hashes source files with FNV-1a, which is stable across Rust versions.
fn digest(workspace: &Workspace, sources: &[&str]) -> Result<String> {
    let mut files = BTreeMap::new();
    for source in sources {
        files.extend(files_below(workspace.root(), Path::new(source))?);
    }
    let mut digest = 0xcbf2_9ce4_8422_2325_u64;
    for (name, path) in files {
        let content = fs::read(&path).with_context(|| name.clone())?;
        for byte in name.bytes().chain(content) {
            digest = (digest ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
    }
    Ok(format!("{digest:016x}\n"))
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
        if matches!(extension(path), "br" | "gz" | "txt") {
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

/// Hashes all inputs of the dashboard build. Used only to detect changes.
fn stamp(workspace: &Workspace, tools: &Tools) -> Result<String> {
    let mut hasher = DefaultHasher::new();
    tools.versions.hash(&mut hasher);
    for source in SOURCES {
        for (name, path) in files_below(workspace.root(), Path::new(source))? {
            name.hash(&mut hasher);
            fs::read(&path)
                .with_context(|| name.clone())?
                .hash(&mut hasher);
        }
    }
    Ok(format!("{:016x}\n", hasher.finish()))
}

/// Returns the files at or below a path, keyed by name relative to `root`.
/// Skips hidden files, build output and screenshots.
fn files_below(root: &Path, path: &Path) -> Result<BTreeMap<String, PathBuf>> {
    let full = root.join(path);
    let mut files = BTreeMap::new();
    if full.is_file() {
        files.insert(path.to_string_lossy().into_owned(), full);
        return Ok(files);
    }
    for entry in fs::read_dir(&full).with_context(|| full.display().to_string())? {
        let name = entry
            .with_context(|| full.display().to_string())?
            .file_name();
        let is_product = name == "dist" || name == "target" || name == "screenshots";
        if !is_product && !name.to_string_lossy().starts_with('.') {
            files.extend(files_below(root, &path.join(name))?);
        }
    }
    Ok(files)
}

fn extension(path: &Path) -> &str {
    path.extension()
        .and_then(|extension| extension.to_str())
        .unwrap_or_default()
}
