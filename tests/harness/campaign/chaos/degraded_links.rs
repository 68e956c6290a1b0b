//! Faults that degrade links without cutting them.

use std::time::Duration;

use conclave_test_support::Random;

use super::liveness::MAX_PAUSE;
use super::stage::ChaosRig;
use crate::faults::go_on::wait_served_under_load;
use crate::faults::link_faults;
use crate::faults::links::DialRule;
use crate::faults::plan::{Class, Fault};
use crate::http::Request;
use crate::wait;

/// A throttled link carries `LEAST_RATE` bytes per second, plus a random part of `MORE_RATE`.
const LEAST_RATE: u64 = 125_000;
const MORE_RATE: usize = 1_000_000;
/// Largest chunk that passes when large packets are lost, in bytes.
const LARGEST: usize = 1_400;
/// Round trips of single slow links, in milliseconds. A leg begins with the first one. It exceeds
/// the leader lease, which dense writes would otherwise renew without any heartbeat.
const DETOURS_MS: [u64; 6] = [1_000, 600, 450, 300, 200, 170];

impl ChaosRig<'_> {
    pub(super) async fn slow(&self, event: &Fault) -> bool {
        link_faults::slow(&self.links, self.node_count(), event).await;
        true
    }

    pub(super) async fn detour(&self, event: &Fault) -> bool {
        let Some(node) = self.choose(event).await else {
            return false;
        };
        let mut peers = self.members();
        peers.retain(|peer| *peer != node);
        if event.class == Class::SlowLink {
            peers = vec![peers[Random::new(event.choice).below(peers.len())]];
        }
        let round_trip =
            Duration::from_millis(DETOURS_MS[event.choice as usize % DETOURS_MS.len()]);
        for &peer in &peers {
            self.links.detour(node, peer, round_trip);
        }
        wait::pass(event.lasts).await;
        self.next_write().await;
        for &peer in &peers {
            self.links.detour(node, peer, Duration::ZERO);
        }
        true
    }

    /// Sends its own writes, because the check of pauses is satisfied by writes through other nodes.
    pub(super) async fn forget_follower(&self, event: &Fault) -> bool {
        let Some(node) = self.choose(event).await else {
            return false;
        };
        let address = self.node(node).http_address();
        let write = Request::put("/api/keys/forgotten-follower", "1");
        // The first write opens the connection to the leader.
        wait_served_under_load(&address, &write, MAX_PAUSE).await;
        self.links.forget_dialled_by(node);
        wait_served_under_load(&address, &write, MAX_PAUSE).await;
        true
    }

    pub(super) async fn flaky(&self, event: &Fault) -> bool {
        link_faults::flaky(&self.links, self.node_count(), event).await;
        true
    }

    pub(super) async fn reset(&self, event: &Fault) -> bool {
        self.is_resetting.set(true);
        link_faults::reset(&self.links, self.node_count(), event).await;
        self.is_resetting.set(false);
        true
    }

    pub(super) async fn narrow(&self, event: &Fault) -> bool {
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

    pub(super) async fn lost_large(&self, event: &Fault) -> bool {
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

    pub(super) async fn closed_port(&self, event: &Fault) -> bool {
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
        link_faults::all_links(self.node_count())
    }
}
