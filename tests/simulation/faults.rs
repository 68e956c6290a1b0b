//! The faults of a run. Each run draws its own mix: with all kinds at once, the frequent ones would
//! hide the effects of the others.

use std::sync::atomic::Ordering;
use std::time::Duration;

use conclave_base::runtime::{self, clock};

use crate::cluster::SimCluster;
use crate::disk::DiskCondition;
use crate::trace::trace;
use crate::{members, random};

/// The slowest sync that elections must survive.
pub(crate) const SLOWEST_SYNC: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy)]
enum SimFault {
    Isolate,
    CutLink,
    Jitter,
    SlowLinks,
    SlowLink,
    Crash,
    RestartLeader,
    CrashAll,
    CutOffAndForget,
    CloseConnections,
    CloseAndIsolate,
    LeaveOneLink,
    LimitRate,
    LoseLargeMessages,
    ForgetMessages,
    Transfer,
    ReturnDuringElection,
    SlowDisks,
    HungDisks,
    HungApply,
    ChangeMembers,
}

const FAULTS: [SimFault; 21] = [
    SimFault::Isolate,
    SimFault::CutLink,
    SimFault::Jitter,
    SimFault::SlowLinks,
    SimFault::SlowLink,
    SimFault::Crash,
    SimFault::RestartLeader,
    SimFault::CrashAll,
    SimFault::CutOffAndForget,
    SimFault::CloseConnections,
    SimFault::CloseAndIsolate,
    SimFault::LeaveOneLink,
    SimFault::LimitRate,
    SimFault::LoseLargeMessages,
    SimFault::ForgetMessages,
    SimFault::Transfer,
    SimFault::ReturnDuringElection,
    SimFault::SlowDisks,
    SimFault::HungDisks,
    SimFault::HungApply,
    SimFault::ChangeMembers,
];

/// The kinds of faults in one run, and how fast they heal.
#[derive(Debug)]
pub(crate) struct FaultMix {
    /// Each kind appears as often as its weight says.
    faults: Vec<SimFault>,
    /// Mean number of steps per fault, per healing of the network and per healing of the disks.
    fault_steps: u64,
    network_steps: u64,
    disk_steps: u64,
    pub(crate) length: Duration,
}

impl FaultMix {
    /// Switches on about half of the kinds, and at least one.
    pub(crate) fn random() -> Self {
        let kinds = FAULTS.into_iter().filter(|_| random::once_in(2));
        let weighted = kinds.flat_map(|kind| (0..=random::below(4)).map(move |_| kind));
        Self {
            faults: weighted.chain([random::pick(&FAULTS)]).collect(),
            fault_steps: 1 + random::below(4),
            network_steps: 2 + random::below(8),
            disk_steps: random::pick(&[3, 6, 12, 30]),
            length: Duration::from_secs(8 + random::below(11)),
        }
    }

    /// Waits a moment, then may heal faults and may inject one.
    pub(crate) async fn step(&self, cluster: &SimCluster) {
        runtime::sleep(Duration::from_millis(20 + random::below(400))).await;
        if random::once_in(self.network_steps) {
            cluster.network.heal();
        }
        if random::once_in(self.disk_steps) {
            cluster.set_disks(&cluster.ids(), DiskCondition::Healthy);
        }
        if random::once_in(self.fault_steps) {
            inject(cluster, random::pick(&self.faults)).await;
        }
    }
}

/// Starts most runs with a fault of several steps. These faults need a healthy cluster, which is
/// rare later in a run.
pub(crate) async fn open(cluster: &SimCluster) {
    runtime::sleep(Duration::from_millis(random::below(500))).await;
    let opening = random::below(4);
    // These two need an election that is faster than a lease.
    match opening {
        0 => inject(cluster, SimFault::CutOffAndForget).await,
        1 => inject(cluster, SimFault::CloseAndIsolate).await,
        _ => {}
    }
    cluster.context.delays.begin();
    if opening == 2 {
        inject(cluster, SimFault::ReturnDuringElection).await;
    }
}

async fn inject(cluster: &SimCluster, fault: SimFault) {
    let (ids, network) = (cluster.ids(), &cluster.network);
    let node = random::pick(&ids);
    let leader = cluster.leader().unwrap_or(node);
    let one = random::pick(&[node, leader]);
    let some = if random::once_in(3) {
        ids.clone()
    } else {
        vec![one]
    };
    trace(cluster, fault);
    match fault {
        SimFault::Isolate => isolate(cluster, one),
        SimFault::CutLink => network.cut(node, random::pick(&ids)),
        SimFault::Jitter => network.add_jitter(node),
        SimFault::SlowLinks => network.delay_links(one, slow_link()),
        SimFault::SlowLink => network.delay_link(one, random::pick(&ids), slow_link()),
        SimFault::Crash => crash(cluster, &[node], random::below(1_500)).await,
        SimFault::RestartLeader => crash(cluster, &[leader], random::below(20)).await,
        SimFault::CrashAll => crash(cluster, &ids, random::below(500)).await,
        SimFault::CutOffAndForget => cut_off_and_forget(cluster).await,
        SimFault::CloseConnections => network.end_connections(leader, &ids),
        // The fastest election of a second leader while the first one still runs.
        SimFault::CloseAndIsolate => {
            network.end_connections(leader, &ids);
            runtime::sleep(Duration::from_millis(3)).await;
            isolate(cluster, leader);
            runtime::sleep(Duration::from_secs(1)).await;
        }
        SimFault::LeaveOneLink => leave_one_link(cluster, leader),
        SimFault::LimitRate => network.limit_rate(node, 1 + random::below(200)),
        SimFault::LoseLargeMessages => network.lose_larger(leader, random::below(3)),
        SimFault::ForgetMessages => network.forget(),
        SimFault::Transfer => transfer(cluster, node),
        SimFault::ReturnDuringElection => return_during_election(cluster, leader).await,
        SimFault::SlowDisks => cluster.set_disks(&some, DiskCondition::Slow(slow_sync())),
        SimFault::HungDisks => {
            let condition = random::pick(&[DiskCondition::Hung, DiskCondition::ReadHung]);
            cluster.set_disks(&some, condition);
        }
        SimFault::HungApply => cluster.set_disks(&[one], DiskCondition::ApplyHung),
        SimFault::ChangeMembers => members::change(cluster, leader).await,
    }
}

/// Holds back the leader's messages until a new term begins. The leader then takes part in the
/// election with entries that the candidate lacks.
async fn return_during_election(cluster: &SimCluster, leader: u64) {
    let (term, deadline) = (
        cluster.term(),
        clock::now() + 3 * cluster.election_timeout(),
    );
    cluster.network.heal();
    for other in cluster.ids() {
        cluster.network.cut(leader, other);
    }
    while cluster.term() == term && clock::now() < deadline {
        runtime::sleep(Duration::from_millis(2)).await;
    }
    cluster.network.heal();
}

pub(crate) fn isolate(cluster: &SimCluster, node: u64) {
    trace(cluster, ("isolate", node));
    for other in cluster.ids().iter().filter(|other| **other != node) {
        cluster.network.cut(node, *other);
        cluster.network.cut(*other, node);
    }
}

/// Cuts a node off from all others but one.
pub(crate) fn leave_one_link(cluster: &SimCluster, node: u64) {
    let ids = cluster.ids();
    let others = ids.iter().filter(|other| **other != node);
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
/// to date because writes are paused. Usually the restarted voter has not synced who won the term.
async fn cut_off_and_forget(cluster: &SimCluster) {
    let Some(mut leader) = cluster.leader() else {
        return;
    };
    let followers: Vec<_> = cluster
        .ids()
        .into_iter()
        .filter(|id| *id != leader)
        .collect();
    let (forgetful, mut away) = (followers[0], followers[1]);
    cluster.network.heal();
    cluster.quiet.store(true, Ordering::SeqCst);
    if !random::once_in(5) {
        cluster.set_disks(&[forgetful], DiskCondition::HungAfterVote);
        transfer(cluster, away);
        (leader, away) = (away, leader);
    }
    runtime::sleep(Duration::from_millis(500)).await;
    isolate(cluster, away);
    runtime::sleep(Duration::from_millis(1_000 + random::below(1_000))).await;
    cluster.network.heal();
    isolate(cluster, leader);
    cluster.quiet.store(false, Ordering::SeqCst);
    crash(cluster, &[forgetful], 0).await;
    cluster.set_disks(&[forgetful], DiskCondition::Healthy);
    runtime::sleep(Duration::from_millis(random::below(100))).await;
    // As if its pre-vote had been granted earlier: safety must not depend on pre-votes.
    if let Some(candidate) = cluster.network.process(away) {
        drop(candidate.raft.trigger().elect(false).await);
    }
    runtime::sleep(Duration::from_millis(900)).await;
}

/// Returns a one-way delay. The round trip may be shorter or longer than a lease.
pub(crate) fn slow_link() -> Duration {
    Duration::from_millis(20 + random::below(random::pick(&[280, 900])))
}

/// Returns a sync duration that is longer than an election timeout, or nearly so.
pub(crate) fn slow_sync() -> Duration {
    SLOWEST_SYNC - Duration::from_millis(random::below(1_700))
}

/// Asks the leader to hand over to a node, which may be unreachable. Does not wait.
fn transfer(cluster: &SimCluster, to: u64) {
    if let Some(leader) = cluster.leader().and_then(|id| cluster.network.process(id)) {
        let name = cluster.member(to).name;
        runtime::detach(async move { drop(leader.node.transfer_leader(Some(name)).await) });
    }
}
