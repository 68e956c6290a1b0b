//! The cluster's data format. Every cluster runs in [`CLUSTER_FORMAT`].
//!
//! A log or a snapshot may have an older format. The format is part of the replicated state and of
//! its hash, so no node raises it by itself. The leader does so by a log entry, and no write passes
//! before that entry is committed (invariant 24). The leader asks no member, because the previous
//! release reads the format too. So the way back stays open, and a dead member blocks nothing.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::consensus::Leader;
use super::consensus::own_term::is_state_of_term;
use super::{LEADER_PAUSE, Node, PeerRequest, ServiceError};
use crate::runtime;
use crate::state::{CLUSTER_FORMAT, Op};

/// Pause after a leader has refused the switch. That leader asks all members at each attempt.
const REFUSED_PAUSE: Duration = Duration::from_millis(250);

impl Node {
    /// Returns the data format that this node has applied.
    #[must_use]
    pub fn format(&self) -> u8 {
        self.0
            .consensus
            .published()
            .read(|view| view.state.format())
    }

    /// Returns true once the switch to [`CLUSTER_FORMAT`] is known to be committed.
    #[must_use]
    pub fn has_cluster_format(&self) -> bool {
        self.0.is_format_settled.load(Ordering::Relaxed) || self.format() >= CLUSTER_FORMAT
    }

    /// Refuses a write before the switch. The caller repeats the write, as while there is no leader.
    pub(super) fn check_format_for(&self, op: &Op) -> Result<(), ServiceError> {
        let switch = Op::RaiseFormat {
            format: CLUSTER_FORMAT,
        };
        if self.has_cluster_format() || *op == switch {
            Ok(())
        } else {
            Err(self.awaits_switch())
        }
    }

    /// Answers a follower's question for a format with a log index that includes the switch.
    pub(super) fn format_for_peer(&self, format: u8) -> Result<u64, ServiceError> {
        let published = self.0.consensus.published();
        let (applied, index) = published.read(|view| (view.state.format(), view.applied_index));
        if applied >= format {
            Ok(index)
        } else {
            Err(self.awaits_switch())
        }
    }

    fn awaits_switch(&self) -> ServiceError {
        self.no_leader(&format!(
            "the cluster has not switched to data format {CLUSTER_FORMAT} yet"
        ))
    }

    /// Brings the cluster to [`CLUSTER_FORMAT`], and returns once it has that format.
    pub(super) async fn settle_format(self) {
        let mut logged = None;
        while self.format() < CLUSTER_FORMAT {
            let attempt = match self.facts().remote_leader(self.0.consensus.id()) {
                Some(leader) => self.request_switch(leader).await,
                None => self.propose_switch().await,
            };
            match attempt {
                Ok(()) => break,
                // Only a leader of 0.8.0 refuses: it waits until all members answer.
                Err(refusal @ ServiceError::SwitchRefused(_)) => {
                    if logged.as_ref() != Some(&refusal) {
                        tracing::warn!("this node takes no writes yet: {refusal}");
                        logged = Some(refusal);
                    }
                    runtime::sleep(REFUSED_PAUSE).await;
                }
                Err(_no_leader) => runtime::sleep(LEADER_PAUSE).await,
            }
        }
        self.0.is_format_settled.store(true, Ordering::Relaxed);
    }

    /// The leader's answer suffices, so a node that lags or is empty can pass writes on.
    async fn request_switch(&self, leader: &Leader) -> Result<(), ServiceError> {
        let request = PeerRequest::RaiseFormatTo(CLUSTER_FORMAT);
        let limit = self.timeouts().forwarded_write();
        let reply = self.forward_read(leader.id, request, limit).await;
        let reply = reply.map_err(|_unanswered| self.awaits_switch())?;
        reply.map(drop)
    }

    async fn propose_switch(&self) -> Result<(), ServiceError> {
        let facts = self.leading()?;

        // The log may have the switch already, as that of every new cluster does.
        let position = self.0.consensus.published().position();
        if !is_state_of_term(position, facts.term) {
            return Err(self.awaits_switch());
        }
        let before = self.format();
        if before < CLUSTER_FORMAT {
            let format = CLUSTER_FORMAT;
            self.propose(self.own_proposal(Op::RaiseFormat { format }), None)
                .await?;
            tracing::info!("the cluster has switched from data format {before} to {format}");
        }
        Ok(())
    }
}
