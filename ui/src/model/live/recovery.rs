//! Reports once how many entries a node caught up after an outage.

use super::trouble::NOTABLE_OUTAGE_MS;

/// Heartbeats to wait for after an outage. The first may still carry a cluster view from before it.
const MIN_HEARTBEATS: u32 = 2;

/// One observation of the node.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct HealthSample {
    /// Sample time on the browser's monotonic clock, milliseconds.
    pub at_ms: f64,
    /// The page shows a problem.
    pub is_ill: bool,
    /// The event stream is live.
    pub is_connected: bool,
    /// Time of the last heartbeat on the node's clock, milliseconds since 1970.
    pub reported_ms: u64,
    /// Index of the last entry the node has applied.
    pub applied: u64,
    /// The leader's commit index, as last reported to the node.
    pub goal: Option<u64>,
}

/// A completed catch-up after an outage.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct CatchUp {
    pub entries: u64,
    /// Time from the end of the outage to the heartbeat that showed the node caught up,
    /// milliseconds.
    pub took_ms: f64,
}

/// Tracks a node through an outage and its recovery.
#[derive(Debug, Clone, Copy, Default)]
pub struct Recovery(RecoveryPhase);

#[derive(Debug, Clone, Copy, Default)]
enum RecoveryPhase {
    #[default]
    Well,
    Ill(Downtime),
    Healing {
        from: Downtime,
        healed_ms: f64,
        heartbeats: u32,
        reported_ms: u64,
    },
}

#[derive(Debug, Clone, Copy)]
struct Downtime {
    since_ms: f64,
    /// Applied index at the start of the outage.
    applied: u64,
}

impl Recovery {
    /// Records an observation and returns the recovery that it completes, if any. May be called
    /// several times per heartbeat.
    pub fn look(&mut self, look: HealthSample) -> Option<CatchUp> {
        let (next, recovered) = self.0.after(look);
        self.0 = next;
        recovered
    }
}

impl RecoveryPhase {
    fn after(self, look: HealthSample) -> (Self, Option<CatchUp>) {
        if look.is_ill {
            let downtime = match self {
                Self::Ill(downtime) | Self::Healing { from: downtime, .. } => downtime,
                Self::Well => Downtime {
                    since_ms: look.at_ms,
                    applied: look.applied,
                },
            };
            return (Self::Ill(downtime), None);
        }
        if !look.is_connected {
            return (self, None);
        }
        match self {
            Self::Well => (Self::Well, None),
            // Too short for the user to have noticed.
            Self::Ill(downtime) if look.at_ms - downtime.since_ms < NOTABLE_OUTAGE_MS => {
                (Self::Well, None)
            }
            Self::Ill(from) => {
                let healing = Self::Healing {
                    from,
                    healed_ms: look.at_ms,
                    heartbeats: 1,
                    reported_ms: look.reported_ms,
                };
                (healing, None)
            }
            Self::Healing {
                from,
                healed_ms,
                heartbeats,
                reported_ms,
            } => {
                let heartbeats = heartbeats + u32::from(reported_ms != look.reported_ms);
                if heartbeats >= MIN_HEARTBEATS
                    && look.goal.is_some_and(|goal| look.applied >= goal)
                {
                    let recovered = CatchUp {
                        entries: look.applied.saturating_sub(from.applied),
                        took_ms: look.at_ms - healed_ms,
                    };
                    return (Self::Well, Some(recovered));
                }
                let healing = Self::Healing {
                    from,
                    healed_ms,
                    heartbeats,
                    reported_ms: look.reported_ms,
                };
                (healing, None)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a sample of a healthy node at time `second`.
    fn well(second: u32, applied: u64, goal: Option<u64>) -> HealthSample {
        HealthSample {
            at_ms: f64::from(second) * 1_000.0,
            is_ill: false,
            is_connected: true,
            reported_ms: 1_700_000_000_000 + u64::from(second) * 1_000,
            applied,
            goal,
        }
    }

    fn ill(second: u32, applied: u64) -> HealthSample {
        HealthSample {
            is_ill: true,
            ..well(second, applied, None)
        }
    }

    fn catch_ups(looks: &[HealthSample]) -> Vec<CatchUp> {
        let mut recovery = Recovery::default();
        looks
            .iter()
            .filter_map(|look| recovery.look(*look))
            .collect()
    }

    #[test]
    fn what_was_missed_is_told_once() {
        let looks = [
            well(1, 10, Some(10)),
            ill(2, 10),
            ill(5, 10),
            well(6, 30, None),
            well(7, 40, Some(50)),
            well(8, 50, Some(50)),
            well(9, 60, Some(60)),
        ];
        let recovered = CatchUp {
            entries: 40,
            took_ms: 2_000.0,
        };
        assert_eq!(catch_ups(&looks), [recovered]);
    }

    #[test]
    fn entries_applied_before_the_end_of_the_trouble_was_seen_count() {
        let looks = [
            ill(2, 10),
            ill(5, 50),
            well(6, 50, None),
            well(7, 50, Some(50)),
        ];
        assert_eq!(catch_ups(&looks)[0].entries, 40);
    }

    #[test]
    fn trouble_that_comes_back_is_the_same_trouble() {
        let looks = [
            ill(2, 10),
            ill(5, 10),
            well(6, 10, None),
            ill(7, 10),
            well(7, 10, None),
            well(8, 12, Some(12)),
        ];
        let recovered = CatchUp {
            entries: 2,
            took_ms: 1_000.0,
        };
        assert_eq!(catch_ups(&looks), [recovered]);
    }

    #[test]
    fn what_nobody_could_read_is_no_news() {
        let mut short = ill(2, 10);
        short.at_ms = 5_500.0;
        assert_eq!(
            catch_ups(&[short, well(6, 50, Some(50)), well(7, 50, Some(50))]),
            []
        );
    }

    #[test]
    fn a_node_that_is_not_heard_has_not_recovered() {
        let disconnected = HealthSample {
            is_connected: false,
            ..well(6, 50, Some(50))
        };
        assert_eq!(catch_ups(&[ill(2, 10), disconnected, disconnected]), []);
    }

    #[test]
    fn the_same_word_twice_is_one() {
        let first = well(6, 50, Some(50));
        assert_eq!(catch_ups(&[ill(2, 10), first, first]), []);
        assert_eq!(
            catch_ups(&[ill(2, 10), first, first, well(7, 50, Some(50))]).len(),
            1
        );
    }
}
