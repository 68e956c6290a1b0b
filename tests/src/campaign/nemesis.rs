//! The faults of a campaign: planned from the random seed and injected one at a time.

use std::time::Duration;

use super::system::System;
use crate::random::Random;
use crate::wait;

/// A kind of fault injected into a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultKind {
    /// Kills the node with `kill -9` and restarts it later.
    Kill,
    /// `SIGSTOP`, and `SIGCONT` some time later.
    Pause,
    /// Cuts the node's links, in one or both directions, to one or all peers. Heals them later.
    Cut,
}

impl FaultKind {
    /// All kinds.
    pub const ALL: [Self; 3] = [Self::Kill, Self::Pause, Self::Cut];

    /// Returns the shortest and the longest time that a fault lasts, in milliseconds.
    const fn lasts(self) -> (usize, usize) {
        match self {
            Self::Kill => (200, 1_500),
            Self::Pause => (200, 3_000),
            Self::Cut => (500, 3_000),
        }
    }
}

/// Time between two faults, in milliseconds.
const GAP: (usize, usize) = (200, 1_000);

/// A planned fault.
#[derive(Debug, Clone, Copy)]
pub struct PlannedFault {
    /// Delay after the end of the previous fault.
    gap: Duration,
    kind: FaultKind,
    lasts: Duration,
    /// Whether the fault targets the leader.
    at_leader: bool,
    choice: usize,
    shape: CutShape,
}

/// Which of a node's links are cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CutShape {
    Isolated,
    /// The node's incoming traffic is blocked.
    Deaf,
    /// The node's outgoing traffic is blocked.
    Mute,
    /// The link to one other node is cut; both still reach the remaining nodes.
    OneLink,
}

const SHAPES: [CutShape; 4] = [
    CutShape::Isolated,
    CutShape::Deaf,
    CutShape::Mute,
    CutShape::OneLink,
];

/// A fault that has happened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InjectedFault {
    pub kind: FaultKind,
    pub node: usize,
    /// Whether the node was the leader when the fault began.
    pub led: bool,
}

/// An endless fault schedule. Each round has every kind once at the leader and once at another
/// node, shuffled.
#[derive(Debug)]
pub struct Schedule {
    random: Random,
    kinds: Vec<FaultKind>,
    round: Vec<(FaultKind, bool)>,
}

impl Schedule {
    /// Creates the schedule for a random seed.
    #[must_use]
    pub fn new(seed: u64, kinds: &[FaultKind]) -> Self {
        Self {
            random: Random::new(seed),
            kinds: kinds.into(),
            round: Vec::new(),
        }
    }

    /// Returns the number of faults in a round.
    #[must_use]
    pub const fn round(&self) -> usize {
        2 * self.kinds.len()
    }
}

impl Iterator for Schedule {
    type Item = PlannedFault;

    /// Returns `None` only if there are no fault kinds.
    fn next(&mut self) -> Option<PlannedFault> {
        if self.round.is_empty() {
            let kinds = self.kinds.iter();
            self.round = kinds
                .flat_map(|kind| [(*kind, true), (*kind, false)])
                .collect();
            shuffle(&mut self.round, &mut self.random);
        }
        let (kind, at_leader) = self.round.pop()?;
        Some(PlannedFault {
            gap: within(GAP, &mut self.random),
            kind,
            lasts: within(kind.lasts(), &mut self.random),
            at_leader,
            choice: self.random.below(usize::MAX),
            shape: SHAPES[self.random.below(SHAPES.len())],
        })
    }
}

/// Returns a random duration in a range given in milliseconds.
pub(super) fn within((least, most): (usize, usize), random: &mut Random) -> Duration {
    let milliseconds = least + random.below(most - least + 1);
    Duration::from_millis(u64::try_from(milliseconds).unwrap_or(u64::MAX))
}

pub(super) fn shuffle<T>(items: &mut [T], random: &mut Random) {
    for last in (1..items.len()).rev() {
        items.swap(last, random.below(last + 1));
    }
}

/// Injects faults and records them.
#[derive(Debug, Default)]
pub struct Nemesis {
    pub done: Vec<InjectedFault>,
}

impl Nemesis {
    /// Waits, injects one fault, waits and undoes it. At most one node is faulty at a time.
    ///
    /// # Panics
    ///
    /// There is no leader, or a killed node does not come back.
    pub async fn perform(&mut self, event: PlannedFault, cluster: &mut impl System) {
        wait::pass(event.gap).await;
        let leader = cluster.leader().await;
        let others = others_than(leader, cluster);
        let node = match others.get(event.choice % others.len().max(1)) {
            Some(other) if !event.at_leader => *other,
            _ => leader,
        };
        match event.kind {
            FaultKind::Kill => {
                cluster.kill_node(node);
                wait::pass(event.lasts).await;
                cluster.start_node(node).await;
            }
            FaultKind::Pause => {
                cluster.pause_node(node);
                wait::pass(event.lasts).await;
                cluster.resume_node(node);
            }
            FaultKind::Cut => {
                let links = cluster.links();
                for (from, to) in event.shape.cuts(node, &others_than(node, cluster)) {
                    links.cut(from, to);
                }
                wait::pass(event.lasts).await;
                links.heal();
            }
        }
        self.done.push(InjectedFault {
            kind: event.kind,
            node,
            led: node == leader,
        });
    }
}

fn others_than(node: usize, cluster: &impl System) -> Vec<usize> {
    let nodes = 0..cluster.size();
    nodes.filter(|other| *other != node).collect()
}

impl CutShape {
    /// Returns the directed links to cut, as (from, to).
    pub(super) fn cuts(self, node: usize, others: &[usize]) -> Vec<(usize, usize)> {
        let there = others.iter().map(|other| (node, *other));
        let back = others.iter().map(|other| (*other, node));
        match self {
            Self::Isolated => there.chain(back).collect(),
            Self::Deaf => back.collect(),
            Self::Mute => there.collect(),
            Self::OneLink => there.take(1).chain(back.take(1)).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schedule_follows_from_its_seed_and_has_every_fault_in_every_round() {
        let rounds = |seed| {
            let schedule = Schedule::new(seed, &FaultKind::ALL);
            let round = schedule.round();
            schedule.take(2 * round).collect::<Vec<_>>()
        };
        assert_eq!(format!("{:?}", rounds(7)), format!("{:?}", rounds(7)));
        assert_ne!(format!("{:?}", rounds(7)), format!("{:?}", rounds(8)));
        for seed in 0..100 {
            let events = rounds(seed);
            for kind in FaultKind::ALL {
                for at_leader in [true, false] {
                    let is =
                        |event: &&PlannedFault| event.kind == kind && event.at_leader == at_leader;
                    let of_first = events[..events.len() / 2].iter().filter(is).count();
                    assert_eq!(of_first, 1, "seed {seed}: {events:?}");
                    assert_eq!(
                        events.iter().filter(is).count(),
                        2,
                        "seed {seed}: {events:?}"
                    );
                }
            }
        }
    }
}
