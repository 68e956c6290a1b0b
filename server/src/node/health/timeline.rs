//! Remembers the changes of leader, quorum and members that this node has seen. Nothing is decided
//! from them.
//!
//! An entry is a state with a beginning and an end, so that an outage is one entry with a duration.

use std::collections::VecDeque;
use std::time::Instant;

use conclave_shared::api::timeline::{
    ClusterChange, ClusterChangeKind, ClusterTimeline, KEPT_CHANGES,
};

use crate::node::Node;
use crate::raft::NodeId;
use crate::runtime::clock;

/// A change, with what is needed to end its state.
#[derive(Debug)]
struct TimelineEntry {
    change: ClusterChange,
    /// The unreachable member.
    id: Option<NodeId>,
    began: Instant,
}

impl TimelineEntry {
    fn is_open(&self, kind: ClusterChangeKind, id: Option<NodeId>) -> bool {
        self.change.ongoing && self.change.kind == kind && self.id == id
    }

    fn end(&mut self) {
        self.change.ongoing = false;
        self.change.duration_ms = Some(clock::millis(clock::since(self.began)));
    }
}

/// The newest changes, oldest first.
#[derive(Debug)]
pub(super) struct Timeline {
    entries: VecDeque<TimelineEntry>,
    since_ms: u64,
    /// The term of the last leader that was recorded.
    term: Option<u64>,
}

impl Timeline {
    pub(super) fn new() -> Self {
        Self {
            entries: VecDeque::new(),
            since_ms: clock::wall_ms(),
            term: None,
        }
    }

    fn add(&mut self, change: ClusterChange, id: Option<NodeId>) {
        if self.entries.len() >= KEPT_CHANGES {
            // A state that lasts keeps its beginning.
            let oldest = self.entries.iter().position(|it| !it.change.ongoing);
            if let Some(dropped) = self.entries.remove(oldest.unwrap_or(0)) {
                self.since_ms = self.since_ms.max(dropped.change.time_ms);
            }
        }
        let began = clock::now();
        self.entries.push_back(TimelineEntry { change, id, began });
    }

    fn open(&mut self, kind: ClusterChangeKind, id: Option<NodeId>) -> Option<&mut TimelineEntry> {
        let mut newest_first = self.entries.iter_mut().rev();
        newest_first.find(|it| it.is_open(kind, id))
    }

    fn note_leader(&mut self, name: &str, term: u64, is_own: bool) {
        if self.term == Some(term) {
            return;
        }
        let found_at_start = self.term.replace(term).is_none() && !is_own;
        if let Some(last) = self.open(ClusterChangeKind::Leader, None) {
            last.end();
        }
        let verb = if found_at_start { "is" } else { "became" };
        let text = format!("{name} {verb} leader (term {term})");
        let change = ClusterChange {
            term: Some(term),
            found_at_start,
            ..beginning(ClusterChangeKind::Leader, Some(name), text)
        };
        self.add(change, None);
    }

    fn note_quorum(&mut self, has_leader: bool) {
        let kind = ClusterChangeKind::NoQuorum;
        match self.open(kind, None) {
            Some(outage) if has_leader => outage.end(),
            None if !has_leader => {
                let text = "No leader with a majority".to_owned();
                self.add(beginning(kind, None, text), None);
            }
            _ => {}
        }
    }

    fn note_contact(&mut self, id: NodeId, name: &str, has_answered: bool) {
        let kind = ClusterChangeKind::Unreachable;
        match self.open(kind, Some(id)) {
            Some(outage) if has_answered => outage.end(),
            None if !has_answered => {
                let text = format!("{name} became unreachable");
                self.add(beginning(kind, Some(name), text), Some(id));
            }
            _ => {}
        }
    }

    fn changes(&self) -> Vec<ClusterChange> {
        let shown = |entry: &TimelineEntry| {
            let mut change = entry.change.clone();
            if change.ongoing {
                change.duration_ms = Some(clock::millis(clock::since(entry.began)));
            }
            change
        };
        self.entries.iter().map(shown).collect()
    }
}

/// Returns a state that begins now.
fn beginning(kind: ClusterChangeKind, node: Option<&str>, text: String) -> ClusterChange {
    ClusterChange {
        time_ms: clock::wall_ms(),
        kind,
        node: node.map(str::to_owned),
        term: None,
        text,
        duration_ms: None,
        ongoing: true,
        found_at_start: false,
    }
}

impl Node {
    /// Returns the changes of leader, quorum and members that this node has seen.
    #[must_use]
    pub fn timeline(&self) -> ClusterTimeline {
        let timeline = self.0.health.timeline.lock();
        ClusterTimeline {
            node: self.name().to_owned(),
            since_ms: timeline.since_ms,
            changes: timeline.changes(),
        }
    }

    /// Records the leader and the quorum, and ends the outages of removed members. Call frequently.
    pub(in crate::node) fn note_leadership(&self) {
        let (facts, has_leader) = (self.facts(), self.has_leader());
        let mut timeline = self.0.health.timeline.lock();
        // Until its first contact, a restarted node names the leader from before its stop.
        if let Some(leader) = facts.leader.as_ref().filter(|_| has_leader) {
            timeline.note_leader(&leader.name, facts.term, self.is_leader(&facts));
        }
        timeline.note_quorum(has_leader);
        for entry in timeline.entries.iter_mut().filter(|it| it.change.ongoing) {
            if entry.id.is_some_and(|id| !facts.members.contains_key(&id)) {
                entry.end();
            }
        }
    }

    /// Records whether a member has given its status.
    pub(super) fn note_member_contact(&self, id: NodeId, has_answered: bool) {
        if let Some(member) = self.facts().members.get(&id) {
            let mut timeline = self.0.health.timeline.lock();
            timeline.note_contact(id, &member.name, has_answered);
        }
    }

    /// Records that a member was added, promoted or removed.
    pub(in crate::node) fn note_member_change(&self, name: &str, text: String) {
        let change = ClusterChange {
            ongoing: false,
            ..beginning(ClusterChangeKind::Member, Some(name), text)
        };
        self.0.health.timeline.lock().add(change, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(timeline: &Timeline) -> Vec<(String, bool)> {
        let changes = timeline.changes().into_iter();
        changes.map(|it| (it.text, it.ongoing)).collect()
    }

    #[test]
    fn a_state_is_one_entry_however_often_it_is_seen() {
        let mut timeline = Timeline::new();
        for (name, term) in [("a", 4), ("a", 4), ("b", 5)] {
            timeline.note_leader(name, term, false);
        }
        for has_answered in [true, false, false, true, false] {
            timeline.note_contact(1, "a", has_answered);
        }
        let expected = [
            ("a is leader (term 4)", false),
            ("b became leader (term 5)", true),
            ("a became unreachable", false),
            ("a became unreachable", true),
        ];
        assert_eq!(lines(&timeline), expected.map(|it| (it.0.to_owned(), it.1)));
    }

    #[test]
    fn a_full_list_keeps_the_states_that_last() {
        let mut timeline = Timeline::new();
        timeline.since_ms = 0;
        timeline.note_contact(1, "a", false);
        for round in 0..4 * KEPT_CHANGES {
            timeline.note_quorum(round % 2 == 1);
        }
        let lines = lines(&timeline);
        assert_eq!(lines.len(), KEPT_CHANGES);
        assert_eq!(lines[0], ("a became unreachable".to_owned(), true));
        assert!(timeline.since_ms > 0);
    }
}
