//! Deterministic simulation of whole clusters. The real state machine, read path, forwarding,
//! locks, leases, change streams and Raft run on a virtual clock. The network drops, delays and
//! partitions; the disk is slow and loses unsynced writes. A run depends only on its random seed,
//! which is printed on failure.
//!
//! ```text
//! cargo test -p conclave-server --features simulation --example simulation
//! CONCLAVE_SIM_SEEDS=5000 …        5,000 runs
//! CONCLAVE_TEST_SEED=new …         runs with new random seeds
//! CONCLAVE_SIM_SEED=17 …           only the run with random seed 17
//! ```

mod checks;
mod cluster;
mod disk;
mod faults;
#[cfg(test)]
mod late_votes;
mod lease_checks;
mod leasers;
mod ledger;
mod liveness;
mod lock_checks;
mod lockers;
mod network;
mod raft_links;
mod random;
#[cfg(test)]
mod story;
mod watch_checks;
mod watchers;
mod workload;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use conclave_server::clock;
use conclave_server::mutants;
use conclave_server::node::ReadOptions;
use conclave_server::raft::{NodeId, RaftOptions};
use conclave_server::runtime;
use conclave_server::state::StateView;
use conclave_shared::ReadLevel;
use openraft_rt::AsyncRuntime;
use parking_lot::Mutex;

use cluster::{Sabotage, SimCluster, SimPlan};
use leasers::Leaser;
use lockers::Locker;
use network::WeakNet;
use watchers::{Delivery, SimWatcher, WATCHERS};
use workload::{Notes, SimClient};

/// Default number of runs; `CONCLAVE_SIM_SEEDS` overrides it.
const SEEDS: u64 = 200;
/// Random seeds that once failed. Every run repeats them.
const ONCE_FAILED: [u64; 8] = [
    83,
    708,
    715,
    3_548,
    5_129,
    5_512,
    2_657_752_665,
    2_657_755_135,
];
/// Each deliberate defect must be detected within this many runs.
const SABOTAGED: u64 = 300;
/// Random seeds that reveal the rarest defects. Trying them first saves hundreds of runs.
const REVEALING: [u64; 2] = [163, 78];
/// Duration of fault injection, in virtual time.
const TROUBLE: Duration = Duration::from_secs(12);
/// Virtual time after the faults, within which all nodes must converge.
const PEACE: Duration = Duration::from_secs(8);
/// Number of key-value clients in every run.
const CLIENTS: u64 = 6;
/// Number of lock clients. Only every second run has them: the leader commits ticks while any claim
/// exists, and `faults::cut_off_and_forget` needs a period without writes.
const LOCKERS: u64 = 4;
/// Number of lease clients. Four runs in 13 have them; the others keep the first data format.
const LEASERS: u64 = 3;
/// Changes that a node retains in some runs, so that slow or disconnected watchers lose their
/// resume point.
const KEPT: usize = 64;
/// Time for all nodes and watchers to reach the same entry.
const ALIKE: Duration = Duration::from_secs(1);
const LOOK: Duration = Duration::from_millis(20);
/// The round-trip setting that some runs roll out node by node.
const LONGER_ROUND_TRIP: Duration = Duration::from_millis(125);

/// The result of a run.
#[derive(Debug, PartialEq, Eq)]
struct SimResult {
    wrong: Vec<String>,
    /// A fingerprint of the whole run.
    digest: (u64, usize, u64),
    counts: SimCounts,
}

/// Operation counts of one run or of all runs.
#[derive(Debug, Default, PartialEq, Eq)]
struct SimCounts {
    operations: usize,
    replays: u64,
    settled: u64,
    /// Lock grants that a client received.
    grants: usize,
    /// Writes with a fencing token.
    guarded: usize,
    leases: usize,
    renewals: u64,
    /// Leases whose client saw them expire.
    expiries: usize,
    refused_switches: u64,
    streams: u64,
    /// Deliveries of changes to watchers, and notices of missed changes.
    told: usize,
    gaps: usize,
}

impl SimCounts {
    fn of(notes: &Notes) -> Self {
        let told = || notes.watched.iter().flat_map(|watched| &watched.told);
        let is_gap = |told: &&Delivery| matches!(told, Delivery::Gone(_) | Delivery::Reset);
        let leases = &notes.leases.leases;
        Self {
            operations: notes.events.len() + notes.singles.len(),
            replays: notes.replays,
            settled: notes.settled,
            grants: notes.locks.grants.len(),
            guarded: notes.locks.guarded.len(),
            leases: leases.len(),
            renewals: notes.leases.renewals,
            expiries: leases.iter().filter(|it| it.seen_gone.is_some()).count(),
            refused_switches: notes.leases.refused_switches,
            streams: notes.watched.iter().map(|watched| watched.streams).sum(),
            told: told().count(),
            gaps: told().filter(is_gap).count(),
        }
    }

    fn add(&mut self, other: &Self) {
        self.operations += other.operations;
        self.replays += other.replays;
        self.settled += other.settled;
        self.grants += other.grants;
        self.guarded += other.guarded;
        self.leases += other.leases;
        self.renewals += other.renewals;
        self.expiries += other.expiries;
        self.refused_switches += other.refused_switches;
        self.streams += other.streams;
        self.told += other.told;
        self.gaps += other.gaps;
    }
}

fn simulate(seed: u64, sabotage: Sabotage) -> SimResult {
    mutants::choose(sabotage.mutant());
    let mut runtime = openraft_rt_sim::SimRuntime::with_seed(seed);
    let (mut run, remains) = runtime.block_on(live(seed, sabotage));
    mutants::choose(None);
    drop(runtime);
    // Leaked nodes would keep their snapshot files open and exhaust the file descriptors.
    if remains.are_there() {
        run.wrong.push("the run leaked its nodes".to_owned());
    }
    run
}

async fn live(seed: u64, sabotage: Sabotage) -> (SimResult, WeakNet) {
    let cluster = SimCluster::start(SimPlan {
        size: match seed % 8 {
            0 | 4 => 5,
            3 => 4,
            _ => 3,
        },
        kept: seed.is_multiple_of(3).then_some(KEPT),
        round_trip: match seed % 5 {
            1 | 3 => LONGER_ROUND_TRIP,
            _ => RaftOptions::ROUND_TRIP,
        },
        sabotage,
    })
    .await;
    let notes: Arc<Mutex<Notes>> = Arc::default();
    runtime::sleep(Duration::from_secs(2)).await;
    let end = clock::now() + TROUBLE;
    let started = start_clients(&cluster, &notes, seed, end);
    while clock::now() < end {
        runtime::sleep(Duration::from_millis(20 + random::below(400))).await;
        faults::trouble(&cluster, seed % 7 < 2).await;
    }
    cluster.calm_down();
    runtime::sleep(PEACE).await;
    let takes_writes = liveness::takes_writes(&cluster, &cluster.ids).await;
    let outage = liveness::check(&cluster, seed).await;
    let views = last_views(&cluster).await;
    runtime::sleep(LOOK).await;
    let history = cluster.ledger.history().await;
    let notes = notes.lock();
    let mut wrong = checks::check(&notes, &views, &history);
    if views.len() != cluster.ids.len() {
        wrong.push(format!("only {} nodes answer in the end", views.len()));
    }
    if !takes_writes {
        wrong.push("no node takes a write in the end".to_owned());
    }
    wrong.extend(outage);
    if notes.done != started {
        let done = notes.done;
        wrong.push(format!("{done} of {started} clients finished"));
    }
    let newest = views.values().next();
    let counts = SimCounts::of(&notes);
    let run = SimResult {
        wrong,
        digest: (
            newest.map_or(0, |view| view.hash()),
            notes.events.len() + counts.told,
            newest.map_or(0, |view| view.applied_index),
        ),
        counts,
    };
    (run, cluster.end())
}

/// Starts the clients, which run until `end`. Returns how many of them will terminate.
fn start_clients(cluster: &SimCluster, notes: &Arc<Mutex<Notes>>, seed: u64, end: Instant) -> u64 {
    let lockers = if seed % 4 < 2 { LOCKERS } else { 0 };
    let leasers = if (1..=4).contains(&(seed % 13)) {
        LEASERS
    } else {
        0
    };
    for number in 0..CLIENTS + lockers + leasers {
        let client = SimClient::new(number, cluster, notes);
        let notes = notes.clone();
        runtime::detach(async move {
            match number {
                ..CLIENTS => client.run(end).await,
                _ if number < CLIENTS + lockers => Locker::new(client, end).run().await,
                _ => Leaser::new(client, end).run().await,
            }
            notes.lock().done += 1;
        });
    }
    for _ in 0..WATCHERS {
        runtime::detach(SimWatcher::new(cluster, notes).run());
    }
    CLIENTS + lockers + leasers
}

/// Returns the final state of each reachable node, at the same log index if they converge.
async fn last_views(cluster: &SimCluster) -> BTreeMap<NodeId, StateView> {
    let began = clock::now();
    loop {
        let mut views = BTreeMap::new();
        for id in &cluster.ids {
            let Some(process) = cluster.network.process(*id) else {
                continue;
            };
            let options = ReadOptions::level(ReadLevel::Stale);
            if let Ok(answer) = process.node.view(&options).await {
                views.insert(*id, (*answer.value).clone());
            }
        }
        let mut indexes: Vec<_> = views.values().map(|view| view.applied_index).collect();
        indexes.dedup();
        if indexes.len() == 1 || clock::since(began) > ALIKE {
            return views;
        }
        runtime::sleep(LOOK).await;
    }
}

#[expect(clippy::disallowed_methods, reason = "no node is configured here")]
fn setting(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// Returns 0, or a new random seed with `CONCLAVE_TEST_SEED=new`.
#[expect(clippy::disallowed_methods, reason = "no node is configured here")]
fn first_seed() -> u64 {
    match std::env::var("CONCLAVE_TEST_SEED").as_deref() {
        Ok("new") => rand::random::<u32>().into(),
        _ => 0,
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "the real time that the runs take"
)]
#[expect(clippy::print_stdout, reason = "the figures of the runs")]
fn every_promise_holds_for_every_seed() {
    let seeds = match setting("CONCLAVE_SIM_SEED") {
        Some(seed) => vec![seed],
        None => {
            let count = setting("CONCLAVE_SIM_SEEDS").unwrap_or(SEEDS);
            let usual = first_seed();
            let usual = usual..usual + count;
            let further = ONCE_FAILED.into_iter().filter(|seed| !usual.contains(seed));
            usual.clone().chain(further).collect()
        }
    };
    let began = Instant::now();
    let next = AtomicUsize::new(0);
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let all = Mutex::new(SimCounts::default());
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while let Some(&seed) = seeds.get(next.fetch_add(1, Ordering::SeqCst)) {
                    let run = simulate(seed, Sabotage::Nothing);
                    assert!(run.wrong.is_empty(), "seed {seed}: {:#?}", run.wrong);
                    all.lock().add(&run.counts);
                }
            });
        }
    });
    let all = all.into_inner();
    let runs = seeds.len();
    let seconds = began.elapsed().as_secs();
    println!("measured: {runs} simulated clusters in {seconds} s, no promise broken: {all:?}");
    assert!(all.operations > 0, "the runs have done nothing");
    if runs > 50 {
        let lost = all.replays > 0 && all.settled > 0;
        assert!(lost, "no run covered a lost response");
        let held = all.grants > 0 && all.guarded > 0;
        assert!(held, "no run covered a lock grant and a fenced write");
        let leased = all.renewals > 0 && all.expiries > 0;
        assert!(leased, "no run covered a lease's renewal and expiry");
        let switched = all.refused_switches > 0;
        assert!(switched, "no run covered a format switch under faults");
        let watched = all.told > 0 && all.gaps > 0;
        assert!(watched, "no run covered a gap in a watch");
    }
}

fn a_seed_always_gives_the_same_run() {
    for seed in 1..4 {
        let (one, two) = (
            simulate(seed, Sabotage::Nothing),
            simulate(seed, Sabotage::Nothing),
        );
        assert_eq!(one, two, "seed {seed}");
    }
}

#[expect(clippy::print_stdout, reason = "the figure that this test is for")]
/// Runs until the defect is detected, and reports the number of runs needed.
fn assert_noticed(sabotage: Sabotage) {
    for seed in REVEALING.into_iter().chain(0..SABOTAGED) {
        let run = simulate(seed, sabotage);
        let mut wrong = run.wrong.iter();
        if let Some(wrong) = wrong.find(|wrong| wrong.starts_with(sabotage.shows_as())) {
            println!("{sabotage:?} was noticed with seed {seed}: {wrong}");
            return;
        }
    }
    panic!("{sabotage:?} went unnoticed in {SABOTAGED} runs");
}

fn main() {
    a_seed_always_gives_the_same_run();
    for sabotage in Sabotage::ALL {
        assert_noticed(sabotage);
    }
    every_promise_holds_for_every_seed();
}

#[cfg(test)]
mod tests {
    use conclave_server::mutants::Mutant;

    use super::*;

    #[test]
    fn every_promise_holds_for_every_seed() {
        super::every_promise_holds_for_every_seed();
    }

    #[test]
    fn a_seed_always_gives_the_same_run() {
        super::a_seed_always_gives_the_same_run();
    }

    #[test]
    fn a_leader_restored_without_an_election_is_noticed() {
        assert_noticed(Sabotage::LeaderRestore);
    }

    #[test]
    fn a_lease_that_a_restarted_voter_forgets_is_noticed() {
        assert_noticed(Sabotage::NoSilence);
    }

    #[test]
    fn an_applied_index_ahead_of_its_data_is_noticed() {
        assert_noticed(Sabotage::AppliedAhead);
    }

    #[test]
    fn an_acknowledgement_before_the_sync_is_noticed() {
        assert_noticed(Sabotage::EarlySync);
    }

    #[test]
    fn a_lease_longer_than_that_of_the_voters_is_noticed() {
        assert_noticed(Sabotage::OwnLease);
    }

    #[test]
    fn a_leader_with_one_link_left_that_never_gives_way_is_noticed() {
        assert_noticed(Sabotage::NeverSilent);
    }

    #[test]
    fn late_votes_that_do_not_count_are_noticed() {
        assert_noticed(Sabotage::Mutant(Mutant::LateVotesIgnored));
    }

    #[test]
    fn an_election_that_does_not_wait_for_syncs_is_noticed() {
        assert_noticed(Sabotage::Mutant(Mutant::NoWaitForVotes));
    }

    #[test]
    fn a_transfer_without_an_end_is_noticed() {
        assert_noticed(Sabotage::Mutant(Mutant::TransferWithoutEnd));
    }

    #[test]
    fn a_renewal_that_leaves_the_deadline_is_noticed() {
        assert_noticed(Sabotage::Mutant(Mutant::RenewalIgnored));
    }

    #[test]
    fn a_key_that_outlives_its_lease_is_noticed() {
        assert_noticed(Sabotage::Mutant(Mutant::KeyOutlivesLease));
    }

    #[test]
    fn a_token_that_comes_again_is_noticed() {
        assert_noticed(Sabotage::Mutant(Mutant::TokenPerLock));
    }

    #[test]
    fn a_lock_that_anybody_may_release_is_noticed() {
        assert_noticed(Sabotage::Mutant(Mutant::ReleaseByAnybody));
    }

    #[test]
    fn a_stream_that_resumes_too_late_is_noticed() {
        assert_noticed(Sabotage::Mutant(Mutant::ResumeOffByOne));
    }

    #[test]
    fn a_gap_that_no_watcher_is_told_of_is_noticed() {
        assert_noticed(Sabotage::Mutant(Mutant::SilentLag));
    }
}
