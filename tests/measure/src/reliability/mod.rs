//! Measures the reliability guarantees and writes the report.
//!
//! Each test runs alone at full length and prints its figures on `measured: ` lines. A row is "met"
//! when its tests pass and the figures reach the thresholds. It is "not met" when only a threshold
//! is missed, and "failed" when a test fails. The report keeps earlier results with their date and
//! build, and lists what was not run.

mod checks;
mod figures;
mod record;
mod render;
mod table;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};
use xtask::{
    gates::select_simulation,
    needs,
    process::{ExitKind, run, run_within},
    suites,
    workspace::Workspace,
};

use crate::machine;

use checks::{CHAOS, CHECKS, Check, Program};
use record::{CheckResult, Measurements, Provenance};
use render::ReliabilityReport;
use table::{ROWS, is_figure};

/// Default duration of the chaos campaign, in minutes. On two cores, 60 minutes produce fewer watch
/// events than the target in row 10 of the report.
const CAMPAIGN: u64 = 75;
/// Maximum length of a failure message in the report.
const REASON: usize = 400;
/// The test that runs the simulation with many random seeds.
const SEEDS: &str = "every_promise_holds_for_every_seed";
/// The argument that runs no checks and only regenerates the report from its stored results.
const NONE: &str = "none";

/// The usual report, and the results from which it is made.
const REPORT: &str = "docs/reliability.md";
const RESULTS: &str = "tests/measure/results/reliability.json";

#[derive(Debug, clap::Args)]
pub(crate) struct RunOptions {
    /// Row numbers and check names; `none` only writes the report [default: all, which takes hours].
    rows: Vec<String>,
    /// Write this report instead of the manual's, and keep the results beside it as JSON.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    /// Duration of the chaos test.
    #[arg(long, default_value_t = CAMPAIGN, value_parser = clap::value_parser!(u64).range(1..))]
    minutes: u64,
    /// Include this report of `cargo xtask mutants`.
    #[arg(long, value_name = "FILE")]
    mutants: Option<PathBuf>,
    /// Test the release build of the server.
    #[arg(long)]
    release: bool,
}

/// Measures the rows and updates the report after each check, keeping earlier
/// results. Returns true if every check passes and every requested row is met.
///
/// # Errors
///
/// A row or check is unknown, a build fails, or a file cannot be read or written.
pub(crate) fn measure(workspace: &Workspace, wanted: &RunOptions) -> Result<bool> {
    let checks = chosen(&wanted.rows)?;
    let (file, results) = match &wanted.report {
        Some(file) => (file.clone(), file.with_extension("json")),
        None => (
            workspace.root().join(REPORT),
            workspace.root().join(RESULTS),
        ),
    };
    let save = |record: &Measurements| -> Result<()> {
        record.write(&results)?;
        fs::write(&file, ReliabilityReport::of(record).text()).context("writing the report")
    };
    let mut record = Measurements::read(&results)?;
    let is_known = |name: &str| CHECKS.iter().any(|check| check.name == name);
    record.checks.retain(|name, _| {
        let is_known = is_known(name);
        if !is_known {
            println!("dropping the results of `{name}`: that check no longer exists");
        }
        is_known
    });
    if let Some(mutants) = &wanted.mutants {
        record.mutants = table_of_mutants(mutants)?;
    }
    save(&record)?;
    let mut all_pass = true;
    if !checks.is_empty() {
        let laboratory = Laboratory::build(workspace, wanted.minutes, wanted.release)?;
        for check in checks {
            println!("\n==> {}", check.name);
            let measured = laboratory.run(check)?;
            println!("    {}: {} s", measured.verdict.shown(), measured.seconds);
            all_pass &= measured.verdict == CheckVerdict::Met;
            // Another run of this command may have written meanwhile.
            record = Measurements::read(&results)?;
            record.checks.insert(check.name.to_owned(), measured);
            // Save now, in case the next check is interrupted.
            save(&record)?;
        }
    }
    let report = ReliabilityReport::of(&record);
    println!("\n{}", report.summary());
    println!("report written to {}", file.display());
    let mut rows = ROWS.iter().filter(|row| is_asked(&wanted.rows, row.id));
    Ok(all_pass && rows.all(|row| report.verdict(row) == CheckVerdict::Met))
}

/// Returns the checks selected by row number or name, in run order.
///
/// # Errors
///
/// An argument matches neither a row nor a check.
fn chosen(words: &[String]) -> Result<Vec<&'static Check>> {
    let is_row = |word: &str| ROWS.iter().any(|row| row.id == word);
    let is_check = |word: &str| CHECKS.iter().any(|check| check.name == word);
    let unknown = |word: &&String| !is_row(word) && !is_check(word) && *word != NONE;
    if let Some(unknown) = words.iter().find(unknown) {
        let rows: Vec<_> = ROWS.iter().map(|row| row.id).collect();
        let checks: Vec<_> = CHECKS.iter().map(|check| check.name).collect();
        bail!(
            "unknown row or check `{unknown}`; rows: {}; checks: {}",
            rows.join(", "),
            checks.join(", ")
        );
    }
    let is_wanted = |check: &&Check| {
        let mut rows = ROWS.iter().filter(|row| is_asked(words, row.id));
        is_asked(words, check.name) || rows.any(|row| row.needs(check.name))
    };
    Ok(CHECKS.iter().filter(is_wanted).collect())
}

fn is_asked(words: &[String], word: &str) -> bool {
    words.is_empty() || words.iter().any(|asked| asked == word)
}

/// Reads a report of `cargo xtask mutants` and returns its lines without the heading.
fn table_of_mutants(file: &Path) -> Result<Vec<String>> {
    let text = fs::read_to_string(file).with_context(|| file.display().to_string())?;
    let table = text.trim_start_matches("# Mutants").trim();
    Ok(table.lines().map(str::to_owned).collect())
}

/// The outcome of a check or a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum CheckVerdict {
    Met,
    /// The tests passed, but the figures miss the target.
    NotMet,
    /// This machine cannot run some or all of the tests.
    Skipped,
    /// Some checks of the row have never run.
    Partly,
    /// No check of the row has run.
    Missing,
    Late,
    Failed,
}

impl CheckVerdict {
    const fn shown(self) -> &'static str {
        match self {
            Self::Met => "met",
            Self::NotMet => "not met",
            Self::Skipped => "skipped",
            Self::Partly => "measured in part",
            Self::Missing => "not measured yet",
            Self::Late => "not in time",
            Self::Failed => "FAILED",
        }
    }
}

/// The server binary, log directory and settings that all checks share.
struct Laboratory<'a> {
    workspace: &'a Workspace,
    /// The server binary under test.
    server: PathBuf,
    logs: PathBuf,
    /// Duration of the chaos campaign, in minutes.
    campaign: u64,
}

impl<'a> Laboratory<'a> {
    /// Builds the tests and the server that they run.
    fn build(workspace: &'a Workspace, campaign: u64, release: bool) -> Result<Self> {
        let mut build = workspace.cargo(&["build", "--locked", "--bin", "conclave"]);
        let server = if release {
            build.arg("--release");
            workspace.release_server()
        } else {
            workspace.dev_server()
        };
        run(build)?;
        let tests = ["test", "--locked", "--test", "it", "--no-run"];
        run(workspace.cargo(&tests))?;
        needs::install(workspace, |step| step == "faults");
        let logs = workspace.target().join("reliability");
        fs::create_dir_all(&logs).context("creating a folder for the logs")?;
        Ok(Self {
            workspace,
            server,
            logs,
            campaign,
        })
    }

    /// Runs a check to its end.
    fn run(&self, check: &Check) -> Result<CheckResult> {
        let (mut command, server) = self.program(check)?;
        let mut limit = check.minutes;
        for (name, value) in settings(check, self.campaign) {
            command.env(name, value);
            if name == CHAOS {
                // The check's own limit covers only the overhead, so add the campaign's duration.
                limit += self.campaign;
            }
        }
        let origin = Provenance {
            command: shown(check, self.campaign),
            date: machine::date(self.workspace),
            commit: machine::commit(self.workspace),
            server: machine::build(self.workspace, &server),
            machine: machine::hardware(self.workspace),
        };
        let log = self
            .logs
            .join(format!("{}.log", check.name.replace(' ', "-")));
        let began = Instant::now();
        let ended = run_within(command, &log, Duration::from_secs(60 * limit))?;
        let seconds = began.elapsed().as_secs();
        let said = fs::read(&log).context("a check's log")?;
        let said = String::from_utf8_lossy(&said);
        let is_test = matches!(check.program, Program::Test(_) | Program::Simulation);
        if is_test && !said.contains("running 1 test") {
            bail!("{} has run no test: {}", check.name, log.display());
        }
        let mut measured = judge(check, ended, &said);
        if measured.verdict == CheckVerdict::Met {
            measured.lines.retain(|line| is_figure(check.name, line));
        }
        Ok(CheckResult {
            seconds,
            origin,
            ..measured
        })
    }

    /// Returns a check's command and the server binary that it measures. Builds the bench if
    /// needed.
    fn program(&self, check: &Check) -> Result<(Command, PathBuf)> {
        match check.program {
            Program::Test(name) => {
                let start = ["test", "--locked", "--test", "it"];
                let mut cargo = self.workspace.cargo(&start);
                cargo.args(["--", "--exact", name, "--nocapture"]);
                cargo.env("CONCLAVE_BIN", &self.server);
                suites::draw_seeds(&mut cargo);
                Ok((cargo, self.server.clone()))
            }
            Program::Simulation => {
                let mut cargo = self.workspace.cargo(&["test"]);
                select_simulation(self.workspace, &mut cargo);
                cargo.args(["--", "--nocapture", SEEDS]);
                suites::draw_seeds(&mut cargo);
                Ok((cargo, self.workspace.dev_server()))
            }
            Program::Bench(arguments) => {
                let bins = ["--bin", "conclave", "--bin", "conclave-bench"];
                let mut build = self.workspace.cargo(&["build", "--release", "--locked"]);
                build.args(bins);
                run(build)?;
                let server = self.workspace.release_server();
                let mut bench = self
                    .workspace
                    .command(server.with_file_name("conclave-bench"));
                bench.args(arguments);
                Ok((bench, server))
            }
        }
    }
}

/// Returns the environment variables that run a check at full length.
fn settings(check: &Check, campaign: u64) -> impl Iterator<Item = (&'static str, String)> {
    check.settings.iter().map(move |(name, value)| {
        let is_campaign = *name == CHAOS;
        let seconds = is_campaign.then(|| (60 * campaign).to_string());
        (*name, seconds.unwrap_or_else(|| (*value).to_owned()))
    })
}

/// Returns a check's command line for display.
fn shown(check: &Check, campaign: u64) -> String {
    let mut words: Vec<_> = settings(check, campaign)
        .map(|(name, value)| format!("{name}={value}"))
        .collect();
    match check.program {
        Program::Test(name) => words.push(name.to_owned()),
        Program::Simulation => words.push("cargo xtask test --only simulation".to_owned()),
        Program::Bench(arguments) => words.push(format!("conclave-bench {}", arguments.join(" "))),
    }
    format!("`{}`", words.join(" "))
}

/// Parses a check's log into a result, leaving duration and provenance unset.
fn judge(check: &Check, ended: ExitKind, said: &str) -> CheckResult {
    let after = |start: &str| -> Vec<String> {
        let lines = said.lines().filter_map(|line| line.strip_prefix(start));
        lines.map(str::to_owned).collect()
    };
    let skipped = after("skipped: ");
    let (verdict, lines) = match ended {
        ExitKind::Late => (CheckVerdict::Late, vec!["it was ended".to_owned()]),
        ExitKind::Badly => (CheckVerdict::Failed, vec![reason(said)]),
        ExitKind::Well if !skipped.is_empty() => (CheckVerdict::Skipped, skipped),
        ExitKind::Well => match check.program {
            Program::Test(_) | Program::Simulation => (CheckVerdict::Met, after("measured: ")),
            Program::Bench(_) => (CheckVerdict::Met, said.lines().map(str::to_owned).collect()),
        },
    };
    let mut seeds = after("CONCLAVE_TEST_SEED=");
    seeds.dedup();
    CheckResult {
        verdict,
        seconds: 0,
        lines,
        seeds,
        origin: Provenance::default(),
        explanation: None,
    }
}

/// Returns the start of a failed test's error message.
fn reason(said: &str) -> String {
    let mut lines = said.lines();
    let panicked = lines.any(|line| line.contains("panicked at"));
    let rest = lines.take(3).collect::<Vec<_>>().join(" ");
    match panicked {
        true => rest.chars().take(REASON).collect(),
        false => "it has ended without saying why".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_names_checks_that_there_are_and_every_check_is_named() {
        let mut named = Vec::new();
        for (name, _) in ROWS.iter().flat_map(|row| row.figures) {
            assert!(CHECKS.iter().any(|check| check.name == *name), "{name}");
            named.push(*name);
        }
        for check in &CHECKS {
            assert!(named.contains(&check.name), "{}", check.name);
        }
    }

    #[test]
    fn checks_are_asked_for_by_their_rows_or_by_name() {
        let names = |words: &[&str]| {
            let words: Vec<_> = words.iter().map(|&word| word.to_owned()).collect();
            let checks = chosen(&words).map_err(|error| error.to_string());
            checks.map(|checks| checks.iter().map(|check| check.name).collect::<Vec<_>>())
        };
        assert_eq!(names(&[]).map(|all| all.len()), Ok(CHECKS.len()));
        assert_eq!(names(&[NONE]), Ok(vec![]));
        assert_eq!(names(&["1"]), Ok(vec!["chaos", "kills"]));
        assert_eq!(
            names(&["kills", "2"]),
            Ok(vec!["kills", "cuts of one", "cuts of all"])
        );
        let unknown = names(&["1", "99"]).unwrap_err();
        assert!(
            unknown.contains("`99`") && unknown.contains("cuts of one"),
            "{unknown}"
        );
    }

    #[test]
    fn a_command_shows_its_settings() {
        let check = CHECKS.iter().find(|check| check.name == "chaos").unwrap();
        let shown = shown(check, 2);
        assert!(
            shown.starts_with("`CONCLAVE_TEST_CHAOS_SECONDS=120 guarantees::chaos::"),
            "{shown}"
        );
    }

    #[test]
    fn a_log_says_figures_seeds_and_why_it_failed() {
        let check = &CHECKS[0];
        let said = "running 1 test\nCONCLAVE_TEST_SEED=5\n\nmeasured: a 1\n\nthread 'x' panicked at y:\nlost\nb\nc\nd";
        let well = judge(check, ExitKind::Well, said);
        assert_eq!(
            (well.lines, well.seeds),
            (vec!["a 1".to_owned()], vec!["5".to_owned()])
        );
        let badly = judge(check, ExitKind::Badly, said);
        assert_eq!(badly.lines, ["lost b c"]);
        let skipped = judge(check, ExitKind::Well, "skipped: no root");
        assert_eq!(skipped.verdict, CheckVerdict::Skipped);
    }
}
