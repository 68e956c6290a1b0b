//! Brings a cluster with older data to [`CLUSTER_FORMAT`]. No write passes before that.
//!
//! The format is part of the replicated state and of its hash, so no node raises it by itself. The
//! leader does so by a log entry (invariant 24). It asks no member, because the previous release reads
//! that format too.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use conclave_base::runtime;
use conclave_state::{CLUSTER_FORMAT, Op};
use parking_lot::Mutex;

use super::consensus::Leader;
use super::consensus::own_term::is_state_of_term;
use super::{LEADER_RETRY_DELAY, Node, PeerRequest, ServiceError};

/// Pause after a refusal of the switch. A leader of 0.9.0 asks all members at each attempt.
const REFUSED_RETRY_DELAY: Duration = Duration::from_millis(250);
const NOT_SWITCHED: &str = "the cluster has not switched its data format yet";

/// What this node knows about the switch, beside its own state.
#[derive(Debug, Default)]
pub(super) struct FormatState {
    /// The cluster has switched, even if this node has not applied that yet.
    is_settled: AtomicBool,
    /// Why the latest attempt was refused: `FormatHeldBack` or `DiskFull`.
    refusal: Mutex<Option<ServiceError>>,
}

/// The gate for writes.
impl Node {
    /// Returns the data format that this node has applied.
    #[must_use]
    pub fn format(&self) -> u8 {
        self.0.consensus.published().summary().format
    }

    /// Returns true once the cluster is known to have the format in which it takes writes.
    fn has_cluster_format(&self) -> bool {
        self.0.format.is_settled.load(Ordering::Relaxed) || self.format() >= CLUSTER_FORMAT
    }

    /// Returns true while the switch keeps this node from being ready. Full disks do not count:
    /// space may never come, and reads work.
    #[must_use]
    pub fn awaits_format(&self) -> bool {
        !self.has_cluster_format() && *self.0.format.refusal.lock() != Some(ServiceError::DiskFull)
    }

    /// Refuses a write that comes too early. The caller repeats the write, as while there is no leader.
    pub(super) fn check_format_for(&self, op: &Op) -> Result<(), ServiceError> {
        if matches!(op, Op::RaiseFormat { .. }) || self.has_cluster_format() {
            return Ok(());
        }
        Err(self.not_switched())
    }

    fn not_switched(&self) -> ServiceError {
        let refusal = self.0.format.refusal.lock().clone();
        match refusal {
            Some(ServiceError::DiskFull) => ServiceError::DiskFull,
            Some(held_back) => self.no_leader(&held_back.to_string()),
            None => self.no_leader(NOT_SWITCHED),
        }
    }

    /// Answers a follower's question for a format with a log index that includes the switch.
    pub(super) fn format_for_peer(&self, format: u8) -> Result<u64, ServiceError> {
        let published = self.0.consensus.published();
        let (applied, index) = published.read(|view| (view.state.format(), view.applied_index));
        if applied < format.max(CLUSTER_FORMAT) {
            return Err(self.not_switched());
        }
        Ok(index)
    }
}

/// The switch.
impl Node {
    /// Returns once the cluster has the format in which it takes writes.
    pub(super) async fn settle_format(self) {
        while !self.has_cluster_format() {
            let attempt = match self.facts().remote_leader(self.0.consensus.id()) {
                Some(leader) => self.request_switch(leader).await,
                None => self.propose_switch().await,
            };
            match attempt {
                Ok(()) => break,
                Err(refusal @ (ServiceError::FormatHeldBack { .. } | ServiceError::DiskFull)) => {
                    self.note_refusal(refusal);
                    runtime::sleep(REFUSED_RETRY_DELAY).await;
                }
                Err(_no_leader) => {
                    self.0.format.refusal.lock().take();
                    runtime::sleep(LEADER_RETRY_DELAY).await;
                }
            }
        }
        self.0.format.is_settled.store(true, Ordering::Relaxed);
    }

    fn note_refusal(&self, refusal: ServiceError) {
        let mut latest = self.0.format.refusal.lock();
        if latest.as_ref() != Some(&refusal) {
            tracing::warn!(
                "this node takes no writes until the data format is switched: {refusal}"
            );
            *latest = Some(refusal);
        }
    }

    /// A leader of 0.9.0 may never switch without this request. The leader's answer suffices, so a
    /// node that lags or is empty can pass writes on.
    async fn request_switch(&self, leader: &Leader) -> Result<(), ServiceError> {
        let request = PeerRequest::RaiseFormatTo(CLUSTER_FORMAT);
        let limit = self.timeouts().forwarded_write();
        let reply = self.forward_read(leader.id, request, limit).await;
        let reply = reply.map_err(|_unanswered| self.no_leader(NOT_SWITCHED))?;
        reply.map(drop)
    }

    async fn propose_switch(&self) -> Result<(), ServiceError> {
        let (facts, published) = (self.leading()?, self.0.consensus.published());

        // The log may have the switch already, and later writes.
        if !is_state_of_term(published.position(), facts.term) {
            return Err(self.no_leader(NOT_SWITCHED));
        }
        let (before, format) = (self.format(), CLUSTER_FORMAT);
        if before < format {
            self.propose(self.own_proposal(Op::RaiseFormat { format }), None)
                .await?;
            tracing::info!("the cluster has switched from data format {before} to {format}");
        }
        Ok(())
    }
}
