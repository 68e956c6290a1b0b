//! The steps of `cargo xtask test`, which CI also runs.
//!
//! Steps overlap, so that both cores stay busy. The test programs compile while the dashboard links
//! on one core. While tests wait for their nodes, the simulation runs and later steps compile, at
//! the lowest priority. Browser tests are CPU-heavy, so they run last. A failed step does not stop
//! the next, so one run reports every failure. No test is retried.

use std::{fs, process::Command, time::Instant};

use anyhow::{Context, Result, bail};

use crate::{
    ahead::BackgroundJobs,
    browser, clients,
    dashboard::{self, PACKAGE, PROFILE},
    lints::{compile, linting_cargo},
    needs, package,
    process::run as run_it,
    report::{StepReport, Tally},
    scripts, suites,
    tools::{self, WASM},
    workspace::Workspace,
};

/// A step: its name for `--only`, its title, and the function that runs it.
type GateStep = (&'static str, &'static str, fn(&Workspace) -> Result<Tally>);

/// The steps. The dashboard comes before everything that compiles the server, which embeds it.
const STEPS: [GateStep; 15] = [
    ("fmt", "formatting", fmt),
    ("lock", "Cargo.lock is complete", lock),
    ("deny", "licences and sources of dependencies", deny),
    ("scripts", "lints of scripts", scripts::lint),
    (DASHBOARD, "dashboard: build and size", build_dashboard),
    ("build", "build and lints of server and tests", build),
    (QUICK, "cargo test", quick_tests),
    (FAULTS, "slow tests, and tests with faults", faults),
    (clients::STEP, "etcdctl against nodes", clients::test),
    ("browser", "browser tests", browser::test),
    (SIMULATED, "deterministic simulation", simulation),
    (
        "packaging",
        "packaging and manual pages",
        package::packaging,
    ),
    ("clippy-ui", "lints of the dashboard", clippy_ui),
    ("doc", "documentation", doc),
    ("doc-ui", "documentation of the dashboard", doc_ui),
];

/// The steps during which work for later steps runs in the background.
const DASHBOARD: &str = "dashboard";
const QUICK: &str = "test";
const FAULTS: &str = "faults";
/// The step whose tests run in the background. Their clock is virtual, so load does not affect them.
/// This step and the later ones need cargo's lock, which the background builds hold, so they come last.
const SIMULATED: &str = "simulation";

/// Runs the steps named in `only`, or all, and prints what they found.
///
/// # Errors
///
/// When `only` names an unknown step. Failed steps go in the report instead.
pub(crate) fn run(workspace: &Workspace, only: &[String]) -> Result<StepReport> {
    let has = |wanted: &String| STEPS.iter().any(|(name, ..)| name == wanted);
    if let Some(unknown) = only.iter().find(|name| !has(name)) {
        let names: Vec<_> = STEPS.iter().map(|(name, ..)| *name).collect();
        bail!("unknown step `{unknown}`; choose from {}", names.join(", "));
    }
    let is_wanted = |step: &str| only.is_empty() || only.iter().any(|wanted| wanted == step);
    let whole = Instant::now();
    needs::install(workspace, is_wanted);
    let mut report = StepReport::default();
    let (mut ahead, mut builds) = (None, None::<BackgroundJobs>);
    for (name, title, check) in STEPS.into_iter().filter(|(name, ..)| is_wanted(name)) {
        println!("\n==> {name}: {title}");
        let begin = Instant::now();
        if let Some(builds) = builds.take_if(|_| name == SIMULATED) {
            builds.wait();
        }
        let found = match name {
            DASHBOARD if only.is_empty() => {
                // These programs do not depend on the server, which must wait for the dashboard.
                let mut tests = simulated_clusters(workspace);
                tests.args(WITH_NODES);
                let tests = BackgroundJobs::start(vec![only_compiled(tests)]);
                let built = check(workspace);
                tests.wait();
                built
            }
            QUICK if only.is_empty() => Ok(suites::run_and(tests(workspace), || {
                ahead = Some(BackgroundJobs::start(vec![simulation_run(workspace)]));
            })),
            FAULTS if only.is_empty() => Ok(suites::run_and(fault_tests(workspace), || {
                builds = Some(BackgroundJobs::start(later_builds(workspace)));
            })),
            SIMULATED => match ahead.take().and_then(BackgroundJobs::wait) {
                Some(output) => lint_and_count(simulated_clusters(workspace), || {
                    suites::count_finished(&output)
                }),
                None => check(workspace),
            },
            _ => check(workspace),
        };
        let tally = found.unwrap_or_else(|error| {
            println!("    {error:#}");
            Tally::FAIL
        });
        let tally = suites::fail_on_skips(tally, suites::is_ci());
        report.note(name, tally, begin.elapsed());
        println!("    {name} took {:.1} s", begin.elapsed().as_secs_f64());
    }
    report.set_whole(whole.elapsed());
    println!("\n{report}");
    Ok(report)
}

fn fmt(workspace: &Workspace) -> Result<Tally> {
    pass(workspace.cargo(&["fmt", "--all", "--check"]))
}

fn deny(workspace: &Workspace) -> Result<Tally> {
    tools::cargo_deny(workspace, &["licenses", "bans", "sources"])?;
    Ok(Tally::PASS)
}

fn build_dashboard(workspace: &Workspace) -> Result<Tally> {
    if dashboard::is_kept_current(workspace) {
        println!("    the committed build is of the present sources, and is tested");
        return Ok(Tally::PASS);
    }
    dashboard::build(workspace)?;
    dashboard::check_size(workspace)?;
    dashboard::check_kept(workspace)?;
    Ok(Tally::PASS)
}

/// Builds that later steps need, in the order of these steps.
fn later_builds(workspace: &Workspace) -> Vec<Command> {
    vec![lints_ui(workspace), docs(workspace), docs_ui(workspace)]
}

/// Returns a command that compiles tests and runs none.
fn only_compiled(mut tests: Command) -> Command {
    tests.arg("--no-run");
    tests
}

fn clippy_ui(workspace: &Workspace) -> Result<Tally> {
    tools::rust_target(workspace, WASM)?;
    pass(lints_ui(workspace))
}

/// A native build contains only the dashboard's logic. Linting its pages needs the wasm target.
fn lints_ui(workspace: &Workspace) -> Command {
    let mut cargo = workspace.cargo(&["clippy", "--locked"]);
    cargo.args(PAGES).args(["--", "-Dwarnings"]);
    cargo
}

/// Cargo arguments for the dashboard's wasm build. Using the same profile
/// reuses the compiled macros.
const PAGES: [&str; 6] = ["--package", PACKAGE, "--profile", PROFILE, "--target", WASM];

/// Cargo arguments that select the test programs that start nodes. `--tests` leaves out `it`.
const WITH_NODES: [&str; 2] = ["--test", "*"];

fn build(workspace: &Workspace) -> Result<Tally> {
    for targets in [["--bins", "--tests"], WITH_NODES] {
        let mut cargo = linting_cargo(workspace, &["build", "--locked", "--workspace"]);
        cargo.args(targets);
        compile(cargo)?;
    }
    Ok(Tally::PASS)
}

/// Runs the README's test command. `--workspace` adds the unit tests of the dashboard.
fn quick_tests(workspace: &Workspace) -> Result<Tally> {
    Ok(suites::run(tests(workspace)))
}

fn faults(workspace: &Workspace) -> Result<Tally> {
    Ok(suites::run(fault_tests(workspace)))
}

fn fault_tests(workspace: &Workspace) -> Command {
    let mut cargo = tests(workspace);
    // The harness limits the running nodes. About half of these threads only wait: their tests
    // need the machine alone, and run last.
    cargo.args(["--test", "it", "--", "--test-threads=20"]);
    cargo
}

/// Lints `tests`, then gets their results from `count`. A lint counts as one failure.
fn lint_and_count(tests: Command, count: impl FnOnce() -> Tally) -> Result<Tally> {
    let lints = compile(only_compiled(tests));
    let mut tally = count();
    if let Err(error) = lints {
        println!("    {error:#}");
        tally.add(Tally::FAIL);
    }
    Ok(tally)
}

fn tests(workspace: &Workspace) -> Command {
    let arguments = ["test", "--locked", "--workspace", "--no-fail-fast"];
    let mut cargo = linting_cargo(workspace, &arguments);
    cargo.env("CONCLAVE_BIN", workspace.dev_server());
    cargo
}

/// Cargo arguments for the simulation. Its feature needs a separate server build, but dependencies
/// are shared with the workspace. The server is optimised because that makes the runs much faster.
pub const SIMULATION: [&str; 8] = [
    "--config",
    "profile.dev.package.conclave-server.opt-level=1",
    "--locked",
    "--workspace",
    "--features",
    "conclave-server/simulation",
    "--example",
    "simulation",
];

fn simulation(workspace: &Workspace) -> Result<Tally> {
    lint_and_count(simulated_clusters(workspace), || {
        suites::run(simulation_run(workspace))
    })
}

fn simulation_run(workspace: &Workspace) -> Command {
    let mut run = simulated_clusters(workspace);
    run.args(["--", "--nocapture"]);
    run
}

fn simulated_clusters(workspace: &Workspace) -> Command {
    let mut cargo = linting_cargo(workspace, &["test"]);
    // The simulation needs no dashboard and compiles before the dashboard is rebuilt.
    cargo.args(SIMULATION).env_remove(dashboard::EMBEDDED);
    cargo
}

fn doc(workspace: &Workspace) -> Result<Tally> {
    pass(docs(workspace))
}

fn docs(workspace: &Workspace) -> Command {
    doc_of(workspace, &["--workspace", "--exclude", PACKAGE])
}

fn doc_ui(workspace: &Workspace) -> Result<Tally> {
    tools::rust_target(workspace, WASM)?;
    pass(docs_ui(workspace))
}

fn docs_ui(workspace: &Workspace) -> Command {
    let mut cargo = doc_of(workspace, &["--lib"]);
    cargo.args(PAGES);
    cargo
}

fn doc_of(workspace: &Workspace, packages: &[&str]) -> Command {
    let mut cargo = workspace.cargo(&["doc", "--locked", "--no-deps", "--document-private-items"]);
    cargo.args(packages).env("RUSTDOCFLAGS", "-Dwarnings");
    cargo
}

/// Checks `Cargo.lock`. The other steps use `--locked`; this step names the file when a package is
/// missing.
fn lock(workspace: &Workspace) -> Result<Tally> {
    let path = workspace.root().join("Cargo.lock");
    let before = fs::read(&path).context("Cargo.lock")?;
    pass(workspace.cargo(&["tree", "--locked", "--workspace", "--depth", "0"]))?;
    if fs::read(&path).context("Cargo.lock")? != before {
        bail!("Cargo.lock changed: commit it");
    }
    Ok(Tally::PASS)
}

fn pass(command: Command) -> Result<Tally> {
    run_it(command)?;
    Ok(Tally::PASS)
}
