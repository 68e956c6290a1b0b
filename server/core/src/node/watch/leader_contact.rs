//! Tells streams that their node has lost its leader, or is behind. One task checks that for all of them.

use std::sync::atomic::Ordering;
use std::time::Duration;

use conclave_base::runtime::{self, clock};

use crate::node::{Node, ServiceError};

/// A stream that needs a leader ends after this long without one, or later with slow disks or a long round trip.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(3);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Interval between the checks of a call that waits for an election to end.
const ELECTION_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// A node that cannot catch up, as on a slow link, counts as started after this time.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);

/// What a long call needs from its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallNeeds {
    Membership,
    /// The disk space for changes that other nodes have. A leader is not needed.
    RoomForChanges,
    /// A working leader. Locks and renewals go through the leader, however old this node's state is.
    Leader,
    /// A working leader, and its changes in time.
    NewChanges,
}

/// Wakes the streams when the node loses its leader or falls behind, or recovers, and keeps the
/// timeline current. Never returns.
pub(in crate::node) async fn follow_leader_contact(node: Node) {
    let (mut had_leader, mut was_behind) = (false, false);
    loop {
        runtime::sleep(CHECK_INTERVAL).await;
        node.note_leadership();
        let is_behind = node.is_state_behind();
        let leaderless_for = node.leaderless_for();
        let has_leader = leaderless_for.is_none();
        let is_lost = leaderless_for >= Some(node.leaderless_limit());
        node.0
            .watches
            .is_leader_lost
            .store(is_lost, Ordering::Relaxed);
        // A stream may have seen a leader that came and went between two checks.
        if !(had_leader && has_leader) || is_behind != was_behind || node.is_blocked_by_disk() {
            node.0.watches.wake();
        }
        (had_leader, was_behind) = (has_leader, is_behind);
    }
}

impl Node {
    /// Returns true if this node has had no working leader for longer than an election takes, or is
    /// behind.
    pub(super) fn is_leader_lost(&self) -> bool {
        self.is_still_behind()
            || (self.0.watches.is_leader_lost.load(Ordering::Relaxed) && !self.has_leader())
    }

    /// Returns whether a stream that requires a leader may begin. Cancel safe.
    pub(super) async fn gets_new_changes(&self) -> bool {
        self.finds_leader().await && !self.stays_behind().await
    }

    /// Returns whether this node is behind. After an outage it needs a moment to learn its age.
    async fn stays_behind(&self) -> bool {
        if !self.is_still_behind() {
            return false;
        }
        runtime::sleep(CHECK_INTERVAL).await;
        self.is_still_behind()
    }

    /// Returns whether a full disk keeps this node behind the others. Cancel safe.
    ///
    /// The answer `true` takes two checks, because a node may catch up just after an outage. The
    /// pause also paces a client that has no other address and tries again at once.
    pub async fn stays_blocked_by_disk(&self) -> bool {
        if !self.is_blocked_by_disk() {
            return false;
        }
        runtime::sleep(CHECK_INTERVAL).await;
        self.is_blocked_by_disk()
    }

    fn leaderless_limit(&self) -> Duration {
        LEADERLESS_TIMEOUT.max(self.leader_wait()) + self.timeouts().allowance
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

    /// Returns true once this node has the data, and has caught up or cannot do so.
    #[must_use]
    pub fn has_started(&self) -> bool {
        let latch = &self.0.watches.has_started;
        if latch.load(Ordering::Relaxed) {
            return true;
        }
        let is_wait_over = self.has_caught_up()
            || self.is_blocked_by_disk()
            || self.leaderless_for() >= Some(LEADERLESS_TIMEOUT)
            || clock::since(self.0.started) >= CATCH_UP_TIMEOUT;
        let has_started = is_wait_over && self.has_data();
        latch.fetch_or(has_started, Ordering::Relaxed) || has_started
    }

    /// Completes when this node no longer has what a call needs, and returns why. A stream would
    /// look healthy, but show no changes. Cancel safe.
    pub async fn cut_off(&self, needs: CallNeeds) -> ServiceError {
        let mut lost_at = None;
        loop {
            let changed = self.0.watches.facts_changed.notified();
            if self.is_removed() {
                return ServiceError::Removed;
            }
            if needs == CallNeeds::NewChanges && self.stays_behind().await {
                return self.no_leader("this node is behind");
            }
            if needs == CallNeeds::RoomForChanges && self.stays_blocked_by_disk().await {
                return ServiceError::DiskFull;
            }
            let needs_leader = matches!(needs, CallNeeds::Leader | CallNeeds::NewChanges);
            if !needs_leader || self.has_leader() {
                lost_at = None;
                changed.await;
            } else if clock::since(*lost_at.get_or_insert_with(clock::now))
                < self.leaderless_limit()
            {
                runtime::sleep(CHECK_INTERVAL).await;
            } else {
                return self.no_leader("this node has lost its leader");
            }
        }
    }
}
