//! Renews leases. [`BatchPace`] spaces the commands, and the renewals that arrive meanwhile form
//! the next one. A renewal is answered after its commit.

use conclave_base::runtime;
use conclave_shared::limits;
use conclave_state::{LeaseAccess, LeaseId, Op, Outcome};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use crate::node::pace::BatchPace;
use crate::node::{Answer, Node, ServiceError};

/// Maximum number of renewals that wait for a command.
const MAX_QUEUED_RENEWALS: usize = 65_536;

type Renewed = Result<Answer<u64>, ServiceError>;

/// The renewals that wait for the next command.
#[derive(Debug, Default)]
pub(super) struct RenewalQueue {
    waiting: Mutex<Vec<(LeaseAccess, oneshot::Sender<Renewed>)>>,
    arrived: Notify,
}

impl Node {
    /// Returns true if this node's state has the lease.
    #[must_use]
    pub fn has_lease(&self, id: LeaseId) -> bool {
        let published = self.0.consensus.published();
        published.read(|view| view.state.leases().get(id).is_some())
    }

    /// Returns true if this node's state has the lease, and the lease has an owner.
    #[must_use]
    pub fn has_owned_lease(&self, id: LeaseId) -> bool {
        self.0.consensus.published().read(|view| {
            view.state
                .leases()
                .get(id)
                .is_some_and(|it| it.owner.is_some())
        })
    }

    /// Starts a lease's TTL again, and returns that TTL in milliseconds.
    ///
    /// # Errors
    ///
    /// `Lease` if the lease has ended or belongs to another token; else as [`Self::write`]. The call
    /// is safe to repeat.
    pub async fn renew_lease(&self, access: LeaseAccess) -> Renewed {
        let queue = &self.0.writes.renewals;
        let (answer, answered) = oneshot::channel();
        {
            let mut waiting = queue.waiting.lock();
            if waiting.len() >= MAX_QUEUED_RENEWALS {
                return Err(ServiceError::Overloaded);
            }
            waiting.push((access, answer));
        }
        queue.arrived.notify_one();
        // The queue is no longer served once the node has stopped.
        let limit = self.timeouts().renewal();
        match runtime::timeout(limit, answered).await {
            Ok(Ok(renewed)) => renewed,
            Ok(Err(_)) | Err(_) => Err(self.no_leader("the renewal was not committed in time")),
        }
    }

    /// Proposes the queued renewals. Runs until dropped.
    pub(in crate::node) async fn keep_renewing(self) {
        let queue = &self.0.writes.renewals;
        let mut pace = BatchPace::new(self.0.options.raft.round_trip);
        loop {
            let (leases, answers): (Vec<_>, Vec<_>) = {
                let mut waiting = queue.waiting.lock();
                // A client that has gone must not keep its lease alive from the queue.
                waiting.retain(|(_, answer)| !answer.is_closed());
                let count = waiting.len().min(limits::LEASES_PER_RENEWAL);
                waiting.drain(..count).unzip()
            };
            if leases.is_empty() {
                queue.arrived.notified().await;
                continue;
            }
            let node = self.clone();
            let batch = async move {
                let written = node.write_renewals(Op::RenewLeases { leases }).await;
                let written = written.map(|(answer, _began)| answer);
                for (at, answer) in answers.into_iter().enumerate() {
                    // Sending fails only if the caller has stopped waiting.
                    drop(answer.send(renewed(&written, at)));
                }
            };
            pace.run(batch).await;
        }
    }
}

/// Returns the result of the renewal at position `at` of a command.
fn renewed(written: &Result<Answer<Outcome>, ServiceError>, at: usize) -> Renewed {
    let Answer { value, meta } = written.as_ref().map_err(ServiceError::clone)?;
    match value {
        Outcome::LeasesRenewed { ttls_ms } if at < ttls_ms.len() => Ok(Answer {
            value: ttls_ms[at]?,
            meta: meta.clone(),
        }),
        _ => Err(ServiceError::Internal(
            "unexpected outcome of a lease renewal".to_owned(),
        )),
    }
}
