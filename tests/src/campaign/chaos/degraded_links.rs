//! Faults that degrade links without cutting them.

use std::time::{Duration, Instant};

use super::plan::ChaosFault;
use super::stage::ChaosRig;
use crate::faults::links::DialRule;
use crate::random::Random;
use crate::wait;

/// Longest delay of a slow link, milliseconds per direction.
const DELAY_MS: usize = 150;
/// Probability that a lossy link loses a chunk.
const LOSS: f64 = 0.2;
/// A throttled link carries `LEAST_RATE` bytes per second, plus a random part of `MORE_RATE`.
const LEAST_RATE: u64 = 125_000;
const MORE_RATE: usize = 1_000_000;
/// Largest chunk that passes when large packets are lost, in bytes.
const LARGEST: usize = 1_400;
/// Interval between resets of all connections.
const RESET_EVERY: Duration = Duration::from_millis(700);

impl ChaosRig<'_> {
    pub(super) async fn slow(&self, event: &ChaosFault) -> bool {
        let mut random = Random::new(event.choice);
        for (from, to) in self.all_links() {
            let ms = u64::try_from(random.below(DELAY_MS)).unwrap_or(0);
            self.links.delay(from, to, Duration::from_millis(ms));
        }
        wait::pass(event.lasts).await;
        for (from, to) in self.all_links() {
            self.links.delay(from, to, Duration::ZERO);
        }
        true
    }

    pub(super) async fn flaky(&self, event: &ChaosFault) -> bool {
        for (from, to) in self.all_links() {
            self.links.loss(from, to, LOSS);
        }
        wait::pass(event.lasts).await;
        for (from, to) in self.all_links() {
            self.links.loss(from, to, 0.0);
        }
        true
    }

    pub(super) async fn reset(&self, event: &ChaosFault) -> bool {
        let began = Instant::now();
        self.is_resetting.set(true);
        while began.elapsed() < event.lasts {
            for (one, other) in self.all_links().filter(|(one, other)| one < other) {
                self.links.reset(one, other);
            }
            wait::pass(RESET_EVERY.min(event.lasts)).await;
        }
        self.is_resetting.set(false);
        true
    }

    pub(super) async fn narrow(&self, event: &ChaosFault) -> bool {
        let mut random = Random::new(event.choice);
        for (from, to) in self.all_links() {
            let more = u64::try_from(random.below(MORE_RATE)).unwrap_or(0);
            self.links.rate(from, to, Some(LEAST_RATE + more));
        }
        wait::pass(event.lasts).await;
        for (from, to) in self.all_links() {
            self.links.rate(from, to, None);
        }
        true
    }

    pub(super) async fn lost_large(&self, event: &ChaosFault) -> bool {
        let Some(leader) = self.leader().await else {
            return false;
        };
        let others = || self.all_links().filter(|(from, _)| *from == leader);
        for (from, to) in others() {
            self.links.largest(from, to, Some(LARGEST));
        }
        wait::pass(event.lasts).await;
        for (from, to) in others() {
            self.links.largest(from, to, None);
        }
        true
    }

    pub(super) async fn closed_port(&self, event: &ChaosFault) -> bool {
        let Some(leader) = self.leader().await else {
            return false;
        };
        let others = || self.all_links().filter(|(_, to)| *to == leader);
        let mut random = Random::new(event.choice);
        let closed = if random.one_in(2) {
            DialRule::Refused
        } else {
            DialRule::Dropped
        };
        for (from, to) in others() {
            self.links.dials(from, to, closed);
            self.links.reset(from, to);
        }
        wait::pass(event.lasts).await;
        for (from, to) in others() {
            self.links.dials(from, to, DialRule::Pass);
        }
        true
    }

    fn all_links(&self) -> impl Iterator<Item = (usize, usize)> + use<> {
        let nodes = self.node_count();
        let pairs = (0..nodes).flat_map(move |from| (0..nodes).map(move |to| (from, to)));
        pairs.filter(|(from, to)| from != to)
    }
}
