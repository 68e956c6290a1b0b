//! The workloads that run concurrently during a leg (one round of a chaos campaign);
//! [`super::verdict`] checks their results.

use std::path::PathBuf;
use std::time::Duration;

use super::members::KEEPERS;
use crate::campaign::Dialect;
use crate::campaign::load::{self, FinishedLoad, Load};
use crate::cluster::{Cluster, TestNode};
use crate::load::increments::{self, CounterTally, Increments};
use crate::load::lock_contenders::{ContenderEntry, Contenders, Contest};
use crate::load::multi_values::{self, MultiValues};
use crate::load::observers::{ClientObservation, Observers};
use crate::load::watched_writes::WatchedWrites;
use crate::load::writers::{WriteLog, Writers};
use crate::sse::Subscription;
use crate::watch::{self, Break, Watcher, WriteIntent};

/// Number of clients whose history is checked for linearizability, and their combined target of
/// responses per second. The rate leaves CPU for other workloads.
const REGISTERS: u32 = 10;
const ANSWERS_PER_SECOND: u64 = 300;
/// In order: clients that write unique keys, clients that increment counters, the counters that
/// they share, and clients that write watched keys.
const WRITERS: usize = 3;
const COUNTING: usize = 3;
const COUNTERS: usize = 6;
const WATCHED: usize = 5;
/// Clients that write multi-master keys.
const MULTI_MASTER: usize = 3;
const WATCHED_PACE: Duration = Duration::from_millis(12);
/// Number of lock contenders, and how many of them are separate processes.
const CONTENDERS: usize = 6;
const PROCESSES: usize = 2;
const LOCK_TTL: Duration = Duration::from_secs(1);
/// Time allowed for clients to finish their operations after all faults are healed.
const ENDED_WITHIN: Duration = Duration::from_secs(60);

/// The running clients of a leg. Each leg uses its own keys and lock.
#[derive(Debug)]
pub(super) struct Loads {
    leg: Leg,
    addresses: Vec<String>,
    registers: Load,
    writers: Writers,
    increments: Increments,
    contenders: Contenders,
    watched: WatchedWrites,
    multi: MultiValues,
    observers: Observers,
    watchers: Vec<Watcher>,
}

/// The parameters of one leg (round) of a chaos campaign.
#[derive(Debug, Clone)]
pub(super) struct Leg {
    pub(super) number: usize,
    pub(super) seed: u64,
    /// The revision before the leg began.
    pub(super) start: u64,
    pub(super) length: Duration,
    /// The program that contender processes run.
    pub(super) contender: PathBuf,
}

impl Leg {
    /// Returns the prefix of all keys of the leg, except the key that the lock guards.
    pub(super) fn folder(&self) -> String {
        format!("leg-{}/", self.number)
    }

    /// Returns the prefix of the watched keys.
    pub(super) fn watched(&self) -> String {
        format!("{}watched/", self.folder())
    }

    /// Returns the prefix of the lock's name and of the key that the lock guards.
    pub(super) fn fence(&self) -> String {
        format!("fence-{}.", self.number)
    }

    fn contest(&self, addresses: &[String], cluster: &Cluster) -> Contest {
        Contest {
            addresses: addresses.to_vec(),
            lock: format!("{}lock", self.fence()),
            guarded: format!("{}key", self.fence()),
            cell: cluster.folder().join(format!("cell-{}", self.number)),
            ttl: LOCK_TTL,
            limits: vec![1],
            contenders: CONTENDERS,
            processes: PROCESSES,
            program: self.contender.clone(),
            seed: self.seed,
        }
    }

    /// Returns each watcher's subscription and disconnect pattern.
    fn plans(&self) -> Vec<watch::WatcherPlan> {
        let base = self.watched();
        let below = |rest: &str| Subscription::all().prefix(&format!("{base}{rest}"));
        let asked = [
            ("all", below(""), Break::Often),
            ("all to the end", below(""), Break::Never),
            ("all, slowly", below(""), Break::Slowly),
            ("all, away", below(""), Break::Away),
            ("a", below("a/"), Break::Often),
            ("puts", below("").types(&["put"]), Break::Often),
            (
                "what ends",
                below("").types(&["delete", "expire"]),
                Break::Often,
            ),
            ("names", below("").names_only(), Break::Often),
            ("or the state", below("c/").or_snapshot(), Break::Often),
        ];
        watch::WatcherPlan::each(asked, self.start, self.seed)
    }
}

impl Loads {
    pub(super) fn start(leg: Leg, cluster: &Cluster) -> Self {
        let addresses: Vec<_> = cluster.nodes().iter().map(TestNode::http_address).collect();
        let folder = leg.folder();
        let registers = load::LoadPlan {
            seed: leg.seed,
            dialect: Dialect::Conclave,
            prefix: format!("{folder}registers"),
            level: "consistent",
            clients: REGISTERS,
            answers: usize::try_from(ANSWERS_PER_SECOND * leg.length.as_secs()).unwrap_or(0),
            length: leg.length,
        };
        let counting = increments::CounterPlan {
            seed: leg.seed,
            prefix: format!("{folder}counters/"),
            clients: COUNTING,
            counters: COUNTERS,
            increments: u64::MAX,
            method: increments::CounterMethod::CompareAndSet,
        };
        let (watched, seed) = (leg.watched(), leg.seed);
        let plans = leg.plans().into_iter();
        Self {
            registers: Load::start(&addresses, &registers),
            writers: Writers::start_below(&folder, &addresses, WRITERS),
            increments: Increments::start(&addresses, counting),
            contenders: Contenders::start(&leg.contest(&addresses, cluster)),
            // Avoid nodes that may be wiped: they would lose writes that are not yet replicated.
            multi: MultiValues::start(&folder, &addresses[..KEEPERS], MULTI_MASTER, seed),
            watched: WatchedWrites::start_below(&watched, &addresses, WATCHED, WATCHED_PACE, seed),
            observers: Observers::start(&folder, &addresses),
            watchers: plans.map(|plan| Watcher::start(&addresses, plan)).collect(),
            addresses,
            leg,
        }
    }

    /// Returns the number of responses that the history-recording clients have received.
    pub(super) fn answered(&self) -> usize {
        self.registers.answered()
    }

    /// Returns the number of acknowledged writes that show whether the cluster makes progress.
    pub(super) fn acknowledged(&self) -> u64 {
        self.writers.acknowledged() + self.observers.acknowledged()
    }

    /// Stops all clients except the watchers.
    pub(super) async fn stop(self) -> LoadReports {
        let resumes = self.watchers.iter().map(Watcher::resumes).sum();
        let observations = self.observers.stop().await;
        let (registers, writers, tally, (entries, stops), watched, multi) = tokio::join!(
            self.registers.stop(),
            self.writers.stop(),
            self.increments.stop(ENDED_WITHIN),
            self.contenders.finish(ENDED_WITHIN),
            self.watched.stop(),
            self.multi.stop(),
        );
        LoadReports {
            leg: self.leg,
            addresses: self.addresses,
            registers,
            writers,
            tally,
            entries,
            stops,
            watched,
            multi,
            observations,
            watchers: self.watchers,
            resumes,
        }
    }
}

/// The results of the stopped clients, and the watchers, which are still running.
#[derive(Debug)]
pub(super) struct LoadReports {
    pub(super) leg: Leg,
    pub(super) addresses: Vec<String>,
    pub(super) registers: FinishedLoad,
    pub(super) writers: WriteLog,
    pub(super) tally: CounterTally,
    pub(super) entries: Vec<ContenderEntry>,
    /// Number of times a contender process was paused.
    pub(super) stops: usize,
    pub(super) watched: Vec<WriteIntent>,
    pub(super) multi: Vec<multi_values::ClientWrites>,
    pub(super) observations: Vec<ClientObservation>,
    pub(super) watchers: Vec<Watcher>,
    pub(super) resumes: u64,
}
