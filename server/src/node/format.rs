//! The switch to a newer data format. It is final, and happens only once every member can read that
//! format. Until then a cluster can go back to the earlier version.

use std::time::Duration;

use conclave_shared::{ReadLevel, limits};

use super::consensus::{Facts, Leader};
use super::members::add::unexpected;
use super::{Node, PeerReply, PeerRequest, ReadOptions, Routing, ServiceError};
use crate::raft::NodeId;
use crate::runtime;
use crate::state::{
    BINARY_FORMAT, BINARY_FORMAT_ADVICE, FIRST_FORMAT, HIGHEST_FORMAT, LEASE_FORMAT, LeaseRefusal,
    Op,
};

/// Pause between the attempts of a node that needs the switch.
const RETRY: Duration = Duration::from_millis(500);
/// How long a founder tries to switch a cluster that was founded together with earlier versions.
const FOUNDING_TIMEOUT: Duration = Duration::from_secs(30);
/// The log index of the switch in a cluster that starts in [`LEASE_FORMAT`].
const FOUNDING_SWITCH_INDEX: u64 = 1;

impl Node {
    /// Returns the data format that this node has applied.
    #[must_use]
    pub fn format(&self) -> u8 {
        self.0
            .consensus
            .published()
            .read(|view| view.state.format())
    }

    /// Switches the cluster to `format`, and waits until this node has applied the switch.
    ///
    /// # Errors
    ///
    /// `MembersTooOld`, `NoLeader`, `NotCaughtUp`, `DiskFull`. The call is safe to repeat.
    pub async fn raise_format(&self, format: u8) -> Result<(), ServiceError> {
        if self.format() >= format {
            return Ok(());
        }
        let deadline = self.retry_deadline();
        let here = |_| self.raise_format_here(format);
        let at_leader = |leader| self.raise_format_at(leader, format);
        let raised = self.here_or_at_leader(Routing::Forward, deadline, here, at_leader);
        match raised.await {
            Ok(index) => self.wait_applied(index, self.timeouts().apply()).await,
            // The caller's own request was not sent, so its outcome is not unknown.
            Err(
                ServiceError::OutcomeUnknown { reason, .. }
                | ServiceError::ChangeUnfinished(reason)
                | ServiceError::MembershipConflict(reason),
            ) => Err(self.no_leader(&reason)),
            Err(error) => Err(error),
        }
    }

    /// Repeats the switch to [`LEASE_FORMAT`] until it succeeds.
    pub async fn keep_raising_format(self) {
        let mut logged = None;
        while let Err(error) = self.raise_format(LEASE_FORMAT).await {
            if matches!(error, ServiceError::MembersTooOld(_)) && logged.as_ref() != Some(&error) {
                tracing::warn!("the etcd API takes no writes yet: {error}");
                logged = Some(error);
            }
            runtime::sleep(RETRY).await;
        }
    }

    /// Makes sure that the cluster has `format` or a newer one, and returns the cluster's format.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for a format that this version lacks; else as [`Self::raise_format`].
    pub async fn require_format(&self, format: u8) -> Result<u8, ServiceError> {
        if format > HIGHEST_FORMAT {
            return Err(ServiceError::InvalidArgument(format!(
                "`format` is {format}; the newest data format of this version is {HIGHEST_FORMAT}"
            )));
        }
        self.raise_format(format).await?;
        self.catch_up_with_format(HIGHEST_FORMAT).await?;
        Ok(self.format())
    }

    /// Switches a cluster that this node has just founded, unless a member is too old. Founders of
    /// version 0.3.0 read [`LEASE_FORMAT`], but their first log entries lack the switch.
    pub async fn raise_format_after_founding(self) {
        let attempts = async {
            while self.try_switch_after_founding().await.is_err() {
                runtime::sleep(RETRY).await;
            }
        };
        if runtime::timeout(FOUNDING_TIMEOUT, attempts).await.is_err() {
            tracing::warn!(
                "not all founders were reachable within {FOUNDING_TIMEOUT:?}, so the cluster may \
                 have data format {FIRST_FORMAT}. Once they are, run: conclave format {LEASE_FORMAT}"
            );
        }
    }

    async fn try_switch_after_founding(&self) -> Result<(), ServiceError> {
        self.wait_applied(FOUNDING_SWITCH_INDEX, self.leader_wait())
            .await?;
        if self.format() >= LEASE_FORMAT {
            return Ok(());
        }
        for id in self.facts().members.keys() {
            // Further attempts would switch the cluster as soon as that member is upgraded.
            if *id != self.0.consensus.id()
                && let Ok(status) = self.ask_peer(*id).await
                && status.highest_format < Some(LEASE_FORMAT)
            {
                return Ok(());
            }
        }
        self.raise_format(LEASE_FORMAT).await
    }

    async fn raise_format_at(&self, leader: Leader, format: u8) -> Result<u64, ServiceError> {
        // An earlier version would close the connection at a request that it cannot decode.
        let status = self.ask_peer(leader.id).await;
        let status = status.map_err(|why| self.no_leader(&format!("`{}`: {why}", leader.name)))?;
        if status.highest_format.unwrap_or(FIRST_FORMAT) < format {
            self.check_member_formats(&self.facts(), format).await?;
            return Err(self.no_leader("the leader has changed"));
        }
        let request = if format == LEASE_FORMAT {
            PeerRequest::RaiseFormat
        } else {
            PeerRequest::RaiseFormatTo(format)
        };
        match self
            .ask_leader(&leader, request, self.timeouts().forwarded_change())
            .await?
        {
            PeerReply::ReadIndex(index) => Ok(index),
            _ => Err(unexpected()),
        }
    }

    /// Switches on this node, which must be the leader. Returns a log index that includes the switch.
    pub(super) async fn raise_format_here(&self, format: u8) -> Result<u64, ServiceError> {
        let applied = || self.0.consensus.published().position().applied_index;
        let checked = self.leading()?;
        // A new cluster's first leader may not have applied the founders' switch yet.
        self.wait_applied(FOUNDING_SWITCH_INDEX, self.leader_wait())
            .await?;
        if self.format() >= format {
            return Ok(applied());
        }
        // Asked before the turn, so that a silent member does not delay its own removal.
        self.check_member_formats(&checked, format).await?;
        let _turn = self.turn().await?;
        self.0.consensus.refresh_facts();
        let facts = self.leading()?;
        if facts.joint || facts.version != checked.version {
            return Err(self.no_leader("the membership is changing"));
        }
        if self.format() < format {
            self.propose(self.own_proposal(Op::RaiseFormat { format }), None)
                .await?;
            let version = if format == LEASE_FORMAT {
                "0.2.0"
            } else {
                "0.3.0"
            };
            tracing::info!(
                "the cluster now has data format {format}: version {version} can no longer be a member"
            );
        }
        Ok(applied())
    }

    /// Asks every member, learners too, for its highest format. An earlier answer would not do: the
    /// member may have gone back to the earlier version since.
    async fn check_member_formats(&self, facts: &Facts, format: u8) -> Result<(), ServiceError> {
        let others = facts
            .members
            .keys()
            .filter(|id| **id != self.0.consensus.id());
        let obstacles =
            futures::future::join_all(others.map(|id| self.obstacle(facts, *id, format))).await;
        let obstacles: Vec<_> = obstacles.into_iter().flatten().collect();
        if obstacles.is_empty() {
            Ok(())
        } else if format == LEASE_FORMAT {
            Err(ServiceError::MembersTooOld(obstacles.join(", ")))
        } else {
            Err(ServiceError::MembersTooOldForFormat5(obstacles.join(", ")))
        }
    }

    async fn obstacle(&self, facts: &Facts, id: NodeId, format: u8) -> Option<String> {
        let name = facts.name_of(id);
        match self.ask_peer(id).await {
            Ok(status) if status.highest_format >= Some(format) => None,
            Ok(status) => Some(format!("`{name}` runs version {}", status.version)),
            Err(_unreachable) => Some(format!("`{name}` is unreachable")),
        }
    }

    /// Returns true if an operation needs a data format that this node has not applied.
    pub(super) fn lacks_format_for(&self, op: &Op) -> bool {
        (op.needs_binary_format() && self.format() < BINARY_FORMAT)
            || (op.needs_lease_format() && self.format() < LEASE_FORMAT)
    }

    /// Makes sure that an operation of a newer format may be proposed. Only a lease grant and the
    /// etcd API switch the format, and only to [`LEASE_FORMAT`]: a mistyped key must not end the way back.
    pub(super) async fn prepare_format(&self, op: &Op) -> Result<(), ServiceError> {
        if op.needs_binary_format() && !self.has_format(BINARY_FORMAT).await? {
            return Err(ServiceError::InvalidArgument(format!(
                "a key that is not UTF-8, or is above the limit of {} bytes, {BINARY_FORMAT_ADVICE}",
                limits::KEY_BYTES
            )));
        }
        if matches!(
            op,
            Op::GrantLease { .. } | Op::Batch(_) | Op::Compact { .. }
        ) {
            if self.is_switch_committed(LEASE_FORMAT).await {
                return Ok(());
            }
            return self.raise_format(LEASE_FORMAT).await;
        }
        match op.lease() {
            Some(id) if !self.has_format(LEASE_FORMAT).await? => Err(LeaseRefusal::Gone(id).into()),
            Some(_) => Ok(()),
            None => self.allow_leading_slash().await,
        }
    }

    /// Checks that keys may start with `/`.
    ///
    /// # Errors
    ///
    /// `InvalidArgument`, which says how to allow such keys; else as [`Self::view`].
    pub async fn allow_leading_slash(&self) -> Result<(), ServiceError> {
        match self.has_format(LEASE_FORMAT).await? {
            true => Ok(()),
            false => Err(ServiceError::InvalidArgument(format!(
                "the key starts with `/`, which needs data format {LEASE_FORMAT}. Leave the slash \
                 out, or switch with `conclave format {LEASE_FORMAT}` or \
                 POST /api/cluster/format {{\"format\":{LEASE_FORMAT}}}: after \
                 that, no member can go back to version 0.2.0"
            ))),
        }
    }

    /// Returns whether the cluster has `format`, even if this node has not applied the switch yet.
    ///
    /// # Errors
    ///
    /// As [`Self::view`].
    pub async fn has_format(&self, format: u8) -> Result<bool, ServiceError> {
        if self.is_switch_committed(format).await {
            return Ok(true);
        }
        self.catch_up_with_format(format).await
    }

    /// Returns true if this node or its leader has applied the switch. The switch is final, so a
    /// lagging node need not catch up to pass on a write (invariant 24). False proves nothing.
    async fn is_switch_committed(&self, format: u8) -> bool {
        if self.format() >= format {
            return true;
        }
        let facts = self.facts();
        let Some(leader) = facts.remote_leader(self.0.consensus.id()) else {
            return false;
        };
        // Boxed, so that the rare call does not enlarge the future of every renewal.
        let status = Box::pin(self.ask_peer(leader.id)).await;
        status.is_ok_and(|status| status.format >= Some(format))
    }

    /// Returns whether this node has applied the switch, and catches up before it returns false.
    async fn catch_up_with_format(&self, format: u8) -> Result<bool, ServiceError> {
        if self.format() < format {
            self.view(&ReadOptions::level(ReadLevel::Consistent))
                .await?;
        }
        Ok(self.format() >= format)
    }
}
