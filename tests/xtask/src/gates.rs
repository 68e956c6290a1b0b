//! The steps of `cargo xtask test`, which CI also runs.
//!
//! Steps overlap. The simulation compiles while the dashboard links on one core. While the cluster
//! tests wait, later steps compile and the simulation runs, at the lowest priority. Browser tests
//! are CPU-heavy, so they run last. A failed step does not stop the next, so one run reports every
//! failure.

use std::{
    fs,
    process::{Command, Output},
    thread,
    time::Instant,
};

use anyhow::{Context, Result, bail};

use crate::{
    ahead::BackgroundJobs,
    browser, dashboard, debian,
    lints::{compile, linting_cargo},
    package,
    process::{run as run_it, run_reading},
    program::{PACKAGE, PROFILE},
    report::{StepReport, Tally},
    tools::{self, WASM},
    workspace::Workspace,
};

/// A step: its name for `--only`, its title, and the function that runs it.
type GateStep = (&'static str, &'static str, fn(&Workspace) -> Result<Tally>);

/// The steps. The dashboard comes before everything that compiles the server, which embeds it.
const STEPS: [GateStep; 13] = [
    ("fmt", "formatting", fmt),
    ("lock", "Cargo.lock is complete", lock),
    ("deny", "licences and sources of dependencies", deny),
    (DASHBOARD, "dashboard: build and size", build_dashboard),
    ("build", "build and lints of server and tests", build),
    (CLUSTERS, "cluster tests and style rules", test),
    ("packaging", "packaging and manual pages", packaging),
    ("unit", "unit tests and lints", unit),
    (SIMULATED, "deterministic simulation", simulation),
    ("clippy-ui", "lints of the dashboard", clippy_ui),
    ("doc", "documentation", doc),
    ("doc-ui", "documentation of the dashboard", doc_ui),
    ("browser", "browser tests", browser::test),
];

/// The two steps during which later steps compile in the background.
const DASHBOARD: &str = "dashboard";
const CLUSTERS: &str = "test";
/// The step whose tests run in the background. Their clock is virtual, so load does not affect them.
const SIMULATED: &str = "simulation";

/// Runs the steps named in `only`, or all, and prints what they found.
///
/// # Errors
///
/// When `only` names an unknown step or `Cargo.lock` is unreadable. Failed steps go in the report
/// instead.
pub(crate) fn run(workspace: &Workspace, only: &[String]) -> Result<StepReport> {
    let has = |wanted: &String| STEPS.iter().any(|(name, ..)| name == wanted);
    if let Some(unknown) = only.iter().find(|name| !has(name)) {
        let names: Vec<_> = STEPS.iter().map(|(name, ..)| *name).collect();
        bail!("unknown step `{unknown}`; choose from {}", names.join(", "));
    }
    let whole = Instant::now();
    let mut report = StepReport::default();
    let mut ahead = None;
    for (name, title, check) in STEPS {
        if !only.is_empty() && only.iter().all(|wanted| wanted != name) {
            continue;
        }
        println!("\n==> {name}: {title}");
        let begin = Instant::now();
        let found = match name {
            DASHBOARD if only.is_empty() => {
                let simulation =
                    BackgroundJobs::start(vec![only_compiled(simulated_clusters(workspace))]);
                let built = check(workspace);
                simulation.wait();
                built
            }
            CLUSTERS if only.is_empty() => test_beside(workspace, || {
                let mut jobs = later_builds(workspace);
                jobs.push(simulation_run(workspace));
                ahead = Some(BackgroundJobs::start(jobs));
            }),
            SIMULATED => match ahead.take().and_then(BackgroundJobs::wait) {
                Some(output) => {
                    lint_and_count(simulated_clusters(workspace), || count_finished(&output))
                }
                None => check(workspace),
            },
            _ => check(workspace),
        };
        let tally = found.unwrap_or_else(|error| {
            println!("    {error:#}");
            Tally::FAIL
        });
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
    dashboard::build(workspace)?;
    dashboard::check_size(workspace)?;
    dashboard::check_kept(workspace)?;
    Ok(Tally::PASS)
}

/// Builds that later steps need, in the order of these steps.
fn later_builds(workspace: &Workspace) -> Vec<Command> {
    vec![
        only_compiled(unit_tests(workspace)),
        lints_ui(workspace),
        docs(workspace),
        docs_ui(workspace),
    ]
}

/// Returns a command that compiles tests and runs none.
fn only_compiled(mut tests: Command) -> Command {
    tests.arg("--no-run");
    tests
}

fn packaging(workspace: &Workspace) -> Result<Tally> {
    package::packaging(workspace)?;
    Ok(Tally::PASS)
}

fn clippy_ui(workspace: &Workspace) -> Result<Tally> {
    pass(lints_ui(workspace))
}

/// A native build contains only the dashboard's logic. Linting its pages needs the wasm target and
/// the `split` feature.
fn lints_ui(workspace: &Workspace) -> Command {
    let mut cargo = workspace.cargo(&["clippy", "--locked", "--features", "split"]);
    cargo.args(PAGES).args(["--", "-Dwarnings"]);
    cargo
}

/// Cargo arguments for the dashboard's wasm build. Using the same profile
/// reuses the compiled macros.
const PAGES: [&str; 6] = ["--package", PACKAGE, "--profile", PROFILE, "--target", WASM];

fn build(workspace: &Workspace) -> Result<Tally> {
    let mut cargo = linting_cargo(workspace, &["build", "--locked", "--workspace"]);
    cargo.arg("--bins").args(WITH_NODES);
    compile(cargo)?;
    Ok(Tally::PASS)
}

/// Cargo arguments that select the cluster tests.
const WITH_NODES: [&str; 2] = ["--test", "*"];

/// Test threads beyond one per core: tests mostly wait for elections and deadlines.
const MORE_TESTS: usize = 4;

/// Maximum number of failed tests to retry. More failures indicate a real problem.
const AGAIN: usize = 8;

fn test(workspace: &Workspace) -> Result<Tally> {
    test_beside(workspace, || ())
}

/// Runs the cluster tests, then retries failed ones alone, because a loaded machine can miss
/// deadlines. A test that passes on retry is reported as flaky.
///
/// `begun` is called once cargo has finished compiling and released its build lock.
fn test_beside(workspace: &Workspace, begun: impl FnOnce()) -> Result<Tally> {
    let mut cargo = tests(workspace);
    cargo.args(WITH_NODES);
    debian::try_libfaketime(workspace);
    debian::try_programs(workspace);
    let (first, failed) = count_and_name(cargo, begun);
    if failed.is_empty() || failed.len() > AGAIN {
        return Ok(first);
    }
    let names = failed.join(" ");
    println!("    retrying one at a time: {names}");
    let mut cargo = tests(workspace);
    cargo.args(WITH_NODES);
    cargo
        .args(["--", "--exact", "--test-threads=1"])
        .args(&failed);
    let again = count_tests(cargo);
    if again.failed > 0 || again.passed == 0 {
        return Ok(first);
    }
    println!("    UNSTEADY: failed but passed on retry: {names}");
    Ok(Tally {
        passed: first.passed + first.failed,
        failed: 0,
        skipped: first.skipped,
    })
}

/// Runs the unit tests, which start no nodes. There are no runnable doctests.
fn unit(workspace: &Workspace) -> Result<Tally> {
    lint_and_count(unit_tests(workspace), || count_tests(unit_tests(workspace)))
}

fn unit_tests(workspace: &Workspace) -> Command {
    let mut cargo = tests(workspace);
    cargo.args(["--lib", "--bins"]);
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
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let arguments = ["test", "--locked", "--workspace", "--no-fail-fast"];
    let mut cargo = linting_cargo(workspace, &arguments);
    cargo.env("CONCLAVE_BIN", workspace.dev_server());
    cargo.env("RUST_TEST_THREADS", (cores + MORE_TESTS).to_string());
    cargo
}

/// Cargo arguments for the simulation. Its feature needs a separate server build, but dependencies
/// are shared with the workspace. The server is optimised because that makes the runs much faster.
pub(crate) const SIMULATION: [&str; 8] = [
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
        count_tests(simulation_run(workspace))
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

/// Runs tests and parses the result counts from their output.
fn count_tests(cargo: Command) -> Tally {
    count_and_name(cargo, || ()).0
}

/// Prints the output of tests that ran in the background, and returns their counts.
fn count_finished(output: &Output) -> Tally {
    let text = String::from_utf8_lossy(&output.stdout);
    print!("{}{text}", String::from_utf8_lossy(&output.stderr));
    let mut tally = Tally::default();
    text.lines().for_each(|line| tally.read_cargo(line));
    with_exit_status(tally, output.status.success())
}

/// A compile error or a run without tests reports no failed test, but must count as a failure.
const fn with_exit_status(mut tally: Tally, is_success: bool) -> Tally {
    if tally.failed == 0 && (!is_success || tally.passed == 0) {
        tally.failed = 1;
    }
    tally
}

/// Runs tests and returns their counts and the failed tests' names. Calls `begun` before the first
/// test.
fn count_and_name(cargo: Command, begun: impl FnOnce()) -> (Tally, Vec<String>) {
    let mut begun = Some(begun);
    let mut names = Vec::new();
    let mut tally = Tally::default();
    let mut skipped = Tally::default();
    let ended = run_reading(cargo, |line| {
        if line.starts_with("running ")
            && let Some(begun) = begun.take()
        {
            begun();
        }
        tally.read_cargo(line);
        skipped.read_skipped(line);
        let ended = line.strip_prefix("test ");
        let failed = ended.and_then(|line| line.trim_end().strip_suffix(" ... FAILED"));
        names.extend(failed.map(str::to_owned));
    });
    let tally = tally.without_skipped(skipped);
    (with_exit_status(tally, ended.is_ok()), names)
}

fn doc(workspace: &Workspace) -> Result<Tally> {
    pass(docs(workspace))
}

fn docs(workspace: &Workspace) -> Command {
    doc_of(workspace, &["--workspace", "--exclude", PACKAGE])
}

fn doc_ui(workspace: &Workspace) -> Result<Tally> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn background_tests_pass_only_with_a_summary_and_exit_code_zero() {
        for (script, passed, failed) in [
            (
                "echo 'test result: ok. 3 passed; 0 failed; 0 ignored'",
                3,
                0,
            ),
            (
                "echo 'test result: ok. 3 passed; 0 failed; 0 ignored'; exit 1",
                3,
                1,
            ),
            (
                "echo 'test result: FAILED. 1 passed; 2 failed; 0 ignored'; exit 1",
                1,
                2,
            ),
            ("true", 0, 1),
        ] {
            let mut tests = Command::new("sh");
            tests.args(["-c", script]);
            let jobs = BackgroundJobs::start(vec![Command::new("false"), tests]);
            let tally = count_finished(&jobs.wait().unwrap());
            assert_eq!((tally.passed, tally.failed), (passed, failed), "{script}");
        }
    }
}
