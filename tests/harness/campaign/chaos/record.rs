//! Statistics of a chaos campaign, summed over all legs.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::plan::ChaosPlan;
use super::stage::FaultPeriod;
use crate::faults::plan::Class;
use crate::linearizability::{CallHistory, CheckSummary, Counts};
use crate::load::increments::CounterTally;
use crate::load::lock_contenders::Fence;
use crate::load::observers::{ClientObservation, ObservationKind};
use crate::load::writers::WriteLog;
use crate::spread::Spread;

/// Watcher statistics for a leg.
#[derive(Debug, Default)]
pub(super) struct Streams {
    pub(super) changes: usize,
    pub(super) delivered: usize,
    pub(super) gaps: usize,
    /// Acknowledged writes to watched keys.
    pub(super) writes: usize,
}

/// Totals of a campaign that passed; a violation would have aborted it.
#[derive(Debug, Default)]
pub struct ChaosRecord {
    pub seed: u64,
    pub legs: usize,
    pub took: Duration,
    /// Operations of the history-recording clients during the faults.
    pub operations: Counts,
    /// Operations checked for linearizability, including those after the faults.
    pub checked: usize,
    pub keys: usize,
    /// Acknowledged writes of all clients.
    pub writes: u64,
    /// Acknowledged writes to unique keys.
    pub unique: usize,
    pub increments: u64,
    /// Acknowledged writes of multi-master keys.
    pub multi_writes: u64,
    /// Retried increments that got the stored response of an earlier attempt. `unclear` counts the
    /// attempts with an unknown outcome.
    pub replays: u64,
    pub unclear: u64,
    pub fence: Fence,
    /// Number of times a contender process was paused.
    pub stops: usize,
    pub changes: usize,
    pub delivered: usize,
    pub resumes: u64,
    pub gaps: usize,
    /// How often each class was planned, and how often it happened.
    pub faults: BTreeMap<Class, (usize, usize)>,
    /// Restarts of joining nodes that exited because the leader could not reach them.
    pub gave_up: usize,
    /// Total time with at least one active fault, and with at least two.
    pub faulty: Duration,
    pub overlapping: Duration,
    /// For each fault, the longest gap between acknowledged writes that overlaps it.
    pub pauses: Vec<Duration>,
    pub longest_pause: Duration,
    /// The longest gap during which one healthy majority could talk.
    pub longest_healthy_pause: Duration,
    /// The number of reads, events and writes that were judged in one history.
    pub observations: BTreeMap<ObservationKind, usize>,
    /// For each leg, the time from the end of the last fault until the nodes converged.
    pub converged: Vec<Duration>,
    /// Responses per second of the history-recording clients in the fault-free start of a leg; the
    /// minimum over all legs.
    pub quiet: Option<usize>,
}

impl ChaosRecord {
    pub(super) fn note_quiet(&mut self, answers: usize, time: Duration) {
        let seconds = usize::try_from(time.as_secs()).unwrap_or(usize::MAX).max(1);
        let rate = answers / seconds;
        self.quiet = Some(self.quiet.map_or(rate, |least| least.min(rate)));
    }

    pub(super) fn note_faults(&mut self, plan: &ChaosPlan, happened: &[FaultPeriod]) {
        for class in plan.classes() {
            let (planned, done) = self.faults.entry(class).or_default();
            *planned += plan.count(class);
            *done += happened.iter().filter(|one| one.class == class).count();
        }
        let (faulty, overlapping) = times(happened);
        self.faulty += faulty;
        self.overlapping += overlapping;
    }

    pub(super) fn note_history(&mut self, history: &CallHistory, checked: &CheckSummary) {
        self.checked += checked.operations;
        self.keys += checked.keys;
        self.writes += history.writes() as u64;
    }

    pub(super) fn note_writes(&mut self, log: &WriteLog, happened: &[FaultPeriod]) {
        self.unique += log.acknowledged();
        self.writes += log.acknowledged() as u64;
        let faults: Vec<_> = happened.iter().map(|one| (one.began, one.ended)).collect();
        self.pauses.extend(log.longest_pauses(&faults));
        self.longest_pause = self.longest_pause.max(log.longest_pause());
    }

    pub(super) fn note_observations(&mut self, history: &[ClientObservation]) {
        for observation in history {
            *self.observations.entry(observation.kind).or_default() += 1;
        }
    }

    pub(super) fn note_increments(&mut self, tally: &CounterTally) {
        self.increments += tally.successes();
        self.writes += tally.successes();
        self.replays += tally.replays;
        self.unclear += tally.unclear;
    }

    pub(super) fn note_streams(&mut self, streams: &Streams, resumes: u64) {
        self.changes += streams.changes;
        self.delivered += streams.delivered;
        self.gaps += streams.gaps;
        self.writes += streams.writes as u64;
        self.resumes += resumes;
    }

    pub(super) fn note_fence(&mut self, fence: &Fence, stops: usize) {
        self.fence.grants += fence.grants;
        self.fence.written += fence.written;
        self.fence.refused += fence.refused;
        self.fence.overlaps += fence.overlaps;
        self.writes += fence.written as u64;
        self.stops += stops;
    }

    /// Checks that every planned class occurred, that faults overlapped, and that every kind of
    /// client made progress.
    ///
    /// # Panics
    ///
    /// One of these checks fails.
    pub fn assert_covered(&self) {
        let told = self.lines().join("\n");
        for (class, (planned, done)) in &self.faults {
            assert!(*done > 0, "0 of {planned} {class:?}:\n{told}");
        }
        assert!(
            self.overlapping > Duration::ZERO,
            "no two faults overlapped:\n{told}"
        );
        for kind in ObservationKind::ALL {
            assert!(
                self.observations.contains_key(&kind),
                "no {kind:?}:\n{told}"
            );
        }
        let clients = [self.unique, self.fence.grants, self.delivered];
        assert!(
            clients.iter().all(|count| *count > 0)
                && [self.increments, self.multi_writes, self.resumes]
                    .iter()
                    .all(|count| *count > 0),
            "a workload made no progress:\n{told}"
        );
    }

    /// Returns the measurements, one per line.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        let percent = 100.0 * self.overlapping.as_secs_f64() / self.faulty.as_secs_f64().max(0.001);
        let faults = self.faults.iter();
        let faults = faults.map(|(class, (_, done))| format!("{class:?} {done}"));
        let done = |class: Class| self.faults.get(&class).map_or(0, |(_, done)| *done);
        let alone = done(Class::KillLeader) + done(Class::KillOther);
        let clocks = match self.faults.contains_key(&Class::Clock) {
            true => "",
            false => "; no clocks: libfaketime is missing",
        };
        vec![
            format!(
                "seed {}: {} legs in {:.0} s; two or more faults at once in {percent:.0} % of the time \
                 with one{clocks}",
                self.seed,
                self.legs,
                self.took.as_secs_f64()
            ),
            format!("faults: {}", faults.collect::<Vec<_>>().join(", ")),
            format!(
                "{alone} kills of one node, {} of all at once; {} joins given up by the node and begun again",
                done(Class::KillAll),
                self.gave_up
            ),
            format!(
                "operations with a history: {}; {} checked on {} keys, 0 unknown keys, 0 violations",
                self.operations, self.checked, self.keys
            ),
            format!(
                "{} acknowledged writes of all clients; 0 of {} to keys of their own lost",
                self.writes, self.unique
            ),
            format!(
                "{} increments, {} replays, {} unclear attempts: 0 lost, 0 counted twice",
                self.increments, self.replays, self.unclear
            ),
            format!(
                "{} acknowledged writes of multi-master keys: 0 lost, equal on all nodes",
                self.multi_writes
            ),
            format!("{}; {} stops of a contender", self.fence, self.stops),
            format!(
                "{} events of {} changes delivered, {} resumes, {} announced gaps, 0 violations",
                self.delivered, self.changes, self.resumes, self.gaps
            ),
            format!("one history of {:?}: 0 outdated", self.observations),
            format!(
                "writes paused beside a healthy majority for up to {:.1?}",
                self.longest_healthy_pause
            ),
            format!(
                "longest write gap per fault: {}; at any time at most {:.1} s",
                Spread::of(self.pauses.iter().copied()),
                self.longest_pause.as_secs_f64()
            ),
            format!(
                "equal states at most {:.1} s after the last fault, clients' last answers included",
                Spread::of(self.converged.iter().copied())
                    .longest()
                    .as_secs_f64()
            ),
            format!(
                "at least {} responses per second without faults",
                self.quiet.unwrap_or(0)
            ),
        ]
    }
}

/// Returns the total time with at least one active fault, and with at least two.
fn times(happened: &[FaultPeriod]) -> (Duration, Duration) {
    let begins = happened.iter().map(|one| (one.began, 1));
    let ends = happened.iter().map(|one| (one.ended, -1));
    let mut changes: Vec<(Instant, i32)> = begins.chain(ends).collect();
    changes.sort_unstable();
    let (mut one, mut two) = (Duration::ZERO, Duration::ZERO);
    let mut going_on = 0;
    for pair in changes.windows(2) {
        going_on += pair[0].1;
        let time = pair[1].0 - pair[0].0;
        if going_on >= 1 {
            one += time;
        }
        if going_on >= 2 {
            two += time;
        }
    }
    (one, two)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_of_faults_overlap_only_where_two_go_on() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let fault = |began, ended| FaultPeriod {
            class: Class::Slow,
            began: at(began),
            ended: at(ended),
        };
        let ms = |(one, two): (Duration, Duration)| (one.as_millis(), two.as_millis());
        assert_eq!(ms(times(&[fault(0, 10), fault(20, 50)])), (40, 0));
        assert_eq!(
            ms(times(&[fault(0, 30), fault(20, 50), fault(25, 28)])),
            (50, 10)
        );
        assert_eq!(ms(times(&[])), (0, 0));
    }

    #[test]
    fn a_campaign_without_a_planned_fault_is_none() {
        let mut record = ChaosRecord::default();
        record.faults.insert(Class::Wipe, (2, 0));
        let told = std::panic::catch_unwind(|| record.assert_covered());
        let text = told.unwrap_err();
        let text = text.downcast_ref::<String>().unwrap();
        assert!(text.contains("0 of 2 Wipe"), "{text}");
    }
}
