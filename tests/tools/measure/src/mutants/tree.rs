//! The copy of the repository in which patches are applied, built and tested.

use std::{
    collections::BTreeMap,
    fs::{self, Permissions},
    hash::{DefaultHasher, Hash, Hasher},
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result};
use xtask::{
    gates::select_simulation,
    process::{output_of, run},
    suites,
    workspace::Workspace,
};

use super::patch::{FOLDER, Mutant, Suite, TestSelection};

/// The copy has a separate target directory, so that no other build gets a defect.
pub(super) struct TreeCopy {
    copy: Workspace,
    /// The repository's files as they were when the run began.
    originals: BTreeMap<PathBuf, (Vec<u8>, Permissions)>,
}

impl TreeCopy {
    /// Copies the working tree, with uncommitted changes, into `folder`.
    pub(super) fn new(workspace: &Workspace, folder: &Path) -> Result<Self> {
        let mut git = workspace.command("git");
        git.args([
            "ls-files",
            "-z",
            "--cached",
            "--others",
            "--exclude-standard",
        ]);
        let names = output_of(git).context("`git ls-files` failed: mutants need a git checkout")?;
        let mut originals = BTreeMap::new();
        for name in names.split('\0').filter(|it| !it.starts_with(FOLDER)) {
            let path = workspace.root().join(name);
            if path.is_file() {
                let file = (fs::read(&path)?, path.metadata()?.permissions());
                originals.insert(name.into(), file);
            }
        }
        let copy = Workspace::of_copy(folder.join("tree"), folder.join("target"));
        let tree = Self { copy, originals };
        tree.restore()?;
        tree.remove_deleted(Path::new(""))?;
        Ok(tree)
    }

    /// Returns a hash of all files except documents.
    pub(super) fn code_hash(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        for (name, (bytes, _)) in &self.originals {
            if name.extension().is_none_or(|it| it != "md") {
                (name, bytes).hash(&mut hasher);
            }
        }
        hasher.finish()
    }

    /// Writes only the files that differ, because cargo compiles whatever has a new date.
    fn restore(&self) -> Result<()> {
        for (name, (bytes, permissions)) in &self.originals {
            let path = self.copy.root().join(name);
            if !fs::read(&path).is_ok_and(|found| found == *bytes) {
                fs::create_dir_all(path.with_file_name(""))?;
                fs::write(&path, bytes).with_context(|| path.display().to_string())?;
                fs::set_permissions(&path, permissions.clone())?;
            }
        }
        Ok(())
    }

    /// Removes the files of an earlier run that the repository no longer has.
    fn remove_deleted(&self, folder: &Path) -> Result<()> {
        for entry in fs::read_dir(self.copy.root().join(folder))? {
            let entry = entry?;
            let name = folder.join(entry.file_name());
            if entry.file_type()?.is_dir() {
                self.remove_deleted(&name)?;
            } else if !self.originals.contains_key(&name) {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }

    /// Replaces the last defect with this one.
    pub(super) fn plant(&self, mutant: &Mutant) -> Result<()> {
        self.restore()?;
        run(mutant.git_apply(self.copy.root()))
    }

    /// Compiles a suite, and the server that it starts.
    pub(super) fn build(&self, suite: Suite) -> Result<()> {
        if matches!(suite, Suite::Quick | Suite::Faults) {
            run(self.cargo(&["build", "--locked", "--bin", "conclave"]))?;
        }
        let mut cargo = self.cargo_test(suite);
        cargo.arg("--no-run");
        run(cargo)
    }

    /// Returns the command that runs tests of a compiled suite.
    pub(super) fn test(&self, test: &TestSelection) -> Command {
        let mut cargo = self.cargo_test(test.suite);
        cargo
            .args(["--", "--nocapture"])
            .args(test.arguments.split(' '));
        if matches!(test.suite, Suite::Quick | Suite::Faults) {
            cargo.env("CONCLAVE_BIN", self.copy.dev_server());
            suites::draw_seeds(&mut cargo);
        }
        cargo
    }

    fn cargo_test(&self, suite: Suite) -> Command {
        let mut cargo = self.cargo(&["test"]);
        match suite {
            Suite::Quick => _ = cargo.args(["--locked", "--test", "quick"]),
            Suite::Faults => _ = cargo.args(["--locked", "--test", "faults"]),
            Suite::Simulation => select_simulation(&self.copy, &mut cargo),
            Suite::Unit => {
                // Optimising the unit tests takes longer than running them.
                for name in ["api", "commands", "core", "security", "server"] {
                    let setting = format!("profile.dev.package.conclave-{name}.opt-level=0");
                    cargo.args(["--config", &setting]);
                }
                cargo.args(["--locked", "--lib"]);
            }
        }
        cargo
    }

    fn cargo(&self, arguments: &[&str]) -> Command {
        let mut cargo = self.copy.optimised_cargo(arguments);
        cargo.arg("--quiet").env("CARGO_INCREMENTAL", "1");
        // With line tables, a patch would recompile every function that it moves.
        cargo.env("CARGO_PROFILE_DEV_DEBUG", "false");
        // Patches leave unused code behind, and a warning could quote the expected message.
        cargo.env("RUSTFLAGS", "--cap-lints=allow");
        cargo
    }
}
