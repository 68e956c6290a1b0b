//! Injects the faults of one track, one at a time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use conclave_test_support::Random;

use super::chaos::FaultPeriod;
use super::system::System;
use crate::faults::link_faults::{self, CutShape};
use crate::faults::plan::{Class, Fault, Schedule};
use crate::wait;

/// The time just after a fault, in which defects are most likely to show.
const UNSETTLED_DURATION: Duration = Duration::from_millis(80);

/// Kills, pauses and cuts, each at the leader and at another node.
pub const NODE_FAULTS: [Class; 6] = [
    Class::KillLeader,
    Class::KillOther,
    Class::PauseLeader,
    Class::PauseOther,
    Class::CutLeader,
    Class::CutOther,
];

/// Returns the usual schedule of a campaign.
#[must_use]
pub const fn schedule(seed: u64, classes: &'static [Class]) -> Schedule {
    Schedule::new(seed, classes, (200, 1_000)).max_duration_ms(3_000)
}

/// Injects faults and records them.
#[derive(Debug, Default)]
pub struct Nemesis {
    pub done: Vec<FaultPeriod>,
    /// Set briefly after each fault, when readers should poll fastest.
    pub is_unsettled: Arc<AtomicBool>,
}

impl Nemesis {
    /// Waits, injects one fault, waits and undoes it.
    ///
    /// # Panics
    ///
    /// There is no leader, a killed node does not come back, or only `chaos` has the fault's class.
    pub async fn perform(&mut self, fault: Fault, cluster: &mut impl System) {
        wait::pass(fault.gap).await;
        let (leader, size, class) = (cluster.leader().await, cluster.size(), fault.class);
        let node = if class.targets_leader() {
            leader
        } else {
            (leader + 1 + Random::new(fault.choice).below(size - 1)) % size
        };
        let began = Instant::now();
        match class {
            Class::KillLeader | Class::KillOther => {
                cluster.kill_node(node);
                wait::pass(fault.lasts).await;
                cluster.start_node(node).await;
            }
            Class::PauseLeader | Class::PauseOther => {
                cluster.pause_node(node);
                wait::pass(fault.lasts).await;
                cluster.resume_node(node);
            }
            Class::CutLeader | Class::CutOther => {
                let others: Vec<_> = (0..size).filter(|other| *other != node).collect();
                let pairs = CutShape::of(&fault).cuts(node, &others);
                link_faults::cut(&cluster.links(), &pairs, &fault).await;
            }
            Class::Slow => link_faults::slow(&cluster.links(), size, &fault).await,
            Class::Flaky => link_faults::flaky(&cluster.links(), size, &fault).await,
            Class::Reset => link_faults::reset(&cluster.links(), size, &fault).await,
            _ => panic!("only a chaos run can inject {class:?}"),
        }
        let ended = Instant::now();
        self.done.push(FaultPeriod {
            class,
            began,
            ended,
        });
        self.is_unsettled.store(true, Ordering::Relaxed);
        wait::pass(UNSETTLED_DURATION).await;
        self.is_unsettled.store(false, Ordering::Relaxed);
    }
}
