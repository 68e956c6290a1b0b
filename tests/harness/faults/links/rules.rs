//! The current fault rules between nodes, per direction.

use std::collections::HashMap;
use std::time::Duration;

/// How new connections from one node to another are handled.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum DialRule {
    #[default]
    Pass,
    /// Connections are reset immediately, as by a firewall that rejects them.
    Refused,
    /// Connections hang, as behind a firewall that drops packets.
    Dropped,
}

/// The rule of one direction.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct Rule {
    pub(super) cut: bool,
    pub(super) delay: Duration,
    /// Adds to `delay`, so that two faults can overlap.
    pub(super) detour: Duration,
    /// Probability that a chunk is lost and retransmitted.
    pub(super) loss: f64,
    /// Bandwidth limit across all connections, in bytes per second.
    pub(super) rate: Option<u64>,
    /// Size of the largest chunk that passes.
    pub(super) largest: Option<usize>,
    /// `largest` does not apply to connections that the receiver has dialled.
    pub(super) spares_replies: bool,
    pub(super) dials: DialRule,
}

/// All rules; a direction without one lets everything pass.
#[derive(Debug, Default)]
pub(super) struct Rules {
    /// The round trip of a link without faults.
    pub(super) distance: Duration,
    directions: HashMap<(usize, usize), Rule>,
    /// Reset count per pair of nodes, keyed with the smaller index first.
    resets: HashMap<(usize, usize), u64>,
}

impl Rules {
    pub(super) fn rule(&self, from: usize, to: usize) -> Rule {
        self.directions
            .get(&(from, to))
            .copied()
            .unwrap_or_default()
    }

    pub(super) fn rule_mut(&mut self, from: usize, to: usize) -> &mut Rule {
        self.directions.entry((from, to)).or_default()
    }

    pub(super) fn is_cut(&self, from: usize, to: usize) -> bool {
        self.rule(from, to).cut
    }

    /// Returns whether a new connection from one node to another is made, refused or dropped.
    pub(super) fn dials(&self, from: usize, to: usize) -> DialRule {
        match self.rule(from, to).dials {
            DialRule::Pass if self.is_cut(from, to) || self.is_cut(to, from) => DialRule::Dropped,
            dials => dials,
        }
    }

    /// Returns the round-trip time between two nodes.
    pub(super) fn round_trip(&self, one: usize, other: usize) -> Duration {
        self.one_way(&self.rule(one, other)) + self.one_way(&self.rule(other, one))
    }

    /// Returns the travel time of a chunk that is not lost.
    pub(super) fn one_way(&self, rule: &Rule) -> Duration {
        self.distance / 2 + rule.delay + rule.detour
    }

    pub(super) fn heal(&mut self) {
        self.directions.clear();
    }

    pub(super) fn resets(&self, one: usize, other: usize) -> u64 {
        self.resets.get(&pair(one, other)).copied().unwrap_or(0)
    }

    pub(super) fn reset(&mut self, one: usize, other: usize) {
        *self.resets.entry(pair(one, other)).or_default() += 1;
    }
}

fn pair(one: usize, other: usize) -> (usize, usize) {
    (one.min(other), one.max(other))
}
