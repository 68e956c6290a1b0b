//! `--check PROGRAM`: a user's program whose exit code says whether files or a service are good.
//!
//! It runs without a shell and without input. Whatever it has started is killed when it ends, at its
//! time limit, and when this process ends.

use std::ffi::OsString;
use std::fmt;
use std::io;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use clap::Args;

use super::connection::positive;
use super::{job, say};
use crate::tool::ToolError;

/// Each command describes `check` itself, with `mut_arg`.
#[derive(Debug, Args)]
pub(crate) struct CheckFlags {
    #[arg(long, value_name = "PROGRAM")]
    check: Option<OsString>,
    /// Kill the check after this time, and count it as failed.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = positive, requires = "check")]
    check_timeout: Duration,
}

impl CheckFlags {
    pub(crate) fn check(&self) -> Option<Check> {
        Some(Check {
            program: self.check.clone()?,
            limit: self.check_timeout,
        })
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Check {
    program: OsString,
    limit: Duration,
}

impl Check {
    /// Returns the command for [`Self::run`], to which the caller may add variables. The directory is
    /// the program's only argument. Its output goes to standard error, because it is no result.
    pub(crate) fn command(&self, directory: Option<&Path>) -> Result<Command, ToolError> {
        let mut command = job::command(std::slice::from_ref(&self.program))?;
        command.args(directory).stdout(io::stderr());
        Ok(command)
    }

    /// Reports a program that cannot start, and returns the exit code that a shell would give.
    pub(crate) fn report_unusable(&self) -> Option<u8> {
        // After other errors, such as an unset PATH, the system may still find the program.
        let Err(which::Error::CannotFindBinaryPath) = which::which(&self.program) else {
            return None;
        };
        let path = Path::new(&self.program);
        let (code, problem) = if path.components().count() > 1 && path.exists() {
            (126, "is not executable; use chmod +x")
        } else {
            (
                127,
                "was not found; --check takes one program without arguments, so name a script that exists, such as ./healthy",
            )
        };
        let program = path.display();
        say(&format!(
            "nothing was started: the check `{program}` {problem}"
        ));
        Some(code)
    }

    /// Runs the check once. Dropping the future kills its processes. It may run beside a job.
    pub(crate) async fn run(&self, command: Command) -> Result<(), CheckFailure> {
        let limit = humantime::format_duration(self.limit);
        let reason = match job::run_bounded(command, self.limit).await {
            Ok(Some(0)) => return Ok(()),
            Ok(Some(127)) if self.program.as_encoded_bytes().contains(&b' ') => {
                "failed with exit code 127 (--check takes one program, without arguments)"
                    .to_owned()
            }
            Ok(Some(code)) => format!("failed with exit code {code}"),
            Ok(None) => format!("was killed after {limit} (--check-timeout)"),
            Err(error) => format!("could not be run: {error}"),
        };
        let program = self.program.display();
        Err(CheckFailure(format!("the check `{program}` {reason}")))
    }
}

/// The start of a message, such as "the check `./test` failed with exit code 1".
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CheckFailure(String);

impl From<ToolError> for CheckFailure {
    fn from(error: ToolError) -> Self {
        Self(format!("the check could not be run: {error}"))
    }
}

impl fmt::Display for CheckFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
