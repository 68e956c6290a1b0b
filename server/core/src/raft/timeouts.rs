//! The timeouts that must nest: a wait has to outlast the work that it waits for.
//!
//! Slow syncs extend the inner timeouts, so the outer ones must grow at least as fast. Fixed
//! timeouts are compared at compile time, and the others in the test below.

use std::time::Duration;

use super::RaftOptions;

/// The slowest sync with which a cluster must keep its leader.
const MAX_HEALTHY_SYNC_TIME: Duration = Duration::from_secs(2);
/// A voter whose sync has run for this long may hang too, and does not count as a successor.
pub(crate) const MAX_SUCCESSOR_SYNC: Duration = Duration::from_millis(2_500);
/// Commits count as stalled after this long without progress, while entries are pending and a
/// majority responds.
pub(crate) const COMMIT_STALL_TIMEOUT: Duration = Duration::from_secs(3);
/// Longest time for which entries that are still arriving at a majority excuse a lack of commits. It
/// covers the largest transaction, sent to four voters over one link of 20 Mbit/s.
pub(crate) const MAX_APPEND_TIME: Duration = Duration::from_secs(15);
/// Bounds of the time without progress after which a disk counts as stalled. The upper bound leaves
/// time for an election within 10 s.
pub(crate) const MIN_DISK_STALL: Duration = Duration::from_secs(5);
pub(crate) const MAX_DISK_STALL: Duration = Duration::from_secs(7);
/// Longest time that the state machine waits for a slow history before disabling it.
pub(crate) const HISTORY_WAIT: Duration = Duration::from_secs(5);
/// Applying counts as stalled after this long without progress.
pub(crate) const APPLY_STALL_TIMEOUT: Duration = Duration::from_secs(6);
/// Most time by which slow syncs extend a timeout that covers a commit.
pub(crate) const MAX_ALLOWANCE: Duration = Duration::from_secs(10);
/// Longest wait for another membership change to end.
pub(crate) const MEMBERSHIP_LOCK_TIMEOUT: Duration = Duration::from_secs(10);

/// The steps of a stop: clients of the etcd API move away, the node gives up its role, it sends
/// its multi-master changes, and running requests end. The handover includes releasing the locks of
/// connections, leaving the cluster, and a snapshot for the next start.
pub const STOP_ETCD_WAIT: Duration = Duration::from_secs(2);
pub const STOP_LOCKS_WAIT: Duration = Duration::from_millis(1_500);
pub const STOP_LEAVE_WAIT: Duration = Duration::from_secs(10);
pub const STOP_HANDOVER_WAIT: Duration = Duration::from_secs(12);
pub const STOP_MULTI_WAIT: Duration = Duration::from_secs(2);
pub const STOP_REQUESTS_WAIT: Duration = Duration::from_secs(5);
/// The end of the time for the handover, which the snapshot may not use.
pub const STOP_LAST_HANDOVER_WAIT: Duration = Duration::from_secs(2);
/// The process ends this long after a signal, whatever it waits for. The last log lines may take
/// some of the rest of the promised 25 s.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(22);

/// Returns true if the `inner` waits together are shorter than `outer`.
const fn fit(inner: &[Duration], outer: Duration) -> bool {
    match inner {
        [] => !outer.is_zero(),
        [first, rest @ ..] => fit(rest, outer.saturating_sub(*first)),
    }
}

const _: () = {
    assert!(fit(&[MAX_HEALTHY_SYNC_TIME], MAX_SUCCESSOR_SYNC));
    // The leader stays when all disks hang at once.
    assert!(fit(&[MAX_SUCCESSOR_SYNC], COMMIT_STALL_TIMEOUT));
    // The log shows progress at least every second sync.
    assert!(fit(&[MAX_HEALTHY_SYNC_TIME; 2], MIN_DISK_STALL));
    assert!(fit(&[MIN_DISK_STALL], MAX_DISK_STALL));
    assert!(fit(&[HISTORY_WAIT], APPLY_STALL_TIMEOUT));
    assert!(fit(&[STOP_LAST_HANDOVER_WAIT], STOP_HANDOVER_WAIT));
    assert!(fit(&[STOP_LOCKS_WAIT, STOP_LEAVE_WAIT], STOP_HANDOVER_WAIT));
    assert!(fit(
        &[
            STOP_ETCD_WAIT,
            STOP_HANDOVER_WAIT,
            STOP_MULTI_WAIT,
            STOP_REQUESTS_WAIT
        ],
        STOP_TIMEOUT
    ));
};

/// Longest wait for one membership change to commit, on fast disks.
pub(crate) const MEMBERSHIP_COMMIT_WAIT: Duration = Duration::from_secs(10);

/// Returns the longest round trip to its quorum with which a leader serves. One heartbeat is in
/// flight to each member, so slower rounds leave almost no time in which the lease holds.
#[must_use]
pub(crate) fn slowest_quorum_round(lease: Duration) -> Duration {
    lease * 3 / 4
}

/// The timeouts that depend on the round-trip time and on the present speed of the disks.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Timeouts {
    pub options: RaftOptions,
    /// Extra time that a commit may take. Zero while all disks are fast.
    pub allowance: Duration,
}

impl Timeouts {
    /// The allowance of each of a transfer's two steps, during which no write is accepted. It covers
    /// the running sync and one more.
    fn step_allowance(self) -> Duration {
        self.allowance.min(2 * MAX_HEALTHY_SYNC_TIME)
    }

    /// Longest wait for a transfer's target to catch up, and then for its election to begin.
    #[must_use]
    pub(crate) fn transfer_step(self) -> Duration {
        self.options.election_max + self.step_allowance()
    }

    /// Longest wait for a leader after a transfer has started: an election timeout for the target,
    /// another for the old leader, and their elections.
    #[must_use]
    pub(crate) fn successor(self) -> Duration {
        self.options.election_max * 5 / 2 + 2 * self.allowance
    }

    /// Longest wait for the leader's answer to a transfer.
    #[must_use]
    pub(crate) fn forwarded_transfer(self) -> Duration {
        2 * self.successor() + self.options.election_max
    }

    /// How long a request is repeated while there is no leader. At the default round-trip time this
    /// ends before the client crate's 10 s, so that the client learns that nothing was applied.
    #[must_use]
    pub(crate) fn retry(self) -> Duration {
        self.options.failover() + 2 * self.step_allowance()
    }

    /// Longest wait until a committed entry is applied. A revocation is synced first.
    #[must_use]
    pub(crate) fn apply(self) -> Duration {
        self.options.failover() + self.allowance
    }

    /// Longest wait of a request for a node that is catching up.
    #[must_use]
    pub(crate) fn catch_up(self) -> Duration {
        Duration::from_secs(7).max(2 * self.options.failover()) + self.allowance
    }

    /// Longest time in which a read learns its index: finding a leader, and reaching a quorum.
    #[must_use]
    pub(crate) fn read(self) -> Duration {
        self.retry().max(self.apply()) + self.options.lease()
    }

    /// Longest wait for a quorum of term reports, after which a read uses heartbeats.
    #[must_use]
    pub(crate) fn term_round(self) -> Duration {
        4 * self.options.round_trip
    }

    /// Longest wait of a leader for a new quorum round, which may follow one that is in flight.
    #[must_use]
    pub(crate) fn quorum_round(options: &RaftOptions) -> Duration {
        options.failover()
    }

    /// Longest wait for the leader's answer to a read: its quorum round, and the way there and back.
    #[must_use]
    pub(crate) fn forwarded_read(options: &RaftOptions) -> Duration {
        Self::quorum_round(options) + slowest_quorum_round(options.lease())
    }

    /// The time that all unanswered writes together should need to commit. Further writes wait.
    /// Renewals wait that long too, so one slow disk must not extend it by much.
    #[must_use]
    pub(crate) fn backlog(self) -> Duration {
        Duration::from_millis(500).max(4 * self.options.round_trip)
            + self.allowance.min(Duration::from_secs(1))
    }

    /// Longest wait of a write for that backlog, after which it is refused.
    #[must_use]
    pub(crate) fn admission(self) -> Duration {
        self.write() / 3
    }

    /// Longest wait for a commit, after which the outcome is reported as unknown.
    #[must_use]
    pub(crate) fn write(self) -> Duration {
        Duration::from_secs(5) + self.allowance
    }

    /// Longest wait for the leader's answer to a write.
    #[must_use]
    pub(crate) fn forwarded_write(self) -> Duration {
        self.write() + self.options.failover()
    }

    /// Longest wait of a lease renewal, which may be queued behind another write.
    #[must_use]
    pub(crate) fn renewal(self) -> Duration {
        2 * (self.retry() + self.forwarded_write())
    }

    /// How long a membership change is repeated while the leader is changing.
    #[must_use]
    pub(crate) fn change_retry(self) -> Duration {
        self.retry().max(Duration::from_secs(8) + self.allowance)
    }

    /// Longest wait for the leader's answer to a removal or a promotion.
    #[must_use]
    pub(crate) fn forwarded_change(self) -> Duration {
        Duration::from_secs(22) + self.allowance
    }

    /// Longest wait for the leader's answer to a join, which also commits the new member's id.
    #[must_use]
    pub(crate) fn forwarded_join(self) -> Duration {
        Duration::from_secs(25) + 2 * self.allowance
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_comes_before_the_default_timeout_of_the_client_crate() {
        let slowest = Timeouts {
            options: RaftOptions::default(),
            allowance: MAX_ALLOWANCE,
        };
        assert!(slowest.retry() < Duration::from_secs(10));
        let fast = Timeouts {
            allowance: Duration::ZERO,
            ..slowest
        };
        assert!(fast.read() + fast.catch_up() < Duration::from_secs(10));
    }

    #[test]
    fn each_wait_outlasts_the_work_that_it_waits_for() {
        for round_trip in [RaftOptions::ROUND_TRIP, RaftOptions::MAX_ROUND_TRIP] {
            let options = RaftOptions::for_round_trip(round_trip);
            let with = |allowance| Timeouts { options, allowance };
            let fast = with(Duration::ZERO);
            for slow in (0..=20).map(|step| with(MAX_ALLOWANCE * step / 20)) {
                let change = MEMBERSHIP_LOCK_TIMEOUT + MEMBERSHIP_COMMIT_WAIT + slow.allowance;
                let longer_transfer = 2 * (slow.transfer_step() - fast.transfer_step());
                let pairs = [
                    (slow.transfer_step(), slow.retry()),
                    (fast.retry() + longer_transfer, slow.retry()),
                    (slow.transfer_step(), slow.successor()),
                    (
                        slow.transfer_step() + slow.successor(),
                        slow.forwarded_transfer(),
                    ),
                    (slow.retry(), slow.change_retry()),
                    (
                        2 * slowest_quorum_round(options.lease()) + options.heartbeat,
                        Timeouts::quorum_round(&options),
                    ),
                    (slow.apply(), slow.catch_up()),
                    (
                        slow.term_round() + Timeouts::forwarded_read(&options),
                        slow.read(),
                    ),
                    (slow.retry().max(slow.apply()), slow.read()),
                    (slow.write() + round_trip, slow.forwarded_write()),
                    (slow.retry() + slow.forwarded_write(), slow.renewal()),
                    (change, slow.forwarded_change()),
                    (change + slow.write(), slow.forwarded_join()),
                ];
                let wrong = pairs.iter().position(|(inner, outer)| inner > outer);
                assert_eq!(wrong, None, "{slow:?}");
            }
        }
    }
}
