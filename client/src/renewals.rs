//! Renews a lock or a lease in the background, and keeps its deadline.
//!
//! The deadline is the TTL after the last successful renewal was *sent*. The cluster counts the TTL
//! from a later moment, so nothing expires before that deadline.

use std::time::Duration;

use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use crate::Request;
use crate::clock::{sleep_until, uptime};

/// Returns the time after which a renewal goes to the next node too.
pub(crate) fn patience(ttl: Duration) -> Duration {
    (ttl / 6).min(Duration::from_secs(1))
}

/// Dropping this ends the renewals.
#[derive(Debug)]
pub(crate) struct Renewals {
    deadline: watch::Receiver<Duration>,
    _task: AbortOnDropHandle<()>,
}

impl Renewals {
    /// `since` is an [`uptime`] before the present TTL began.
    pub(crate) fn start(renewal: Request, ttl: Duration, since: Duration) -> Self {
        let (sender, deadline) = watch::channel(since + ttl);
        Self {
            deadline,
            _task: AbortOnDropHandle::new(tokio::spawn(renew(renewal, ttl, sender))),
        }
    }

    pub(crate) fn deadline(&self) -> Duration {
        *self.deadline.borrow()
    }

    pub(crate) fn time_left(&self) -> Duration {
        self.deadline().saturating_sub(uptime())
    }

    pub(crate) async fn expiring(&self, margin: Duration) {
        let mut deadline = self.deadline.clone();
        while self.time_left() > margin {
            tokio::select! {
                () = sleep_until(self.deadline().saturating_sub(margin)) => {}
                Ok(()) = deadline.changed() => {}
            }
        }
    }

    /// Returns the time limit of a release. After the deadline, the TTL has the same effect.
    pub(crate) fn time_for_release(&self, timeout: Duration) -> Duration {
        timeout.min(self.time_left().max(Duration::from_secs(1)))
    }
}

/// Renews at a third of the TTL, until the lock or lease is lost.
async fn renew(request: Request, ttl: Duration, deadline: watch::Sender<Duration>) {
    let mut due = *deadline.borrow() - ttl * 2 / 3;
    loop {
        sleep_until(due).await;
        let end = *deadline.borrow();
        let left = end.saturating_sub(uptime());
        if left.is_zero() {
            return;
        }
        match request.clone().timeout(left).send().await {
            // A loss is final, even if this process was only frozen before it read the response.
            Ok(_) if uptime() >= end => return,
            Ok(response) => {
                deadline.send_replace(response.sent_at + ttl);
                due = response.sent_at + ttl / 3;
            }
            Err(error) if matches!(error.code(), Some("lock_lost" | "lease_gone")) => {
                deadline.send_replace(uptime());
                return;
            }
            Err(_) => due = uptime() + patience(ttl),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_suspend_counts_towards_the_deadline() {
        let ttl = Duration::from_secs(3_600);
        let never_sent = crate::Conclave::new(":0").unwrap().request("POST", "/");
        let renewals = Renewals::start(never_sent, ttl, uptime());
        let mut lost = std::pin::pin!(renewals.expiring(Duration::ZERO));
        assert!(futures::poll!(&mut lost).is_pending());
        crate::clock::SUSPENDED.set(ttl);
        assert_eq!(renewals.time_left(), Duration::ZERO);
        tokio::time::timeout(Duration::from_secs(10), lost)
            .await
            .unwrap();
    }
}
