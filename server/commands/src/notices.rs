//! Messages about a cluster that does not serve a command.
//!
//! Trouble gets one warning when it begins and one line when it ends, however many parts of a command
//! notice it.

use std::collections::BTreeSet;
use std::io::{self, IsTerminal as _};
use std::sync::Arc;
use std::time::Duration;

use conclave_client::{Availability, Error, ErrorCause, ErrorKind, uptime};
use parking_lot::Mutex;

use super::say;

/// Time after which a terminal is told why a command is slow.
const NOTICE_DELAY: Duration = Duration::from_secs(1);
/// Age from which a failed attempt no longer explains an outage.
const REASON_MAX_AGE: Duration = Duration::from_secs(10);

/// Keeps the error of the last failed attempt, as the reason for an outage.
#[derive(Debug, Clone, Default)]
pub(crate) struct Notices(Arc<Mutex<FailedAttempts>>);

#[derive(Debug, Default)]
struct FailedAttempts {
    /// The last error, and its [`uptime`].
    last: Option<(Error, Duration)>,
    /// One message for each address at which nothing listens.
    refused: BTreeSet<String>,
    is_told: bool,
    is_in_trouble: bool,
}

impl Notices {
    /// Returns the handler of failed attempts. It tells a terminal once why the command is slow.
    pub(crate) fn on_retry(&self, addresses: &str) -> impl Fn(&Error) + use<> {
        let words = addresses
            .split([',', ' ', '\n', '\r'])
            .filter(|it| !it.is_empty());
        let given: BTreeSet<_> = words.map(str::to_owned).collect();
        let (attempts, began) = (self.0.clone(), uptime());
        move |error| {
            let mut attempts = attempts.lock();
            attempts.last = Some((error.clone(), uptime()));
            if attempts.is_told || attempts.is_in_trouble || !io::stderr().is_terminal() {
                return;
            }
            // A second refusal at one address means that all others have been tried.
            let is_round_over = error.known_cause() == Some(ErrorCause::NothingListens)
                && (!attempts.refused.insert(error.to_string())
                    || conclave_base::platform::REFUSAL_DELAY > NOTICE_DELAY);
            let notice = if is_round_over && attempts.refused.len() >= given.len() {
                let given = Vec::from_iter(given.iter().cloned()).join(", ");
                format!(
                    "nothing listens at {given}; still trying. Name a node with --addr, or start a cluster with `conclave demo`"
                )
            } else if uptime() - began >= NOTICE_DELAY {
                format!("still trying: {error}")
            } else {
                return;
            };
            attempts.is_told = true;
            say(&notice);
        }
    }

    /// Returns the handler of outages, for a command that waits for the cluster.
    pub(crate) fn on_outage(&self) -> impl Fn(Availability) + use<> {
        let notices = self.clone();
        move |availability| match availability {
            Availability::Away => notices.begin_outage(),
            Availability::Back => notices.end_outage(),
        }
    }

    /// Returns the error of a recent attempt.
    pub(crate) fn take_reason(&self) -> Option<Error> {
        let (error, at) = self.0.lock().last.take()?;
        (uptime() - at < REASON_MAX_AGE).then_some(error)
    }

    pub(crate) fn begin_outage(&self) {
        self.begin_trouble(&match self.take_reason() {
            Some(error) if is_refusal(&error) => {
                format!("the cluster refuses requests; still trying: {error}")
            }
            Some(error) => format!("the cluster is away; waiting for it: {error}"),
            None => "the cluster is away; waiting for it".to_owned(),
        });
    }

    pub(crate) fn end_outage(&self) {
        if self.end_trouble() {
            say("the cluster is back");
        }
    }

    /// Prints a warning, unless trouble has begun already. Returns true if it was printed.
    pub(crate) fn begin_trouble(&self, text: &str) -> bool {
        let is_new = !std::mem::replace(&mut self.0.lock().is_in_trouble, true);
        if is_new {
            say(&format!("warning: {text}"));
        }
        is_new
    }

    pub(crate) fn is_in_trouble(&self) -> bool {
        self.0.lock().is_in_trouble
    }

    /// Returns true if there was trouble. The caller then says that it has ended.
    pub(crate) fn end_trouble(&self) -> bool {
        std::mem::take(&mut self.0.lock().is_in_trouble)
    }
}

/// Returns true for the error of a cluster that is there, such as one with full disks.
fn is_refusal(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Refused | ErrorKind::Denied) || error.status() == Some(429)
}
