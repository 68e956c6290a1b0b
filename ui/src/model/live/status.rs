//! Derives from a node's status whether writes are possible, and applies leader events ahead of the
//! next heartbeat.

use conclave_shared::{NodeStatus, Role, api::events::LeaderChange, verdict::is_cut_off};

use crate::model::{
    connection::StreamStatus,
    seats::{NodeRole, own_seat},
};

/// Returns the reason why writes are disabled; `None` if they are enabled.
#[must_use]
pub fn writes_off(status: Option<&NodeStatus>, connection: StreamStatus) -> Option<String> {
    let Some(status) = status else {
        return Some("Not connected to the node yet.".to_owned());
    };
    let node = &status.node;
    if status.role == Role::Removed {
        return Some(format!("{node} is no longer a member of its cluster."));
    }
    if status.read_only {
        return Some(format!(
            "{node} is read-only: it was started with -read-only."
        ));
    }
    if matches!(
        connection,
        StreamStatus::Reconnecting(_) | StreamStatus::Offline
    ) {
        return Some(format!("The connection to {node} is lost."));
    }
    match &status.leader {
        _ if status.suspended.is_some() => Some(format!("{node} is suspended.")),
        _ if own_seat(status) == NodeRole::Unconfirmed => Some(format!(
            "Leader {node} has reached no majority for over 2 s."
        )),
        None => Some(format!("{node} has no leader.")),
        Some(leader) if is_cut_off(status) => Some(format!(
            "{node} has had no contact with leader {leader} for over 2 s."
        )),
        Some(_) => None,
    }
}

/// Applies a leader event to the status; none if the event is outdated or changes nothing.
#[must_use]
pub fn with_leader_change(status: &NodeStatus, change: &LeaderChange) -> Option<NodeStatus> {
    if change.term < status.term || (change.term, &change.leader) == (status.term, &status.leader) {
        return None;
    }
    let mut updated = status.clone();
    updated.term = change.term;
    updated.leader.clone_from(&change.leader);
    if status.role == Role::Leader && change.term == status.term && change.leader.is_none() {
        // The node is still Raft's leader, but has lost its quorum.
        updated.quorum_ack_age_ms = None;
        return Some(updated);
    }
    updated.raft_leader.clone_from(&change.leader);
    let leads = change.leader.as_deref() == Some(status.node.as_str());
    if leads {
        updated.role = Role::Leader;
        // A majority has just voted for this node, or responds again.
        updated.quorum_ack_age_ms = Some(0);
    } else if updated.role == Role::Leader {
        updated.role = Role::Follower;
        updated.quorum_ack_age_ms = None;
        updated.followers.clear();
    }
    if change.leader.is_some() {
        updated.leader_contact_age_ms = (!leads).then_some(0);
    }
    Some(updated)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::seats::tests::status;

    fn off(status: &NodeStatus, connection: StreamStatus) -> String {
        writes_off(Some(status), connection).unwrap_or_default()
    }

    fn follower() -> NodeStatus {
        let mut status = status(Role::Follower, 3);
        status.leader = Some("node1".to_owned());
        status.leader_contact_age_ms = Some(90);
        status
    }

    #[test]
    fn a_confirmed_leader_and_its_followers_write() {
        assert_eq!(off(&follower(), StreamStatus::Live), "");
        assert_eq!(off(&status(Role::Leader, 3), StreamStatus::Live), "");
        assert_eq!(off(&status(Role::Leader, 1), StreamStatus::Paused), "");
    }

    #[test]
    fn each_reason_is_said_in_words() {
        assert!(writes_off(None, StreamStatus::Live).is_some());
        assert!(off(&follower(), StreamStatus::Reconnecting(1)).contains("is lost"));
        assert!(off(&status(Role::Candidate, 3), StreamStatus::Live).contains("has no leader"));
        let mut status = status(Role::Leader, 3);
        status.quorum_ack_age_ms = Some(3_200);
        assert!(off(&status, StreamStatus::Live).contains("no majority"));
        status.role = Role::Removed;
        assert!(off(&status, StreamStatus::Live).contains("no longer a member"));
        let mut status = follower();
        status.leader_contact_age_ms = Some(2_001);
        assert!(off(&status, StreamStatus::Live).contains("had no contact with leader node1"));
        status.read_only = true;
        assert!(off(&status, StreamStatus::Live).contains("read-only"));
    }

    #[test]
    fn another_leader_is_taken_over_at_once() {
        let change = |leader: Option<&str>, term| LeaderChange {
            leader: leader.map(str::to_owned),
            term,
        };
        let updated = with_leader_change(&follower(), &change(Some("node0"), 9)).unwrap();
        assert_eq!(own_seat(&updated), NodeRole::Leader);
        let alone = with_leader_change(&updated, &change(None, 9)).unwrap();
        assert_eq!(own_seat(&alone), NodeRole::Unconfirmed);
        let updated = with_leader_change(&updated, &change(Some("node2"), 10)).unwrap();
        assert_eq!(own_seat(&updated), NodeRole::Follower);
        assert!(!is_cut_off(&updated));
        let updated = with_leader_change(&updated, &change(None, 11)).unwrap();
        assert!(is_cut_off(&updated));
        assert_eq!(
            with_leader_change(&updated, &change(Some("node1"), 10)),
            None
        );
    }
}
