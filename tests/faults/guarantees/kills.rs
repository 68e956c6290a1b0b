//! Repeated `kill -9` of the leader, a follower or all nodes: no acknowledged write is lost and
//! every data directory opens. A five-node cluster also keeps working with two nodes down.
//!
//! CI kills 6 times. `CONCLAVE_TEST_TIER=full` kills 1,000 times over a million
//! writes, in three concurrent clusters to add contention. `CONCLAVE_TEST_SEED`
//! replays the intervals between kills.

use std::time::{Duration, Instant};

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::load::observers::Observers;
use conclave_tests::report::measured;
use conclave_tests::settings::{rounds, seed};
use conclave_tests::spread::Spread;
use conclave_tests::{Cluster, Random, Writers};
use tokio::task::{JoinSet, LocalSet};

const CLIENTS: usize = 8;
/// Number of kills between checks. Each check deletes the keys to keep the state small.
const BETWEEN_CHECKS: usize = 50;
/// Number of responses that each client must receive while two of five nodes are down.
const QUIET_ANSWERS: usize = 50;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Victim {
    Leader,
    Other,
    All,
}

const VICTIMS: [Victim; 3] = [Victim::Leader, Victim::Other, Victim::All];

/// The cluster under test and its measurements.
struct KillRig {
    cluster: Cluster,
    random: Random,
    kills: [usize; VICTIMS.len()],
    acknowledged: usize,
    /// The longest time without an acknowledged write at each kill of the leader.
    pauses: Vec<Duration>,
    /// Time from killing all nodes to the next acknowledged write.
    outages: Vec<Duration>,
}

impl KillRig {
    /// Performs `kills` kills, about `writes` writes apart.
    async fn run(random: Random, kills: usize, writes: usize) -> Self {
        let mut killed = Self {
            cluster: Cluster::start().await,
            random,
            kills: [0; VICTIMS.len()],
            acknowledged: 0,
            pauses: Vec::new(),
            outages: Vec::new(),
        };
        let mut done = 0;
        while done < kills {
            let count = BETWEEN_CHECKS.min(kills - done);
            killed.round(done, count, writes).await;
            done += count;
        }
        killed
    }

    /// Performs `count` kills under load and checks that no acknowledged write is lost.
    async fn round(&mut self, first: usize, count: usize, writes: usize) {
        let writers = Writers::start(&self.cluster.addresses(), CLIENTS);
        let mut leaders = Vec::new();
        for number in first..first + count {
            let distance = 1 + self.random.below(writes) + writes / 2;
            let distance = u64::try_from(distance).expect("a small number");
            writers.wait_acknowledged(distance, RECOVERED_WITHIN).await;
            let place = number % VICTIMS.len();
            let began = Instant::now();
            self.kill(VICTIMS[place], &writers).await;
            self.kills[place] += 1;
            match VICTIMS[place] {
                Victim::Leader => leaders.push((began, Instant::now())),
                Victim::Other => {}
                Victim::All => self.outages.push(began.elapsed()),
            }
        }
        let history = writers.stop().await;
        self.pauses.extend(history.longest_pauses(&leaders));
        self.cluster.assert_converged().await;
        let node = self.random.below(self.cluster.nodes().len());
        history.assert_kept(&self.cluster[node], "consistent").await;
        self.acknowledged += history.acknowledged();
        history.remove_all(&self.cluster[node]).await;
    }

    /// Kills and restarts the victim. A single victim stays down until writes resume.
    async fn kill(&mut self, victim: Victim, writers: &Writers) {
        let leader = self.cluster.leader().await;
        let nodes = self.cluster.nodes().len();
        let victim = match victim {
            Victim::Leader => leader,
            Victim::Other => (leader + 1 + self.random.below(nodes - 1)) % nodes,
            Victim::All => {
                self.cluster.restart_all().await;
                return writers.wait_acknowledged(1, RECOVERED_WITHIN).await;
            }
        };
        self.cluster[victim].kill();
        // Acknowledgements from the killed node may still be in flight.
        let under_way = CLIENTS as u64 + 1;
        writers.wait_acknowledged(under_way, RECOVERED_WITHIN).await;
        self.cluster[victim].start().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn kills_of_the_leader_of_another_and_of_all_lose_no_acknowledged_write() {
    let seed = seed();
    let clusters = rounds(1, 3);
    let kills = rounds(6, 1_000_usize).div_ceil(clusters);
    let writes = rounds(20, 1_000);
    let began = Instant::now();
    let mut random = Random::new(seed);
    // All clusters are driven from one thread; their clients run on other threads.
    let (local, mut running) = (LocalSet::new(), JoinSet::new());
    for _ in 0..clusters {
        let random = Random::new(random.number());
        running.spawn_local_on(KillRig::run(random, kills, writes), &local);
    }
    let all = local.run_until(running.join_all()).await;
    let total = |count: fn(&KillRig) -> usize| all.iter().map(count).sum::<usize>();
    let leaders = total(|killed| killed.kills[0]);
    let others = total(|killed| killed.kills[1]);
    let every = total(|killed| killed.kills[2]);
    measured(&format!(
        "{leaders} kills of the leader, {others} of another node and {every} of all at once, in {clusters} \
         clusters at once, in {:.0} s: 0 of {} acknowledged writes lost, every directory opened (seed {seed})",
        began.elapsed().as_secs_f64(),
        total(|killed| killed.acknowledged),
    ));
    let pauses = all.iter().flat_map(|killed| &killed.pauses).copied();
    let outages = all.iter().flat_map(|killed| &killed.outages).copied();
    measured(&format!(
        "writes paused at {leaders} kills of the leader: {}; at {every} kills of all nodes: {}",
        Spread::of(pauses),
        Spread::of(outages),
    ));
    assert!(
        leaders.min(others).min(every) >= rounds(2, 300),
        "too few kills"
    );
    assert!(
        total(|killed| killed.acknowledged) >= rounds(1, 1_000_000),
        "too few writes"
    );
}

#[tokio::test]
async fn five_nodes_answer_everything_with_two_of_them_dead() {
    let deaths = rounds(2, 50);
    let mut cluster = Cluster::builder().nodes(5).start().await;
    let mut pauses = Vec::new();
    let (mut answers, mut acknowledged) = (0, 0);
    for death in 0..deaths {
        let leader = cluster.leader().await;
        let dead = [leader, (leader + 1 + death % 4) % 5];
        let alive: Vec<_> = (0..5).filter(|node| !dead.contains(node)).collect();
        let writers = Writers::start(&cluster.addresses_of(&alive), CLIENTS);
        writers.wait_acknowledged(50, RECOVERED_WITHIN).await;
        let began = Instant::now();
        dead.iter().for_each(|node| cluster[*node].kill());
        let again = 50 + CLIENTS as u64;
        writers.wait_acknowledged(again, RECOVERED_WITHIN).await;
        let ended = Instant::now();
        let history = writers.stop().await;
        pauses.extend(history.longest_pauses(&[(began, ended)]));

        // From here on, the two dead nodes are the only fault.
        cluster.leader().await;
        let reads = Observers::without_faults(&cluster.addresses_of(&alive));
        reads.wait_answers(QUIET_ANSWERS, RECOVERED_WITHIN).await;
        answers += reads.assert_right().await;
        for node in dead {
            cluster[node].start().await;
        }
        cluster.assert_converged().await;
        history.assert_kept(&cluster[leader], "consistent").await;
        acknowledged += history.acknowledged();
    }
    let pauses = Spread::of(pauses);
    measured(&format!(
        "{deaths} times two of five nodes dead, the leader one of them: all of {answers} operations \
         answered well, 0 of {acknowledged} acknowledged writes lost; writes paused: {pauses}"
    ));
    crate::alone::gaps::assert_brief(&pauses);
}
