//! Adding members and updating their addresses. The leader applies one change at a time.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::atomic::Ordering;
use std::time::Duration;

use conclave_base::runtime;
use conclave_base::util::shell::quoted;
use conclave_shared::api::cause::Cause;
use conclave_shared::{ReadLevel, limits};
use conclave_state::{Op, Outcome};

use super::rules::{self, NameRefusal};
use crate::node::consensus::{Facts, Leader, ProposeError};
use crate::node::{
    CallError, Invitation, InvitedNode, JoinOutcome, JoinRequest, MakeInvitation, Node, PeerReply,
    PeerRequest, Reason, Routing, ServiceError,
};
use crate::raft::timeouts::MEMBERSHIP_LOCK_TIMEOUT;
use crate::raft::{Member, NodeId};

/// A member with a longer silence does not count as running, however long a lease is. So a
/// replacement sees its predecessor as running for too short a time to become a stranger.
const MAX_HOLDER_SILENCE: Duration = Duration::from_secs(2);

impl Node {
    /// Adds a member, locally or through the leader. It starts as a learner and is promoted
    /// automatically once it has caught up.
    ///
    /// # Errors
    ///
    /// `NameInUse`, `NotWaiting`, `MembershipConflict`, `NoLeader`; the membership is unchanged.
    pub async fn add_member(&self, request: JoinRequest) -> Result<JoinOutcome, ServiceError> {
        check_request(&request)?;
        let deadline = self.retry_deadline();
        let request = &request;
        let here = |_| self.add_here(request.clone());
        let at_leader = |leader| async move {
            let join = PeerRequest::Join(request.clone());
            match self
                .ask_leader(&leader, join, self.timeouts().forwarded_join())
                .await?
            {
                PeerReply::Joined(joined) => Ok(joined),
                _ => Err(unexpected()),
            }
        };
        self.here_or_at_leader(Routing::Forward, deadline, here, at_leader)
            .await
    }

    /// As [`Self::add_member`], for a caller at `source`. A caller that keeps asking for the name of
    /// a running member becomes a stranger in the status.
    ///
    /// # Errors
    ///
    /// As [`Self::add_member`].
    pub async fn add_member_from(
        &self,
        request: JoinRequest,
        source: Option<IpAddr>,
    ) -> Result<JoinOutcome, ServiceError> {
        let result = self.add_member(request.clone()).await;
        if result.as_ref().is_err_and(is_running_members_name) {
            self.note_name_refusal(&request, source);
        }
        result
    }

    /// Serves a join request that a follower has forwarded. The leader records a refusal too: the
    /// follower may get only some of the caller's requests.
    pub(in crate::node) async fn add_forwarded(
        &self,
        request: JoinRequest,
    ) -> Result<JoinOutcome, ServiceError> {
        let result = self.add_here(request.clone()).await;
        if result.as_ref().is_err_and(is_running_members_name) {
            self.note_name_refusal(&request, None);
        }
        result
    }

    /// Waits, without a timeout, until a committed membership contains this node.
    pub async fn added(&self) {
        let mut changes = self.0.consensus.fact_changes();
        while !self.0.consensus.is_committed_member() {
            if !self.0.consensus.next_facts(&mut changes).await {
                // Raft has stopped, so this node will never become a member.
                std::future::pending::<()>().await;
            }
        }
    }

    /// Returns whether the last known committed membership contains this node.
    #[must_use]
    pub fn is_added(&self) -> bool {
        self.0.consensus.is_committed_member()
    }

    /// Returns whether a committed membership is known and does not contain `id`.
    #[must_use]
    pub fn is_nobodys(&self, id: NodeId) -> bool {
        self.0.consensus.is_committed_without(id)
    }

    pub(in crate::node) async fn ask_leader(
        &self,
        leader: &Leader,
        request: PeerRequest,
        wait: Duration,
    ) -> Result<PeerReply, ServiceError> {
        match self.0.peers.call(leader.id, request, wait).await {
            Ok(answer) => answer,
            Err(CallError::NotSent(reason)) => {
                Err(self.no_leader(&format!("`{}`: {reason}", leader.name)))
            }
            Err(CallError::Lost(reason)) => {
                let reason = format!("leader `{}`: {reason}", leader.name);
                Err(ServiceError::ChangeUnfinished(reason))
            }
        }
    }

    /// Adds a member. This node must be the leader.
    async fn add_here(&self, request: JoinRequest) -> Result<JoinOutcome, ServiceError> {
        check_request(&request)?;
        let _turn = self.turn().await?;
        let facts = self.leading()?;
        let taken = match self.may_take_name(&facts, &request) {
            Ok(taken) => taken,
            Err(refusal) => return Err(self.refused(&facts, refusal).await),
        };
        let make = self.invitation_for(request.name.clone());
        let (member, id) = self.0.peers.invite(request.raft.clone(), make).await?;
        let joined = JoinOutcome {
            id,
            cluster_id: self.0.options.cluster.to_string(),
            leader: self.0.name.to_string(),
        };
        if let Some(known) = facts.members.get(&id) {
            // A previous leader already added the node, which has not noticed yet. Its address may
            // have changed.
            if *known != member {
                let changed = self.0.consensus.update_member(&facts, id, member).await;
                changed.map_err(|error| self.change_error(error))?;
            }
            return Ok(joined);
        }
        // The old voter stays until the new member has caught up and replaces it.
        let gone = taken.into_iter().filter(|old| !facts.voters.contains(old));
        let added = self
            .0
            .consensus
            .add_learner(&facts, (id, member.clone()), gone.collect());
        added.await.map_err(|error| self.change_error(error))?;
        tracing::info!(node = %member.name, node.id = id, "added learner {member} with id {id}");
        Ok(joined)
    }

    pub(in crate::node) async fn turn(
        &self,
    ) -> Result<tokio::sync::MutexGuard<'_, ()>, ServiceError> {
        match runtime::timeout(MEMBERSHIP_LOCK_TIMEOUT, self.0.members.turn.lock()).await {
            Ok(turn) => Ok(turn),
            Err(runtime::Elapsed) => Err(ServiceError::MembershipConflict(format!(
                "another membership change did not finish within {MEMBERSHIP_LOCK_TIMEOUT:?}"
            ))),
        }
    }

    pub(in crate::node) fn leading(&self) -> Result<std::sync::Arc<Facts>, ServiceError> {
        let facts = self.facts();
        match self.is_leader(&facts) {
            true => Ok(facts),
            false => Err(self.no_leader("the contacted node is not the leader")),
        }
    }

    /// Returns `refusal` only after confirming that this node is still the leader of the same
    /// membership: a deposed leader's view may be outdated. A `MembershipConflict` needs no
    /// confirmation, as its cause may be a lost quorum.
    pub(in crate::node) async fn refused(
        &self,
        facts: &Facts,
        refusal: ServiceError,
    ) -> ServiceError {
        if matches!(refusal, ServiceError::MembershipConflict(_)) {
            return refusal;
        }
        if let Err(failure) = self.next_round(ReadLevel::Consistent).await {
            return failure;
        }
        self.0.consensus.refresh_facts();
        match self.leading() {
            Ok(now) if (now.term, now.version) == (facts.term, facts.version) => refusal,
            Ok(_) => self.no_leader("the membership changed during the request"),
            Err(failure) => failure,
        }
    }

    /// Checks that the node may replace the members of its name. Returns the members to replace.
    fn may_take_name(
        &self,
        facts: &Facts,
        request: &JoinRequest,
    ) -> Result<BTreeSet<NodeId>, ServiceError> {
        let (name, health) = (&request.name, self.member_health());
        let (mut taken, mut elsewhere) = (BTreeSet::new(), None);
        for (id, member) in facts.members_named(name) {
            if let Err(refusal) = rules::check_replacement(request, &health, (id, member)) {
                let holder = health.of(id);
                let is_running = holder.is_responsive && holder.silence <= MAX_HOLDER_SILENCE;

                // A node that was just added repeats its request until it has received the membership.
                let may_be_caller = member.raft == request.raft
                    && !facts.voters.contains(&id)
                    && !holder.is_caught_up;
                let (cause, why) = match refusal {
                    NameRefusal::Leader => {
                        (Some(Cause::NameOfRunningMember), "it is the current leader")
                    }
                    NameRefusal::MayBeRunning if is_running && !may_be_caller => {
                        (Some(Cause::NameOfRunningMember), "it is running")
                    }
                    NameRefusal::MayBeRunning => (
                        None,
                        "it may still be running; a node at that address can replace it after 10 s \
                         without contact",
                    ),
                    // A successor overrides this refusal, so it must not hide the others.
                    NameRefusal::Elsewhere => {
                        elsewhere = Some(member);
                        continue;
                    }
                };
                let text = format!("`{name}` is a member at {}: {why}", member.raft);
                return Err(ServiceError::NameInUse(Reason { text, cause }));
            }
            taken.insert(id);
        }
        if let Some(member) = elsewhere {
            let text = format!(
                "`{name}` is a member at {}: first run `conclave members remove {}`, \
                 because the new node has another Raft address",
                member.raft,
                quoted(name.as_bytes())
            );
            let reason = Reason::new(Cause::NameAtOtherAddress, text);
            return Err(ServiceError::NameInUse(reason));
        }
        Ok(taken)
    }

    /// Returns a callback that checks the dialled node and allocates an id, unless the node
    /// already has one.
    fn invitation_for(&self, name: String) -> MakeInvitation {
        let this = self.clone();
        Box::new(move |joining: InvitedNode| {
            Box::pin(async move {
                let member = &joining.member;
                if member.name != name {
                    return Err(ServiceError::NotWaiting {
                        raft: member.raft.clone(),
                        reason: format!("the node there is `{}`, not `{name}`", member.name),
                    });
                }
                this.check_joining(&joining)?;
                // A node without an id never gets the id of an earlier member with its name. It has
                // lost that member's votes and entries (invariant 10).
                let id = match joining.id {
                    Some(id) => id,
                    None => this.allocate_id(&name).await?,
                };
                this.0.consensus.note_voting_mode(id, joining.voting);
                Ok(Invitation {
                    cluster: this.0.options.cluster,
                    id,
                    leader: this.0.name.to_string(),
                })
            })
        })
    }

    /// Allocates a new Raft id through the log. Skips ids up to the maximum number of voters, which
    /// are reserved for founding members.
    async fn allocate_id(&self, name: &str) -> Result<NodeId, ServiceError> {
        loop {
            let proposal = self.own_proposal(Op::AllocateNode { name: name.into() });
            match self.propose(proposal, None).await?.value {
                Outcome::NodeAllocated { id } if id <= limits::VOTERS as u64 => {}
                Outcome::NodeAllocated { id } => {
                    debug_assert!(
                        !self.facts().members.contains_key(&id),
                        "invariant 10: a member already has the id {id}"
                    );
                    return Ok(id);
                }
                outcome => {
                    return Err(ServiceError::Internal(format!(
                        "unexpected outcome of a node id allocation: {outcome:?}"
                    )));
                }
            }
        }
    }

    pub(super) fn change_error(&self, error: ProposeError) -> ServiceError {
        match error {
            ProposeError::NotLeader | ProposeError::Busy => {
                self.no_leader("the leader changed during the request")
            }
            ProposeError::Unknown(reason) => ServiceError::ChangeUnfinished(reason),
            ProposeError::Refused(reason) => ServiceError::MembershipConflict(reason),
            ProposeError::DiskFull => ServiceError::DiskFull,
        }
    }

    /// Updates a member's addresses. This node must be the leader.
    pub(in crate::node) async fn update_here(
        &self,
        id: NodeId,
        member: Member,
    ) -> Result<(), ServiceError> {
        let _turn = self.turn().await?;
        let facts = self.leading()?;
        match facts.members.get(&id) {
            None => Err(ServiceError::MemberNotFound(member.name)),
            Some(known) if *known == member => Ok(()),
            Some(known) => {
                tracing::info!(%known, %member, "`{}` has moved: {member}", member.name);
                let changed = self.0.consensus.update_member(&facts, id, member).await;
                changed.map_err(|error| self.change_error(error))
            }
        }
    }

    /// Updates this node's addresses in the membership if they are outdated. Returns true once they
    /// match.
    ///
    /// A leader elected while this node was down cannot reach its new address, so every member is
    /// tried in turn.
    pub(in crate::node) async fn announce_addresses(&self) -> bool {
        let (id, own) = (self.0.consensus.id(), &self.0.options.member);
        let facts = self.0.consensus.facts();
        match facts.members.get(&id) {
            Some(known) if known == own => return true,
            Some(_) => {}
            None => return false,
        }
        if self.is_leader(&facts) {
            return self.update_here(id, own.clone()).await.is_ok();
        }
        if self.0.members.holds_address_change.load(Ordering::SeqCst) {
            return false;
        }
        for other in self.awaited_members(&facts) {
            let update = PeerRequest::UpdateMember {
                id,
                member: own.clone(),
            };
            match self
                .0
                .peers
                .call(other, update, MEMBERSHIP_LOCK_TIMEOUT)
                .await
            {
                Ok(Ok(_)) => return true,
                Ok(Err(error)) => tracing::debug!(%error, "cannot announce the new addresses"),
                Err(error) => tracing::debug!(%error, "cannot announce the new addresses"),
            }
        }
        false
    }
}

pub(in crate::node) fn unexpected() -> ServiceError {
    ServiceError::Internal("unexpected reply from the leader".to_owned())
}

fn is_running_members_name(error: &ServiceError) -> bool {
    error.known_cause() == Some(Cause::NameOfRunningMember)
}

fn check_request(request: &JoinRequest) -> Result<(), ServiceError> {
    let invalid = |text: String| Err(ServiceError::InvalidArgument(text));
    if request.name.is_empty() || request.name.len() > limits::NODE_NAME_BYTES {
        let limit = limits::NODE_NAME_BYTES;
        return invalid(format!(
            "node name `{}` must be 1 to {limit} bytes long",
            request.name
        ));
    }
    match request.raft.rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => Ok(()),
        _ => invalid(format!("raft address `{}` is not host:port", request.raft)),
    }
}
