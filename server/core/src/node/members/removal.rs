//! Removing and promoting members, leaving the cluster, and dry runs. `rules.rs` decides.
//!
//! The leader applies a change only if the membership is unchanged since planning. A leader that is
//! being removed first transfers leadership, and its successor removes it.

use conclave_base::runtime::clock;
use conclave_shared::api::cluster::{MemberAction, MemberPlan, QuorumStatus};
use conclave_shared::{ReadLevel, limits};

use super::add::unexpected;
use super::read_replicas::never_votes;
use super::rules::{self, ChangeRefusal, ChangeStep};
use crate::node::consensus::{Facts, Swap};
use crate::node::health::table::HealthTable;
use crate::node::{
    ChangeRequest, MemberRef, Node, PeerReply, PeerRequest, ReadOptions, Routing, ServiceError,
};
use crate::raft::NodeId;

/// A planned change and the reason for refusing it, if any.
struct PlannedChange {
    plan: MemberPlan,
    refusal: Option<ChangeRefusal>,
    swap: Swap,
}

impl Node {
    /// Removes or promotes a member, here or through the leader. A dry run only returns the plan.
    ///
    /// # Errors
    ///
    /// `MemberNotFound`, `LastVoter`, `WouldLoseQuorum`, `AlreadyVoter`, `TooManyVoters`,
    /// `MembershipConflict`, `NoLeader`: nothing has changed. `ChangeUnfinished`: the outcome is
    /// unknown.
    pub async fn change_member(
        &self,
        mut request: ChangeRequest,
    ) -> Result<MemberPlan, ServiceError> {
        if !request.dry_run
            && let Some(id) = self.meant_by(&request).await
        {
            // A retry must not hit a new member that has taken the name meanwhile.
            request.target = MemberRef::Id(id);
        }
        let end = clock::now() + self.timeouts().change_retry();
        let mut deadline = clock::now() + self.timeouts().retry();
        let extended = |facts: &Facts| {
            if facts.leader.is_some() {
                // A leadership transfer may be in progress.
                deadline = end.min(clock::now() + self.timeouts().retry());
            }
            deadline
        };
        let request = &request;
        let at_leader = |leader| async move {
            let change = PeerRequest::Change(request.clone());
            match self
                .ask_leader(&leader, change, self.timeouts().forwarded_change())
                .await?
            {
                PeerReply::Changed(json) => serde_json::from_slice(&json)
                    .map_err(|error| ServiceError::Internal(error.to_string())),
                _ => Err(unexpected()),
            }
        };
        let here = |_| self.change_here(request);
        let plan = self
            .here_or_at_leader(Routing::Forward, extended, here, at_leader)
            .await?;
        let removed = plan.done && plan.action == MemberAction::Remove;
        if removed && plan.id == self.0.consensus.id() {
            self.note_left();
        }
        Ok(plan)
    }

    /// Resolves the target to an id. A name needs a `consistent` read, because the local membership
    /// may be outdated, even on a leader. Returns `None` without a quorum; the leader then resolves
    /// the name.
    async fn meant_by(&self, request: &ChangeRequest) -> Option<NodeId> {
        if matches!(request.target, MemberRef::Name(_)) {
            let fresh = ReadOptions::level(ReadLevel::Consistent);
            self.view(&fresh).await.ok()?;
            self.0.consensus.refresh_facts();
        }
        find(&self.facts(), request).ok()
    }

    /// Removes this node from its cluster.
    ///
    /// # Errors
    ///
    /// As [`Self::change_member`].
    pub async fn leave(&self) -> Result<MemberPlan, ServiceError> {
        self.change_member(ChangeRequest {
            action: MemberAction::Remove,
            target: MemberRef::Id(self.0.consensus.id()),
            force: false,
            dry_run: false,
        })
        .await
    }

    /// Applies a membership change. This node must be the leader.
    pub(in crate::node) async fn change_here(
        &self,
        request: &ChangeRequest,
    ) -> Result<MemberPlan, ServiceError> {
        let _turn = self.turn().await?;
        let facts = self.leading()?;
        let id = match find(&facts, request) {
            Ok(id) => id,
            Err(refusal) => return Err(self.refused(&facts, refusal).await),
        };
        let health = self.member_health();
        let PlannedChange {
            mut plan,
            refusal,
            swap,
        } = self.plan(&facts, &health, request.action, id);
        match rules::next_step(request, &health, refusal) {
            ChangeStep::Postpone => {
                let reason = "the new leader does not have its followers' status yet";
                return Err(self.no_leader(reason));
            }
            ChangeStep::ShowPlan => return Ok(plan),
            ChangeStep::Refuse(refusal) => {
                let error = refusal_error(refusal, &plan.node, &plan.after);
                return Err(self.refused(&facts, error).await);
            }
            ChangeStep::Force => tracing::warn!("forced: {}", plan.text),
            ChangeStep::Apply => {}
        }
        if let Some(id) = swap.promoted {
            self.confirm_may_vote(&facts, id).await?;
        }
        if swap.voters_gone.contains(&self.0.consensus.id()) {
            let successor = self.hand_over_to_anybody(&facts).await?;
            let reason = format!(
                "the leader transferred leadership to `{successor}` before its own removal"
            );
            return Err(self.no_leader(&reason));
        }
        let changed = self.0.consensus.swap(&facts, swap).await;
        changed.map_err(|error| self.change_error(error))?;
        plan.done = true;
        tracing::info!("{}", plan.text);
        Ok(plan)
    }

    fn plan(
        &self,
        facts: &Facts,
        health: &HealthTable,
        action: MemberAction,
        id: NodeId,
    ) -> PlannedChange {
        let checked = match action {
            MemberAction::Remove => rules::check_removal(facts, health, id),
            MemberAction::Promote => {
                rules::check_promotion(facts, health, &self.read_replicas(), id)
            }
        };
        let refusal = checked.err();
        let swap = rules::requested_swap(facts, action, id);
        let before = health.tally(&facts.voters);
        let after = health.tally(&swap.voters_after(facts));
        let name = facts.name_of(id);
        let text = match refusal {
            Some(ChangeRefusal::ReadReplica) => never_votes(&name).to_string(),
            _ => in_words(action, &name, &before, &after),
        };
        let plan = MemberPlan {
            action,
            id,
            done: false,
            allowed: refusal.is_none(),
            refusal: refusal.map(|refusal| refusal_error(refusal, &name, &after).code()),
            node: name,
            text,
            before,
            after,
        };
        PlannedChange {
            plan,
            refusal,
            swap,
        }
    }
}

/// Words a refusal to change the member `name`. `after` is the quorum that the change would leave.
fn refusal_error(refusal: ChangeRefusal, name: &str, after: &QuorumStatus) -> ServiceError {
    let (voters, healthy, most) = (after.voters, after.healthy, limits::VOTERS);
    match refusal {
        ChangeRefusal::LastVoter => {
            ServiceError::LastVoter(format!("`{name}` is the only voter and cannot be removed"))
        }
        ChangeRefusal::AlreadyVoter => {
            ServiceError::AlreadyVoter(format!("`{name}` is a voter already"))
        }
        ChangeRefusal::TooManyVoters => ServiceError::TooManyVoters(format!(
            "the cluster already has the maximum of {most} voters: remove one first"
        )),
        ChangeRefusal::ReadReplica => never_votes(name),
        ChangeRefusal::NotCaughtUp => ServiceError::MembershipConflict(format!(
            "`{name}` has not caught up; it becomes a voter when it has"
        )),
        ChangeRefusal::ChangeInProgress => ServiceError::MembershipConflict(
            "a previous leader's membership change is still in progress".to_owned(),
        ),
        ChangeRefusal::NoMajority => ServiceError::MembershipConflict(
            "no majority of the voters is healthy: restore a majority first".to_owned(),
        ),
        ChangeRefusal::TooFewHealthy => ServiceError::WouldLoseQuorum(format!(
            "without `{name}` only {healthy} of {voters} voters would be healthy, and nothing \
             could be written until more are; `force=true` removes it anyway"
        )),
        ChangeRefusal::TooFewCaughtUp => ServiceError::WouldLoseQuorum(format!(
            "without `{name}` nothing could be written until a voter that is behind has \
             caught up; `force=true` removes it anyway"
        )),
    }
}

fn find(facts: &Facts, request: &ChangeRequest) -> Result<NodeId, ServiceError> {
    match &request.target {
        MemberRef::Id(id) if facts.members.contains_key(id) => Ok(*id),
        MemberRef::Id(id) => Err(ServiceError::MemberNotFound(format!("id {id}"))),
        MemberRef::Name(name) => {
            let named: Vec<_> = facts.members_named(name).map(|(id, _)| id).collect();
            let voter = named.iter().rfind(|id| facts.voters.contains(id));
            let meant = match request.action {
                // Once the newer member votes, the older one is already being removed.
                MemberAction::Remove => voter.or(named.first()),
                MemberAction::Promote => named.last(),
            };
            let meant = meant.copied();
            meant.ok_or_else(|| ServiceError::MemberNotFound(name.clone()))
        }
    }
}

/// Describes a change for the operator.
fn in_words(
    action: MemberAction,
    name: &str,
    before: &QuorumStatus,
    after: &QuorumStatus,
) -> String {
    let verb = match action {
        MemberAction::Remove => "removing",
        MemberAction::Promote => "promoting",
    };
    let side = |quorum: &QuorumStatus| {
        let QuorumStatus {
            voters, healthy, ..
        } = quorum;
        let outlook = match quorum.can_lose {
            _ if !quorum.has_majority() => "no quorum".to_owned(),
            0 => "can lose none".to_owned(),
            n => format!("can lose {n}"),
        };
        format!("{healthy} of {voters} voters healthy, {outlook}")
    };
    let (was, is) = (side(before), side(after));
    let even = after.voters.is_multiple_of(2) && after.voters > 0 && after.voters != before.voters;
    let advice = if even {
        "; an even number of voters tolerates no more failures than the odd number below it"
    } else {
        ""
    };
    format!("{verb} `{name}`: before, {was}; after, {is}{advice}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::Member;

    fn member(id: NodeId, name: &str) -> (NodeId, Member) {
        let name = name.to_owned();
        let member = Member {
            name,
            ..Member::default()
        };
        (id, member)
    }

    #[test]
    fn who_is_removed_by_name_while_another_takes_it_over() {
        let request = ChangeRequest {
            action: MemberAction::Remove,
            target: MemberRef::Name("n3".to_owned()),
            force: false,
            dry_run: false,
        };
        let meant = |voters: &[NodeId]| {
            let members = [member(1, "n1"), member(3, "n3"), member(20, "n3")];
            let facts = Facts {
                members: members.into(),
                voters: voters.to_vec(),
                ..Facts::unknown()
            };
            find(&facts, &request).unwrap()
        };
        assert_eq!(meant(&[1, 3]), 3, "the new member is still a learner");
        assert_eq!(meant(&[1, 3, 20]), 20, "the old member is being removed");
        assert_eq!(meant(&[1]), 3, "both members are learners");
    }

    #[test]
    fn the_words_say_both_sides_and_warn_of_even_numbers() {
        let text = in_words(
            MemberAction::Remove,
            "n2",
            &QuorumStatus::new(3, 3),
            &QuorumStatus::new(2, 2),
        );
        assert_eq!(
            text,
            "removing `n2`: before, 3 of 3 voters healthy, can lose 1; after, 2 of 2 voters \
             healthy, can lose none; an even number of voters tolerates no more failures than the \
             odd number below it"
        );
        let text = in_words(
            MemberAction::Remove,
            "n2",
            &QuorumStatus::new(3, 2),
            &QuorumStatus::new(2, 1),
        );
        assert!(
            text.contains("after, 1 of 2 voters healthy, no quorum"),
            "{text}"
        );
    }
}
