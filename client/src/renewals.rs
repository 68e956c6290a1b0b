//! Renews a lock or a lease in the background, and keeps its deadline.
//!
//! The deadline is the TTL after the last successful renewal was *sent*. The cluster counts the TTL
//! from a later moment, so nothing expires before that deadline.

use std::time::Duration;

use conclave_shared::LockGrant;
use http::StatusCode;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use crate::clock::{sleep_until, uptime};
use crate::outage::OutageReports;
use crate::{Availability, Conclave, Error, Request, Result};

/// Returns the time after which a renewal goes to the next node too.
pub(crate) fn patience(ttl: Duration) -> Duration {
    (ttl / 6).min(Duration::from_secs(1))
}

fn is_loss(error: &Error) -> bool {
    matches!(error.code(), Some("lock_lost" | "lease_gone"))
}

fn session_of_another() -> Error {
    let detail = "the cluster was built anew, and this session's id is now another client's";
    Error::refused(StatusCode::CONFLICT, "lock_lost", detail)
}

/// The cluster that a lock's session is from. Before data format 6, a cluster that restarts empty gives
/// the same session ids to other clients, and a node can only notice that by the owner.
#[derive(Debug, Clone, Default)]
pub(crate) enum SessionOrigin {
    /// The nodes compare the owner. A lease needs no check either, because its id is random.
    #[default]
    Unchecked,
    /// The session has no owner. This has the cluster's id, once a node has told it.
    Cluster(Option<String>),
}

impl SessionOrigin {
    /// Fails with `lock_lost` if the cluster is no longer that of the first call.
    pub(crate) async fn check(&mut self, cluster: &Conclave, ttl: Duration) -> Result<()> {
        if let Self::Cluster(known) = self
            && let Some(present) = cluster.present_id(patience(ttl)).await
            && *known.get_or_insert_with(|| present.clone()) != present
        {
            return Err(session_of_another());
        }
        Ok(())
    }
}

/// The request that renews a lock or a lease.
#[derive(Debug, Clone)]
pub(crate) struct Renewal {
    pub(crate) request: Request,
    pub(crate) ttl: Duration,
    /// A lock's fencing token.
    pub(crate) token: Option<u64>,
    pub(crate) origin: SessionOrigin,
}

impl Renewal {
    /// Returns an [`uptime`] before the new TTL began.
    async fn send(&mut self, limit: Duration) -> Result<Duration> {
        let response = match self.request.clone().timeout(limit).send().await {
            // A holder never returns to the queue.
            Err(error) if error.code() == Some("lock_held") => return Err(session_of_another()),
            sent => sent?,
        };

        // A holder keeps its fencing token.
        if let Some(token) = self.token
            && response.json::<LockGrant>()?.token != token
        {
            return Err(session_of_another());
        }
        self.origin.check(&self.request.cluster, self.ttl).await?;
        Ok(response.sent_at)
    }
}

#[derive(Debug)]
struct RenewalState {
    deadline: Duration,
    /// The result of the last attempt.
    result: Result<()>,
}

/// Dropping this ends the renewals.
#[derive(Debug)]
pub(crate) struct Renewals {
    renewal: Renewal,
    state: watch::Receiver<RenewalState>,
    _task: AbortOnDropHandle<()>,
}

impl Renewals {
    /// `since` is an [`uptime`] before the present TTL began.
    pub(crate) fn start(renewal: Renewal, since: Duration, outages: OutageReports) -> Self {
        let (sender, state) = watch::channel(RenewalState {
            deadline: since + renewal.ttl,
            result: Ok(()),
        });
        let task = tokio::spawn(renew(renewal.clone(), sender, outages));
        Self {
            renewal,
            state,
            _task: AbortOnDropHandle::new(task),
        }
    }

    pub(crate) fn deadline(&self) -> Duration {
        self.state.borrow().deadline
    }

    pub(crate) fn time_left(&self) -> Duration {
        self.deadline().saturating_sub(uptime())
    }

    pub(crate) async fn expiring(&self, margin: Duration) {
        let mut state = self.state.clone();
        while self.time_left() > margin {
            tokio::select! {
                () = sleep_until(self.deadline().saturating_sub(margin)) => {}
                Ok(()) = state.changed() => {}
            }
        }
    }

    /// Returns the result of the next attempt, or `None` once the deadline has passed.
    pub(crate) async fn next_result(&self) -> Option<Result<()>> {
        let mut state = self.state.clone();
        state.mark_unchanged();
        tokio::select! {
            Ok(()) = state.changed() => Some(self.state.borrow().result.clone()),
            () = self.expiring(Duration::ZERO) => None,
        }
    }

    /// Returns a check that fails unless the session is still this client's. Its release would
    /// otherwise end the session of another client.
    pub(crate) fn confirm(&self, limit: Duration) -> impl Future<Output = Result<()>> + use<> {
        let loss = self.state.borrow().result.clone().err().filter(is_loss);
        let is_overdue = self.time_left() < self.renewal.ttl / 2;
        let mut renewal = self.renewal.clone();
        async move {
            loss.map_or(Ok(()), Err)?;
            if is_overdue {
                Box::pin(renewal.send(limit)).await?;
            }
            Ok(())
        }
    }

    /// Returns the time limit of a release. After the deadline, the TTL has the same effect.
    pub(crate) fn time_for_release(&self, timeout: Duration) -> Duration {
        timeout.min(self.time_left().max(Duration::from_secs(1)))
    }
}

/// Renews at a third of the TTL, until the lock or lease is lost.
async fn renew(mut renewal: Renewal, state: watch::Sender<RenewalState>, outages: OutageReports) {
    loop {
        let deadline = state.borrow().deadline;
        sleep_until(deadline - renewal.ttl * 2 / 3).await;
        let attempts = Box::pin(renew_before(deadline, &mut renewal, &state));
        if !outages.during(Duration::ZERO, attempts).await {
            return;
        }
        outages.report(Availability::Back);
    }
}

/// Repeats one renewal until it succeeds. Returns false if the lock or lease is lost.
async fn renew_before(
    end: Duration,
    renewal: &mut Renewal,
    state: &watch::Sender<RenewalState>,
) -> bool {
    let publish = |deadline, result| drop(state.send_replace(RenewalState { deadline, result }));
    loop {
        let left = end.saturating_sub(uptime());
        if left.is_zero() {
            return false;
        }
        match renewal.send(left).await {
            // A loss is final, even if this process was only frozen before it read the response.
            Ok(_) if uptime() >= end => return false,
            Ok(sent_at) => {
                publish(sent_at + renewal.ttl, Ok(()));
                return true;
            }
            Err(error) if is_loss(&error) => {
                publish(uptime(), Err(error));
                return false;
            }
            Err(error) => {
                (renewal.request.cluster.shared.on_retry)(&error);
                publish(end, Err(error));
                sleep_until(end.min(uptime() + patience(renewal.ttl))).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_suspend_counts_towards_the_deadline() {
        let ttl = Duration::from_secs(3_600);
        let never_sent = Renewal {
            request: Conclave::new(":0").unwrap().request("POST", "/"),
            ttl,
            token: None,
            origin: SessionOrigin::Unchecked,
        };
        let renewals = Renewals::start(never_sent, uptime(), OutageReports::default());
        let mut lost = std::pin::pin!(renewals.expiring(Duration::ZERO));
        assert!(futures::poll!(&mut lost).is_pending());
        crate::clock::SUSPENDED.set(ttl);
        assert_eq!(renewals.time_left(), Duration::ZERO);
        tokio::time::timeout(Duration::from_secs(10), lost)
            .await
            .unwrap();
    }
}
