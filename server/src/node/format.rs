//! The switch to a newer data format. It is final, and happens only once every member can read that
//! format. Until then a cluster can go back to the earlier version.

use std::time::Duration;

use conclave_shared::ReadLevel;

use super::consensus::{Facts, Leader};
use super::members::add::unexpected;
use super::{Node, PeerReply, PeerRequest, ReadOptions, Routing, ServiceError};
use crate::mutants::{self, Mutant};
use crate::raft::NodeId;
use crate::state::{FIRST_FORMAT, HIGHEST_FORMAT, LEASE_FORMAT, LeaseRefusal, Op};
use crate::{clock, runtime};

/// Longest wait for the leader to switch.
const SWITCH_WAIT: Duration = Duration::from_secs(20);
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

    /// Switches the cluster to [`LEASE_FORMAT`], and waits until this node has applied the switch.
    ///
    /// # Errors
    ///
    /// `MembersTooOld`, `NoLeader`, `NotCaughtUp`, `DiskFull`. The call is safe to repeat.
    pub async fn raise_format(&self) -> Result<(), ServiceError> {
        if self.format() >= LEASE_FORMAT {
            return Ok(());
        }
        let deadline = clock::now() + self.leader_wait();
        let here = |_| self.raise_format_here();
        let at_leader = |leader| self.raise_format_at(leader);
        let raised = self.here_or_at_leader(Routing::Forward, |_| deadline, here, at_leader);
        match raised.await {
            Ok(index) => self.wait_applied(index, self.apply_wait()).await,
            // The caller's own request was not sent, so its outcome is not unknown.
            Err(
                ServiceError::OutcomeUnknown { reason, .. }
                | ServiceError::ChangeUnfinished(reason)
                | ServiceError::MembershipConflict(reason),
            ) => Err(self.no_leader(&reason)),
            Err(error) => Err(error),
        }
    }

    /// Repeats [`Self::raise_format`] until it succeeds.
    pub async fn keep_raising_format(self) {
        let mut logged = None;
        while let Err(error) = self.raise_format().await {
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
        if format >= LEASE_FORMAT {
            self.raise_format().await?;
        } else {
            self.has_lease_format().await?;
        }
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
        self.raise_format().await
    }

    async fn raise_format_at(&self, leader: Leader) -> Result<u64, ServiceError> {
        // An earlier version would close the connection at a request that it cannot decode.
        let status = self.ask_peer(leader.id).await;
        let status = status.map_err(|why| self.no_leader(&format!("`{}`: {why}", leader.name)))?;
        if status.highest_format.unwrap_or(FIRST_FORMAT) < LEASE_FORMAT {
            self.check_member_formats(&self.facts()).await?;
            return Err(self.no_leader("the leader has changed"));
        }
        let request = PeerRequest::RaiseFormat;
        match self.ask_leader(&leader, request, SWITCH_WAIT).await? {
            PeerReply::ReadIndex(index) => Ok(index),
            _ => Err(unexpected()),
        }
    }

    /// Switches on this node, which must be the leader. Returns a log index that includes the switch.
    pub(super) async fn raise_format_here(&self) -> Result<u64, ServiceError> {
        let applied = || self.0.consensus.published().position().applied_index;
        let checked = self.leading()?;
        // A new cluster's first leader may not have applied the founders' switch yet.
        self.wait_applied(FOUNDING_SWITCH_INDEX, self.leader_wait())
            .await?;
        if self.format() >= LEASE_FORMAT {
            return Ok(applied());
        }
        // Asked before the turn, so that a silent member does not delay its own removal.
        self.check_member_formats(&checked).await?;
        let _turn = self.turn().await?;
        self.0.consensus.refresh_facts();
        let facts = self.leading()?;
        if facts.joint || facts.version != checked.version {
            return Err(self.no_leader("the membership is changing"));
        }
        if self.format() < LEASE_FORMAT {
            let format = LEASE_FORMAT;
            self.propose(self.own_proposal(Op::RaiseFormat { format }), None)
                .await?;
            tracing::info!(
                "the cluster now has data format {format}: version 0.2.0 can no longer be a member"
            );
        }
        Ok(applied())
    }

    /// Asks every member, learners too, for its highest format. An earlier answer would not do: the
    /// member may have gone back to the earlier version since.
    async fn check_member_formats(&self, facts: &Facts) -> Result<(), ServiceError> {
        let others = facts
            .members
            .keys()
            .filter(|id| **id != self.0.consensus.id());
        let obstacles = futures::future::join_all(others.map(|id| self.obstacle(facts, *id))).await;
        let obstacles: Vec<_> = obstacles.into_iter().flatten().collect();
        match obstacles.is_empty() || mutants::is(Mutant::FormatGateSkipped) {
            true => Ok(()),
            false => Err(ServiceError::MembersTooOld(obstacles.join(", "))),
        }
    }

    async fn obstacle(&self, facts: &Facts, id: NodeId) -> Option<String> {
        let name = facts.name_of(id);
        match self.ask_peer(id).await {
            Ok(status) if status.highest_format >= Some(LEASE_FORMAT) => None,
            Ok(status) => Some(format!("`{name}` runs version {}", status.version)),
            Err(_unreachable) => Some(format!("`{name}` is unreachable")),
        }
    }

    /// Makes sure that an operation of [`LEASE_FORMAT`] may be proposed. Only a lease grant and the
    /// etcd API switch the format: a mistyped key must not end the way back.
    pub(super) async fn prepare_format(&self, op: &Op) -> Result<(), ServiceError> {
        if matches!(
            op,
            Op::GrantLease { .. } | Op::Batch(_) | Op::Compact { .. }
        ) {
            return self.raise_format().await;
        }
        match op.lease() {
            Some(id) if !self.has_lease_format().await? => Err(LeaseRefusal::Gone(id).into()),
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
        match self.has_lease_format().await? {
            true => Ok(()),
            false => Err(ServiceError::InvalidArgument(format!(
                "the key starts with `/`, which needs data format {LEASE_FORMAT}. Leave the slash \
                 out, or switch with `conclave format {LEASE_FORMAT}` or \
                 POST /api/cluster/format {{\"format\":{LEASE_FORMAT}}}: after \
                 that, no member can go back to version 0.2.0"
            ))),
        }
    }

    /// Catches up before it returns false, because this node may not have applied the switch yet.
    pub(super) async fn has_lease_format(&self) -> Result<bool, ServiceError> {
        if self.format() < LEASE_FORMAT {
            self.view(&ReadOptions::level(ReadLevel::Consistent))
                .await?;
        }
        Ok(self.format() >= LEASE_FORMAT)
    }
}
