//! The fault plan of a leg: parallel tracks of faults, each derived from the random seed.

use std::fmt;
use std::time::Duration;

use crate::campaign::nemesis::{shuffle, within};
use crate::random::Random;

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    /// Kills the leader with `kill -9` and restarts it later.
    KillLeader,
    KillOther,
    /// `kill -9` of all nodes at once.
    KillAll,
    /// `SIGSTOP`, and `SIGCONT` some time later.
    PauseLeader,
    PauseOther,
    /// A node is cut off from all others, in both directions.
    Isolate,
    /// The node's incoming traffic is blocked.
    Deaf,
    /// The node's outgoing traffic is blocked.
    Mute,
    /// Two nodes do not reach each other.
    OneLink,
    /// The nodes form a ring and reach only their neighbours, so each sees a different majority.
    Ring,
    /// A partition leaves the leader on the minority side.
    LeaderInMinority,
    /// The leader reaches one other node only.
    LastLink,
    /// All links are slow.
    Slow,
    /// All links lose packets at random.
    Flaky,
    /// All connections between nodes are reset repeatedly.
    Reset,
    /// All links have limited bandwidth.
    Narrow,
    /// Large packets from the leader are lost.
    LostLarge,
    /// A firewall forgets all connections: their packets are dropped without an error.
    Forgotten,
    /// The leader's port rejects or drops new connections, and existing ones are reset.
    ClosedPort,
    /// A node's wall clock is offset by up to an hour.
    Clock,
    /// The spare node joins, and is removed some time later.
    Add,
    /// A member is removed, and joins with an empty directory some time later.
    Remove,
    /// A member loses its disk and is replaced.
    Wipe,
    /// Leadership is transferred to another node.
    Transfer,
    /// The syncs of one node take up to 2 s.
    SlowDisk,
    /// The syncs of all nodes take up to 2 s.
    SlowDisks,
    /// No sync of the leader ends. The fault goes on until the other nodes acknowledge a write.
    HungLeaderDisk,
    /// The same on another node.
    HungOtherDisk,
    /// No sync of any node ends.
    HungDisks,
}

impl Class {
    /// Returns the minimum and maximum duration, in milliseconds.
    const fn lasts(self) -> (usize, usize) {
        match self {
            Self::KillLeader | Self::KillOther | Self::KillAll => (200, 1_500),
            Self::PauseLeader | Self::PauseOther => (200, 5_000),
            Self::Isolate | Self::Deaf | Self::Mute | Self::OneLink => (500, 4_000),
            Self::Ring | Self::LeaderInMinority | Self::LastLink => (1_000, 4_000),
            Self::Slow | Self::Flaky | Self::Reset | Self::Narrow => (1_000, 5_000),
            Self::LostLarge | Self::ClosedPort => (1_000, 5_000),
            Self::Clock => (1_000, 4_000),
            Self::SlowDisk | Self::SlowDisks => (4_000, 15_000),
            Self::HungLeaderDisk | Self::HungOtherDisk | Self::HungDisks => (3_000, 10_000),
            Self::Add | Self::Remove => (500, 3_000),
            Self::Wipe | Self::Transfer | Self::Forgotten => (0, 0),
        }
    }

    /// Returns the estimated extra time for elections and catching up, in milliseconds.
    const fn takes(self) -> u64 {
        match self {
            Self::Add | Self::Remove | Self::Wipe => 3_000,
            Self::Transfer => 500,
            _ => 0,
        }
    }
}

/// One planned fault of a track.
#[derive(Debug, Clone, Copy)]
pub(super) struct ChaosFault {
    /// Delay after the end of the previous fault in the track.
    pub(super) gap: Duration,
    pub(super) class: Class,
    pub(super) lasts: Duration,
    /// Random value that selects the node and the fault's other parameters.
    pub(super) choice: u64,
}

/// A sequence of faults that runs in parallel with the other tracks.
#[derive(Debug)]
pub(super) struct FaultTrack {
    name: &'static str,
    pub(super) events: Vec<ChaosFault>,
}

/// A track's name, the range of gaps between faults in milliseconds, and the classes of one round.
/// Each round is shuffled; a class may be listed more than once.
type TrackSpec = (&'static str, (usize, usize), &'static [Class]);

/// A new track goes last, so that a random seed keeps the faults of the other tracks.
const KINDS: [TrackSpec; 8] = [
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
];

/// Every leg begins with this fault alone. Among the tracks, a kill or a pause would soon replace a
/// leader that does not make way by itself. The fault lasts until a revocation has arrived.
pub(super) const FIRST_FAULT: ChaosFault = ChaosFault {
    gap: Duration::ZERO,
    class: Class::HungLeaderDisk,
    lasts: Duration::from_secs(4),
    choice: 0,
};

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
            let own = Random::new(random.number());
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

    fn faults(&self) -> impl Iterator<Item = &ChaosFault> {
        let of_tracks = self.streams.iter().flat_map(|stream| &stream.events);
        of_tracks.chain([&FIRST_FAULT])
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
    fn new((name, gap, classes): TrackSpec, length: Duration, mut random: Random) -> Self {
        let mut events = Vec::new();
        let mut round: Vec<Class> = Vec::new();
        let mut at = Duration::ZERO;
        while at < length {
            let Some(class) = round.pop() else {
                round = classes.to_vec();
                shuffle(&mut round, &mut random);
                continue;
            };
            let event = ChaosFault {
                gap: within(gap, &mut random),
                class,
                lasts: within(class.lasts(), &mut random),
                choice: random.number(),
            };
            at += event.gap + event.lasts + Duration::from_millis(class.takes());
            events.push(event);
        }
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
