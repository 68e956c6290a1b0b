//! The steps of `cargo xtask test`, which CI also runs.
//!
//! While tests wait for their nodes, the simulation compiles and runs,
//! at the lowest priority. No test is retried.

use std::{collections::BTreeSet, fs, path::PathBuf, process::Command};

use anyhow::{Context, Result, ensure};

use crate::{
    ahead::BackgroundJob,
    browser, clients,
    dashboard::{self, PACKAGE},
    lints::{compile, linting_cargo},
    needs, package,
    process::{output_of, run as run_it},
    report::{StepReport, Tally},
    scripts,
    steps::{self, Step},
    suites, tools,
    workspace::Workspace,
};

const STEPS: [Step; 12] = [
    ("fmt", "formatting", fmt),
    ("lock", "Cargo.lock, and one build of each dependency", lock),
    ("deny", "licences and sources of dependencies", deny),
    ("scripts", "lints and types of scripts", scripts::lint),
    (
        "dashboard",
        "the committed dashboard is current",
        check_dashboard,
    ),
    ("build", "compile and lint the server and the tests", build),
    ("test", "the tests of `cargo test`", quick_tests),
    (FAULTS, "slow tests, and tests with faults", faults),
    (clients::STEP, "etcdctl against nodes", clients::test),
    ("browser", "browser tests", browser::test),
    (SIMULATED, "deterministic simulation", simulation),
    (
        "packaging",
        "packaging and manual pages",
        package::packaging,
    ),
];

const WEB_PACKAGES: &str =
    "flask==3.1.3 gunicorn==27.0.1 fastapi==0.170.12 uvicorn==0.59.0 flit_core==3.12.0";

/// The step that starts the simulation in the background. That build locks the target folder, so the
/// steps between this one and [`SIMULATED`] must not call cargo.
const FAULTS: &str = "faults";
/// The step whose tests run in the background. Their clock is virtual, so load does not affect them.
const SIMULATED: &str = "simulation";

/// Runs the steps named in `only`, or all.
///
/// # Errors
///
/// As [`steps::run`].
pub(crate) fn run(workspace: &Workspace, only: &[String]) -> Result<StepReport> {
    let mut ahead = None;
    steps::run(workspace, &STEPS, only, |(name, _, check)| match name {
        FAULTS if only.is_empty() => {
            let simulation = simulation_run(workspace)?;
            suites::run_and_notify(workspace, fault_tests(workspace)?, || {
                ahead.get_or_insert_with(|| BackgroundJob::start(&simulation));
            })
        }
        SIMULATED => match ahead.take().and_then(BackgroundJob::wait) {
            Some(output) => Ok(lint_simulation(workspace, suites::count_finished(&output))),
            None => check(workspace),
        },
        "test" | FAULTS | clients::STEP | "browser" if !only.is_empty() => {
            test_server(workspace)?;
            check(workspace)
        }
        _ => check(workspace),
    })
}

fn fmt(workspace: &Workspace) -> Result<Tally> {
    pass(workspace.cargo(&["fmt", "--all", "--check"]))
}

fn deny(workspace: &Workspace) -> Result<Tally> {
    tools::cargo_deny(workspace, &["licenses", "bans", "sources"])?;
    Ok(Tally::PASS)
}

fn check_dashboard(workspace: &Workspace) -> Result<Tally> {
    dashboard::check_kept(workspace).map(|()| Tally::PASS)
}

fn build(workspace: &Workspace) -> Result<Tally> {
    let mut cargo = linting_cargo(workspace, &["build", "--locked", "--workspace"]);
    cargo.args(["--bins", "--tests"]);
    let lints = compile(cargo);
    test_server(workspace)?;
    lints?;
    let mut cargo = linting_cargo(workspace, &["build", "--locked", "--workspace"]);
    // `--tests` has left this one out.
    cargo.args(["--test", "faults"]);
    compile(cargo).map(|()| Tally::PASS)
}

/// Builds the server that the tests start.
///
/// # Errors
///
/// When the server does not compile, or cannot be copied.
pub(crate) fn test_server(workspace: &Workspace) -> Result<()> {
    let mut cargo = linting_cargo(workspace, &["build", "--locked", "--workspace"]);
    cargo.args(["--bin", "conclave"]);
    run_it(cargo)?;
    // The next build replaces cargo's file. A rename also works while the earlier copy runs.
    let (server, copy) = (
        workspace.test_server(),
        workspace.target().join("conclave.new"),
    );
    fs::create_dir_all(server.with_file_name("")).context("a folder for the server")?;
    fs::copy(workspace.dev_server(), &copy).context("copying the server")?;
    fs::rename(copy, &server).context("copying the server")
}

/// Runs the tests of `cargo test`, and the unit tests of the dashboard. nextest cannot run doctests.
fn quick_tests(workspace: &Workspace) -> Result<Tally> {
    let mut tally = suites::run(workspace, tests(workspace, "default")?)?;
    let doctests = linting_cargo(workspace, &["test", "--locked", "--workspace", "--doc"]);
    tally.add(pass(doctests).unwrap_or(Tally::FAIL));
    Ok(tally)
}

fn faults(workspace: &Workspace) -> Result<Tally> {
    suites::run(workspace, fault_tests(workspace)?)
}

fn fault_tests(workspace: &Workspace) -> Result<Command> {
    slow_tests(workspace, "faults")
}

/// Returns the command for `tests/faults`, and installs `MinIO` and the packages of Python's web examples.
pub(crate) fn slow_tests(workspace: &Workspace, profile: &str) -> Result<Command> {
    let mut nextest = tests(workspace, profile)?;
    nextest.args(["--test", "faults"]);
    // Without venv, the step `scripts` is skipped too, which fails CI.
    if needs::is_there(needs::VENV) {
        let programs =
            tools::ensure_python(workspace, &format!("{WEB_PACKAGES} {}", scripts::MYPY))?;
        nextest.env("CONCLAVE_TEST_WEB_PYTHON", programs.join("python"));
        // Outside `faults/long`, the ignored tests are those that need this Python.
        nextest.arg("--run-ignored=all");
    } else {
        suites::repeat_at_end("skipped: the tests of Python's examples: venv is not installed");
    }
    let minio = tools::ensure_minio(workspace);
    name_program(&mut nextest, "CONCLAVE_TEST_MINIO", minio);
    Ok(nextest)
}

/// Tells the tests where a program is. Without it, its tests report a skip, which fails CI.
pub(crate) fn name_program(tests: &mut Command, variable: &str, installed: Result<PathBuf>) {
    match installed {
        Ok(program) => {
            tests.env(variable, program);
        }
        Err(error) => println!("==> some tests will be skipped: {error:#}"),
    }
}

pub(crate) fn tests(workspace: &Workspace, profile: &str) -> Result<Command> {
    let mut nextest = suites::nextest(workspace, profile)?;
    nextest
        .args(["--locked", "--workspace"])
        .env("CONCLAVE_BIN", workspace.test_server());
    Ok(nextest)
}

/// Makes an optimised `cargo test` command select the simulation. It reuses the dependencies of the other tests,
/// except for tokio and the crates that use it. The tested server thus has the tokio that is shipped.
pub fn select_simulation(workspace: &Workspace, cargo: &mut Command) {
    let wrapper = workspace.root().join("tests/tools/xtask/seeded-tokio.sh");
    cargo
        .args(["--locked", "--workspace"])
        .args(["--features", "conclave-simulation/virtual-clock"])
        .args(["--test", "simulation"])
        // Cargo does not see the wrapper's flag. A profile setting keeps this build of tokio apart
        // from one that was made without the wrapper.
        .args(["--config", "profile.dev.package.tokio.codegen-units=8"])
        .env("RUSTC_WRAPPER", wrapper);
}

fn simulation(workspace: &Workspace) -> Result<Tally> {
    Ok(lint_simulation(
        workspace,
        suites::run(workspace, simulation_run(workspace)?)?,
    ))
}

pub(crate) fn simulation_run(workspace: &Workspace) -> Result<Command> {
    let mut nextest = suites::nextest(workspace, "long")?;
    select_simulation(workspace, &mut nextest);
    // A single seed prints its trace.
    nextest.arg("--success-output=immediate");
    Ok(nextest)
}

/// Adds one failure to `tally` if the simulation has warnings.
fn lint_simulation(workspace: &Workspace, mut tally: Tally) -> Tally {
    let mut cargo = linting_cargo(workspace, &["test", "--no-run"]);
    select_simulation(workspace, &mut cargo);
    if let Err(error) = compile(cargo) {
        println!("    {error:#}");
        tally.add(Tally::FAIL);
    }
    tally
}

pub(crate) fn doc(workspace: &Workspace) -> Result<Tally> {
    let mut cargo = workspace.cargo(&["doc", "--locked", "--no-deps", "--document-private-items"]);
    cargo
        .args(["--workspace", "--exclude", PACKAGE])
        .env("RUSTDOCFLAGS", "-Dwarnings");
    pass(cargo)
}

/// Checks that `Cargo.lock` is complete, and that `cargo test` can reuse all that `cargo run` has
/// compiled. A feature that only a dev-dependency enables would cause a second build.
fn lock(workspace: &Workspace) -> Result<Tally> {
    pass(workspace.cargo(&["tree", "--locked", "--workspace", "--depth", "0"]))?;
    let builds = |selection: &[&str]| -> Result<BTreeSet<String>> {
        let mut tree = workspace.cargo(&["tree", "--locked", "--prefix=none", "--format={p} {f}"]);
        tree.args(selection);
        let tree = output_of(tree).context("cargo tree failed")?;
        Ok(tree
            .lines()
            .map(|line| line.replace("(*)", "").trim().to_owned())
            .collect())
    };
    let with_tests = builds(&["--edges=normal,build,dev"])?;
    let twice = &builds(&["--edges=no-dev"])? - &with_tests;
    ensure!(
        twice.is_empty(),
        "`cargo test` compiles these again, with more features: {twice:?}"
    );
    let twice = &with_tests - &builds(&["--edges=normal,build,dev", "--workspace"])?;
    ensure!(
        twice.is_empty(),
        "`--workspace` compiles these again, with more features: {twice:?}"
    );
    Ok(Tally::PASS)
}

pub(crate) fn pass(command: Command) -> Result<Tally> {
    run_it(command)?;
    Ok(Tally::PASS)
}
