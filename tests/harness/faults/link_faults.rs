//! The faults of links that both sequential and overlapping runs inject.

use std::time::{Duration, Instant};

use conclave_test_support::Random;

use super::links::Links;
use super::plan::Fault;
use crate::wait;

/// Longest delay of a slow link, milliseconds per direction.
const DELAY_MS: usize = 150;
/// Probability that a lossy link loses a chunk.
const LOSS: f64 = 0.2;
/// Interval between resets of all connections.
const RESET_EVERY: Duration = Duration::from_millis(700);

/// Which of a node's links are cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CutShape {
    Isolated,
    /// The node's incoming traffic is blocked.
    Deaf,
    /// The node's outgoing traffic is blocked.
    Mute,
    /// The link to one other node is cut; both still reach the remaining nodes.
    OneLink,
}

impl CutShape {
    pub(crate) const fn of(fault: &Fault) -> Self {
        [Self::Isolated, Self::Deaf, Self::Mute, Self::OneLink][(fault.choice % 4) as usize]
    }

    /// Returns the directed links to cut, as (from, to).
    pub(crate) fn cuts(self, node: usize, others: &[usize]) -> Vec<(usize, usize)> {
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

/// Cuts directed links for the duration of a fault. Such cuts must not overlap.
pub(crate) async fn cut(links: &Links, pairs: &[(usize, usize)], fault: &Fault) {
    pairs.iter().for_each(|(from, to)| links.cut(*from, *to));
    wait::pass(fault.lasts).await;
    pairs.iter().for_each(|(from, to)| links.mend(*from, *to));
}

pub(crate) async fn slow(links: &Links, nodes: usize, fault: &Fault) {
    let mut random = Random::new(fault.choice);
    for (from, to) in all_links(nodes) {
        let ms = u64::try_from(random.below(DELAY_MS)).unwrap_or(0);
        links.delay(from, to, Duration::from_millis(ms));
    }
    wait::pass(fault.lasts).await;
    for (from, to) in all_links(nodes) {
        links.delay(from, to, Duration::ZERO);
    }
}

pub(crate) async fn flaky(links: &Links, nodes: usize, fault: &Fault) {
    for (from, to) in all_links(nodes) {
        links.loss(from, to, LOSS);
    }
    wait::pass(fault.lasts).await;
    for (from, to) in all_links(nodes) {
        links.loss(from, to, 0.0);
    }
}

pub(crate) async fn reset(links: &Links, nodes: usize, fault: &Fault) {
    let began = Instant::now();
    while began.elapsed() < fault.lasts {
        for (one, other) in all_links(nodes).filter(|(one, other)| one < other) {
            links.reset(one, other);
        }
        wait::pass(RESET_EVERY.min(fault.lasts)).await;
    }
}

pub(crate) fn all_links(nodes: usize) -> impl Iterator<Item = (usize, usize)> {
    let pairs = (0..nodes).flat_map(move |from| (0..nodes).map(move |to| (from, to)));
    pairs.filter(|(from, to)| from != to)
}
