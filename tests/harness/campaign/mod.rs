//! Campaigns: run a cluster under load and faults, and record the clients' history.
//!
//! Clients work on a few keys while nodes are killed, paused and partitioned, one fault at a time.
//! The schedule derives from the random seed. After healing, every key must be writable and
//! readable. Pass the history to `linearizability::check`. See [`chaos`] for concurrent faults and mixed
//! workloads.

pub mod chaos;
mod dialect;
mod keys;
mod load;
mod nemesis;
mod paused;
mod system;
mod worker;

use std::fmt;
use std::time::{Duration, Instant};

use conclave_test_support::Random;

use crate::faults::plan::Class;
use crate::linearizability::{self, CallHistory, Counts, SearchLimits};
use chaos::FaultPeriod;
pub use dialect::{Dialect, classify};
use load::{Load, LoadPlan};
pub use nemesis::{NODE_FAULTS, Nemesis, schedule};
pub use paused::{Clocks, PauseReport, pause_leaders};
pub use system::System;
pub use worker::Worker;

/// On a busy machine a campaign may run this many times its length to collect enough responses.
const LONGER: u32 = 3;
/// Even a short campaign may run this long to collect enough responses.
const LONGER_AT_LEAST: Duration = Duration::from_secs(60);
/// A campaign passes with `1 / LEAST_SHARE` of its target number of responses.
const LEAST_SHARE: usize = 5;
/// Maximum number of campaigns run to find a stale read.
const STALE_WITHIN: usize = 10;

/// A campaign to be run.
#[derive(Debug, Clone)]
pub struct Campaign {
    seed: u64,
    level: &'static str,
    length: Duration,
    answers: usize,
    clients: u32,
    kinds: &'static [Class],
}

impl Campaign {
    /// Makes a campaign of one minute and 50,000 answers, with 15 clients that read at `consistent`
    /// and with faults of all kinds.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            level: "consistent",
            length: Duration::from_secs(60),
            answers: 50_000,
            clients: 15,
            kinds: &NODE_FAULTS,
        }
    }

    /// Sets the level of the reads.
    #[must_use]
    pub const fn level(mut self, level: &'static str) -> Self {
        self.level = level;
        self
    }

    /// Sets the minimum duration. The campaign continues until every kind of fault has occurred and
    /// a fifth of the response target is met. It stops waiting for responses after three times
    /// `length` or one minute, whichever is longer.
    #[must_use]
    pub const fn length(mut self, length: Duration) -> Self {
        self.length = length;
        self
    }

    /// Sets the target number of responses, which also limits the clients' rate.
    #[must_use]
    pub const fn answers(mut self, answers: usize) -> Self {
        self.answers = answers;
        self
    }

    /// Sets the kinds of faults.
    #[must_use]
    pub const fn kinds(mut self, kinds: &'static [Class]) -> Self {
        self.kinds = kinds;
        self
    }

    fn plan(&self, dialect: Dialect) -> LoadPlan {
        LoadPlan {
            seed: self.seed,
            dialect,
            prefix: format!("c/{:x}", self.seed),
            level: self.level,
            clients: self.clients,
            answers: self.answers,
            length: self.length,
        }
    }

    /// Runs the clients while `work` runs, without injecting faults. The cluster must be healthy
    /// before and after. Returns the result of `work` and the clients' history.
    ///
    /// # Panics
    ///
    /// A key cannot be written, the nodes diverge, or a response violates the API contract.
    pub async fn during<S: System, T>(
        self,
        cluster: &mut S,
        work: impl AsyncFnOnce(&mut S) -> T,
    ) -> (T, CallHistory) {
        let addresses = cluster.all_addresses();
        let load = Load::start(&addresses, &self.plan(S::DIALECT));
        let done = work(cluster).await;
        let ran = load.stop().await;
        cluster.leader().await;
        let history = ran.settle(&addresses).await;
        cluster.assert_converged().await;
        (done, history)
    }

    /// Runs the campaign. The cluster must be healthy, and is healthy again afterwards.
    ///
    /// # Panics
    ///
    /// A node does not restart, a key cannot be written, or a response violates the API contract.
    pub async fn run<S: System>(self, cluster: &mut S) -> CampaignRecord {
        let began = Instant::now();
        let addresses = cluster.all_addresses();
        let load = Load::start(&addresses, &self.plan(S::DIALECT));
        let mut nemesis = Nemesis::default();
        for event in schedule(self.seed, self.kinds) {
            nemesis.perform(event, cluster).await;
            let enough =
                began.elapsed() >= self.length && load.answered() >= self.answers / LEAST_SHARE;
            let late = began.elapsed() >= (LONGER * self.length).max(LONGER_AT_LEAST);
            if nemesis.done.len() >= self.kinds.len() && (enough || late) {
                break;
            }
        }
        let took = began.elapsed();
        let ran = load.stop().await;
        let counts = ran.history.counts();

        cluster.leader().await;
        let history = ran.settle(&addresses).await;
        cluster.assert_converged().await;
        CampaignRecord {
            seed: self.seed,
            level: self.level,
            took,
            counts,
            answers: self.answers,
            kinds: self.kinds,
            done: nemesis.done,
            history,
        }
    }
}

/// Runs short campaigns with `stale` reads and paused nodes until the checker finds a stale read.
/// Returns that campaign and the checker's report.
///
/// # Panics
///
/// No stale read is found in ten campaigns.
pub async fn find_stale_read(cluster: &mut impl System, seed: u64) -> (CampaignRecord, String) {
    let mut random = Random::new(seed);
    for _ in 0..STALE_WITHIN {
        let campaign = Campaign::new(random.number())
            .level("stale")
            .kinds(&[Class::PauseLeader, Class::PauseOther])
            .length(Duration::from_secs(3))
            .answers(1_000);
        let record = campaign.run(cluster).await;
        record.assert_covered();
        let checked = linearizability::check(&record.history, SearchLimits::default());
        let mut violations = checked.violations.into_iter();
        if let Some(found) = violations.find(|text| text.contains("a stale read")) {
            return (record, found);
        }
    }
    panic!("no stale read in {STALE_WITHIN} campaigns (seed {seed})");
}

/// The results of a campaign.
#[derive(Debug)]
pub struct CampaignRecord {
    pub seed: u64,
    pub level: &'static str,
    /// Duration of the load and fault phase.
    pub took: Duration,
    /// Operations during the faults; `history` also has the final reads and writes after healing.
    pub counts: Counts,
    /// Target number of responses.
    pub answers: usize,
    pub kinds: &'static [Class],
    pub done: Vec<FaultPeriod>,
    pub history: CallHistory,
}

impl CampaignRecord {
    fn count(&self, class: Class) -> usize {
        self.done.iter().filter(|done| done.class == class).count()
    }

    /// Checks coverage: each kind of fault has happened, and enough operations completed.
    ///
    /// # Panics
    ///
    /// One of these checks fails.
    pub fn assert_covered(&self) {
        for kind in self.kinds {
            assert!(self.count(*kind) > 0, "no {kind:?}: {self}");
        }
        assert!(
            self.counts.answered >= self.answers / LEAST_SHARE,
            "got less than a fifth of the target of {} responses: {self}",
            self.answers
        );
    }
}

impl fmt::Display for CampaignRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "seed {}, level {}: {} operations in {:.1?};",
            self.seed, self.level, self.counts, self.took
        )?;
        let counts = self
            .kinds
            .iter()
            .map(|kind| format!("{kind:?} {}", self.count(*kind)));
        write!(f, " {}", counts.collect::<Vec<_>>().join(", "))
    }
}
