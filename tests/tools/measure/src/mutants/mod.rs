//! Mutation testing: checks that the tests detect deliberate defects in the server.
//!
//! Every named test must first pass without a defect. Then each patch is applied in turn. A mutant is
//! caught when its tests fail in time, with the expected messages. Each success is stored under a hash
//! of the code, so an interrupted run resumes.

mod patch;
mod tree;

use std::{
    fs::{self, File},
    hash::{DefaultHasher, Hash, Hasher},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use xtask::{
    needs,
    process::{ExitKind, run_within},
    workspace::Workspace,
};

use crate::machine;
use patch::{Detection, FOLDER, Mutant, Suite, TestSelection};
use tree::TreeCopy;

/// Time limit of a test that must pass.
const PASS_LIMIT: Duration = Duration::from_secs(600);

/// Runs the mutants named in `ids`, or all, prints what caught them, and writes that to `report`.
/// Returns true when all are caught.
///
/// # Errors
///
/// When there is no such mutant, a test fails without a defect, or a file cannot be written.
pub(crate) fn check(workspace: &Workspace, ids: &[String], report: Option<&Path>) -> Result<bool> {
    let mut mutants = Mutant::all(workspace.root())?;
    for id in ids {
        ensure!(
            mutants.iter().any(|it| it.id == *id),
            "unknown mutant `{id}`: name a patch of {FOLDER} like M5"
        );
    }
    mutants.retain(|it| ids.is_empty() || ids.contains(&it.id));
    needs::install(workspace, |step| step == "faults");
    let run = MutationRun::begin(workspace)?;
    for mutant in &mutants {
        run.check_without_defect(mutant)?;
    }

    let mut table = String::from("| | what is wrong | caught by |\n|---|---|---|\n");
    let mut caught = 0;
    for mutant in &mutants {
        println!("\n==> {}: {}", mutant.id, mutant.breaks);
        let result = run.once(mutant, || run.check_with_defect(mutant));
        caught += usize::from(result.is_ok());
        let result = result.unwrap_or_else(|error| format!("NOT CAUGHT: {error:#}"));
        println!("    {result}");
        table += &format!("| {} | {} | {result} |\n", mutant.id, mutant.breaks);
    }
    table += &format!("\n{caught} of {} caught\n", mutants.len());
    print!("\n{table}");
    if let Some(report) = report {
        let text = format!("# Mutants\n\n{}\n{table}", machine::describe(workspace));
        fs::write(report, text).with_context(|| report.display().to_string())?;
    }
    Ok(caught == mutants.len())
}

struct MutationRun {
    tree: TreeCopy,
    code_hash: u64,
    folder: PathBuf,
    /// Keeps a second run from patching the same copy.
    _lock: File,
}

impl MutationRun {
    fn begin(workspace: &Workspace) -> Result<Self> {
        let folder = workspace.target().join("mutants");
        for name in ["logs", "results"] {
            fs::create_dir_all(folder.join(name)).context("creating the mutants' folder")?;
        }
        let lock = File::create(folder.join("lock"))?;
        lock.try_lock()
            .context("another run of the mutants uses this target directory")?;
        let tree = TreeCopy::new(workspace, &folder)?;
        Ok(Self {
            code_hash: tree.code_hash(),
            tree,
            folder,
            _lock: lock,
        })
    }

    /// Runs a step, unless it has already succeeded for this code and key.
    fn once(&self, key: impl Hash, step: impl FnOnce() -> Result<String>) -> Result<String> {
        let mut hasher = DefaultHasher::new();
        (self.code_hash, key).hash(&mut hasher);
        let path = self
            .folder
            .join(format!("results/{:016x}", hasher.finish()));
        if let Ok(result) = fs::read_to_string(&path) {
            return Ok(result);
        }
        let result = step()?;
        fs::write(&path, &result).context("storing a result")?;
        Ok(result)
    }

    fn check_without_defect(&self, mutant: &Mutant) -> Result<()> {
        for Detection { test, .. } in &mutant.detections {
            let log_name = format!("{}-without", mutant.id);
            self.once(test, || {
                self.expect_pass(test, &log_name).map(|()| String::new())
            })?;
        }
        Ok(())
    }

    /// Returns which tests have caught the mutant, and how fast.
    fn check_with_defect(&self, mutant: &Mutant) -> Result<String> {
        self.tree.plant(mutant)?;
        let mut results = Vec::new();
        for detection in &mutant.detections {
            let seconds = self.expect_failure(detection, &mutant.id)?.as_secs_f64();
            results.push(format!("`{}` in {seconds:.1} s", detection.test.arguments));
        }
        for test in &mutant.unaffected {
            self.expect_pass(test, &format!("{}-unaffected", mutant.id))?;
        }
        Ok(results.join(", and "))
    }

    fn expect_pass(&self, test: &TestSelection, log_name: &str) -> Result<()> {
        self.tree.build(test.suite)?;
        let (ended, _) = self.run_test(test, log_name, PASS_LIMIT)?;
        ensure!(
            matches!(ended, ExitKind::Well),
            "`{}` must pass: see the log {log_name}",
            test.arguments
        );
        Ok(())
    }

    fn expect_failure(&self, detection: &Detection, log_name: &str) -> Result<Duration> {
        let Detection {
            test,
            failure,
            limit,
        } = detection;
        let name = &test.arguments;
        self.tree.build(test.suite)?;
        let began = Instant::now();
        loop {
            let left = limit.saturating_sub(began.elapsed());
            let (ended, output) = self.run_test(test, log_name, left)?;
            match ended {
                ExitKind::Badly if output.contains(failure) => return Ok(began.elapsed()),
                ExitKind::Badly => bail!("`{name}` failed without `{failure}`"),
                ExitKind::Late => bail!("`{name}` did not fail within {limit:?}"),
                // Faults of real processes hit the right moment only by chance.
                ExitKind::Well if matches!(test.suite, Suite::Quick | Suite::Faults) => {}
                ExitKind::Well => bail!("`{name}` passed"),
            }
        }
    }

    /// Runs a compiled test once, and returns how it ended and its output.
    fn run_test(
        &self,
        test: &TestSelection,
        log_name: &str,
        limit: Duration,
    ) -> Result<(ExitKind, String)> {
        let log = self
            .folder
            .join(format!("logs/{log_name}-{:?}.log", test.suite));
        // A failed test leaves its nodes' files.
        let scratch = tempfile::tempdir_in(&self.folder)?;
        let mut cargo = self.tree.test(test);
        cargo.env("TMPDIR", scratch.path());
        let ended = run_within(cargo, &log, limit)?;
        let output = String::from_utf8_lossy(&fs::read(&log)?).into_owned();
        if let Some(notice) = output.lines().find(|it| it.starts_with("skipped: ")) {
            bail!("{notice}");
        }
        let has_tests = |line: &str| line.starts_with("running ") && line != "running 0 tests";
        if matches!(ended, ExitKind::Well) && !output.lines().any(has_tests) {
            bail!("no test is named `{}`", test.arguments);
        }
        Ok((ended, output))
    }
}
