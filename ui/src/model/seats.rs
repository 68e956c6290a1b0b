//! The states in which a member is shown.

use conclave_shared::{NodeStatus, Role, verdict::is_confirmed_leader};

/// A member's state from the serving node's point of view.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeRole {
    Leader,
    /// A leader without a recent quorum acknowledgement.
    Unconfirmed,
    Follower,
    Candidate,
    Learner,
    /// A learner that is never promoted.
    ReadReplica,
    Unreachable,
    Unknown,
    Removed,
}

impl NodeRole {
    /// Returns the icon name, which is also the value of `data-role`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Unconfirmed => "unconfirmed",
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Learner | Self::ReadReplica => "learner",
            Self::Unreachable => "unreachable",
            Self::Unknown => "unknown",
            Self::Removed => "removed",
        }
    }

    /// Returns the display label.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Leader => "Leader",
            Self::Unconfirmed => "Leader, unconfirmed",
            Self::Follower => "Follower",
            Self::Candidate => "Candidate",
            Self::Learner => "Learner",
            Self::ReadReplica => "Read replica",
            Self::Unreachable => "Unreachable",
            Self::Unknown => "Unknown",
            Self::Removed => "Removed",
        }
    }

    /// Returns the value of `data-reachable`.
    #[must_use]
    pub const fn reachable(self) -> &'static str {
        match self {
            Self::Unreachable => "false",
            Self::Unknown => "unknown",
            _ => "true",
        }
    }
}

/// Returns the state of the node that reported this status.
#[must_use]
pub fn own_seat(status: &NodeStatus) -> NodeRole {
    match status.role {
        Role::Leader if !is_confirmed_leader(status) => NodeRole::Unconfirmed,
        Role::Leader => NodeRole::Leader,
        Role::Follower => NodeRole::Follower,
        Role::Candidate => NodeRole::Candidate,
        Role::Learner if status.is_read_replica() => NodeRole::ReadReplica,
        Role::Learner => NodeRole::Learner,
        Role::Removed => NodeRole::Removed,
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use conclave_shared::api::access::SecurityMode;
    use conclave_shared::api::cluster::{FollowerProgress, MemberAddress, MemoryStatus, StateHash};

    use super::*;

    fn member(n: u64) -> MemberAddress {
        MemberAddress {
            node: format!("node{n}"),
            id: n + 1,
            http: format!("localhost:{}", 11_000 + n),
            raft: format!("localhost:{}", 12_000 + n),
            voter: true,
        }
    }

    fn follower(n: u64) -> FollowerProgress {
        FollowerProgress {
            node: format!("node{n}"),
            id: n + 1,
            match_index: 40,
            last_ack_ms: Some(90),
            silent_ms: 90,
            in_memory: false,
            behind: false,
        }
    }

    /// Builds the status of `node0` in a cluster of that many voters.
    pub(crate) fn status(role: Role, voters: u64) -> NodeStatus {
        let (leads, hash) = (role == Role::Leader, "0".repeat(16));
        NodeStatus {
            node: "node0".to_owned(),
            id: 1,
            cluster_id: "c".to_owned(),
            env: "test".to_owned(),
            role,
            term: 8,
            leader: leads.then(|| "node0".to_owned()),
            last_log_index: 41,
            commit_index: 41,
            applied_index: 41,
            snapshot_index: 0,
            purged_index: 0,
            revision: 41,
            oldest_revision: 0,
            oldest_wall_time_ms: None,
            oldest_outcome: None,
            state_hash: StateHash { revision: 41, hash },
            quorum_ack_age_ms: leads.then_some(80),
            commit_stalled_ms: None,
            backup: None,
            last_sync_us: None,
            slow_sync_ms: None,
            disk_stalled_ms: None,
            state_comparisons: Vec::new(),
            diverged: Vec::new(),
            memory: MemoryStatus::default(),
            multi: None,
            leader_contact_age_ms: None,
            followers: (1..voters).filter(|_| leads).map(follower).collect(),
            members: (0..voters).rev().map(member).collect(),
            read_replicas: Vec::new(),
            non_voter: false,
            foreign_peers: Vec::new(),
            strangers: Vec::new(),
            watchers: 0,
            locks: 0,
            keys: 0,
            bytes: 0,
            uptime_ms: 1,
            version: "0".to_owned(),
            security: SecurityMode::Open,
            secret_id: None,
            secret_ids: Vec::new(),
            healed: None,
            demo: false,
            erasure: None,
            raft_leader: None,
            suspended: None,
            suspended_advice: None,
            awaiting_data: false,
            behind: false,
            certificate_error: None,
            certificate: None,
            login: None,
            format: None,
            highest_format: None,
            leases: 0,
            etcd: None,
            ui_build: "none".to_owned(),
            read_only: false,
            round_trip_ms: 50,
            disk: None,
            joint: false,
            now_ms: 0,
        }
    }

    #[test]
    fn a_leader_without_a_recent_quorum_is_unconfirmed() {
        let mut status = status(Role::Leader, 3);
        status.quorum_ack_age_ms = Some(1_000);
        assert_eq!(own_seat(&status), NodeRole::Unconfirmed);
    }

    #[test]
    fn a_single_node_needs_nobody_to_confirm_it() {
        let mut status = status(Role::Leader, 1);
        status.quorum_ack_age_ms = None;
        assert_eq!(own_seat(&status), NodeRole::Leader);
    }
}
