//! Outages that must end by themselves. Each check begins and ends with a healthy cluster.

use std::time::Duration;

use conclave_server::node::WriteRequest;
use conclave_server::raft::NodeId;
use conclave_server::state::Op;
use conclave_server::{clock, runtime};

use crate::cluster::{SimCluster, member};
use crate::{LOOK, faults, random};

/// The violations that these checks report.
pub(crate) const ONE_LINK: &str = "a leader with one link left stops all writes";
pub(crate) const SLOW_DISKS: &str = "slow disks elect no leader";
pub(crate) const FAILED_TRANSFER: &str = "a failed transfer stops all writes";

/// Time for a majority to resume writes after a fault on fast disks.
const RESUMED_WITHIN: Duration = Duration::from_secs(15);
/// The same on slow disks. It allows for several split votes and lost messages.
const SLOWLY_RESUMED_WITHIN: Duration = Duration::from_secs(60);
/// Time for all nodes to follow the leader again after a check.
const SETTLED: Duration = Duration::from_secs(3);

/// Runs the check that belongs to a run, and returns the violation.
pub(crate) async fn check(cluster: &SimCluster, seed: u64) -> Option<String> {
    let leader = cluster.leader()?;
    let others = cluster.ids.iter().copied();
    let others: Vec<_> = others.filter(|id| *id != leader).collect();
    let wrong = match seed % 3 {
        _ if cluster.ids.len() == 4 => one_link(cluster, leader, &others).await,
        0 => failed_transfer(cluster, leader, &others).await,
        _ => slow_election(cluster, leader, &others).await,
    };
    cluster.calm_down();
    // A killed node returns, and a slow sync that has begun ends.
    runtime::sleep(SETTLED + faults::SLOWEST_SYNC).await;
    wrong
}

/// The leader reaches only one follower. With four voters, the other three need each other's votes,
/// including that follower's.
async fn one_link(cluster: &SimCluster, leader: NodeId, others: &[NodeId]) -> Option<String> {
    faults::leave_one_link(cluster, leader);
    let resumes = writes_resume(cluster, others, RESUMED_WITHIN).await;
    (!resumes).then(|| ONE_LINK.to_owned())
}

/// Some or all disks are slow, and the leader is killed or all nodes start at once.
async fn slow_election(cluster: &SimCluster, leader: NodeId, others: &[NodeId]) -> Option<String> {
    let same = random::once_in(2).then(faults::slow_sync);
    for id in &cluster.ids {
        let sync = same.or_else(|| (!random::once_in(3)).then(faults::slow_sync));
        cluster.slow_down_disks(&[*id], sync.unwrap_or_default());
    }
    let is_cold_start = random::once_in(2);
    match is_cold_start {
        true => faults::crash(cluster, &cluster.ids, 0).await,
        false => cluster.crash(leader).await,
    }
    let resumes = writes_resume(cluster, others, SLOWLY_RESUMED_WITHIN).await;
    if !is_cold_start {
        cluster.boot(leader).await;
    }
    (!resumes).then(|| format!("{SLOW_DISKS}: syncs of {same:?}, cold start: {is_cold_start}"))
}

/// The target of a transfer is cut off, or no follower can dial another node and so win.
async fn failed_transfer(
    cluster: &SimCluster,
    leader: NodeId,
    others: &[NodeId],
) -> Option<String> {
    let target = random::pick(others);
    let can_others_win = random::once_in(3);
    match can_others_win {
        true => faults::isolate(cluster, target),
        false => others.iter().for_each(|id| cluster.network.wall_in(*id)),
    }
    let (node, name) = (cluster.network.process(leader)?.node, member(target).name);
    let answer = node.transfer_leader(Some(name.clone())).await;
    let is_right = match &answer {
        Ok(successor) => can_others_win && *successor != name,
        Err(error) => error.to_string().contains(&name),
    };
    if !writes_resume(cluster, &cluster.ids, RESUMED_WITHIN).await {
        return Some(FAILED_TRANSFER.to_owned());
    }
    (!is_right).then(|| format!("a transfer to the unreachable `{name}` gave {answer:?}"))
}

async fn writes_resume(cluster: &SimCluster, ids: &[NodeId], within: Duration) -> bool {
    let began = clock::now();
    while clock::since(began) < within {
        runtime::sleep(LOOK).await;
        if takes_writes(cluster, ids).await {
            return true;
        }
    }
    false
}

/// Returns whether one of these nodes accepts a write. The checks ignore that write.
pub(crate) async fn takes_writes(cluster: &SimCluster, ids: &[NodeId]) -> bool {
    for id in ids {
        if let Some(process) = cluster.network.process(*id) {
            let name = "nobody".into();
            let request = WriteRequest::own(Op::AllocateNode { name });
            if process.node.write(request).await.is_ok() {
                return true;
            }
        }
    }
    false
}
