//! The kinds of faults, and the planner that draws them from a random seed.

use std::time::Duration;

use conclave_test_support::Random;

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
    /// One of the four cuts above, at the leader.
    CutLeader,
    CutOther,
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
    /// Only the leader's links are slow. The fault goes on until a write is acknowledged.
    SlowLeader,
    /// The same on another node.
    SlowOther,
    /// The same on one of the leader's links.
    SlowLink,
    /// A firewall forgets the connections that one follower has opened. The fault goes on until that
    /// follower acknowledges a write, so no other fault may overlap it.
    ForgottenFollower,
}

impl Class {
    /// Returns whether a fault of one node is meant for the leader.
    pub(crate) const fn targets_leader(self) -> bool {
        matches!(
            self,
            Self::KillLeader
                | Self::PauseLeader
                | Self::CutLeader
                | Self::HungLeaderDisk
                | Self::SlowLeader
                | Self::SlowLink
        )
    }

    /// Returns the minimum and maximum duration, in milliseconds.
    const fn lasts(self) -> (usize, usize) {
        match self {
            Self::KillLeader | Self::KillOther | Self::KillAll => (200, 1_500),
            Self::PauseLeader | Self::PauseOther => (200, 5_000),
            Self::Isolate
            | Self::Deaf
            | Self::Mute
            | Self::OneLink
            | Self::CutLeader
            | Self::CutOther => (500, 4_000),
            Self::Ring | Self::LeaderInMinority | Self::LastLink => (1_000, 4_000),
            Self::Slow | Self::Flaky | Self::Reset | Self::Narrow => (1_000, 5_000),
            Self::LostLarge | Self::ClosedPort => (1_000, 5_000),
            Self::SlowLeader | Self::SlowOther | Self::SlowLink => (2_000, 6_000),
            Self::Clock => (1_000, 4_000),
            Self::SlowDisk | Self::SlowDisks => (4_000, 15_000),
            Self::HungLeaderDisk | Self::HungOtherDisk | Self::HungDisks => (3_000, 10_000),
            Self::Add | Self::Remove => (500, 3_000),
            Self::Wipe | Self::Transfer | Self::Forgotten | Self::ForgottenFollower => (0, 0),
        }
    }

    /// Returns the estimated extra time for elections and catching up, in milliseconds.
    pub(crate) const fn takes(self) -> u64 {
        match self {
            Self::Add | Self::Remove | Self::Wipe => 3_000,
            Self::Transfer => 500,
            _ => 0,
        }
    }
}

/// One planned fault of a track.
#[derive(Debug, Clone, Copy)]
pub struct Fault {
    /// Delay after the end of the previous fault in the track.
    pub(crate) gap: Duration,
    pub(crate) class: Class,
    pub(crate) lasts: Duration,
    /// Random value that selects the node and the fault's other parameters.
    pub(crate) choice: u64,
}

/// An endless track of faults. Each round has the given classes, shuffled.
#[derive(Debug)]
pub struct Schedule {
    random: Random,
    classes: &'static [Class],
    gap_ms: (usize, usize),
    max_duration_ms: usize,
    round: Vec<Class>,
}

impl Schedule {
    /// `gap_ms` is the shortest and the longest time between two faults.
    #[must_use]
    pub const fn new(seed: u64, classes: &'static [Class], gap_ms: (usize, usize)) -> Self {
        Self {
            random: Random::new(seed),
            classes,
            gap_ms,
            max_duration_ms: usize::MAX,
            round: Vec::new(),
        }
    }

    /// Limits the duration of each fault.
    #[must_use]
    pub const fn max_duration_ms(mut self, limit: usize) -> Self {
        self.max_duration_ms = limit;
        self
    }
}

impl Iterator for Schedule {
    type Item = Fault;

    /// The order of the draws must stay, or the seeds that once failed would give other faults.
    fn next(&mut self) -> Option<Fault> {
        if self.round.is_empty() {
            self.round = self.classes.to_vec();
            shuffle(&mut self.round, &mut self.random);
        }
        let class = self.round.pop()?;
        let (least, most) = class.lasts();
        let most = most.min(self.max_duration_ms);
        Some(Fault {
            gap: within(self.gap_ms, &mut self.random),
            class,
            lasts: within((least.min(most), most), &mut self.random),
            choice: self.random.number(),
        })
    }
}

/// Returns a random duration in a range given in milliseconds.
pub(crate) fn within((least, most): (usize, usize), random: &mut Random) -> Duration {
    let milliseconds = least + random.below(most - least + 1);
    Duration::from_millis(u64::try_from(milliseconds).unwrap_or(u64::MAX))
}

pub(crate) fn shuffle<T>(items: &mut [T], random: &mut Random) {
    for last in (1..items.len()).rev() {
        items.swap(last, random.below(last + 1));
    }
}
