//! Tells streams that their node has lost its leader. One task checks that for all of them.

use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::node::Node;
use crate::runtime::{self, clock};

/// A stream that needs a leader ends after this long without one, or later while disks are slow.
const LEADERLESS_LIMIT: Duration = Duration::from_secs(3);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Interval between the checks of a call that waits for an election to end.
const ELECTION_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// A node that cannot catch up, as with a full disk, counts as started after this time.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(60);

/// Wakes the streams when a silent leader counts as lost, or is heard again. Never returns.
pub(in crate::node) async fn follow_leader_contact(node: Node) {
    let mut had_leader = false;
    loop {
        runtime::sleep(CHECK_INTERVAL).await;
        let has_leader = node.leaderless_for().is_none();
        // A stream may have seen a leader that came and went between two checks.
        if !(had_leader && has_leader) {
            node.0.watches.wake();
        }
        had_leader = has_leader;
    }
}

impl Node {
    /// Returns true if this node is in contact with a leader that can commit.
    #[must_use]
    pub fn has_leader(&self) -> bool {
        let facts = self.facts();
        let is_recent = |age| age < self.leader_wait();
        match self.is_leader(&facts) {
            true => self.0.consensus.quorum_age().is_some_and(is_recent),
            false => facts.leader.is_some(),
        }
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
                < LEADERLESS_LIMIT + self.timeouts().allowance
            {
                runtime::sleep(CHECK_INTERVAL).await;
            } else {
                return;
            }
        }
    }
}
