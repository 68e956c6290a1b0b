//! Pauses a leader with reads pending, and resumes it after another leader is elected.
//!
//! The reads wait in the paused process's sockets. Some are sent before the pause. Late reads are
//! sent after the new leader has acknowledged writes, and must not return an older value.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use conclave_test_support::{Random, fresh_seed};
use tokio::sync::Barrier;

use super::load::joined;
use super::worker::Worker;
use crate::cluster::{Cluster, TestNode};
use crate::faults::clocks::hold_back;
use crate::faults::links::Links;
use crate::linearizability::{Call, CallEnd, CallHistory, Counts, Stopwatch};
use crate::wait::{self, before_retry, wait_for};

/// Number of continuous readers, and also of readers that send one late read.
const READERS: u32 = 8;
/// Writes that the new leader must acknowledge before the late reads are sent.
const NEWER_WRITES: usize = 3;
/// Timeout for the new leader's writes; allows for an election on a busy machine.
const ELECTED_WITHIN: Duration = Duration::from_secs(30);
/// Read timeout, long enough for a read to wait out the leader's pause.
const READ_WITHIN: Duration = Duration::from_secs(30);

/// How a leader's clocks behave while it is paused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Clocks {
    Run,
    /// The clocks stop, as in a suspended virtual machine. Needs
    /// [`Builder::clocks`](crate::cluster::Builder::clocks).
    StandStill,
    /// The clocks stop, and the leader is isolated until the late reads return, so it cannot learn
    /// of the new term. Needs [`Builder::links`](crate::cluster::Builder::links).
    StandStillAlone,
}

/// The results of all pause rounds.
#[derive(Debug)]
pub struct PauseReport {
    pub history: CallHistory,
    pub rounds: usize,
    /// Outcomes of the reads sent after newer writes were acknowledged.
    pub late: Counts,
}

/// Repeatedly pauses and resumes the leader while it serves reads at the given level.
///
/// # Panics
///
/// No new leader acknowledges writes during a pause.
pub async fn pause_leaders(
    cluster: &Cluster,
    level: &'static str,
    clocks: Clocks,
    rounds: usize,
    seed: u64,
) -> PauseReport {
    let clock = Stopwatch::start();
    let mut random = Random::new(seed);
    let mut late = CallHistory::default();
    let mut history = CallHistory::default();
    let mut behind = vec![Duration::ZERO; cluster.nodes().len()];
    for number in 0..rounds {
        let leader = cluster.leader().await;
        let round = PauseRound {
            // Not derived from `seed`: a test may reuse its seed, and each round needs a new key.
            key: format!("paused/{:x}/{number}", fresh_seed()).into(),
            level,
            leader,
            addresses: cluster.nodes().iter().map(TestNode::http_address).collect(),
            clock,
            over: Arc::default(),
            newer: Arc::default(),
        };
        let alone = (clocks == Clocks::StandStillAlone).then(|| cluster.links());
        let thaw = |paused: Duration| {
            if clocks != Clocks::Run {
                behind[leader] += paused;
                hold_back(&cluster[leader], behind[leader]);
            }
            cluster[leader].resume();
        };
        let seen = round.run(cluster, &mut random, alone, thaw).await;
        history.extend(seen.others);
        late.extend(seen.late);
    }
    let counts = late.counts();
    history.extend(late);
    PauseReport {
        history,
        rounds,
        late: counts,
    }
}

struct PauseHistories {
    others: CallHistory,
    late: CallHistory,
}

#[derive(Clone)]
struct PauseRound {
    key: Arc<str>,
    level: &'static str,
    leader: usize,
    addresses: Vec<String>,
    clock: Stopwatch,
    over: Arc<AtomicBool>,
    /// Number of writes acknowledged in this round.
    newer: Arc<AtomicUsize>,
}

impl PauseRound {
    async fn run(
        self,
        cluster: &Cluster,
        random: &mut Random,
        alone: Option<Links>,
        thaw: impl FnOnce(Duration),
    ) -> PauseHistories {
        let writer = tokio::spawn(self.clone().write());
        self.wait_writes(1).await;
        let frozen = Arc::new(Barrier::new(READERS as usize + 1));
        let readers: Vec<_> = (1..=READERS)
            .map(|number| tokio::spawn(self.clone().read(number)))
            .collect();
        let late: Vec<_> = (READERS + 1..=2 * READERS)
            .map(|number| tokio::spawn(self.clone().read_late(number, Arc::clone(&frozen))))
            .collect();
        // Wait until all late readers are connected, then pause the leader at a random moment.
        frozen.wait().await;
        wait::pass(Duration::from_micros(random.number() % 60_000)).await;

        let began = Instant::now();
        cluster[self.leader].pause();
        if let Some(links) = &alone {
            links.isolate(self.leader);
        }
        let before = self.newer.load(Ordering::SeqCst);
        // Add one: the old leader may have acknowledged a write that is not counted yet.
        self.wait_writes(before + 1 + NEWER_WRITES).await;
        frozen.wait().await;
        wait::pass(Duration::from_micros(5_000 + random.number() % 30_000)).await;
        thaw(began.elapsed());

        let late = joined(late).await;
        if let Some(links) = alone {
            links.heal();
        }
        self.over.store(true, Ordering::SeqCst);
        let mut others = joined(readers).await;
        others.extend(joined([writer]).await);
        PauseHistories { others, late }
    }

    async fn wait_writes(&self, wanted: usize) {
        wait_for("acknowledged writes", ELECTED_WITHIN, async || {
            let newer = self.newer.load(Ordering::SeqCst);
            if newer >= wanted {
                Ok(())
            } else {
                Err(format!("{newer} of {wanted}"))
            }
        })
        .await;
    }

    fn worker(&self, number: u32) -> Worker {
        let mut worker = Worker::new(number, 2 * READERS + 1, self.clock, &self.addresses);
        worker.turn_to(self.leader);
        worker
    }

    /// Writes through a node other than the leader that gets paused.
    async fn write(self) -> CallHistory {
        let mut worker = self.worker(0);
        worker.turn_to(self.leader + 1);
        while !self.over.load(Ordering::SeqCst) {
            let value = worker.next_value();
            let end = worker
                .perform(&self.key, Call::Put { value }, self.level)
                .await;
            if matches!(end, CallEnd::Answered { .. }) {
                self.newer.fetch_add(1, Ordering::SeqCst);
            }
            // Limits the key to a few hundred writes, which the linearizability checker can handle.
            before_retry().await;
        }
        worker.into_history()
    }

    async fn read(self, number: u32) -> CallHistory {
        let mut worker = self.worker(number);
        worker.set_timeout(READ_WITHIN);
        while !self.over.load(Ordering::SeqCst) {
            worker.perform(&self.key, Call::Get, self.level).await;
            before_retry().await;
        }
        worker.into_history()
    }

    /// Connects, waits until newer writes are acknowledged, and sends one read.
    async fn read_late(self, number: u32, frozen: Arc<Barrier>) -> CallHistory {
        let mut worker = self.worker(number);
        worker.set_timeout(READ_WITHIN);
        worker.connect().await;
        frozen.wait().await;
        frozen.wait().await;
        worker.perform(&self.key, Call::Get, self.level).await;
        worker.into_history()
    }
}
