//! `conclave hold --check`: decides from a check's results whether a service should be registered.

use std::ffi::OsString;
use std::process::Stdio;
use std::time::Duration;

use tokio::time::sleep;

use crate::check::Check;
use crate::say;

/// Pause before each check until the first success.
const STARTUP_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Pause before each later check.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Failures in a row that remove the key.
const MAX_FAILURES: usize = 3;

/// Only a run that may cause a message shows its output. The others would flood the service's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CheckOutput {
    Shown,
    Hidden,
}

pub(crate) struct ServiceCheck {
    pub(crate) check: Check,
    pub(crate) key: String,
    pub(crate) value: OsString,
}

impl ServiceCheck {
    /// Returns after the first success. The first failure is reported, because it may be a wrong check.
    pub(super) async fn until_started(&self) {
        let Err(failure) = self
            .run_after(STARTUP_CHECK_INTERVAL, CheckOutput::Shown)
            .await
        else {
            return;
        };
        let key = &self.key;
        say(&format!("{failure}; `{key}` is stored once it succeeds"));
        self.until_success(STARTUP_CHECK_INTERVAL).await;
        say(&format!("the check has succeeded; storing `{key}`"));
    }

    /// Returns after [`MAX_FAILURES`] in a row.
    pub(super) async fn until_unhealthy(&self) {
        let mut failures = 0;
        loop {
            let is_last = failures + 1 == MAX_FAILURES;
            let output = if is_last {
                CheckOutput::Shown
            } else {
                CheckOutput::Hidden
            };
            match self.run_after(CHECK_INTERVAL, output).await {
                Ok(()) => failures = 0,
                Err(failure) if is_last => {
                    let key = &self.key;
                    return say(&format!(
                        "warning: {failure}; after {MAX_FAILURES} failures in a row, `{key}` is removed until the check succeeds"
                    ));
                }
                Err(_) => failures += 1,
            }
        }
    }

    /// Returns after the next success.
    pub(super) async fn until_healthy(&self) {
        self.until_success(CHECK_INTERVAL).await;
    }

    async fn until_success(&self, pause: Duration) {
        while self.run_after(pause, CheckOutput::Hidden).await.is_err() {}
    }

    /// The error is the start of a message.
    async fn run_after(&self, pause: Duration, output: CheckOutput) -> Result<(), String> {
        sleep(pause).await;
        let command = self.check.command(None);
        let mut command = command.map_err(|error| format!("the check cannot be run: {error}"))?;
        command
            .env("CONCLAVE_KEY", &self.key)
            .env("CONCLAVE_VALUE", &self.value);
        if output == CheckOutput::Hidden {
            command.stdout(Stdio::null()).stderr(Stdio::null());
        }
        let result = self.check.run(command).await;
        result.map_err(|failure| failure.to_string())
    }
}
