//! Chaos campaigns: concurrent faults under all workloads, for a configurable time.
//!
//! The cluster has five nodes and a spare that joins and leaves. Tracks of faults run in parallel:
//! kills, pauses, partitions, degraded links, clock offsets, membership changes and slow or hung disks.
//! The quorum may be lost, but every fault is eventually undone.
//!
//! A campaign runs in rounds called legs. Each leg
//! is planned from its own random seed and begins without faults. At its end all faults are healed,
//! the results are checked, and the keys are deleted to bound memory use. Legs use consecutive
//! seeds, so a leg can be rerun alone.

mod degraded_links;
mod liveness;
mod loads;
mod machines;
mod members;
mod monitor;
mod plan;
mod pool;
mod record;
mod stage;
mod verdict;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use crate::cluster::Cluster;
use crate::faults::clocks::{self, FakedClocks, WallClock};
use crate::faults::stalled_disk::StalledDisk;
use crate::wait;
use loads::{Leg, Loads};
use plan::ChaosPlan;
pub use record::ChaosRecord;
pub use stage::FaultPeriod;
use stage::{ChaosRig, FaultReport};

/// Number of permanent members, not counting the spare node.
const NODES: usize = 5;
/// The history must retain every revision of a leg, and joins can be slow during faults.
const FLAGS: [&str; 4] = ["-history-revisions", "1000000", "-join-timeout", "10m"];
/// Fault-free time at the start of a leg.
const QUIET: Duration = Duration::from_secs(5);
/// Responses that the history-recording clients must get before the first fault, and how long to
/// wait for them after `QUIET`.
const QUIET_ANSWERS: usize = 250;
const QUIET_ANSWERS_WITHIN: Duration = Duration::from_secs(20);
/// Maximum and minimum length of a leg's fault plan.
const LEG: Duration = Duration::from_secs(180);
const LEAST: Duration = Duration::from_secs(10);

/// A campaign to be run.
#[derive(Debug, Clone)]
pub struct Chaos {
    seed: u64,
    /// If not empty, the faults are the first ones of each of these seeds.
    openings: Vec<u64>,
    is_secured: bool,
    has_all_tracks: bool,
    length: Duration,
    is_enough: fn(&ChaosRecord) -> bool,
    contender: PathBuf,
}

impl Chaos {
    /// Makes a campaign of twenty seconds; `contender` is the crate's program `conclave-contender`.
    #[must_use]
    pub const fn new(seed: u64, contender: PathBuf) -> Self {
        Self {
            seed,
            openings: Vec::new(),
            is_secured: false,
            has_all_tracks: false,
            length: Duration::from_secs(20),
            is_enough: |_| false,
            contender,
        }
    }

    /// Runs legs until their work is enough, or for `limit`.
    #[must_use]
    pub const fn until(mut self, is_enough: fn(&ChaosRecord) -> bool, limit: Duration) -> Self {
        self.is_enough = is_enough;
        self.length = limit;
        self
    }

    /// Makes a campaign of one leg, with the first faults of each of several random seeds.
    ///
    /// # Panics
    ///
    /// `seeds` is empty.
    #[must_use]
    pub fn of_openings(seeds: &[u64], contender: PathBuf) -> Self {
        Self {
            openings: seeds.to_vec(),
            ..Self::new(seeds[0], contender)
        }
    }

    /// Secures the cluster with a new secret.
    #[must_use]
    pub const fn secured(mut self) -> Self {
        self.is_secured = true;
        self
    }

    /// Adds the tracks of slow disks, hung disks and single slow links.
    #[must_use]
    pub const fn all_tracks(mut self) -> Self {
        self.has_all_tracks = true;
        self
    }

    /// Runs the campaign on a new cluster.
    ///
    /// # Panics
    ///
    /// A guarantee is violated or a node exits unexpectedly. The message includes the leg's random
    /// seed.
    pub async fn run(self) -> ChaosRecord {
        let mut cluster = Cluster::builder().nodes(NODES + 1).args(&FLAGS).links();
        if self.is_secured {
            cluster = cluster.secured();
        }
        let mut cluster = cluster.prepare().await;
        let clocks = wall_clocks(&mut cluster);
        let disks = StalledDisk::of_all(&mut cluster);
        let lacking = [
            ("clocks", clocks.is_empty()),
            ("disks", !self.has_all_tracks),
            ("slow links", !self.has_all_tracks),
            ("hung disks", !self.has_all_tracks),
        ];
        let without: Vec<_> = lacking.iter().filter(|it| it.1).map(|it| it.0).collect();
        cluster.form_of(NODES).await;
        let began = Instant::now();
        let mut record = ChaosRecord {
            seed: self.seed,
            ..ChaosRecord::default()
        };
        while record.legs == 0 || (began.elapsed() < self.length && !(self.is_enough)(&record)) {
            let left = self.length.saturating_sub(began.elapsed());
            let leg = Leg {
                number: record.legs,
                seed: self.seed.wrapping_add(record.legs as u64),
                start: cluster[0].status_number("revision").await,
                length: left.clamp(LEAST, LEG),
                contender: self.contender.clone(),
            };
            let plan = match self.openings.is_empty() {
                true => ChaosPlan::new(leg.seed, leg.length, &without),
                false => ChaosPlan::of_openings(&self.openings, &without),
            };
            run(leg, &plan, &mut cluster, (&clocks, &disks), &mut record).await;
            record.legs += 1;
            record.took = began.elapsed();
        }
        record
    }
}

/// Gives every node an adjustable wall clock. Returns no clocks if libfaketime is missing.
fn wall_clocks(cluster: &mut Cluster) -> Vec<WallClock> {
    let Some(library) = clocks::library(FakedClocks::Wall) else {
        return Vec::new();
    };
    let folder = cluster.folder().to_owned();
    let nodes = cluster.nodes_mut().iter_mut();
    nodes
        .map(|node| WallClock::of(node, &library, &folder))
        .collect()
}

/// Runs one leg on a healthy cluster, which is healthy again afterwards.
async fn run(
    leg: Leg,
    plan: &ChaosPlan,
    cluster: &mut Cluster,
    (clocks, disks): (&[WallClock], &[StalledDisk]),
    record: &mut ChaosRecord,
) {
    say(&format!("leg {}, {plan}", leg.number));
    let loads = Loads::start(leg, cluster);
    wait::pass(QUIET).await;
    record.note_quiet(loads.answered(), QUIET);
    wait::wait_for(
        "responses without a fault",
        QUIET_ANSWERS_WITHIN,
        async || match loads.answered() {
            QUIET_ANSWERS.. => Ok(()),
            fewer => Err(format!("{fewer} of {QUIET_ANSWERS}")),
        },
    )
    .await;

    let rig = ChaosRig::new(cluster, clocks, disks);
    let FaultReport {
        happened,
        gave_up,
        healed,
        pauses,
    } = rig.perform(plan, || loads.acknowledged()).await;
    record.note_faults(plan, &happened);
    record.gave_up += gave_up;
    for node in 0..NODES {
        cluster[node].wait_ready().await;
    }
    let stopped = loads.stop().await;
    cluster.assert_converged().await;
    record.converged.push(healed.elapsed());
    stopped
        .check(plan, &happened, &pauses, cluster, record)
        .await;
    say(&format!(
        "after {} legs:\n{}",
        record.legs + 1,
        record.lines().join("\n")
    ));
}

#[expect(clippy::print_stdout, reason = "what repeats a failed run")]
fn say(text: &str) {
    println!("{text}");
}
