//! Sequential random faults for a cluster with links, derived from a random seed.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::cluster::Cluster;
use crate::faults::links::Links;
use crate::random::Random;
use crate::wait::pass;

/// Duration of a fault and of the pause after it, in milliseconds: (minimum, maximum extra).
const FAULT_MS: (u64, usize) = (300, 1_700);
const CALM_MS: (u64, usize) = (100, 700);
/// The period just after a fault, in which bugs are most likely to show.
const UNSETTLED: Duration = Duration::from_millis(80);
/// Longest delay of a slow link, per direction.
const DELAY_MS: usize = 20;
/// Probability that a lossy link loses a chunk.
const LOSS: f64 = 0.1;

/// A temporary fault in a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// A node is cut off in both directions.
    Isolate(usize),
    /// Traffic from the first node to the second is held back.
    CutOneWay(usize, usize),
    /// Two nodes cannot reach each other.
    CutBothWays(usize, usize),
    /// All links are slow, each by up to 20 ms.
    Delay,
    /// Random packet loss between two nodes.
    Loss(usize, usize),
    /// The connections between two nodes break.
    Reset(usize, usize),
    /// A node's process is paused.
    Freeze(usize),
}

/// The start or end of a round of faults, kept for failure reports.
#[derive(Debug, Clone)]
struct FaultEvent {
    at: Instant,
    what: String,
}

/// Injects faults into a cluster and records when.
#[derive(Debug)]
pub struct Faults<'a> {
    cluster: &'a Cluster,
    links: Links,
    random: Random,
    events: Vec<FaultEvent>,
    unsettled: Arc<AtomicBool>,
}

impl<'a> Faults<'a> {
    /// Creates an injector from a random seed. The cluster must have links and at least two nodes.
    #[must_use]
    pub fn new(cluster: &'a Cluster, seed: u64) -> Self {
        let links = cluster.links();
        links.seed(seed);
        Self {
            cluster,
            links,
            random: Random::new(seed),
            events: Vec::new(),
            unsettled: Arc::default(),
        }
    }

    /// Returns a flag that is set briefly after each fault, when readers should poll fastest.
    #[must_use]
    pub fn unsettled(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.unsettled)
    }

    /// Injects one or two faults, waits, undoes them and waits again.
    pub async fn one(&mut self) {
        let mut faults = vec![self.pick()];
        if self.random.one_in(3) {
            faults.push(self.pick());
            faults.dedup();
        }
        for fault in &faults {
            self.begin(*fault);
        }
        self.note(format!("{faults:?}"));
        self.wait(FAULT_MS).await;
        self.unsettled.store(true, Ordering::Relaxed);
        self.links.heal();
        let frozen = faults.iter().filter_map(|fault| match fault {
            Fault::Freeze(node) => Some(*node),
            _ => None,
        });
        frozen.for_each(|node| self.cluster[node].resume());
        self.note(format!("the end of {faults:?}"));
        pass(UNSETTLED).await;
        self.unsettled.store(false, Ordering::Relaxed);
        self.wait(CALM_MS).await;
    }

    fn pick(&mut self) -> Fault {
        let nodes = self.cluster.nodes().len();
        let one = self.random.below(nodes);
        let other = (one + 1 + self.random.below(nodes - 1)) % nodes;
        match self.random.below(9) {
            0 | 1 => Fault::Isolate(one),
            2 => Fault::CutOneWay(one, other),
            3 => Fault::CutBothWays(one, other),
            4 => Fault::Delay,
            5 => Fault::Loss(one, other),
            6 => Fault::Reset(one, other),
            _ => Fault::Freeze(one),
        }
    }

    fn begin(&mut self, fault: Fault) {
        match fault {
            Fault::Isolate(node) => self.links.isolate(node),
            Fault::CutOneWay(from, to) => self.links.cut(from, to),
            Fault::CutBothWays(one, other) => self.links.partition(&[one], &[other]),
            Fault::Delay => self.delay_all(),
            Fault::Loss(one, other) => {
                self.links.loss(one, other, LOSS);
                self.links.loss(other, one, LOSS);
            }
            Fault::Reset(one, other) => self.links.reset(one, other),
            Fault::Freeze(node) => self.cluster[node].pause(),
        }
    }

    fn delay_all(&mut self) {
        let nodes = self.cluster.nodes().len();
        for from in 0..nodes {
            for to in (0..nodes).filter(|to| *to != from) {
                let ms = u64::try_from(self.random.below(DELAY_MS + 1)).unwrap_or(0);
                self.links.delay(from, to, Duration::from_millis(ms));
            }
        }
    }

    /// Waits a random time in the range. Short waits are favoured, because most bugs show at
    /// transitions.
    async fn wait(&mut self, (least, more): (u64, usize)) {
        let more = self.random.below(more).min(self.random.below(more));
        let more = u64::try_from(more).unwrap_or(0);
        pass(Duration::from_millis(least + more)).await;
    }

    fn note(&mut self, what: String) {
        let at = Instant::now();
        self.events.push(FaultEvent { at, what });
    }

    /// Returns the number of fault rounds so far.
    #[must_use]
    pub const fn count(&self) -> usize {
        self.events.len() / 2
    }

    /// Describes the last events before `moment`, newest first, with their ages.
    #[must_use]
    pub fn before(&self, moment: Instant) -> String {
        const LAST: usize = 3;
        let later = self.events.partition_point(|event| event.at <= moment);
        let last = self.events[..later].iter().rev().take(LAST);
        let told = last.map(|event| format!("{:.0?} after {}", moment - event.at, event.what));
        told.collect::<Vec<_>>().join(", ")
    }
}
