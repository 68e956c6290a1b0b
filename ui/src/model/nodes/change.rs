//! Membership actions and their texts.

use conclave_shared::{
    ErrorCode,
    api::cluster::{MemberPlan, QuorumStatus},
};

use crate::model::{member::MemberView, seats::NodeRole, text::count};

/// A membership action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberCommand {
    Remove,
    Promote,
    /// Transfer leadership to this voter.
    Hand,
    /// The leader hands over to whoever can take over soonest.
    StepDown,
}

impl MemberCommand {
    /// Returns the actions available for a member, least disruptive first.
    #[must_use]
    pub fn offered(member: &MemberView) -> Vec<Self> {
        let leads = matches!(member.seat, NodeRole::Leader | NodeRole::Unconfirmed);
        let first = match (member.voter, leads) {
            _ if member.seat == NodeRole::Unreachable => return vec![Self::Remove],
            (false, _) if member.read_replica => return vec![Self::Remove],
            (false, _) => Self::Promote,
            (true, false) => Self::Hand,
            (true, true) => Self::StepDown,
        };
        vec![first, Self::Remove]
    }

    /// Returns the label of the button that opens the dialog.
    #[must_use]
    pub const fn button(self) -> &'static str {
        match self {
            Self::Remove => "Remove from the cluster…",
            Self::Promote => "Make it a voter…",
            Self::Hand => "Make it the leader…",
            Self::StepDown => "Transfer leadership…",
        }
    }

    /// Returns the dialog's title, which is also the label of its button.
    #[must_use]
    pub fn words(self, node: &str) -> String {
        match self {
            Self::Remove => format!("Remove {node}"),
            Self::Promote => format!("Make {node} a voter"),
            Self::Hand => format!("Make {node} the leader"),
            Self::StepDown => "Transfer leadership".to_owned(),
        }
    }

    /// Returns the explanation in the confirmation dialog.
    #[must_use]
    pub fn meaning(self, node: &str) -> String {
        match self {
            Self::Remove => format!(
                "{node} leaves the cluster permanently and cannot restart with its data. To add it \
                 back, stop it, run conclave reset on its data directory, and start it with -join. \
                 A reset keeps its multi-master keys."
            ),
            Self::Promote => format!("{node} becomes a voter and counts towards the majority."),
            Self::Hand => format!(
                "The leader brings {node} up to date and transfers leadership to it. Writes pause \
                 during the transfer, usually for a few milliseconds."
            ),
            Self::StepDown => format!(
                "{node} transfers leadership to the voter that can take over soonest. Writes pause \
                 during the transfer, usually for a few milliseconds."
            ),
        }
    }
}

/// Explains why membership changes are disabled. Empty while there is a leader.
#[must_use]
pub fn no_leader_hint(serving: &str, leader: Option<&str>) -> String {
    match leader {
        Some(_) => String::new(),
        None => format!("{serving} has no leader. Changes are disabled until it has one."),
    }
}

/// Describes a quorum: `3 of 3 voters up, survives 1 failure`.
#[must_use]
pub fn quorum(quorum: &QuorumStatus) -> String {
    let QuorumStatus {
        voters,
        healthy,
        can_lose,
    } = quorum;
    let up = if *voters == 1 {
        "voter up"
    } else {
        "voters up"
    };
    if !quorum.has_majority() {
        return format!("{healthy} of {voters} {up}: no majority");
    }
    match can_lose {
        0 => format!("{healthy} of {voters} {up}, any failure stops writes"),
        n => {
            let failures = count(*n, "failure", "failures");
            format!("{healthy} of {voters} {up}, survives {failures}")
        }
    }
}

/// Explains why a planned change is refused; `None` if it is allowed.
#[must_use]
pub fn refusal(plan: &MemberPlan) -> Option<String> {
    let node = &plan.node;
    let text = match plan.refusal? {
        ErrorCode::WouldLoseQuorum => format!(
            "Without {node} the cluster would lose its quorum. Writes would stop until more voters are back."
        ),
        ErrorCode::LastVoter => {
            format!("{node} is the only voter and cannot be removed.")
        }
        ErrorCode::AlreadyVoter => format!("{node} is already a voter."),
        ErrorCode::TooManyVoters => {
            "The cluster has the maximum number of voters. Remove one first.".to_owned()
        }
        ErrorCode::MembershipConflict => format!(
            "Not possible now: {node} has not caught up, another change is in progress, or there is no quorum."
        ),
        other => format!("The leader refused the change: {other}."),
    };
    Some(text)
}

#[cfg(test)]
mod tests {
    use conclave_shared::{Role, api::cluster::MemberAction};

    use super::*;
    use crate::model::{
        seats::tests::status,
        topology::{Topology, tests::cluster},
    };

    #[test]
    fn a_quorum_is_said_with_what_can_fail() {
        let message = |voters, healthy, can_lose| {
            quorum(&QuorumStatus {
                voters,
                healthy,
                can_lose,
            })
        };
        assert_eq!(message(3, 3, 1), "3 of 3 voters up, survives 1 failure");
        assert_eq!(
            message(2, 2, 0),
            "2 of 2 voters up, any failure stops writes"
        );
        assert_eq!(message(2, 1, 0), "1 of 2 voters up: no majority");
        assert_eq!(
            message(1, 1, 0),
            "1 of 1 voter up, any failure stops writes"
        );
    }

    #[test]
    fn a_change_is_made_by_the_leader_wherever_it_is_asked_for() {
        assert_eq!(no_leader_hint("n1", Some("n1")), "");
        assert_eq!(no_leader_hint("n2", Some("n1")), "");
        assert!(no_leader_hint("n2", None).contains("n2 has no leader"));
    }

    #[test]
    fn a_refused_plan_says_why() {
        let side = || QuorumStatus {
            voters: 2,
            healthy: 1,
            can_lose: 0,
        };
        let mut plan = MemberPlan {
            action: MemberAction::Remove,
            node: "n2".to_owned(),
            id: 2,
            done: false,
            allowed: false,
            refusal: Some(ErrorCode::WouldLoseQuorum),
            before: side(),
            after: side(),
            text: String::new(),
        };
        assert!(refusal(&plan).unwrap().starts_with("Without n2"));
        plan.refusal = None;
        assert_eq!(refusal(&plan), None);
    }

    #[test]
    fn an_unreachable_member_can_only_be_removed() {
        let (mut topology, status) = (Topology::default(), status(Role::Leader, 3));
        topology.observe(&status, &cluster(&status), 1_000);
        let member = &mut topology.nodes[1];
        assert_eq!(MemberCommand::offered(member)[0], MemberCommand::Hand);
        member.seat = NodeRole::Unreachable;
        assert_eq!(MemberCommand::offered(member), [MemberCommand::Remove]);
    }
}
