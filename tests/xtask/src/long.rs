//! The steps of `cargo xtask long`: what CI leaves out or shortens. Each step has the machine alone.

use anyhow::Result;

use crate::{
    browser, cross, dashboard,
    gates::{self, pass},
    report::{StepReport, Tally},
    steps::{self, Step},
    suites,
    workspace::Workspace,
};

/// Environment variable that gives Rust tests and browser tests more rounds and more data.
pub(crate) const VARIABLE: &str = "CONCLAVE_TEST_LONG";
const SIMULATED_CLUSTERS: &str = "2000";

const STEPS: [Step; 9] = [
    ("doc", "documentation", gates::doc),
    ("rebuild", "the dashboard still builds", rebuild),
    ("units", "unit tests with more rounds", units),
    ("faults", "all tests with faults, with new seeds", faults),
    ("simulation", "simulation with new seeds", simulation),
    (
        "browser",
        "all browser tests, with strict limits",
        browser::test_long,
    ),
    ("mutants", "CI's tests catch every mutant", mutants),
    ("fuzz", "the fuzz targets compile", fuzz),
    (
        "cross",
        "the server builds for other systems",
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

fn rebuild(workspace: &Workspace) -> Result<Tally> {
    dashboard::check_kept(workspace)?;
    dashboard::build(workspace)?;
    dashboard::check_size(workspace)?;
    dashboard::lint(workspace)?;
    Ok(Tally::PASS)
}

fn units(workspace: &Workspace) -> Result<Tally> {
    let mut tests = gates::tests(workspace);
    tests.arg("--lib").env(VARIABLE, "1");
    Ok(suites::run(tests))
}

fn faults(workspace: &Workspace) -> Result<Tally> {
    gates::test_server(workspace)?;
    let mut tests = gates::all_fault_tests(workspace);
    suites::draw_seeds(tests.env(VARIABLE, "1"));
    Ok(suites::run(tests))
}

fn simulation(workspace: &Workspace) -> Result<Tally> {
    let mut tests = gates::simulation_run(workspace);
    suites::draw_seeds(tests.env("CONCLAVE_SIM_SEEDS", SIMULATED_CLUSTERS));
    Ok(suites::run(tests))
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
    cross::build_all(workspace, &[]).map(|()| Tally::PASS)
}
