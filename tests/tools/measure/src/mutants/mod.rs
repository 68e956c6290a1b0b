//! Mutation testing: checks that the tests detect deliberate defects in the server.
//!
//! A mutant is caught when its check fails in time with the expected message, and passes on the
//! same binary without the defect. A check that misses the defect is retried until the time limit.

mod table;

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use xtask::{
    gates::OPTIMISED_SERVER,
    process::{ExitKind, run, run_within},
    workspace::Workspace,
};

use crate::machine;

pub(crate) use table::MUTANTS;
use table::MutantSpec;

/// Environment variable that selects the defect in a server built with mutants.
const CHOICE: &str = "CONCLAVE_MUTANT";
/// Timeout for a control run without a mutant.
const CONTROL: Duration = Duration::from_secs(600);

/// Runs the mutants named in `ids`, or all, prints what caught them, and writes that to `report`.
/// Returns true when all are caught.
///
/// # Errors
///
/// When there is no such mutant, something cannot be built, or the report cannot be written.
pub(crate) fn hunt(workspace: &Workspace, ids: &[String], report: Option<&Path>) -> Result<bool> {
    if let Some(unknown) = ids
        .iter()
        .find(|id| MUTANTS.iter().all(|mutant| mutant.id != **id))
    {
        bail!(
            "unknown mutant `{unknown}`: tests/tools/measure/src/mutants/table.rs lists all {}",
            MUTANTS.len()
        );
    }
    let range = Range::build(workspace)?;
    let wanted = |mutant: &&MutantSpec| ids.is_empty() || ids.iter().any(|id| id == mutant.id);
    let mutants: Vec<_> = MUTANTS.iter().filter(wanted).collect();
    let mut table =
        String::from("| | what is wrong | caught by | seconds | |\n|---|---|---|---|---|\n");
    let (mut controls, mut caught) = (BTreeMap::new(), 0);
    for mutant in &mutants {
        println!("\n==> {}: {}", mutant.id, mutant.what);
        let (verdict, took) = range.judge(mutant, &mut controls)?;
        caught += usize::from(verdict == MutantVerdict::Caught);
        let seconds = took.as_secs_f64();
        let row = format!(
            "| {} | {} | `{}` | {seconds:.1} of {} | {} |",
            mutant.id,
            mutant.what,
            mutant.check,
            mutant.budget,
            verdict.shown()
        );
        println!("    {row}");
        writeln!(table, "{row}").context("a row")?;
    }
    let end = format!("{caught} of {} caught", mutants.len());
    println!("\n{table}\n{end}");
    if let Some(report) = report {
        let origin = machine::describe(workspace);
        let text = format!("# Mutants\n\n{origin}\n{table}\n{end}\n");
        fs::write(report, text).with_context(|| report.display().to_string())?;
    }
    Ok(caught == mutants.len())
}

/// The outcome of testing a mutant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum MutantVerdict {
    Caught,
    /// The check passed.
    Missed,
    /// The check failed without the expected message.
    OtherWords,
    Late,
    /// This machine cannot run the check.
    Skipped,
    /// The check fails without the mutant too.
    Broken,
}

impl MutantVerdict {
    const fn shown(self) -> &'static str {
        match self {
            Self::Caught => "caught",
            Self::Missed => "MISSED",
            Self::OtherWords => "FAILED OTHERWISE",
            Self::Late => "NOT IN TIME",
            Self::Skipped => "SKIPPED",
            Self::Broken => "FAILS WITHOUT IT",
        }
    }
}

/// The server built with mutants, and the directories for the checks' output.
struct Range<'a> {
    workspace: &'a Workspace,
    server: PathBuf,
    logs: PathBuf,
    /// Holds the node files of a failed test, until the next test runs.
    scratch: PathBuf,
}

impl<'a> Range<'a> {
    /// Builds the tests and a separate server with mutants enabled.
    fn build(workspace: &'a Workspace) -> Result<Self> {
        let target = workspace.target().join("mutants");
        let mut cargo = workspace.cargo(&["build", "--locked", "--bin", "conclave"]);
        cargo.args([
            "--features",
            "conclave-server/mutants",
            "--config",
            OPTIMISED_SERVER,
        ]);
        run(cargo)?;
        let logs = target.join("logs");
        fs::create_dir_all(&logs).context("creating a folder for the logs")?;
        // Moved, so that nobody takes it for the usual build.
        let server = target.join("conclave");
        fs::copy(workspace.dev_server(), &server).context("copying the server")?;
        fs::remove_file(workspace.dev_server()).context("moving the server")?;
        run(workspace.cargo(&["test", "--locked", "--test", "*", "--no-run"]))?;
        Ok(Self {
            workspace,
            server,
            logs,
            scratch: target.join("tmp"),
        })
    }

    /// Runs a check with the mutant, then without it unless `controls` has a cached result.
    fn judge(
        &self,
        mutant: &MutantSpec,
        controls: &mut BTreeMap<&'static str, MutantVerdict>,
    ) -> Result<(MutantVerdict, Duration)> {
        let began = Instant::now();
        let budget = Duration::from_secs(mutant.budget);
        let mut verdict = MutantVerdict::Missed;
        while verdict == MutantVerdict::Missed && began.elapsed() < budget {
            let left = budget.saturating_sub(began.elapsed());
            verdict = self.run(mutant, mutant.id, left)?;
        }
        let took = began.elapsed();
        if verdict != MutantVerdict::Caught {
            return Ok((verdict, took));
        }
        let control = match controls.get(mutant.check) {
            Some(known) => *known,
            None => self.run(mutant, "", CONTROL)?,
        };
        controls.insert(mutant.check, control);
        Ok(match control {
            MutantVerdict::Missed => (MutantVerdict::Caught, took),
            _ => (MutantVerdict::Broken, took),
        })
    }

    /// Runs a mutant's check once, with the defect selected by `choice`, if any.
    fn run(&self, mutant: &MutantSpec, choice: &str, limit: Duration) -> Result<MutantVerdict> {
        let mut cargo = self.workspace.cargo(&["test", "--locked"]);
        xtask::suites::draw_seeds(&mut cargo);
        cargo
            .args(["--test", "api", "--test", "it", "--", "--exact"])
            .args([mutant.check, "--nocapture"])
            .env("CONCLAVE_BIN", &self.server)
            .env("TMPDIR", &self.scratch)
            .env(CHOICE, choice);
        let with = if choice.is_empty() { "without" } else { "with" };
        let log = self.logs.join(format!("{}-{with}.log", mutant.id));
        fs::create_dir_all(&self.scratch).context("creating a folder for the nodes")?;
        let ended = run_within(cargo, &log, limit)?;
        // Removal may fail if a killed test left disks mounted.
        drop(fs::remove_dir_all(&self.scratch));
        let said = fs::read(&log).context("a check's log")?;
        let said = String::from_utf8_lossy(&said);
        let has_run = said.contains("running 1 test");
        Ok(match ended {
            ExitKind::Late => MutantVerdict::Late,
            ExitKind::Well if !has_run => bail!("no test `{}`", mutant.check),
            ExitKind::Well if said.lines().any(|line| line.starts_with("skipped: ")) => {
                MutantVerdict::Skipped
            }
            ExitKind::Well => MutantVerdict::Missed,
            ExitKind::Badly if has_run && said.contains(mutant.words) => MutantVerdict::Caught,
            ExitKind::Badly => MutantVerdict::OtherWords,
        })
    }
}
