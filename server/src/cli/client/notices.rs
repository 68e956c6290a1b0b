//! Messages about a cluster that does not respond.

use std::collections::BTreeSet;
use std::io::{self, IsTerminal as _};
use std::sync::Arc;
use std::time::Duration;

use conclave_client::{Availability, Error, ErrorCause, uptime};
use parking_lot::Mutex;

use super::say;

/// Time after which a terminal is told why a command is slow.
const NOTICE_AFTER: Duration = Duration::from_secs(1);

/// Keeps the error of the last failed attempt, as the reason for an outage.
#[derive(Debug, Clone, Default)]
pub(super) struct Notices(Arc<Mutex<FailedAttempts>>);

#[derive(Debug, Default)]
struct FailedAttempts {
    last: Option<String>,
    /// One message for each address at which nothing listens.
    refused: BTreeSet<String>,
    is_told: bool,
}

impl Notices {
    /// Returns the handler of failed attempts. It tells a terminal once why the command is slow.
    pub(super) fn on_retry(&self, addresses: &str) -> impl Fn(&Error) + use<> {
        let words = addresses
            .split([',', ' ', '\n', '\r'])
            .filter(|it| !it.is_empty());
        let given: BTreeSet<_> = words.map(str::to_owned).collect();
        let (attempts, began) = (self.0.clone(), uptime());
        move |error| {
            let mut attempts = attempts.lock();
            attempts.last = Some(error.to_string());
            if attempts.is_told || !io::stderr().is_terminal() {
                return;
            }
            // A second refusal at one address means that all others have been tried.
            let is_round_over = error.known_cause() == Some(ErrorCause::NothingListens)
                && (!attempts.refused.insert(error.to_string())
                    || crate::platform::REFUSAL_DELAY > NOTICE_AFTER);
            let notice = if is_round_over && attempts.refused.len() >= given.len() {
                let given = Vec::from_iter(given.iter().cloned()).join(", ");
                format!(
                    "nothing listens at {given}; still trying. Name a node with --addr, or start a cluster with `conclave demo`"
                )
            } else if uptime() - began >= NOTICE_AFTER {
                format!("still trying: {error}")
            } else {
                return;
            };
            attempts.is_told = true;
            say(&notice);
        }
    }

    /// Returns the handler of outages, for a command that waits for the cluster.
    pub(super) fn on_outage(&self) -> impl Fn(Availability) + use<> {
        let attempts = self.0.clone();
        move |availability| match (availability, attempts.lock().last.take()) {
            (Availability::Away, Some(reason)) => {
                say(&format!("the cluster is away; waiting for it: {reason}"))
            }
            (Availability::Away, None) => say("the cluster is away; waiting for it"),
            (Availability::Back, _) => say("the cluster is back"),
        }
    }
}
