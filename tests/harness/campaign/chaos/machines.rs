//! Faults of a node's machine: a slow or hung disk, and a wrong clock.

use std::time::{Duration, Instant};

use conclave_test_support::Random;

use super::stage::ChaosRig;
use crate::faults::clocks::shows;
use crate::faults::plan::{Class, Fault, within};
use crate::wait::{self, before_retry};

/// Shortest and longest sync of a slow disk, in milliseconds.
const SYNC_MS: (usize, usize) = (400, 2_000);
/// Maximum clock offset, in seconds.
const HOUR: usize = 3_600;

/// The faults of one disk, which two tracks set independently.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct DiskFaults {
    sync_time: Option<Duration>,
    is_hung: bool,
}

impl ChaosRig<'_> {
    fn change_disks(&self, nodes: &[usize], mut change: impl FnMut(&mut DiskFaults)) {
        for &node in nodes {
            let (disk, faults) = (&self.disks[node], &mut self.disk_faults.borrow_mut()[node]);
            change(faults);
            if faults.is_hung {
                disk.stop();
            } else if let Some(time) = faults.sync_time {
                disk.slow_down(time);
            } else {
                disk.go_on();
            }
        }
    }

    pub(super) async fn hung_disk(&self, event: &Fault) -> bool {
        let Some(node) = self.choose(event).await else {
            return false;
        };
        self.change_disks(&[node], |disk| disk.is_hung = true);
        wait::pass(event.lasts).await;
        self.next_write().await;
        self.change_disks(&[node], |disk| disk.is_hung = false);
        true
    }

    pub(super) async fn hung_disks(&self, event: &Fault) -> bool {
        let nodes: Vec<_> = (0..self.disks.len()).collect();
        self.change_disks(&nodes, |disk| disk.is_hung = true);
        wait::pass(event.lasts).await;
        self.change_disks(&nodes, |disk| disk.is_hung = false);
        true
    }

    pub(super) async fn slow_disks(&self, event: &Fault) -> bool {
        let mut random = Random::new(event.choice);
        let mut nodes = self.members();
        if event.class == Class::SlowDisk {
            nodes = vec![nodes[random.below(nodes.len())]];
        }
        self.change_disks(&nodes, |disk| {
            disk.sync_time = Some(within(SYNC_MS, &mut random))
        });
        wait::pass(event.lasts).await;
        self.change_disks(&nodes, |disk| disk.sync_time = None);
        true
    }

    /// Offsets a node's clock. Returns whether the node reported the changed time.
    pub(super) async fn clock(&self, event: &Fault) -> bool {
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
