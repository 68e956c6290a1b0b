//! The fault plan of a leg: parallel tracks of faults, each derived from the random seed.

use std::fmt;
use std::time::Duration;

use conclave_test_support::Random;

use crate::faults::plan::{Class, Fault, Schedule};

/// A sequence of faults that runs in parallel with the other tracks.
#[derive(Debug)]
pub(super) struct FaultTrack {
    name: &'static str,
    pub(super) events: Vec<Fault>,
}

/// A track's name, the range of gaps between faults in milliseconds, and the classes of one round.
/// Each round is shuffled; a class may be listed more than once.
type TrackSpec = (&'static str, (usize, usize), &'static [Class]);

/// A new track goes last, so that a random seed keeps the faults of the other tracks.
const KINDS: [TrackSpec; 9] = [
    (
        "kills",
        (2_000, 6_000),
        &[
            Class::KillLeader,
            Class::KillOther,
            Class::KillLeader,
            Class::KillOther,
            Class::KillAll,
        ],
    ),
    (
        "pauses",
        (1_000, 4_500),
        &[Class::PauseLeader, Class::PauseLeader, Class::PauseOther],
    ),
    (
        "cuts",
        (1_500, 6_000),
        &[
            Class::Isolate,
            Class::Deaf,
            Class::Mute,
            Class::OneLink,
            Class::Ring,
            Class::LeaderInMinority,
            Class::LastLink,
        ],
    ),
    (
        "links",
        (1_000, 6_000),
        &[
            Class::Slow,
            Class::Flaky,
            Class::Reset,
            Class::Narrow,
            Class::LostLarge,
            Class::Forgotten,
            Class::ClosedPort,
        ],
    ),
    ("clocks", (500, 4_000), &[Class::Clock]),
    (
        "members",
        (500, 4_000),
        &[Class::Add, Class::Remove, Class::Wipe, Class::Transfer],
    ),
    (
        "disks",
        (3_000, 12_000),
        &[Class::SlowDisk, Class::SlowDisks],
    ),
    (
        "hung disks",
        (8_000, 20_000),
        &[
            Class::HungLeaderDisk,
            Class::HungOtherDisk,
            Class::HungDisks,
        ],
    ),
    (
        "slow links",
        (4_000, 12_000),
        &[Class::SlowLeader, Class::SlowOther, Class::SlowLink],
    ),
];

/// Every leg begins with these faults, one at a time. Among the tracks, a kill or a pause would soon
/// free a cluster that is stuck.
pub(super) const FIRST_FAULTS: [Fault; 3] = [
    // Lasts until a revocation has arrived.
    first_fault(Class::HungLeaderDisk, Duration::from_secs(4)),
    first_fault(Class::ForgottenFollower, Duration::ZERO),
    // Outlasts the leader lease and the writes in flight.
    first_fault(Class::SlowLeader, Duration::from_secs(3)),
];

const fn first_fault(class: Class, lasts: Duration) -> Fault {
    Fault {
        gap: Duration::ZERO,
        class,
        lasts,
        choice: 0,
    }
}

/// All fault tracks of a leg.
#[derive(Debug)]
pub(super) struct ChaosPlan {
    pub(super) seed: u64,
    pub(super) streams: Vec<FaultTrack>,
}

impl ChaosPlan {
    /// Plans faults for about `length`. The tracks named in `without` are left out.
    pub(super) fn new(seed: u64, length: Duration, without: &[&str]) -> Self {
        let mut random = Random::new(seed);
        let mut streams = Vec::new();
        for kind in KINDS {
            // A separate generator keeps each track independent of the others.
            let own = random.number();
            if !without.contains(&kind.0) {
                streams.push(FaultTrack::new(kind, length, own));
            }
        }
        Self { seed, streams }
    }

    /// Plans the first fault of each track of each seed, one seed after the other.
    pub(super) fn of_openings(seeds: &[u64], without: &[&str]) -> Self {
        let opening = |seed: u64| Self::new(seed, Duration::from_millis(1), without);
        let mut plan = opening(seeds[0]);
        for seed in &seeds[1..] {
            for (track, next) in plan.streams.iter_mut().zip(opening(*seed).streams) {
                track.events.extend(next.events);
            }
        }
        plan
    }

    fn faults(&self) -> impl Iterator<Item = &Fault> {
        let of_tracks = self.streams.iter().flat_map(|stream| &stream.events);
        of_tracks.chain(&FIRST_FAULTS)
    }

    /// Returns the number of planned faults of a class.
    pub(super) fn count(&self, class: Class) -> usize {
        self.faults().filter(|event| event.class == class).count()
    }

    /// Returns the classes that are planned, each once.
    pub(super) fn classes(&self) -> Vec<Class> {
        let mut classes: Vec<_> = self.faults().map(|event| event.class).collect();
        classes.sort_unstable();
        classes.dedup();
        classes
    }
}

impl FaultTrack {
    fn new((name, gap, classes): TrackSpec, length: Duration, seed: u64) -> Self {
        let mut at = Duration::ZERO;
        let begins_in_time = |fault: &Fault| {
            let begin = at;
            at += fault.gap + fault.lasts + Duration::from_millis(fault.class.takes());
            begin < length
        };
        let events = Schedule::new(seed, classes, gap)
            .take_while(begins_in_time)
            .collect();
        Self { name, events }
    }
}

impl fmt::Display for ChaosPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "faults of seed {}", self.seed)?;
        for stream in &self.streams {
            write!(f, "\n  {}:", stream.name)?;
            for event in &stream.events {
                write!(
                    f,
                    " +{:.1} {:?} {:.1} s,",
                    event.gap.as_secs_f64(),
                    event.class,
                    event.lasts.as_secs_f64()
                )?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_follows_from_its_seed_and_has_every_class_in_time() {
        const LONG: Duration = Duration::from_secs(120);
        let told = |seed, without: &[&str]| ChaosPlan::new(seed, LONG, without).to_string();
        assert_eq!(told(7, &[]), told(7, &[]));
        assert_ne!(told(7, &[]), told(8, &[]));
        for seed in 0..100 {
            let plan = ChaosPlan::new(seed, LONG, &[]);
            for class in KINDS.iter().flat_map(|kind| kind.2) {
                assert!(plan.count(*class) > 0, "{class:?} in {plan}");
            }
            let without = told(seed, &["clocks"]);
            assert!(!without.contains("clocks"), "{without}");
            for line in without.lines() {
                assert!(plan.to_string().contains(line), "{line} in {plan}");
            }
        }
    }

    #[test]
    fn a_seed_that_once_failed_keeps_its_faults() {
        let plan = ChaosPlan::new(4, Duration::from_secs(20), &[]).to_string();
        assert!(
            plan.contains("kills: +5.4 KillOther 0.2 s, +5.4 KillLeader 1.4 s,"),
            "{plan}"
        );
    }

    #[test]
    fn a_plan_is_about_as_long_as_it_should_be() {
        for seconds in [10, 60, 300] {
            let length = Duration::from_secs(seconds);
            for stream in ChaosPlan::new(seconds, length, &[]).streams {
                let events = stream.events.iter();
                let all: Duration = events.map(|event| event.gap + event.lasts).sum();
                assert!(all < length + Duration::from_secs(30), "{stream:?}");
                assert!(all * 5 > length, "{stream:?}");
            }
        }
    }
}
