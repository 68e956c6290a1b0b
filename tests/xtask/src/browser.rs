//! Browser tests and dashboard screenshots. Both drive Debian's Chromium
//! through playwright-core; the tests run under `node --test`.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, bail};

use crate::{
    dashboard, debian,
    process::{run, run_reading, which},
    report::Tally,
    workspace::Workspace,
};

/// Number of test files run concurrently. Each has its own browser and up to three nodes.
const FILES_AT_ONCE: &str = "--test-concurrency=2";
/// Timeout per test and per file, in milliseconds, so that a hang cannot block CI.
const TIMEOUT: &str = "--test-timeout=600000";
/// Runs one test file at a time, for retries.
const ALONE: &str = "--test-concurrency=1";
/// Runs all browser tests against the dev server's embedded dashboard, then a smoke test against
/// the committed dashboard build.
///
/// # Errors
///
/// When Chromium or the npm packages cannot be installed. Failed tests go in the tally instead.
pub(crate) fn test(workspace: &Workspace) -> Result<Tally> {
    let mut tally = run_tests(workspace, &[], Pages::OfTheServer)?;
    println!("    smoke test of the committed dashboard build:");
    tally.add(run_tests(workspace, &[SMOKE.to_owned()], Pages::Kept)?);
    Ok(tally)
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
    let chromium = chromium(workspace)?;
    let folder = folder(workspace);
    packages(workspace, &folder)?;
    let mut node = workspace.command("node");
    node.current_dir(&folder)
        .env("CONCLAVE_BIN", workspace.dev_server())
        .env("CONCLAVE_CHROMIUM", chromium);
    Ok(node)
}

/// Runs the tests, then retries failed files one at a time, because a loaded machine can miss
/// deadlines. A test that passes on retry counts as passed and is reported as flaky.
fn run_tests(workspace: &Workspace, names: &[String], pages: Pages) -> Result<Tally> {
    let mut files = test_files(&folder(workspace))?;
    files.retain(|file| names.is_empty() || names.iter().any(|name| file.contains(name.as_str())));
    if files.is_empty() {
        bail!(
            "no test file name in tests/browser contains {}",
            names.join(" or ")
        );
    }
    let first = run_files(pages.node(workspace)?, workspace, FILES_AT_ONCE, &files)?;
    if first.tally.failed == 0 || first.files.is_empty() {
        return Ok(first.tally);
    }
    println!("    retrying one at a time: {}", first.files.join(" "));
    let again = run_files(pages.node(workspace)?, workspace, ALONE, &first.files)?;
    if again.tally.failed > 0 {
        return Ok(first.tally);
    }
    let Tally {
        passed,
        failed,
        skipped,
    } = first.tally;
    println!(
        "    UNSTEADY: {failed} failed but passed on retry, in {}",
        first.files.join(" ")
    );
    Ok(Tally {
        passed: passed + failed,
        failed: 0,
        skipped,
    })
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

/// The test counts of a run, and the files with failures.
struct BrowserRun {
    tally: Tally,
    files: Vec<String>,
}

fn run_files(
    mut node: Command,
    workspace: &Workspace,
    at_once: &str,
    files: &[String],
) -> Result<BrowserRun> {
    let failed = workspace.target().join("browser-failed-files");
    node.args(["--test", at_once, TIMEOUT]);
    node.args(["--test-reporter=spec", "--test-reporter-destination=stdout"]);
    node.arg("--test-reporter=./failed-files.mjs");
    node.arg(format!("--test-reporter-destination={}", failed.display()));
    node.args(files);
    let mut tally = Tally::default();
    let ended = run_reading(node, |line| tally.read_node(line));
    if ended.is_err() && tally.failed == 0 {
        tally.failed = 1;
    }
    let files = fs::read_to_string(&failed)
        .with_context(|| failed.display().to_string())?
        .lines()
        .map(str::to_owned)
        .collect();
    Ok(BrowserRun { tally, files })
}

fn folder(workspace: &Workspace) -> PathBuf {
    workspace.root().join("tests/browser")
}

/// Headless Chromium, which uses less CPU. Also the name of the Debian package.
const SHELL: &str = "chromium-headless-shell";

fn chromium(workspace: &Workspace) -> Result<PathBuf> {
    if let Some(path) = env::var_os("CONCLAVE_CHROMIUM") {
        return Ok(path.into());
    }
    if which(SHELL).is_none()
        && let Err(error) = debian::install(workspace, SHELL)
    {
        println!("    without {SHELL} the tests take longer: {error:#}");
    }
    let usable = [SHELL, "chromium", "chromium-browser", "google-chrome"];
    let found = usable.into_iter().find_map(which);
    found.context("no chromium on PATH: install one, or name it in CONCLAVE_CHROMIUM")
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
