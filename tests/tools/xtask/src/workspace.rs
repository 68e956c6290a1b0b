//! Locates the repository, the target directory and cargo, and creates commands that run there.

use std::{
    env,
    ffi::OsStr,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};

/// The repository that this program was built from.
#[derive(Debug)]
pub struct Workspace {
    root: PathBuf,
    target: PathBuf,
}

impl Workspace {
    /// Finds the repository and the target directory in use.
    ///
    /// # Errors
    ///
    /// On Windows, and when this executable is not in a target directory.
    pub fn here() -> Result<Self> {
        ensure!(
            env::consts::FAMILY == "unix",
            "the development tasks need Unix: use WSL, or `cargo test`"
        );
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
        let root = root
            .canonicalize()
            .context("cannot find the repository that xtask was built from")?;
        // The executable is `debug/xtask` in the target directory, however that directory is
        // configured.
        let exe = env::current_exe().context("cannot locate the xtask executable")?;
        let target = exe
            .ancestors()
            .nth(2)
            .context("not started from a target directory")?;
        Ok(Self {
            root,
            target: target.to_path_buf(),
        })
    }

    /// Describes a copy of the repository, and its target directory.
    pub const fn of_copy(root: PathBuf, target: PathBuf) -> Self {
        Self { root, target }
    }

    /// Returns the repository's root.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Returns the target directory of this build.
    pub fn target(&self) -> &Path {
        &self.target
    }

    /// Returns the server binary that `cargo build` makes.
    pub fn dev_server(&self) -> PathBuf {
        self.target.join("debug/conclave")
    }

    /// Returns the lightly optimised server that the step `build` makes for the tests.
    pub(crate) fn test_server(&self) -> PathBuf {
        self.target.join("test-server/conclave")
    }

    /// Returns where the server's release build is.
    pub fn release_server(&self) -> PathBuf {
        self.target.join("release/conclave")
    }

    /// Returns a command that runs in the repository's root, without the package variables set by
    /// `cargo run`.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        command
            .current_dir(&self.root)
            .env("CARGO_TARGET_DIR", &self.target);
        for (name, _) in env::vars_os() {
            let name = name.to_string_lossy();
            if name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_") {
                command.env_remove(name.as_ref());
            }
        }
        command
    }

    /// Returns a cargo command of the toolchain that built this program.
    pub fn cargo(&self, arguments: &[&str]) -> Command {
        let mut command = self.command(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
        command.args(arguments);
        command
    }

    /// As [`Self::cargo`], and optimises the server and the crates that its requests use.
    pub fn optimised_cargo(&self, arguments: &[&str]) -> Command {
        let mut command = self.cargo(arguments);
        command.args(["--config", ".cargo/optimised.toml"]);
        command
    }

    /// Returns a package's version from `Cargo.lock`.
    ///
    /// # Errors
    ///
    /// When `Cargo.lock` cannot be read or does not list the package.
    pub(crate) fn locked_version(&self, package: &str) -> Result<String> {
        let lock = fs::read_to_string(self.root.join("Cargo.lock")).context("Cargo.lock")?;
        let name = format!("name = \"{package}\"");
        lock.lines()
            .skip_while(|line| *line != name)
            .nth(1)
            .and_then(|line| line.strip_prefix("version = \"")?.strip_suffix('"'))
            .map(str::to_owned)
            .with_context(|| format!("Cargo.lock does not name {package}"))
    }
}
