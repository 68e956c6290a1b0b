//! The faults of a run, chosen at random.

use std::sync::atomic::Ordering;
use std::time::Duration;

use conclave_server::runtime;

use crate::cluster::{SimCluster, member};
use crate::random;

/// The slowest sync that elections must survive.
pub(crate) const SLOWEST_SYNC: Duration = Duration::from_secs(2);

/// Injects or heals one fault.
pub(crate) async fn trouble(cluster: &SimCluster, has_slow_disks: bool) {
    let node = random::pick(&cluster.ids);
    let other = random::pick(&cluster.ids);
    match random::below(if has_slow_disks { 23 } else { 19 }) {
        0 => isolate(cluster, node),
        1 => isolate(cluster, cluster.leader().unwrap_or(node)),
        2 => cluster.network.cut(node, other),
        3 => cluster.network.slow_down(node),
        4..=7 => cluster.network.heal(),
        8 => crash(cluster, &[node], random::below(1_500)).await,
        9 => {
            let leader = cluster.leader().unwrap_or(node);
            crash(cluster, &[leader], random::below(20)).await;
        }
        10 if random::once_in(3) => crash(cluster, &cluster.ids.clone(), random::below(500)).await,
        11 => cut_off_and_forget(cluster).await,
        // Connections can also close without a crash.
        12 => {
            let leader = cluster.leader().unwrap_or(node);
            cluster.network.end_connections(leader, &cluster.ids);
        }
        13 => leave_one_link(cluster, cluster.leader().unwrap_or(node)),
        14 => cluster.network.limit_rate(node, 1 + random::below(200)),
        15 => {
            let leader = cluster.leader().unwrap_or(node);
            cluster.network.lose_larger(leader, random::below(3));
        }
        16 => cluster.network.forget(),
        17 => transfer(cluster, node),
        19 => cluster.slow_down_disks(&[node], slow_sync()),
        20 => cluster.slow_down_disks(&cluster.ids, slow_sync()),
        21 | 22 => cluster.slow_down_disks(&cluster.ids, Duration::ZERO),
        _ => {}
    }
}

pub(crate) fn isolate(cluster: &SimCluster, node: u64) {
    for other in cluster.ids.iter().filter(|other| **other != node) {
        cluster.network.cut(node, *other);
        cluster.network.cut(*other, node);
    }
}

/// Cuts a node off from all others but one.
pub(crate) fn leave_one_link(cluster: &SimCluster, node: u64) {
    let others = cluster.ids.iter().filter(|other| **other != node);
    for other in others.skip(1) {
        cluster.network.cut(node, *other);
        cluster.network.cut(*other, node);
    }
}

pub(crate) async fn crash(cluster: &SimCluster, ids: &[u64], away_ms: u64) {
    for id in ids {
        cluster.crash(*id).await;
    }
    runtime::sleep(Duration::from_millis(away_ms)).await;
    for id in ids {
        let (cluster, id) = (cluster.clone(), *id);
        runtime::detach(async move { cluster.boot(id).await });
    }
}

/// Tries to get a second leader elected during the first leader's lease. Isolates the leader and
/// restarts a voter that granted the lease. A third voter is ready to campaign, and its log is up
/// to date because writes are paused.
async fn cut_off_and_forget(cluster: &SimCluster) {
    let Some(leader) = cluster.leader() else {
        return;
    };
    let followers: Vec<_> = cluster
        .ids
        .iter()
        .copied()
        .filter(|id| *id != leader)
        .collect();
    let (forgetful, away) = (followers[0], followers[1]);
    cluster.network.heal();
    cluster.quiet.store(true, Ordering::SeqCst);
    runtime::sleep(Duration::from_millis(500)).await;
    isolate(cluster, away);
    runtime::sleep(Duration::from_millis(1_000 + random::below(1_000))).await;
    cluster.network.heal();
    isolate(cluster, leader);
    cluster.quiet.store(false, Ordering::SeqCst);
    crash(cluster, &[forgetful], 0).await;
    runtime::sleep(Duration::from_millis(900)).await;
}

/// Returns a sync duration that is too long for openraft's vote timeout, or nearly so.
pub(crate) fn slow_sync() -> Duration {
    SLOWEST_SYNC - Duration::from_millis(random::below(1_700))
}

/// Asks the leader to hand over to a node, which may be unreachable. Does not wait.
fn transfer(cluster: &SimCluster, to: u64) {
    if let Some(leader) = cluster.leader().and_then(|id| cluster.network.process(id)) {
        runtime::detach(
            async move { drop(leader.node.transfer_leader(Some(member(to).name)).await) },
        );
    }
}
