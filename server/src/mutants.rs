//! Deliberate defects that the tests must detect: `cargo xtask mutants`.
//!
//! Each is an `if mutants::is(…)` where a guarantee is enforced. Without the `mutants` feature it
//! compiles to nothing; with it, `CONCLAVE_MUTANT=M5` selects one defect for the process. The
//! simulation and unit tests select one per run. Never enable the feature in production.

/// A defect. The numbers match `tests/tools/measure/src/mutants/table.rs`, which lists the test that
/// detects each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Mutant {
    /// M1: an append is acknowledged when it is buffered, before the sync.
    AckBeforeSync = 1,
    /// M2: a vote is given when it is buffered, before the sync.
    VoteUnsynced = 2,
    /// M3: a leader answers `consistent` reads without asking a quorum.
    ReadWithoutQuorum = 3,
    /// M4: a read does not wait for its read index to be applied.
    ReadBeforeApply = 4,
    /// M5: a repeated request id is applied again.
    DedupeOff = 5,
    /// M6: a forwarded write with an unknown outcome is retried as a new request.
    RetryWithoutId = 6,
    /// M7: deadlines come from the clock of the node that applies.
    LocalClock = 7,
    /// M8: the changes of one command are made in an order that differs between processes, as a
    /// walk through a `HashMap` would.
    HashOrder = 8,
    /// M9: a snapshot is written in place, without a sync and a rename.
    SnapshotInPlace = 9,
    /// M10: fencing tokens are counted per lock, from 1. A free lock is deleted, which resets its
    /// counter.
    TokenPerLock = 10,
    /// M11: any client can release the holder's lock.
    ReleaseByAnybody = 11,
    /// M12: a stream begins one revision too late.
    ResumeOffByOne = 12,
    /// M13: a watcher whose resume point is gone skips to the next change, and no gap is reported.
    SilentLag = 13,
    /// M14: watchers receive a put when it is proposed.
    EventBeforeCommit = 14,
    /// M15: a snapshot records the latest applied index, which may be newer than the state in the
    /// snapshot. Only snapshots store state and applied index together on disk.
    AppliedApart = 15,
    /// M16: a node that joins with an empty directory reuses the id of the earlier member of that
    /// name.
    IdReused = 16,
    /// M17: a multi-master write is answered before the sync.
    MultiAckBeforeSync = 17,
    /// M18: a multi-master value becomes visible although the write that replaces it arrived first.
    /// The tests of `multi` detect M18 to M21.
    NoEarly = 18,
    /// M19: a copy of another node's keys omits the record of values overwritten before they
    /// arrived.
    CopyWithoutEarly = 19,
    /// M20: after a restart, a node numbers its multi-master changes under a run id from its disk
    /// instead of a new random one.
    RunFromDisk = 20,
    /// M21: merging multi-master states drops the record of a run (one process's changes) once all
    /// its values are overwritten or deleted.
    EndedRunForgotten = 21,
    /// M22: a permission applies to every key and lock, whatever its prefix.
    NoPrefixCheck = 22,
    /// M23: streams and held locks continue after their token was revoked.
    StreamOutlivesToken = 23,
    /// M25: a new election begins while votes are being synced. The simulation detects it.
    NoWaitForVotes = 25,
    /// M27: the renewal of a lease is acknowledged, but its deadline stays. The simulation detects
    /// M27 and M28.
    RenewalIgnored = 27,
    /// M28: a key that is overwritten under a lease does not end with the lease.
    KeyOutlivesLease = 28,
    /// M29: the leader raises the data format without asking the members.
    FormatGateSkipped = 29,
    /// M30: a progress request of the etcd API is answered before the events up to its revision.
    EarlyProgress = 30,
    /// M32: a `default` read does not wait for entries that followers may already have applied.
    /// The simulation detects M32 to M37.
    ReadBehindFollowers = 32,
    /// M33: the age of a state ignores entries that followers may already have applied.
    AgeBehindFollowers = 33,
    /// M34: a leader whose sync does not end stays the leader.
    StalledSyncIgnored = 34,
    /// M35: a leader that applies nothing stays the leader.
    StalledApplyIgnored = 35,
    /// M36: a candidate waits for every voter before it takes part in the next election.
    WaitForSilentVoter = 36,
    /// M37: only syncs are timed, and not the other waits of the log's thread, such as a hung read.
    QueuedWorkUntimed = 37,
    /// M38: only the first group of a log file has a mark. The tests of `storage::log` detect it.
    MarkMissing = 38,
    /// M49: a restarted voter votes before the leader lease that it may have granted has expired.
    /// The simulation detects M49 and M50.
    RestartForgetsLease = 49,
    /// M50: a leader without a quorum never pauses its heartbeats.
    NeverSilent = 50,
    /// M51: a reader needs only the leader's term report. The simulation detects M51 to M64.
    LeaderReportSuffices = 51,
    /// M52: a reader counts a voter that reports a later term than the leader's.
    LaterTermCounts = 52,
    /// M53: a reader counts the term reports of learners.
    LearnerCounts = 53,
    /// M54: a reader counts a quorum by its own membership, which may be outdated.
    ReadersMembershipDecides = 54,
    /// M55: a restarted voter reports term 0, and a reader counts lower terms.
    TermForgottenAtRestart = 55,
    /// M56: a leader reports a read index before the first commit of its term.
    IndexBeforeFirstCommit = 56,
    /// M57: a leader without a lease reports a read index. Only a rolled-back voter makes that unsafe.
    IndexWithoutLease = 57,
    /// M58: a leader reports its applied index instead of its commit index.
    AppliedIndexReported = 58,
    /// M59: a read gets the result of a round that began before it arrived.
    ReadJoinsRunningRound = 59,
    /// M60: a tick overtakes the queued proposals.
    TickOvertakes = 60,
    /// M61: renewals wait in line with large writes.
    RenewalsWait = 61,
    /// M62: a leader whose quorum always answers late stays the leader.
    LateQuorumIgnored = 62,
    /// M63: a leader that has paused its heartbeats still sends entries to a lagging voter.
    AppendsDuringPause = 63,
    /// M64: the leader keeps its log for a member that is slower than the writes.
    LogKeptForSlowMember = 64,
}

/// Returns whether a leader reports a read index without a lease. The lease would hide M51 to M56.
#[inline]
#[must_use]
pub fn ignores_lease_of_reports() -> bool {
    is(Mutant::LeaderReportSuffices)
        || is(Mutant::LaterTermCounts)
        || is(Mutant::LearnerCounts)
        || is(Mutant::ReadersMembershipDecides)
        || is(Mutant::TermForgottenAtRestart)
        || is(Mutant::IndexBeforeFirstCommit)
        || is(Mutant::IndexWithoutLease)
}

/// Returns whether this process has the defect.
#[cfg(not(any(test, feature = "mutants", feature = "simulation")))]
#[inline]
#[must_use]
pub const fn is(_mutant: Mutant) -> bool {
    false
}

/// Returns whether this process has the defect.
#[cfg(all(feature = "mutants", not(any(test, feature = "simulation"))))]
#[must_use]
pub fn is(mutant: Mutant) -> bool {
    chosen::number() == mutant as u8
}

/// Returns whether the run on this thread has the defect.
#[cfg(any(test, feature = "simulation"))]
#[must_use]
pub fn is(mutant: Mutant) -> bool {
    CHOSEN.get() == Some(mutant)
}

#[cfg(any(test, feature = "simulation"))]
thread_local! {
    static CHOSEN: std::cell::Cell<Option<Mutant>> = const { std::cell::Cell::new(None) };
}

/// Selects the defect for this thread; `None` turns defects off.
#[cfg(any(test, feature = "simulation"))]
pub fn choose(mutant: Option<Mutant>) {
    CHOSEN.set(mutant);
}

/// With [`Mutant::HashOrder`], puts items into an order that differs between processes.
#[cfg(feature = "mutants")]
pub fn disordered<T: std::hash::Hash>(mut items: Vec<T>) -> Vec<T> {
    if is(Mutant::HashOrder) {
        items.sort_by_cached_key(chosen::hash);
    }
    items
}

#[cfg(feature = "mutants")]
mod chosen {
    use std::hash::{BuildHasher, Hash, RandomState};
    use std::sync::OnceLock;

    /// Returns the number of the defect, 0 for none.
    #[cfg(not(any(test, feature = "simulation")))]
    #[expect(clippy::disallowed_methods, reason = "a test switch, not a setting")]
    pub(super) fn number() -> u8 {
        static NUMBER: OnceLock<u8> = OnceLock::new();
        *NUMBER.get_or_init(|| {
            let text = std::env::var("CONCLAVE_MUTANT").unwrap_or_default();
            text.trim_start_matches('M').parse().unwrap_or(0)
        })
    }

    /// Hashes with a per-process random seed.
    pub(super) fn hash<T: Hash>(item: &T) -> u64 {
        static SEED: OnceLock<RandomState> = OnceLock::new();
        SEED.get_or_init(RandomState::new).hash_one(item)
    }
}
