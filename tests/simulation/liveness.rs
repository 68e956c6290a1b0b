//! Outages that must end by themselves, while their cause lasts.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use conclave_base::runtime::{self, clock};
use conclave_core::node::{ReadOptions, WriteRequest};
use conclave_core::raft::NodeId;
use conclave_shared::ReadLevel;
use conclave_state::Op;
use openraft_rt::WatchReceiver;

use crate::cluster::SimCluster;
use crate::disk::DiskCondition;
use crate::raft_checks::is_majority;
use crate::trace::trace;
use crate::workload::SimClient;
use crate::{faults, random};

/// The violations that these checks report.
pub(crate) const ONE_LINK: &str = "a leader with one link left stops all writes";
pub(crate) const SLOW_DISKS: &str = "slow disks elect no leader";
pub(crate) const FAILED_TRANSFER: &str = "a failed transfer stops all writes";
const HUNG_LEADER: &str = "a leader with a hung disk does not make way";
pub(crate) const SILENT_VOTER: &str = "a silent voter holds up the election";

/// Time for a majority to resume writes after a fault on fast disks.
const RESUMED_WITHIN: Duration = Duration::from_secs(15);
/// The same on slow disks. It allows for several split votes and lost messages.
const SLOWLY_RESUMED_WITHIN: Duration = Duration::from_secs(60);
/// Longest time until a leader notices that its disk hangs.
const STALL_TIMEOUT: Duration = Duration::from_secs(7);
/// Election timeouts that a failover may take. Allows for split votes and lost messages.
const FAILOVER_TIMEOUTS: u32 = 10;
/// Interval between the writes that test whether the cluster works.
const PROBE_INTERVAL: Duration = Duration::from_millis(100);

/// Ends the random faults for one majority only. The other nodes hang or are cut off, and writes
/// must resume without them. Returns the violation.
pub(crate) async fn heal_one_majority(cluster: &SimCluster) -> Option<String> {
    cluster.calm_down();
    let mut healthy = cluster.ids();
    for _ in 0..healthy.len() {
        let id = random::pick(&healthy);
        let rest: Vec<_> = healthy
            .iter()
            .copied()
            .filter(|other| *other != id)
            .collect();
        if 2 * rest.len() > cluster.ids().len() && can_commit(cluster, &rest) {
            healthy = rest;
            match random::below(4) {
                0 => faults::isolate(cluster, id),
                1 => cluster.set_disks(&[id], DiskCondition::Hung),
                2 => cluster.set_disks(&[id], DiskCondition::ReadHung),
                _ => cluster.set_disks(&[id], DiskCondition::ApplyHung),
            }
        }
    }
    let within = STALL_TIMEOUT + FAILOVER_TIMEOUTS * cluster.election_timeout();
    let resumes = writes_resume(cluster, &healthy, within).await;
    // A membership change that had already begun may have taken the majority away.
    (!resumes && can_commit(cluster, &healthy))
        .then(|| format!("the healthy majority {healthy:?} took no write for {within:?}"))
}

/// Returns whether these nodes are a majority of each membership that one of them has.
fn can_commit(cluster: &SimCluster, ids: &[NodeId]) -> bool {
    ids.iter()
        .filter_map(|id| cluster.network.process(*id))
        .all(|process| {
            let membership = process
                .raft
                .server_metrics()
                .borrow_watched()
                .membership_config
                .clone();
            is_majority(membership.get_joint_config(), |id| ids.contains(&id))
        })
}

/// Causes one outage in a healthy cluster while `writer` works, and heals it. Returns the violation.
pub(crate) async fn check(cluster: &SimCluster, writer: SimClient) -> Option<String> {
    let leader = cluster.leader()?;
    let mut others = cluster
        .network
        .process(leader)?
        .consensus
        .facts()
        .voters
        .clone();
    others.retain(|id| *id != leader);
    // The outages need a majority without the leader, and no learner that a new leader promotes.
    if others.len() < 2 || others.len() + 1 + cluster.non_voters().len() != cluster.ids().len() {
        return None;
    }
    let is_over = AtomicBool::new(false);
    let outage = async {
        let wrong = match random::below(14) {
            _ if others.len() == 3 && random::once_in(2) => {
                one_link(cluster, leader, &others).await
            }
            _ if others.len() >= 4 && !random::once_in(3) => {
                silent_voter(cluster, leader, &others).await
            }
            0 | 1 => failed_transfer(cluster, leader, &others).await,
            2 => hung_leader(cluster, leader, &others, DiskCondition::Hung).await,
            3 => hung_leader(cluster, leader, &others, DiskCondition::ApplyHung).await,
            4 => hung_leader(cluster, leader, &others, DiskCondition::ReadHung).await,
            5 => leader_stays(cluster, leader).await,
            6 => slow_follower(cluster, leader, &others).await,
            7 | 8 => slow_leader(cluster, leader, &others).await,
            9 => forgotten_connections(cluster, &others).await,
            _ => slow_election(cluster, leader, &others).await,
        };
        cluster.calm_down();
        is_over.store(true, Ordering::SeqCst);
        wrong
    };
    let writing = writer.run(|| !is_over.load(Ordering::SeqCst));
    Box::pin(futures::future::join(outage, writing)).await.0
}

/// The leader cannot sync or apply. Another voter must take over, even while writes still succeed.
async fn hung_leader(
    cluster: &SimCluster,
    leader: NodeId,
    others: &[NodeId],
    condition: DiskCondition,
) -> Option<String> {
    cluster.set_disks(&[leader], condition);
    let deadline = clock::now() + STALL_TIMEOUT + FAILOVER_TIMEOUTS * cluster.election_timeout();
    while cluster.leader() == Some(leader) && clock::now() < deadline {
        runtime::sleep(PROBE_INTERVAL).await;
    }
    let resumes = writes_resume(cluster, others, deadline - clock::now()).await;
    (!resumes).then(|| format!("{HUNG_LEADER}: {condition:?}"))
}

/// The leader's disk is slow, or all disks hang and recover. Neither is a reason for an election.
async fn leader_stays(cluster: &SimCluster, leader: NodeId) -> Option<String> {
    let term = cluster.term();
    let (ids, condition) = if random::once_in(2) {
        (vec![leader], DiskCondition::Slow(faults::SLOWEST_SYNC))
    } else {
        (cluster.ids(), DiskCondition::Hung)
    };
    cluster.set_disks(&ids, condition);
    runtime::sleep(STALL_TIMEOUT + 3 * cluster.election_timeout()).await;
    cluster.calm_down();
    let resumes = writes_resume(cluster, &[leader], RESUMED_WITHIN).await;
    (!resumes || cluster.term() != term)
        .then(|| format!("the leader was lost with disks {ids:?} in the condition {condition:?}"))
}

/// One follower's links are slow, which is no reason for an election.
async fn slow_follower(cluster: &SimCluster, leader: NodeId, others: &[NodeId]) -> Option<String> {
    let term = cluster.term();
    let one_way = faults::slow_link();
    cluster.network.delay_links(random::pick(others), one_way);
    runtime::sleep(3 * cluster.election_timeout()).await;
    let resumes = writes_resume(cluster, &[leader], RESUMED_WITHIN).await;
    (!resumes || cluster.term() != term)
        .then(|| format!("the leader was lost when a follower's messages took {one_way:?}"))
}

/// The leader's links are slow, with or without writes that renew its lease. It must go on or be
/// replaced. If it has paused its heartbeats in this term before, that can take 30 s more.
async fn slow_leader(cluster: &SimCluster, leader: NodeId, others: &[NodeId]) -> Option<String> {
    let one_way = faults::slow_link();
    cluster.network.delay_links(leader, one_way);
    cluster.quiet.store(random::once_in(2), Ordering::SeqCst);
    let deadline = clock::now() + SLOWLY_RESUMED_WITHIN;
    while !serves_steadily(cluster, random::pick(others)).await {
        if clock::now() > deadline {
            return Some(format!(
                "no service while the leader's messages take {one_way:?}"
            ));
        }
    }
    None
}

/// A firewall forgets the connections that are in use, several times.
async fn forgotten_connections(cluster: &SimCluster, others: &[NodeId]) -> Option<String> {
    for _ in 0..20 {
        cluster.network.forget();
        runtime::sleep(Duration::from_millis(random::below(10))).await;
    }
    let resumes = writes_resume(cluster, &[random::pick(others)], RESUMED_WITHIN).await;
    (!resumes).then(|| "forgotten connections stop a follower's writes".to_owned())
}

/// Returns whether a node serves three writes and three `consistent` reads in a row, with pauses.
pub(crate) async fn serves_steadily(cluster: &SimCluster, id: NodeId) -> bool {
    let node = cluster.node(id);
    let options = ReadOptions::level(ReadLevel::Consistent);
    for _ in 0..3 {
        runtime::sleep(cluster.election_timeout()).await;
        if node.write(probe()).await.is_err() || node.view(&options).await.is_err() {
            return false;
        }
    }
    true
}

/// Returns a write that the checks ignore.
fn probe() -> WriteRequest {
    WriteRequest::own(Op::AllocateNode {
        name: "nobody".into(),
    })
}

/// One voter's disk hangs and the leader is killed. The other syncs are slow enough for split votes.
async fn silent_voter(cluster: &SimCluster, leader: NodeId, others: &[NodeId]) -> Option<String> {
    let (hung, working) = others.split_last()?;
    let sync = Duration::from_millis(100 + random::below(100));
    cluster.set_disks(working, DiskCondition::Slow(sync));
    cluster.set_disks(&[*hung], DiskCondition::Hung);
    cluster.crash(leader).await;
    let within = FAILOVER_TIMEOUTS * (cluster.election_timeout() + sync);
    let resumes = writes_resume(cluster, working, within).await;
    cluster.boot(leader).await;
    (!resumes).then(|| format!("{SILENT_VOTER}: no write for {within:?}"))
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
    for id in &cluster.ids() {
        let sync = same.or_else(|| (!random::once_in(3)).then(faults::slow_sync));
        cluster.set_disks(&[*id], DiskCondition::Slow(sync.unwrap_or_default()));
    }
    // Writes make the logs differ meanwhile.
    runtime::sleep(Duration::from_millis(random::below(1_000))).await;
    let is_cold_start = random::once_in(2);
    match is_cold_start {
        true => faults::crash(cluster, &cluster.ids(), 0).await,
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
    let (node, name) = (
        cluster.network.process(leader)?.node,
        cluster.member(target).name,
    );
    let answer = node.transfer_leader(Some(name.clone())).await;
    let is_right = match &answer {
        Ok(successor) => can_others_win && *successor != name,
        Err(error) => error.to_string().contains(&name),
    };
    if !writes_resume(cluster, &cluster.ids(), RESUMED_WITHIN).await {
        return Some(FAILED_TRANSFER.to_owned());
    }
    (!is_right).then(|| format!("a transfer to the unreachable `{name}` gave {answer:?}"))
}

/// Returns whether one of these nodes accepts a write in time.
pub(crate) async fn writes_resume(cluster: &SimCluster, ids: &[NodeId], within: Duration) -> bool {
    let (began, is_written) = (clock::now(), Arc::new(AtomicBool::new(false)));
    while clock::since(began) < within && !is_written.load(Ordering::SeqCst) {
        let id = random::pick(ids);
        trace(cluster, ("write", id));
        if let Some(process) = cluster.network.process(id) {
            let is_written = is_written.clone();
            runtime::detach(async move {
                is_written.fetch_or(process.node.write(probe()).await.is_ok(), Ordering::SeqCst);
            });
        }
        runtime::sleep(PROBE_INTERVAL).await;
    }
    is_written.load(Ordering::SeqCst)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::assumptions::{STEP_TIMEOUT, with_cluster};

    /// The target cannot catch up, or no follower can win.
    #[test]
    fn a_transfer_that_fails_after_a_slow_sync_stops_writes_for_less_than_10_s() {
        let faults: [fn(&SimCluster); 3] = [
            |cluster| cluster.set_disks(&[3], DiskCondition::Hung),
            |cluster| faults::isolate(cluster, 3),
            |cluster| (2..=3).for_each(|id| cluster.network.wall_in(id)),
        ];
        for fault in faults {
            with_cluster(3, async |cluster| {
                let leader = cluster.network.process(1).unwrap().node;
                cluster.set_disks(&[2], DiskCondition::Slow(Duration::from_secs(3)));
                leader.write(WriteRequest::own(Op::Tick)).await.unwrap();
                runtime::sleep(Duration::from_secs(7)).await;
                cluster.set_disks(&[2], DiskCondition::Healthy);
                fault(cluster);
                leader.write(WriteRequest::own(Op::Tick)).await.unwrap();
                // The reply to an append in flight could show the target's new term to the leader,
                // which would end its wait early.
                runtime::sleep(STEP_TIMEOUT).await;

                let (began, name) = (clock::now(), cluster.member(3).name);
                leader.transfer_leader(Some(name)).await.unwrap_err();
                leader.write(WriteRequest::own(Op::Tick)).await.unwrap();
                let pause = clock::since(began);
                // At least one whole step: an election timeout, and 4 s for slow disks.
                assert!((4_800..10_000).contains(&pause.as_millis()), "{pause:?}");
            });
        }
    }

    /// The second attempt reaches the leader just before it falls silent.
    #[test]
    fn a_client_that_waits_for_each_answer_writes_within_10_s_of_a_stall() {
        with_cluster(3, async |cluster| {
            let (began, follower) = (clock::now(), cluster.network.process(2).unwrap().node);
            cluster.set_disks(&[1], DiskCondition::ApplyHung);
            while follower.write(WriteRequest::own(Op::Tick)).await.is_err() {
                assert!(clock::since(began) < Duration::from_secs(9));
            }
            assert!(clock::since(began) < Duration::from_secs(10));
        });
    }
}
