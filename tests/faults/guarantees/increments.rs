//! Compare-and-set increments, retried until they succeed: each is applied exactly once despite
//! faults.
//!
//! CI makes 5,000 increments; `CONCLAVE_TEST_TIER=full` makes 100,000.

use std::time::Duration;

use conclave_tests::load::increments::{CounterMethod, CounterPlan, CounterTally, Increments};
use conclave_tests::report::measured;
use conclave_tests::{Cluster, Links, Random, settings, wait};

/// Longest wait for the increments, or for a part of them, on a busy machine.
const COUNTED_WITHIN: Duration = Duration::from_secs(180);

/// Maximum runs until both ways of resolving an unknown outcome have occurred: retrying the request
/// and settling its id. Which requests a fault hits is random.
const RUNS: usize = 5;

#[tokio::test]
async fn increments_count_once_each_whatever_is_cut() {
    // Random seed for both the increments and the faults.
    let seed = settings::seed();
    let mut random = Random::new(seed);
    let mut cluster = Cluster::builder().links().start().await;
    let (mut replays, mut settled) = (0, 0);
    for run in 0..RUNS {
        let tally = count(&mut cluster, &mut random, run).await;
        replays += tally.replays;
        settled += tally.settled.0 + tally.settled.1;
        if replays > 0 && settled > 0 {
            return;
        }
    }
    panic!("in {RUNS} runs {replays} increments were repeated and {settled} settled (seed {seed})");
}

/// Runs increments while each fault is injected once (20 times in a full run),
/// and checks that each increment applies exactly once.
async fn count(cluster: &mut Cluster, random: &mut Random, run: usize) -> CounterTally {
    let rounds = settings::rounds(1, 20);
    let wanted = settings::by_tier(2_000, 5_000) * rounds as u64;
    let plan = CounterPlan {
        seed: random.number(),
        prefix: format!("counter/{run}/"),
        clients: 12,
        counters: 8,
        increments: wanted,
        method: CounterMethod::CompareAndSet,
    };
    let links = cluster.links();
    let faults = (0..rounds).flat_map(|_| CounterFault::shuffled(random));
    let faults: Vec<_> = faults.collect();
    let increments = Increments::start(&cluster.addresses(), plan);
    let step = wanted / (faults.len() as u64 + 1);
    for (number, fault) in (1..).zip(&faults) {
        increments.wait_done(number * step, COUNTED_WITHIN).await;
        let hold = Duration::from_millis(300 + random.below(1_200) as u64);
        fault.make(cluster, &links, random, hold).await;
    }
    let tally = increments.finish(COUNTED_WITHIN).await;
    cluster.assert_converged().await;
    assert_eq!(tally.successes(), wanted);
    for node in cluster.nodes() {
        tally.assert_counted_once(node).await;
    }
    measured(&format!(
        "{} increments through {} faults: 0 lost, 0 counted twice; {} refused, {} replays, {} unclear, \
         of them settled as applied {} and as not applied {}",
        tally.successes(),
        faults.len(),
        tally.refused,
        tally.replays,
        tally.unclear,
        tally.settled.0,
        tally.settled.1,
    ));
    tally
}

/// A fault injected during the increments.
#[derive(Debug, Clone, Copy)]
enum CounterFault {
    IsolateLeader,
    IsolateFollower,
    /// Blocks all traffic from the leader to a follower, both responses and heartbeats.
    CutFromLeader,
    /// Blocks all traffic from a follower to the leader.
    CutToLeader,
    /// Every connection between the nodes breaks.
    Reset,
    /// Kills the leader with `kill -9`, then restarts it.
    KillLeader,
}

impl CounterFault {
    /// Returns each fault once, in random order.
    fn shuffled(random: &mut Random) -> Vec<Self> {
        let mut faults = [
            Self::IsolateLeader,
            Self::IsolateFollower,
            Self::CutFromLeader,
            Self::CutToLeader,
            Self::Reset,
            Self::KillLeader,
        ];
        for end in (1..faults.len()).rev() {
            faults.swap(end, random.below(end + 1));
        }
        faults.into()
    }

    /// Injects the fault and heals it after `hold`.
    async fn make(self, cluster: &mut Cluster, links: &Links, random: &mut Random, hold: Duration) {
        let leader = cluster.leader().await;
        let follower = (leader + 1 + random.below(2)) % 3;
        match self {
            Self::IsolateLeader => links.isolate(leader),
            Self::IsolateFollower => links.isolate(follower),
            Self::CutFromLeader => links.cut(leader, follower),
            Self::CutToLeader => links.cut(follower, leader),
            Self::Reset => {}
            Self::KillLeader => cluster[leader].kill(),
        }
        wait::keep_fault_for(hold).await;
        // Held messages are sometimes delivered late and sometimes dropped.
        if matches!(self, Self::Reset) || random.one_in(2) {
            for (one, other) in [(0, 1), (0, 2), (1, 2)] {
                links.reset(one, other);
            }
        }
        links.heal();
        if matches!(self, Self::KillLeader) {
            cluster[leader].start().await;
        }
    }
}
