//! Runs the binary until it exits and captures its output, for starts that are expected to fail.

use std::path::Path;
use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;
use tokio::process::Command;
use tokio::time::timeout;

use crate::cluster::binary::command;

/// The exit status and output of a process.
#[derive(Debug)]
pub struct Exit {
    pub status: ExitStatus,
    pub stdout: String,
    pub stderr: String,
    pub took: Duration,
}

impl Exit {
    /// Asserts that the process refused to start: a non-zero exit code, no panic, and one stderr
    /// line that contains all of `names`, ignoring case.
    ///
    /// # Panics
    ///
    /// One of these checks fails.
    pub fn assert_refused(&self, names: &[&str]) {
        assert!(!self.status.success(), "the start succeeded: {self:#?}");
        assert!(
            self.status.code().is_some(),
            "killed by a signal: {self:#?}"
        );
        assert!(!self.stderr.contains("panicked at"), "{}", self.stderr);
        assert!(!self.stderr.contains("stack backtrace"), "{}", self.stderr);
        let lower: Vec<_> = names.iter().map(|name| name.to_lowercase()).collect();
        let named = self.stderr.lines().any(|line| {
            let line = line.to_lowercase();
            lower.iter().all(|name| line.contains(name))
        });
        assert!(
            named,
            "no line of stderr contains all of {names:?}:\n{}",
            self.stderr
        );
    }
}

/// Runs `conclave` with the arguments in an empty working directory until it ends.
///
/// # Panics
///
/// The process cannot be started, or is still running after `bound`.
pub async fn run_node<S: AsRef<str>>(args: &[S], env: &[(&str, &str)], bound: Duration) -> Exit {
    let folder = TempDir::new().expect("a temporary folder");
    run_in(folder.path(), args, env, bound).await
}

/// Like [`run_node`], but in the given working directory.
///
/// # Panics
///
/// As [`run_node`].
pub async fn run_in<S: AsRef<str>>(
    folder: &Path,
    args: &[S],
    env: &[(&str, &str)],
    bound: Duration,
) -> Exit {
    let args: Vec<_> = args.iter().map(AsRef::as_ref).collect();
    let started = Instant::now();
    let mut command = Command::from(command(None, None));
    command
        .args(&args)
        .envs(env.iter().copied())
        // Only under Wine: see `tools/xtask/wine/parent.c`.
        .env("WITH_WINE_PARENT", "1")
        .current_dir(folder)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true);
    let child = command.spawn().expect("the binary starts");
    let output = timeout(bound, child.wait_with_output())
        .await
        .unwrap_or_else(|_| panic!("conclave {args:?} still runs after {bound:?}"))
        .expect("output of the process");
    Exit {
        status: output.status,
        stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        took: started.elapsed(),
    }
}
