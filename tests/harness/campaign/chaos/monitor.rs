//! Samples the active faults and the clients' progress for [`super::liveness`].

use std::time::{Duration, Instant};

use super::NODES;
use super::liveness::majorities;
use super::machines::DiskFaults;
use super::stage::ChaosRig;
use crate::wait::{self, before_retry};

/// Shorter than the shortest kill, pause or cut.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);
/// Time for the other faults to end, and for a pause to become a violation after that.
const NEXT_WRITE_TIMEOUT: Duration = Duration::from_secs(45);

impl ChaosRig<'_> {
    /// Samples until dropped. `acknowledged` counts the acknowledged writes.
    pub(super) async fn monitor(&self, acknowledged: impl Fn() -> u64) -> ! {
        loop {
            self.pauses.borrow_mut().sample(
                Instant::now(),
                acknowledged(),
                self.healthy_majorities(),
            );
            wait::pass(SAMPLE_INTERVAL).await;
        }
    }

    /// Waits until another write is acknowledged, or a pause has become a violation.
    pub(super) async fn next_write(&self) {
        let (began, before) = (Instant::now(), self.pauses.borrow().acknowledged);
        let is_undecided = || {
            let pauses = self.pauses.borrow();
            pauses.acknowledged == before && pauses.violation().is_none()
        };
        while is_undecided() && began.elapsed() < NEXT_WRITE_TIMEOUT {
            before_retry().await;
        }
    }

    fn healthy_majorities(&self) -> Vec<Vec<usize>> {
        let mut healthy = self.members();
        healthy.retain(|&node| {
            self.node(node).is_started()
                && self.paused.get() != Some(node)
                && self.disk_faults.borrow()[node] == DiskFaults::default()
        });
        let voters = NODES + usize::from(self.spare_may_vote.get());
        majorities(&healthy, voters / 2 + 1, |from, to| {
            !self.is_resetting.get() && self.links.is_faultless(from, to)
        })
    }
}
