//! Faults of a node's machine: a slow disk and a wrong clock.

use std::time::Instant;

use super::plan::{ChaosFault, Class};
use super::stage::ChaosRig;
use crate::campaign::nemesis::within;
use crate::faults::clocks::shows;
use crate::faults::stalled_disk::StalledDisk;
use crate::random::Random;
use crate::wait::{self, before_retry};

/// Shortest and longest sync of a slow disk, in milliseconds.
const SYNC_MS: (usize, usize) = (400, 2_000);
/// Maximum clock offset, in seconds.
const HOUR: usize = 3_600;

impl ChaosRig<'_> {
    pub(super) async fn slow_disks(&self, event: &ChaosFault) -> bool {
        let mut random = Random::new(event.choice);
        let mut nodes = self.members();
        if event.class == Class::SlowDisk {
            nodes = vec![nodes[random.below(nodes.len())]];
        }
        for node in nodes {
            self.disks[node].slow_down(within(SYNC_MS, &mut random));
        }
        wait::pass(event.lasts).await;
        self.disks.iter().for_each(StalledDisk::go_on);
        true
    }

    /// Offsets a node's clock. Returns whether the node reported the changed time.
    pub(super) async fn clock(&self, event: &ChaosFault) -> bool {
        let mut random = Random::new(event.choice);
        let members = self.members();
        let node = members[random.below(members.len())];
        let seconds = 2 * random.below(HOUR + 1);
        let seconds = i64::try_from(seconds).unwrap_or(0) - 3_600;
        self.clocks[node].set(seconds);
        let began = Instant::now();
        let mut is_shown = false;
        while !is_shown && began.elapsed() < event.lasts {
            let statuses = self.statuses().await;
            let own = statuses.iter().find(|(index, _)| *index == node);
            is_shown = own.is_some_and(|(_, status)| shows(status, seconds));
            before_retry().await;
        }
        wait::pass(event.lasts.saturating_sub(began.elapsed())).await;
        self.clocks[node].set(0);
        is_shown
    }
}
