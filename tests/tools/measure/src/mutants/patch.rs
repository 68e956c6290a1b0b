//! Reads the mutants: patches whose head names a defect, and the tests that must find it.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};

pub(super) const FOLDER: &str = "tests/tools/mutants";
/// The time in which a test must fail, unless the head has `Seconds`.
const DEFAULT_LIMIT: Duration = Duration::from_secs(60);

/// A deliberate defect of the server.
#[derive(Debug, Default, Hash)]
pub(super) struct Mutant {
    /// Such as `M5`, from the file name `M05-….patch`.
    pub(super) id: String,
    pub(super) path: PathBuf,
    pub(super) breaks: String,
    pub(super) detections: Vec<Detection>,
    /// Tests that must pass in spite of the defect.
    pub(super) unaffected: Vec<TestSelection>,
    /// Part of the hash, so that a changed patch is tested again.
    diff: String,
}

/// A test that must fail.
#[derive(Debug, Hash)]
pub(super) struct Detection {
    pub(super) test: TestSelection,
    /// A part of the expected message.
    pub(super) failure: String,
    pub(super) limit: Duration,
}

/// A test program and its arguments, such as a test's name.
#[derive(Debug, Hash)]
pub(super) struct TestSelection {
    pub(super) suite: Suite,
    pub(super) arguments: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Suite {
    Quick,
    Faults,
    Simulation,
    Unit,
}

impl TestSelection {
    fn parse(text: &str) -> Result<Self> {
        let (suite, arguments) = text.split_once(' ').context("expected `SUITE TEST`")?;
        let suite = match suite {
            "quick" => Suite::Quick,
            "faults" => Suite::Faults,
            "simulation" => Suite::Simulation,
            "unit" => Suite::Unit,
            _ => bail!("the suite `{suite}` is not quick, faults, simulation or unit"),
        };
        let arguments = arguments.to_owned();
        Ok(Self { suite, arguments })
    }
}

impl Mutant {
    /// Reads all patches of a repository, in the order of their numbers.
    pub(super) fn all(root: &Path) -> Result<Vec<Self>> {
        let mut mutants = Vec::new();
        for entry in fs::read_dir(root.join(FOLDER)).context(FOLDER)? {
            let path = entry?.path();
            if path.extension().is_some_and(|it| it == "patch") {
                let mutant = Self::parse(&path, &fs::read_to_string(&path)?);
                mutants.push(mutant.with_context(|| path.display().to_string())?);
            }
        }
        mutants.sort_by(|one, other| one.path.cmp(&other.path));
        Ok(mutants)
    }

    fn parse(path: &Path, text: &str) -> Result<Self> {
        let number = number_of(path).context("the file name must begin like `M05-`")?;
        let (head, diff) = text
            .split_once("\n\n")
            .context("an empty line must end the head")?;
        let mut mutant = Self {
            id: format!("M{number}"),
            path: path.to_owned(),
            diff: diff.to_owned(),
            ..Self::default()
        };
        for line in head.lines() {
            mutant
                .read_field(line)
                .with_context(|| format!("`{line}`"))?;
        }
        ensure!(!mutant.breaks.is_empty(), "`Breaks` is missing");
        ensure!(!mutant.detections.is_empty(), "`Found-by` is missing");
        let has_failures = mutant.detections.iter().all(|it| !it.failure.is_empty());
        ensure!(has_failures, "each `Found-by` needs a `Failure`");
        Ok(mutant)
    }

    fn read_field(&mut self, line: &str) -> Result<()> {
        let (name, value) = line.split_once(": ").context("expected `Name: value`")?;
        match (name, self.detections.last_mut()) {
            ("Breaks", _) => self.breaks = value.to_owned(),
            ("Found-by", _) => self.detections.push(Detection {
                test: TestSelection::parse(value)?,
                failure: String::new(),
                limit: DEFAULT_LIMIT,
            }),
            ("Failure", Some(last)) => last.failure = value.to_owned(),
            ("Seconds", Some(last)) => last.limit = Duration::from_secs(value.parse()?),
            ("Failure" | "Seconds", None) => bail!("this field must follow a `Found-by`"),
            ("Still-passes", _) => self.unaffected.push(TestSelection::parse(value)?),
            _ => bail!("unknown field"),
        }
        Ok(())
    }

    /// Returns the command that applies the patch to the files below `root`.
    pub(super) fn git_apply(&self, root: &Path) -> Command {
        let mut git = Command::new("git");
        // Within another repository, git would skip the patch without an error.
        git.env("GIT_DIR", "/dev/null");
        git.current_dir(root).arg("apply").arg(&self.path);
        git
    }
}

fn number_of(path: &Path) -> Option<u32> {
    let (id, _) = path.file_name()?.to_str()?.split_once('-')?;
    id.strip_prefix('M')?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn root() -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..")
    }

    #[test]
    fn every_patch_applies() {
        let mutants = Mutant::all(&root()).unwrap();
        assert!(mutants.len() > 50);
        let applies = |it: &Mutant| {
            it.git_apply(&root())
                .arg("--check")
                .status()
                .unwrap()
                .success()
        };
        let outdated = Vec::from_iter(mutants.iter().filter(|it| !applies(it)).map(|it| &it.id));
        assert!(
            outdated.is_empty(),
            "renew {outdated:?} as {FOLDER}/README.md describes"
        );
    }

    #[test]
    fn ci_runs_the_test_of_every_mutant() {
        for mutant in Mutant::all(&root()).unwrap() {
            for detection in &mutant.detections {
                assert!(
                    !detection.test.arguments.starts_with("long::"),
                    "{}",
                    mutant.id
                );
            }
        }
    }

    #[test]
    fn a_head_that_would_accept_any_failure_is_refused() {
        for (head, reason) in [
            ("Breaks: a", "`Found-by` is missing"),
            ("Breaks: a\nFound-by: faults b", "needs a `Failure`"),
            ("Breaks: a\nFailure: c\nFound-by: faults b", "must follow"),
            ("Breaks: a\nFound-by: faults b\nFails: c", "unknown field"),
        ] {
            let error =
                Mutant::parse(Path::new("M01-a.patch"), &format!("{head}\n\n")).unwrap_err();
            assert!(format!("{error:#}").contains(reason), "{error:#}");
        }
    }
}
