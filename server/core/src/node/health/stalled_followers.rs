//! Detects followers that respond to heartbeats but receive no entries, for example because large
//! packets are dropped.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::node::Node;
use crate::node::consensus::Follower;
use crate::raft::NodeId;

/// A follower that lacks entries and receives none for this long is behind, however small its lag.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Each follower's match index, and how long it has been stuck.
#[derive(Debug, Default)]
pub(super) struct StallDetector(BTreeMap<NodeId, MatchProgress>);

#[derive(Debug)]
struct MatchProgress {
    match_index: u64,
    since: Instant,
    is_reported: bool,
}

impl StallDetector {
    /// Samples a follower. `last` is the leader's last index; `answers` is true if the follower
    /// responds to heartbeats. Returns true when a stall is first detected.
    pub(in crate::node) fn look(
        &mut self,
        follower: &Follower,
        answers: bool,
        last: u64,
        now: Instant,
    ) -> bool {
        let match_index = follower.match_index;
        let progress = self.0.entry(follower.id).or_insert(MatchProgress {
            match_index,
            since: now,
            is_reported: false,
        });
        if !answers || match_index >= last || match_index != progress.match_index {
            *progress = MatchProgress {
                match_index,
                since: now,
                is_reported: false,
            };
        }
        let is_late = now.saturating_duration_since(progress.since) >= STALL_TIMEOUT;
        is_late && !std::mem::replace(&mut progress.is_reported, is_late)
    }

    /// Returns whether replication to a follower has stalled.
    pub(in crate::node) fn has(&self, id: NodeId) -> bool {
        self.0.get(&id).is_some_and(|progress| progress.is_reported)
    }
}

impl Node {
    /// Logs the likely cause of a stall.
    pub(super) fn report_stalled_follower(&self, follower: &Follower, name: &str) {
        let consensus = &self.0.consensus;
        let cause = if !consensus.has_room(follower.id) {
            "its disk is full"
        } else if follower.match_index < consensus.progress().purged {
            "it needs a snapshot first, which takes long on a slow link"
        } else {
            "its link is very slow, or the network may be dropping large packets"
        };
        tracing::warn!(
            "`{name}` responds to heartbeats but has received no log entries for 10 s: {cause}"
        );
    }
}

#[cfg(test)]
mod tests {
    use conclave_base::runtime::clock;

    use super::*;

    #[test]
    fn only_who_answers_and_lacks_entries_for_long_is_without() {
        let began = clock::now();
        let at = |seconds| began + Duration::from_secs(seconds);
        let follower = |match_index| Follower {
            id: 2,
            match_index,
            last_ack: None,
        };
        let mut without = StallDetector::default();
        assert!(!without.look(&follower(5), true, 5, at(0)));
        assert!(!without.look(&follower(5), true, 5, at(20)), "up to date");
        assert!(!without.look(&follower(5), true, 6, at(29)));
        assert!(!without.has(2));
        assert!(without.look(&follower(5), true, 7, at(30)));
        assert!(!without.look(&follower(5), true, 7, at(31)), "logged once");
        assert!(without.has(2));
        assert!(!without.look(&follower(6), true, 7, at(32)), "progress");
        assert!(!without.has(2));
        assert!(!without.look(&follower(6), false, 9, at(60)), "no response");
        assert!(!without.look(&follower(6), true, 9, at(61)));
    }
}
