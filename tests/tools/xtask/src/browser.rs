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
    suites,
    workspace::Workspace,
};

/// Number of test files run concurrently. Each has its own browser and up to three nodes.
/// A file often waits for timers, so two files leave two cores partly idle.
const FILES_AT_ONCE: usize = 3;
/// The folder of the files with time limits of a second or less. They run last and one at a time,
/// because other browsers make a page several times slower.
const ALONE: &str = "alone/";
/// Timeout per test and per file, in milliseconds, so that a hang cannot block CI.
const TIMEOUT: &str = "--test-timeout=600000";
/// Lines of Node's list of failures that are repeated at the end of the output.
const FAILURE_LINES: usize = 12;

/// Runs all browser tests against the test server's embedded dashboard.
///
/// # Errors
///
/// When the npm packages cannot be installed. Failed tests go in the tally instead.
pub(crate) fn test(workspace: &Workspace) -> Result<Tally> {
    needs::with(&["node", "npm", needs::CHROMIUM], || {
        run_tests(workspace, &[], FILES_AT_ONCE, |node| {
            node.env("CONCLAVE_BIN", workspace.test_server())
                .env_remove(dashboard::EMBEDDED);
        })
    })
}

/// Runs the browser tests of the long tier. Their time limits need an optimised server and an idle
/// machine.
///
/// # Errors
///
/// As [`test()`], and when the server cannot be built.
pub(crate) fn test_long(workspace: &Workspace) -> Result<Tally> {
    needs::with(&["node", "npm", needs::CHROMIUM], || {
        run(workspace.cargo(&["build", "--locked", "--release", "--bin", "conclave"]))?;
        run_tests(workspace, &[], 1, |node| {
            node.env("CONCLAVE_BIN", workspace.release_server())
                .env(suites::TIER, "long");
        })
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
    let tally = run_tests(workspace, names, FILES_AT_ONCE, |_| ())?;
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
    let mut cargo = workspace.optimised_cargo(&["build", "--locked", "--bin", "conclave"]);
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

fn run_tests(
    workspace: &Workspace,
    names: &[String],
    at_once: usize,
    configure: impl Fn(&mut Command),
) -> Result<Tally> {
    let mut files = test_files(&folder(workspace))?;
    let alone = test_files(&folder(workspace).join(ALONE))?;
    files.extend(alone.iter().map(|file| format!("{ALONE}{file}")));
    files.retain(|file| names.is_empty() || names.iter().any(|name| file.contains(name.as_str())));
    if files.is_empty() {
        bail!(
            "no test file name in tests/browser contains {}",
            names.join(" or ")
        );
    }
    let (timed, others): (Vec<_>, Vec<_>) =
        files.into_iter().partition(|file| file.starts_with(ALONE));
    let mut tally = Tally::default();
    for (files, at_once) in [(others, at_once), (timed, 1)] {
        if !files.is_empty() {
            let mut node = node(workspace)?;
            configure(&mut node);
            tally.add(run_files(node, &files, at_once));
        }
    }
    Ok(tally)
}

fn run_files(mut node: Command, files: &[String], at_once: usize) -> Tally {
    node.args(["--test", TIMEOUT, "--test-reporter=spec"]);
    node.arg(format!("--test-concurrency={at_once}"));
    node.args(files);
    let mut tally = Tally::default();
    let mut lines_to_repeat = 0;
    let ended = run_reading(node, |line| {
        if line.contains("✖ failing tests:") {
            lines_to_repeat = FAILURE_LINES;
        } else if lines_to_repeat > 0 && !line.trim().is_empty() {
            lines_to_repeat -= 1;
            suites::repeat_at_end(line);
        }
        tally.read_node(line);
    });
    if ended.is_err() && tally.failed == 0 {
        tally.failed = 1;
    }
    tally
}

/// Returns the type checker for JavaScript, which is among the packages of the browser tests. It
/// checks the files that begin with `// @ts-check`.
///
/// # Errors
///
/// When the npm packages cannot be installed.
pub(crate) fn type_checker(workspace: &Workspace) -> Result<Command> {
    let modules = folder(workspace).join("node_modules");
    packages(workspace, &folder(workspace))?;
    let mut tsc = workspace.command(modules.join(".bin/tsc"));
    tsc.args([
        "--noEmit",
        "--allowJs",
        "--strict",
        "--skipLibCheck",
        "--module",
        "nodenext",
        "--typeRoots",
    ])
    .arg(modules.join("@types"));
    Ok(tsc)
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
