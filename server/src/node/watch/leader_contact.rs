//! Tells streams that their node has lost its leader. One task checks that for all of them.

use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::node::Node;
use crate::runtime::{self, clock};

/// A stream that needs a leader ends after this long without one, or later with slow disks or a long round trip.
const LEADERLESS_LIMIT: Duration = Duration::from_secs(3);
/// A follower that is behind and applies nothing for this long is cut off, although heartbeats arrive.
/// Its disk may be full, or the network may drop large packets.
const STUCK_LIMIT: Duration = Duration::from_secs(10);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Interval between the checks of a call that waits for an election to end.
const ELECTION_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// A node that cannot catch up, as with a full disk, counts as started after this time.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(60);

/// Wakes the streams when a silent leader counts as lost, or is heard again. Never returns.
pub(in crate::node) async fn follow_leader_contact(node: Node) {
    let mut had_leader = false;
    let mut progress = (0, clock::now());
    loop {
        runtime::sleep(CHECK_INTERVAL).await;
        let applied = node.0.consensus.published().events().applied();
        if applied != progress.0 || node.contact().leaders_commit() <= Some(applied) {
            progress = (applied, clock::now());
        }
        let is_stuck = clock::since(progress.1) >= STUCK_LIMIT + node.timeouts().allowance;
        let was_stuck = node.0.watches.is_stuck.swap(is_stuck, Ordering::Relaxed);
        let leaderless_for = node.leaderless_for();
        let has_leader = leaderless_for.is_none();
        let is_lost = leaderless_for >= Some(node.leaderless_limit());
        node.0
            .watches
            .is_leader_lost
            .store(is_lost, Ordering::Relaxed);
        // A stream may have seen a leader that came and went between two checks.
        if !(had_leader && has_leader) || is_stuck != was_stuck {
            node.0.watches.wake();
        }
        had_leader = has_leader;
    }
}

impl Node {
    /// Returns true if this node has had no working leader for longer than an election takes, or
    /// gets no changes from its leader.
    pub(super) fn is_leader_lost(&self) -> bool {
        let watches = &self.0.watches;
        watches.is_stuck.load(Ordering::Relaxed)
            || (watches.is_leader_lost.load(Ordering::Relaxed) && !self.has_leader())
    }

    fn leaderless_limit(&self) -> Duration {
        LEADERLESS_LIMIT.max(self.leader_wait()) + self.timeouts().allowance
    }

    /// Returns the time since this node was first seen without a leader; `None` if it has one.
    fn leaderless_for(&self) -> Option<Duration> {
        let has_leader = self.has_leader();
        let mut since = self.0.watches.leaderless_since.lock();
        *since = (!has_leader).then(|| since.unwrap_or_else(clock::now));
        since.map(clock::since)
    }

    /// Returns whether this node has a leader. Waits only while a usual election may still end.
    /// Cancel safe.
    pub async fn finds_leader(&self) -> bool {
        while let Some(time) = self.leaderless_for() {
            if time >= self.timeouts().retry() {
                return false;
            }
            runtime::sleep(ELECTION_CHECK_INTERVAL).await;
        }
        true
    }

    /// Returns true once this node has caught up since its start, or waiting for that is of no use.
    #[must_use]
    pub fn has_started(&self) -> bool {
        let latch = &self.0.watches.has_started;
        if latch.load(Ordering::Relaxed) {
            return true;
        }
        let has_started = self.has_caught_up()
            || self.leaderless_for() >= Some(LEADERLESS_LIMIT)
            || clock::since(self.0.started) >= CATCH_UP_LIMIT;
        latch.fetch_or(has_started, Ordering::Relaxed) || has_started
    }

    /// Completes when this node was removed, or if `needs_leader`, has had no leader for 3 s. Its
    /// streams would look healthy, but show no changes. Cancel safe.
    pub async fn cut_off(&self, needs_leader: bool) {
        let mut lost_at = None;
        loop {
            let changed = self.0.watches.facts_changed.notified();
            if self.is_removed() {
                return;
            }
            if !needs_leader || self.has_leader() {
                lost_at = None;
                changed.await;
            } else if clock::since(*lost_at.get_or_insert_with(clock::now))
                < self.leaderless_limit()
            {
                runtime::sleep(CHECK_INTERVAL).await;
            } else {
                return;
            }
        }
    }
}
