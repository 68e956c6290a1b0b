//! The Overview headline: cluster health and failure tolerance.

use conclave_shared::{
    ClusterStatus,
    api::cluster::{MemberStatus, NodeStatus, Role},
};

use super::{
    order::sort,
    room::{DiskWarning, room},
    seats::{NodeRole, UNREACHABLE_AFTER_MS, own_seat, rows},
    text::age,
};

/// Severity of the headline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tone {
    Calm,
    Warn,
    Danger,
}

impl Tone {
    /// Returns the value of `data-tone`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Calm => "calm",
            Self::Warn => "warn",
            Self::Danger => "danger",
        }
    }
}

/// A sentence and its tone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Headline {
    pub tone: Tone,
    pub text: String,
}

/// Describes cluster health from the serving node's own status alone.
#[must_use]
pub fn headline(status: &NodeStatus) -> Headline {
    if status.role == Role::Leader {
        return with_room(as_leader(status), room(status, None));
    }
    let node = &status.node;
    match (&status.leader, status.leader_contact_age_ms) {
        _ if status.role == Role::Removed => {
            danger(format!("{node} is no longer a member of this cluster."))
        }
        (Some(leader), Some(contact_ms)) if contact_ms > UNREACHABLE_AFTER_MS => warn(format!(
            "{node} has had no contact with leader {leader} for {}.",
            age(contact_ms)
        )),
        (Some(leader), Some(_)) => calm(format!("{node} is connected to leader {leader}.")),
        (Some(leader), None) => calm(format!("{leader} is the leader.")),
        (None, _) => danger(format!(
            "{node} has no leader. Writes wait until a majority elects one."
        )),
    }
}

/// Describes cluster health from the status of all members.
#[must_use]
pub fn of_cluster(status: &NodeStatus, cluster: &ClusterStatus) -> Headline {
    let node = &status.node;
    if status.role == Role::Removed {
        return headline(status);
    }
    let (voters, learners): (Vec<_>, Vec<_>) = cluster
        .members
        .iter()
        .partition(|member| member.address.voter);
    let all = voters.len();
    let down: Vec<&str> = voters
        .iter()
        .filter(|voter| !is_reachable(voter, status, cluster))
        .map(|voter| voter.address.node.as_str())
        .collect();
    let healthy = all - down.len();
    let majority = all / 2 + 1;
    let unreachable: Vec<_> = learners
        .iter()
        .filter(|learner| !is_reachable(learner, status, cluster))
        .map(|learner| learner.address.node.as_str())
        .collect();
    let mut summary = if healthy < majority {
        danger(format!(
            "No quorum: {healthy} of {all} voters reachable from {node}. Writes are refused."
        ))
    } else if status.leader.is_none() {
        warn(format!(
            "No leader: {healthy} of {all} voters are electing one. Writes wait."
        ))
    } else if own_seat(status) == NodeRole::Unconfirmed {
        danger(format!(
            "Leader {node} cannot reach a majority. Writes wait."
        ))
    } else {
        failure_tolerance(all, cluster.members.len(), down)
    };
    if !unreachable.is_empty() && summary.tone != Tone::Danger {
        summary.tone = Tone::Warn;
        summary.text.push_str(&format!(
            " Learner {} is unreachable.",
            unreachable.join(", ")
        ));
    }
    if status.joint && summary.tone != Tone::Danger {
        summary.tone = Tone::Warn;
        summary
            .text
            .push_str(" A membership change is in progress.");
    }
    with_room(summary, room(status, Some(cluster)))
}

/// Adds the disk space warning, unless the headline already reports something worse.
fn with_room(mut summary: Headline, room: Option<DiskWarning>) -> Headline {
    match room {
        _ if summary.tone == Tone::Danger => {}
        Some(DiskWarning::Refused(text)) => return danger(text),
        Some(DiskWarning::Scarce(text)) => {
            summary.tone = Tone::Warn;
            summary.text = format!("{} {text}", summary.text);
        }
        None => {}
    }
    summary
}

/// Names the voters that are down and how many more may fail. The cluster must have a quorum.
fn failure_tolerance(voters: usize, members: usize, mut down: Vec<&str>) -> Headline {
    sort(&mut down, Ord::cmp);
    let healthy = voters - down.len();
    let spare = healthy.saturating_sub(voters / 2 + 1);
    let up = format!("{healthy} of {voters} voters up");
    let names = down.join(", ");
    let verb = if down.len() == 1 { "is" } else { "are" };
    match (down.len(), spare) {
        _ if members <= 1 => calm("Single node: no replicas yet.".to_owned()),
        _ if voters <= 1 => calm("Single voter: writes stop if it fails.".to_owned()),
        (0, 0) => warn(format!("{up}. One failure stops all writes.")),
        (0, _) => calm(format!("Healthy: {up}, {spare} may fail.")),
        (_, 0) => warn(format!(
            "{names} {verb} down. One more failure stops all writes."
        )),
        _ => warn(format!("{names} {verb} down. {up}, {spare} more may fail.")),
    }
}

/// Returns whether a member is reachable from the serving node or from its leader.
fn is_reachable(member: &MemberStatus, status: &NodeStatus, cluster: &ClusterStatus) -> bool {
    if member.reachable || member.address.node == status.node {
        return true;
    }
    let statuses = cluster.members.iter().filter_map(|m| m.status.as_ref());
    let mut followers = statuses
        .filter(|other| other.role == Role::Leader && Some(&other.node) == status.leader.as_ref())
        .flat_map(|leader| &leader.followers);
    followers.any(|follower| {
        follower.node == member.address.node
            && follower
                .last_ack_ms
                .is_some_and(|age| age <= UNREACHABLE_AFTER_MS)
    })
}

/// Describes the serving node's role: `Follower of node1`.
#[must_use]
pub fn part(status: &NodeStatus) -> String {
    let word = own_seat(status).word();
    match &status.leader {
        Some(leader) if *leader != status.node => format!("{word} of {leader}"),
        _ => word.to_owned(),
    }
}

fn as_leader(status: &NodeStatus) -> Headline {
    let voters = status.members.iter().filter(|member| member.voter).count();
    let members = rows(status);
    let down: Vec<&str> = members
        .iter()
        .filter(|row| row.address.voter && row.seat == NodeRole::Unreachable)
        .map(|row| row.address.node.as_str())
        .collect();
    let healthy = voters - down.len();
    let majority = voters / 2 + 1;
    if voters > 1 && (healthy < majority || own_seat(status) == NodeRole::Unconfirmed) {
        return danger(format!(
            "No quorum: {healthy} of {voters} voters reachable. Writes wait."
        ));
    }
    failure_tolerance(voters, members.len(), down)
}

pub(super) const fn calm(text: String) -> Headline {
    Headline {
        tone: Tone::Calm,
        text,
    }
}

pub(super) const fn warn(text: String) -> Headline {
    Headline {
        tone: Tone::Warn,
        text,
    }
}

pub(super) const fn danger(text: String) -> Headline {
    Headline {
        tone: Tone::Danger,
        text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{
        overview::topology::tests::{cluster, silence},
        seats::tests::status,
    };

    #[test]
    fn a_whole_cluster_says_what_it_can_lose() {
        let summary = headline(&status(Role::Leader, 5));
        assert_eq!(
            summary,
            calm("Healthy: 5 of 5 voters up, 2 may fail.".to_owned())
        );
    }

    #[test]
    fn the_last_majority_is_a_warning() {
        let mut status = status(Role::Leader, 3);
        status.followers[0].last_ack_ms = None;
        assert_eq!(
            headline(&status),
            warn("node1 is down. One more failure stops all writes.".to_owned())
        );
    }

    #[test]
    fn a_lost_quorum_is_said_first() {
        let mut status = status(Role::Leader, 3);
        status.followers.clear();
        assert_eq!(headline(&status).tone, Tone::Danger);
    }

    #[test]
    fn a_node_without_leader_says_that_writes_wait() {
        let summary = headline(&status(Role::Candidate, 3));
        assert_eq!(summary.tone, Tone::Danger);
        assert!(summary.text.contains("has no leader"), "{}", summary.text);
    }

    #[test]
    fn a_follower_says_how_long_its_leader_is_silent() {
        let mut status = status(Role::Follower, 3);
        status.leader = Some("node1".to_owned());
        status.leader_contact_age_ms = Some(300);
        assert_eq!(
            headline(&status),
            calm("node0 is connected to leader node1.".to_owned())
        );
        status.leader_contact_age_ms = Some(3_100);
        let summary = warn("node0 has had no contact with leader node1 for 3.1 s.".to_owned());
        assert_eq!(headline(&status), summary);
    }

    #[test]
    fn a_followers_part_names_its_leader() {
        let mut status = status(Role::Follower, 3);
        assert_eq!(part(&status), "Follower");
        status.leader = Some("node1".to_owned());
        assert_eq!(part(&status), "Follower of node1");
    }

    #[test]
    fn the_cluster_says_what_it_can_lose_from_any_member() {
        let status = status(Role::Leader, 5);
        let mut cluster = cluster(&status);
        let summary = |status: &NodeStatus, cluster: &ClusterStatus| of_cluster(status, cluster);
        assert_eq!(
            summary(&status, &cluster),
            calm("Healthy: 5 of 5 voters up, 2 may fail.".to_owned())
        );
        let mut status = status;
        silence(&mut status, &mut cluster, "node1");
        assert_eq!(
            summary(&status, &cluster),
            warn("node1 is down. 4 of 5 voters up, 1 more may fail.".to_owned())
        );
        silence(&mut status, &mut cluster, "node2");
        assert_eq!(
            summary(&status, &cluster),
            warn("node1, node2 are down. One more failure stops all writes.".to_owned())
        );
        silence(&mut status, &mut cluster, "node3");
        assert_eq!(
            summary(&status, &cluster),
            danger("No quorum: 2 of 5 voters reachable from node0. Writes are refused.".to_owned())
        );
    }

    #[test]
    fn a_voter_that_only_the_leader_hears_is_healthy() {
        let mut status = status(Role::Leader, 3);
        let mut cluster = cluster(&status);
        silence(&mut status, &mut cluster, "node2");
        status.followers[1].last_ack_ms = Some(50);
        silence(&mut status, &mut cluster, "nobody");
        assert_eq!(of_cluster(&status, &cluster).tone, Tone::Calm);
    }

    #[test]
    fn an_election_and_a_silent_learner_are_said() {
        let mut status = status(Role::Leader, 3);
        let mut cluster = cluster(&status);
        cluster.members[0].address.voter = false;
        let learner = cluster.members[0].address.node.clone();
        silence(&mut status, &mut cluster, &learner);
        let summary = of_cluster(&status, &cluster).text;
        assert!(
            summary.ends_with(&format!("Learner {learner} is unreachable.")),
            "{summary}"
        );
        status.leader = None;
        status.role = Role::Candidate;
        let summary = of_cluster(&status, &cluster);
        assert_eq!(summary.tone, Tone::Warn);
        assert!(
            summary.text.starts_with("No leader: 2 of 2"),
            "{}",
            summary.text
        );
    }

    #[test]
    fn a_single_node_is_told_about_its_only_copy() {
        assert_eq!(headline(&status(Role::Leader, 1)).tone, Tone::Calm);
    }
}
