//! Browser tests and dashboard screenshots. Both drive Debian's Chromium
//! through playwright-core; the tests run under `node --test`.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, bail};

use crate::{
    dashboard, needs,
    process::{run, run_reading},
    report::Tally,
    workspace::Workspace,
};

/// Number of test files run concurrently. Each has its own browser and up to three nodes.
const FILES_AT_ONCE: &str = "--test-concurrency=2";
/// Timeout per test and per file, in milliseconds, so that a hang cannot block CI.
const TIMEOUT: &str = "--test-timeout=600000";
/// Runs all browser tests against the dev server's embedded dashboard. If that is not the committed
/// build, a smoke test of the committed build follows.
///
/// # Errors
///
/// When the npm packages cannot be installed. Failed tests go in the tally instead.
pub(crate) fn test(workspace: &Workspace) -> Result<Tally> {
    needs::with(&["node", "npm", needs::CHROMIUM], || {
        let mut tally = run_tests(workspace, &[], Pages::OfTheServer)?;
        if !dashboard::is_kept_current(workspace) {
            println!("    smoke test of the committed dashboard build:");
            tally.add(run_tests(workspace, &[SMOKE.to_owned()], Pages::Kept)?);
        }
        Ok(tally)
    })
}

/// Builds the server and runs the test files whose names contain one of `names` (all if empty).
/// Also builds the dashboard unless `CONCLAVE_UI_DIST` is set.
///
/// # Errors
///
/// When something cannot be installed or built, or a test fails.
pub(crate) fn test_files_named(workspace: &Workspace, names: &[String]) -> Result<()> {
    build(workspace)?;
    let tally = run_tests(workspace, names, Pages::OfTheEnvironment)?;
    if tally.failed > 0 || tally.passed == 0 {
        bail!("{} passed, {} failed", tally.passed, tally.failed);
    }
    Ok(())
}

/// Builds the prerequisites and takes screenshots. `arguments` are passed to `shots.mjs`.
///
/// # Errors
///
/// When an install, a build or a screenshot fails.
pub(crate) fn shots(workspace: &Workspace, arguments: &[String]) -> Result<()> {
    build(workspace)?;
    let mut node = node(workspace)?;
    node.arg("shots.mjs").args(arguments);
    if arguments.iter().all(|argument| argument.starts_with("--")) {
        let is_for_readme = arguments.iter().any(|argument| argument == "--readme");
        node.arg(if is_for_readme {
            workspace.root().join("assets/screenshots")
        } else {
            workspace.target().join("shots")
        });
    }
    run(node)
}

fn build(workspace: &Workspace) -> Result<()> {
    needs::install(workspace, |step| step == "browser");
    if env::var_os(dashboard::EMBEDDED).is_none() {
        dashboard::build(workspace)?;
    }
    let mut cargo = workspace.cargo(&["build", "--locked", "--bin", "conclave"]);
    if env::var_os(dashboard::EMBEDDED).is_none() {
        cargo.env(dashboard::EMBEDDED, workspace.root().join(dashboard::BUILT));
    }
    run(cargo)
}

/// Returns a Node.js command configured with the packages, the browser and the server.
fn node(workspace: &Workspace) -> Result<Command> {
    let chromium = needs::chromium()
        .context("no chromium on PATH: install one, or name it in CONCLAVE_CHROMIUM")?;
    let folder = folder(workspace);
    packages(workspace, &folder)?;
    let mut node = workspace.command("node");
    node.current_dir(&folder)
        .env("CONCLAVE_BIN", workspace.dev_server())
        .env("CONCLAVE_CHROMIUM", chromium);
    Ok(node)
}

fn run_tests(workspace: &Workspace, names: &[String], pages: Pages) -> Result<Tally> {
    let mut files = test_files(&folder(workspace))?;
    files.retain(|file| names.is_empty() || names.iter().any(|name| file.contains(name.as_str())));
    if files.is_empty() {
        bail!(
            "no test file name in tests/browser contains {}",
            names.join(" or ")
        );
    }
    let mut node = pages.node(workspace)?;
    node.args(["--test", FILES_AT_ONCE, TIMEOUT, "--test-reporter=spec"]);
    node.args(files);
    let mut tally = Tally::default();
    let ended = run_reading(node, |line| tally.read_node(line));
    if ended.is_err() && tally.failed == 0 {
        tally.failed = 1;
    }
    Ok(tally)
}

/// Selects the smoke tests, which also run against the committed dashboard build.
const SMOKE: &str = "shell";

/// Where a test run loads the dashboard from.
#[derive(Clone, Copy)]
enum Pages {
    /// From the server binary.
    OfTheServer,
    /// From `CONCLAVE_UI_DIST` if it is set, otherwise from the server binary.
    OfTheEnvironment,
    /// From the committed build.
    Kept,
}

impl Pages {
    fn node(self, workspace: &Workspace) -> Result<Command> {
        let mut node = node(workspace)?;
        match self {
            Self::OfTheServer => drop(node.env_remove(dashboard::EMBEDDED)),
            Self::OfTheEnvironment => {}
            Self::Kept => drop(node.env(dashboard::EMBEDDED, dashboard::kept(workspace))),
        }
        Ok(node)
    }
}

fn folder(workspace: &Workspace) -> PathBuf {
    workspace.root().join("tests/browser")
}

/// Installs the npm packages unless they are up to date with the lock file.
fn packages(workspace: &Workspace, folder: &Path) -> Result<()> {
    let time = |file: &str| fs::metadata(folder.join(file)).and_then(|file| file.modified());
    let installed = time("node_modules/.package-lock.json").ok();
    if installed >= Some(time("package-lock.json").context("tests/browser/package-lock.json")?) {
        return Ok(());
    }
    let mut npm = workspace.command("npm");
    npm.current_dir(folder)
        .args(["ci", "--no-audit", "--no-fund", "--loglevel=error"])
        .env("PLAYWRIGHT_SKIP_BROWSER_DOWNLOAD", "1");
    run(npm)
}

/// Lists the test files, because Node.js versions differ in how `--test` treats a directory.
fn test_files(folder: &Path) -> Result<Vec<String>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).context("tests/browser")? {
        let name = entry
            .context("tests/browser")?
            .file_name()
            .to_string_lossy()
            .into_owned();
        if name.ends_with(".test.mjs") {
            files.push(name);
        }
    }
    files.sort();
    Ok(files)
}
