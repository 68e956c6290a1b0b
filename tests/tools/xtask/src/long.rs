//! The steps of `cargo xtask long`: what CI leaves out or shortens. Each step has the machine alone.

use std::process::Command;

use anyhow::{Context as _, Result};

use crate::{
    browser, cross, dashboard, docs,
    gates::{self, pass},
    lints::linting_cargo,
    needs::{self, VENV},
    process::{path_with, run_reading},
    report::{StepReport, Tally},
    steps::{self, Step},
    suites, tools, windows,
    workspace::Workspace,
};

/// The commit and version of each release, oldest first.
const RELEASES: &str = include_str!("../../../released/releases.txt");
const SCHEMATHESIS: &str = "schemathesis==4.32.5";

const STEPS: [Step; 16] = [
    ("doc", "documentation", gates::doc),
    ("site", "the site builds, and its links work", site),
    ("rebuild", "the dashboard still builds", rebuild),
    ("units", "unit tests with more rounds and new seeds", units),
    ("faults", "tests with faults, with new seeds", faults),
    ("simulation", "simulation with new seeds", simulation),
    (
        "browser",
        "all browser tests, with strict limits",
        browser::test_long,
    ),
    ("rolling", "upgrades from the previous release", rolling),
    ("clients", "real etcd clients", clients),
    ("etcd", "the same tests against etcd", etcd),
    ("openapi", "generated requests and clients", openapi),
    ("package", "the packages install and run", package),
    ("wine", "the Windows server under Wine", windows::test),
    ("mutants", "CI's tests catch every mutant", mutants),
    ("fuzz", "the fuzz targets compile", fuzz),
    (
        "cross",
        "the server and the tests compile for other systems",
        other_systems,
    ),
];

/// Runs the steps named in `only`, or all.
///
/// # Errors
///
/// As [`steps::run`].
pub(crate) fn run(workspace: &Workspace, only: &[String]) -> Result<StepReport> {
    steps::run(workspace, &STEPS, only, |(.., check)| check(workspace))
}

fn site(workspace: &Workspace) -> Result<Tally> {
    docs::site::build(workspace).map(|()| Tally::PASS)
}

fn rebuild(workspace: &Workspace) -> Result<Tally> {
    dashboard::check_kept(workspace)?;
    dashboard::build(workspace)?;
    dashboard::check_size(workspace)?;
    dashboard::lint(workspace)?;
    Ok(Tally::PASS)
}

fn run_long(workspace: &Workspace, mut nextest: Command, targets: &[&str]) -> Result<Tally> {
    nextest.args(targets).env(suites::TIER, "long");
    suites::run(workspace, nextest)
}

fn units(workspace: &Workspace) -> Result<Tally> {
    run_long(workspace, gates::tests(workspace, "long")?, &["--lib"])
}

fn faults(workspace: &Workspace) -> Result<Tally> {
    gates::test_server(workspace)?;
    let mut nextest = gates::slow_tests(workspace, "long")?;
    let seaweedfs = tools::ensure_seaweedfs(workspace);
    gates::name_program(&mut nextest, "CONCLAVE_TEST_SEAWEEDFS", seaweedfs);
    let ignored = ignored_long_tests(workspace)?;
    let mut filter = "all()".to_owned();
    for name in &ignored {
        filter.extend([" - test(=", name, ")"]);
    }
    let mut tally = run_long(workspace, nextest, &["--filterset", &filter])?;
    for name in &ignored {
        suites::repeat_at_end(&format!("skipped: {name}: needs its own command"));
        tally.ignored += 1;
    }
    Ok(tally)
}

/// Returns the tests of `faults/long` that only another command runs, such as `cargo xtask rolling`.
fn ignored_long_tests(workspace: &Workspace) -> Result<Vec<String>> {
    let mut cargo = linting_cargo(workspace, &["test", "--locked", "--workspace"]);
    cargo.args(["--test", "faults", "--", "--list", "--ignored"]);
    let mut names = Vec::new();
    run_reading(cargo, |line| {
        let name = line.strip_suffix(": test");
        names.extend(name.filter(|it| it.starts_with("long::")).map(String::from));
    })?;
    Ok(names)
}

fn simulation(workspace: &Workspace) -> Result<Tally> {
    run_long(workspace, gates::simulation_run(workspace)?, &[])
}

fn rolling(workspace: &Workspace) -> Result<Tally> {
    let previous = RELEASES.lines().next_back();
    let (commit, _version) = previous
        .and_then(|line| line.split_once(' '))
        .context("releases.txt must end with a commit and a version")?;
    pass(workspace.cargo(&["xtask", "rolling", commit]))
}

fn clients(workspace: &Workspace) -> Result<Tally> {
    needs::with(&["micromamba"], || {
        pass(workspace.cargo(&["xtask", "clients"]))
    })
}

fn etcd(workspace: &Workspace) -> Result<Tally> {
    pass(workspace.cargo(&["xtask", "etcd"]))
}

fn openapi(workspace: &Workspace) -> Result<Tally> {
    needs::with(&["curl", "ip", VENV, "node", "npm"], || {
        gates::test_server(workspace)?;
        let path = path_with(&[tools::ensure_python(workspace, SCHEMATHESIS)?])?;
        Ok(count(["check", "clients"].map(|name| {
            let mut script =
                workspace.command(workspace.root().join("tests/scripts/openapi").join(name));
            script.arg(workspace.test_server()).env("PATH", &path);
            script
        })))
    })
}

fn package(workspace: &Workspace) -> Result<Tally> {
    pass(workspace.cargo(&["xtask", "package", "--check"]))
}

/// Runs every command, also after a failure, and counts each as one test.
fn count(commands: impl IntoIterator<Item = Command>) -> Tally {
    let mut tally = Tally::default();
    for command in commands {
        tally.add(pass(command).unwrap_or_else(|error| {
            println!("    {error:#}");
            Tally::FAIL
        }));
    }
    tally
}

fn mutants(workspace: &Workspace) -> Result<Tally> {
    pass(workspace.cargo(&["xtask", "mutants"]))
}

fn fuzz(workspace: &Workspace) -> Result<Tally> {
    pass(workspace.cargo(&[
        "check",
        "--locked",
        "--manifest-path",
        "tests/fuzz/Cargo.toml",
    ]))
}

fn other_systems(workspace: &Workspace) -> Result<Tally> {
    let mut tally = count(cross::checks(workspace)?);
    cross::build_all(workspace, &[])?;
    tally.add(Tally::PASS);
    Ok(tally)
}
