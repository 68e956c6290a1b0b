//! Changes of the members under faults, through the same calls that an operator uses.

use std::time::Duration;

use conclave_base::runtime;
use conclave_core::node::{ChangeRequest, JoinRequest, MemberRef, Node, VotingMode};
use conclave_core::raft::{Member, NodeId};
use conclave_shared::api::cluster::MemberAction;

use crate::cluster::SimCluster;
use crate::{faults, random};

/// Bounds of the cluster's size. Removed nodes keep running during the faults, and count as machines.
const MIN_VOTERS: usize = 3;
const MAX_MACHINES: usize = 6;
/// Longest wait for a change of the voters to reach the log.
const CHANGE_TIMEOUT: Duration = Duration::from_millis(700);
/// Interval between a joining node's checks for its invitation.
const INVITATION_INTERVAL: Duration = Duration::from_millis(50);

/// The start of the host name of each node that joins with `-non-voter`.
const NON_VOTER_HOST: &str = "replica";

/// Returns the voting mode with which a node joins.
pub(crate) fn voting_mode_of(member: &Member) -> VotingMode {
    if member.raft.starts_with(NON_VOTER_HOST) {
        VotingMode::NonVoter
    } else {
        VotingMode::MayVote
    }
}

/// Returns a node with a new address. It has the name of `replaced`, or else a new one.
pub(crate) fn new_member(voting: VotingMode, replaced: Option<Member>) -> Member {
    let kind = if voting == VotingMode::NonVoter {
        NON_VOTER_HOST
    } else {
        "new"
    };
    let host = format!("{kind}{}", random::below(u64::MAX));
    Member {
        http: format!("{host}:1"),
        raft: format!("{host}:2"),
        name: replaced.map_or(host, |old| old.name),
    }
}

/// Starts to add one or two read replicas through node 1.
pub(crate) fn add_read_replicas(cluster: &SimCluster) {
    for _ in 0..=random::below(2) {
        let member = new_member(VotingMode::NonVoter, None);
        runtime::detach(join(cluster.clone(), cluster.node(1), member));
    }
}

/// Starts to add, remove or replace a member. The leader often fails in the middle of the change.
/// Only the replacement of a voter needs a joint configuration.
pub(crate) async fn change(cluster: &SimCluster, leader: NodeId) {
    let Some(process) = cluster.network.process(leader) else {
        return;
    };
    let voters = process.consensus.facts().voters.clone();
    let replicas = cluster.non_voters().len();
    if voters.len() > MIN_VOTERS && random::once_in(2) {
        runtime::detach(remove(process.node, random::pick(&voters)));
    } else if cluster.ids().len() < MAX_MACHINES + replicas.min(1) {
        let replaced = (!random::once_in(3)).then(|| cluster.member(random::pick(&cluster.ids())));
        // A read replica may ask for a voter's name, which must be refused.
        let voting = if replicas > 0 && random::once_in(3) {
            VotingMode::NonVoter
        } else {
            VotingMode::MayVote
        };
        runtime::detach(join(
            cluster.clone(),
            process.node,
            new_member(voting, replaced),
        ));
    }
    let waiting = process.raft.wait(Some(CHANGE_TIMEOUT));
    let appended = waiting.metrics(
        |metrics| {
            metrics
                .membership_config
                .voter_ids()
                .ne(voters.iter().copied())
        },
        "other voters",
    );
    if appended.await.is_ok() {
        runtime::sleep(Duration::from_micros(random::below(8_000))).await;
        match random::below(3) {
            0 => faults::isolate(cluster, leader),
            1 => faults::crash(cluster, &[leader], random::below(1_500)).await,
            _ => {}
        }
    }
}

async fn remove(node: Node, id: NodeId) {
    let request = ChangeRequest {
        action: MemberAction::Remove,
        target: MemberRef::Id(id),
        force: false,
        dry_run: false,
    };
    // Faults may make any change fail.
    drop(node.change_member(request).await);
}

/// Asks `node` to add an empty node, which starts once a leader has invited it.
async fn join(cluster: SimCluster, node: Node, member: Member) {
    let request = join_request(&member);
    let mut invited = cluster.network.invited_as(&member);
    runtime::detach(async move { drop(node.add_member(request).await) });
    loop {
        if let Some(id) = invited {
            return cluster.add_machine(id, member).await;
        }
        runtime::sleep(INVITATION_INTERVAL).await;
        invited = cluster.network.invited_as(&member);
    }
}

pub(crate) fn join_request(member: &Member) -> JoinRequest {
    JoinRequest {
        name: member.name.clone(),
        http: member.http.clone(),
        raft: member.raft.clone(),
        replace: true,
    }
}

/// Returns the leader's members, or all nodes if there is no leader. A removed node takes no writes.
pub(crate) fn current(cluster: &SimCluster) -> Vec<NodeId> {
    let mut ids = cluster.ids();
    if let Some(leader) = cluster.leader().and_then(|id| cluster.network.process(id)) {
        ids.retain(|id| leader.consensus.facts().members.contains_key(id));
    }
    ids
}

/// Stops the nodes that are not members.
pub(crate) async fn stop_others(cluster: &SimCluster) {
    let members = current(cluster);
    for id in cluster.ids() {
        if !members.contains(&id) {
            cluster.remove_machine(id).await;
        }
    }
}
