//! Tracks how far the other members have the log, on the leader and on its followers.
//!
//! The leader has the match indexes, and the followers read them in the leader's status. Nothing is
//! stored: after a restart, the start of the node's own log shows what it has kept for the others.

use std::collections::BTreeMap;

use conclave_shared::{NodeStatus, Role};

use super::Consensus;
use crate::raft::NodeId;

/// For each member, the index after which it may need the log.
#[derive(Debug, Default)]
pub(super) struct MemberLogs {
    indexes: BTreeMap<NodeId, u64>,
    /// The leader that has reported last, and its commit index then.
    last_report: Option<(NodeId, u64)>,
}

impl MemberLogs {
    /// Records a follower's match index, with its leader's commit index.
    pub(super) fn note_match(&mut self, id: NodeId, matched: u64, committed: u64) {
        // A later leader may replace the entries that are not committed.
        let index = matched.min(committed);

        // A new leader has the match index 0 for a member that it has not reached.
        if index == 0 {
            return;
        }

        // A deposed leader's report may arrive late.
        let known = self.indexes.entry(id).or_default();
        *known = index.max(*known);
    }

    /// Records a leader's commit index.
    fn note_leader(&mut self, id: NodeId, committed: u64) {
        // A leader may commit an entry before its own disk has it, so only its earlier report counts.
        if let Some((leader, earlier)) = self.last_report.replace((id, committed))
            && leader == id
        {
            self.note_match(id, earlier, earlier);
        }
    }

    /// Returns the indexes of `members`, and forgets all others. A member without a report may need all
    /// of the log, which starts after `log_start`.
    pub(super) fn of(&mut self, members: &[NodeId], log_start: u64) -> Vec<(NodeId, u64)> {
        self.indexes.retain(|id, _| members.contains(id));
        let with_index = |id: &NodeId| (*id, *self.indexes.entry(*id).or_insert(log_start));
        members.iter().map(with_index).collect()
    }
}

impl Consensus {
    /// Learns from a leader's status how far the members have the log.
    pub(in crate::node) fn note_member_logs(&self, status: &NodeStatus) {
        if self.extra_log.is_none() || status.role != Role::Leader {
            return;
        }
        let mut logs = self.member_logs.lock();
        logs.note_leader(status.id, status.commit_index);
        for follower in &status.followers {
            logs.note_match(follower.id, follower.match_index, status.commit_index);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_without_a_report_needs_the_log_from_where_it_began() {
        let mut logs = MemberLogs::default();
        logs.note_match(2, 0, 500);
        assert_eq!(logs.of(&[2], 100), [(2, 100)]);
        assert_eq!(logs.of(&[2, 3], 300), [(2, 100), (3, 300)]);
        assert_eq!(logs.of(&[3], 300), [(3, 300)]);
        assert_eq!(logs.indexes.len(), 1, "a removed member is forgotten");
    }

    #[test]
    fn only_committed_entries_count_and_a_change_of_the_leader_lowers_nothing() {
        let mut logs = MemberLogs::default();
        for (matched, committed, index) in [(510, 500, 500), (0, 900, 500), (400, 450, 500)] {
            logs.note_match(2, matched, committed);
            assert_eq!(logs.of(&[2], 100), [(2, index)]);
        }
    }

    #[test]
    fn a_leader_has_what_it_had_committed_one_report_earlier() {
        let mut logs = MemberLogs::default();
        for (leader, committed, indexes) in [
            (1, 200, [(1, 100), (2, 100)]),
            (1, 300, [(1, 200), (2, 100)]),
            (2, 400, [(1, 200), (2, 100)]),
            (2, 500, [(1, 200), (2, 400)]),
        ] {
            logs.note_leader(leader, committed);
            assert_eq!(logs.of(&[1, 2], 100), indexes);
        }
    }
}
