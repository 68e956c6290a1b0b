//! Remembers the restarts, and the changes of leader, quorum and members, that this node has seen.
//! Nothing is decided from them.
//!
//! An entry is a state with a beginning and an end, so that an outage is one entry with a duration.
//! What this node learns late, after a start or while it catches up, is not listed as a change.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use conclave_base::runtime::clock;
use conclave_shared::MarkKind;
use conclave_shared::api::timeline::{
    ClusterChange, ClusterChangeKind, ClusterTimeline, MAX_KEPT_CHANGES,
};

use super::outages::MemberContacts;
use super::replicas::COMPARISON_INTERVAL;
use crate::node::Node;
use crate::node::consensus::Facts;
use crate::raft::NodeId;

/// A change of members is recent if the cluster lacked it this many leases ago.
const RECENT_LEASES: u32 = 4;

/// A change, with what is needed to end its state.
#[derive(Debug)]
struct TimelineEntry {
    change: ClusterChange,
    /// The unreachable member.
    id: Option<NodeId>,
    began: Instant,
    /// When the unreachable member last failed to answer.
    missed_at: Option<Instant>,
}

impl TimelineEntry {
    fn is_open(&self, kind: ClusterChangeKind, id: Option<NodeId>) -> bool {
        self.change.ongoing && self.change.kind == kind && self.id == id
    }

    fn end(&mut self) {
        self.change.ongoing = false;
        // If this node was frozen, it does not know whether the member stayed away meanwhile.
        let known_until = self.missed_at.map(|at| at + 2 * COMPARISON_INTERVAL);
        let ended = known_until.map_or_else(clock::now, |at| at.min(clock::now()));
        self.change.duration_ms = Some(clock::millis(ended.duration_since(self.began)));
    }
}

/// The newest changes, oldest first.
#[derive(Debug)]
pub(super) struct Timeline {
    entries: VecDeque<TimelineEntry>,
    since_ms: u64,
    /// The term of the last leader that was recorded.
    term: Option<u64>,
    /// When this node last had a working leader.
    led_at: Option<Instant>,
    /// The term of the last entry that this node had applied when it started.
    term_at_start: u64,
    has_restarted: bool,
    /// A recent time, and a log index that covers all that was committed then.
    current_at: Option<(Instant, u64)>,
    pub(super) contacts: MemberContacts,
}

impl Timeline {
    pub(super) fn new(term_at_start: u64) -> Self {
        Self {
            entries: VecDeque::new(),
            since_ms: clock::wall_ms(),
            term: None,
            led_at: None,
            term_at_start,
            has_restarted: false,
            current_at: None,
            contacts: MemberContacts::default(),
        }
    }

    fn add(&mut self, change: ClusterChange, id: Option<NodeId>, began: Instant) {
        if self.entries.len() >= MAX_KEPT_CHANGES {
            // A state that lasts keeps its beginning.
            let oldest = self.entries.iter().position(|it| !it.change.ongoing);
            if let Some(dropped) = self.entries.remove(oldest.unwrap_or(0)) {
                self.since_ms = self.since_ms.max(dropped.change.time_ms);
            }
        }
        let entry = TimelineEntry {
            change,
            id,
            began,
            missed_at: id.map(|_| began),
        };
        let at = self.entries.partition_point(|it| it.began <= began);
        self.entries.insert(at, entry);
    }

    fn open(&mut self, kind: ClusterChangeKind, id: Option<NodeId>) -> Option<&mut TimelineEntry> {
        let mut newest_first = self.entries.iter_mut().rev();
        newest_first.find(|it| it.is_open(kind, id))
    }

    /// Records a working leader. Returns the text for the charts, unless this is only the leader that
    /// this node finds at its start.
    fn note_leader(&mut self, name: &str, term: u64, is_own: bool) -> Option<String> {
        let led_at = self.led_at.replace(clock::now());
        if self.term.replace(term) == Some(term) {
            return None;
        }
        let found_at_start = if is_own {
            // A leader that restarts quickly may go on in its term.
            self.has_restarted && term <= self.term_at_start
        } else {
            // A node that was stopped, cut off or frozen does not know when the election was.
            led_at.is_none() || self.contacts.isolated_at > led_at
        };
        if let Some(last) = self.open(ClusterChangeKind::Leader, None) {
            last.end();
        }
        let verb = if found_at_start { "is" } else { "became" };
        let text = format!("{name} {verb} leader (term {term})");
        let change = ClusterChange {
            term: Some(term),
            found_at_start,
            ..beginning(ClusterChangeKind::Leader, Some(name), text.clone())
        };
        self.add(change, None, clock::now());
        (!found_at_start || led_at.is_some()).then_some(text)
    }

    fn note_quorum(&mut self, has_leader: bool) {
        let kind = ClusterChangeKind::NoQuorum;
        match self.open(kind, None) {
            Some(outage) if has_leader => outage.end(),
            None if !has_leader => {
                let text = "No leader with a majority".to_owned();
                self.add(beginning(kind, None, text), None, clock::now());
            }
            _ => {}
        }
    }

    pub(super) fn is_unreachable(&self, id: NodeId) -> bool {
        let mut entries = self.entries.iter();
        entries.any(|it| it.is_open(ClusterChangeKind::Unreachable, Some(id)))
    }

    pub(super) fn note_unreachable(&mut self, id: NodeId, name: &str) {
        let (kind, now) = (ClusterChangeKind::Unreachable, clock::now());
        if let Some(outage) = self.open(kind, Some(id)) {
            outage.missed_at = Some(now);
        } else {
            let text = format!("{name} became unreachable");
            self.add(beginning(kind, Some(name), text), Some(id), now);
        }
    }

    pub(super) fn note_reachable(&mut self, id: NodeId) {
        if let Some(outage) = self.open(ClusterChangeKind::Unreachable, Some(id)) {
            outage.end();
        }
    }

    /// Records the time in which this node, named `name`, was frozen, if it has noticed one.
    fn note_freeze(&mut self, name: &str) {
        let Some((began, ended)) = self.contacts.freeze.take() else {
            return;
        };
        let text = format!("{name} was frozen");
        let change = ClusterChange {
            time_ms: clock::wall_ms().saturating_sub(clock::millis(clock::since(began))),
            duration_ms: Some(clock::millis(ended.duration_since(began))),
            ongoing: false,
            ..beginning(ClusterChangeKind::Unreachable, Some(name), text)
        };
        self.add(change, None, began);
    }

    pub(super) fn note_restart(&mut self, name: &str, started: Instant) {
        let text = format!("{name} restarted");
        let change = ClusterChange {
            time_ms: clock::wall_ms().saturating_sub(clock::millis(clock::since(started))),
            ongoing: false,
            ..beginning(ClusterChangeKind::Restart, Some(name), text)
        };
        self.add(change, None, started);
    }

    /// Records the restarts that handshakes have shown.
    pub(super) fn note_restarts(&mut self, facts: &Facts, restarts: Vec<(NodeId, Instant)>) {
        for (id, started) in restarts {
            if let Some(member) = facts.members.get(&id) {
                self.contacts.forget_uptime(id);
                self.note_restart(&member.name, started);
            }
        }
    }

    /// Returns whether the log entry at `index` was committed within the last `period`.
    fn is_recent(&self, index: u64, period: Duration) -> bool {
        self.current_at
            .is_some_and(|(at, applied)| index > applied && clock::since(at) <= period)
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

    /// Records that this node has run before, with the same data. Call before its tasks start.
    pub fn note_own_restart(&self) {
        let mut timeline = self.0.health.timeline.lock();
        timeline.has_restarted = true;
        timeline.note_restart(self.name(), clock::now());
    }

    /// Records the leader, the quorum and restarts, and ends the outages of removed members. Call
    /// frequently.
    pub(in crate::node) fn note_leadership(&self) {
        let (facts, has_leader) = (self.facts(), self.has_leader());
        let (now, state) = (clock::now(), self.position_with_age());
        let mut timeline = self.0.health.timeline.lock();
        timeline.contacts.check(&facts, now);
        timeline.note_freeze(self.name());
        timeline.note_restarts(&facts, self.0.peers.take_restarts());
        if let Some(at) = state.age.and_then(|age| now.checked_sub(age)) {
            timeline.current_at = Some((at, state.position.applied_index));
        }
        // Until its first contact, a restarted node names the leader from before its stop.
        if let Some(leader) = facts.leader.as_ref().filter(|_| has_leader)
            && let Some(text) =
                timeline.note_leader(&leader.name, facts.term, self.is_leader(&facts))
        {
            self.0.options.metrics.mark(MarkKind::Leader, text);
        }
        timeline.note_quorum(has_leader);
        for entry in timeline.entries.iter_mut().filter(|it| it.change.ongoing) {
            if entry.id.is_some_and(|id| !facts.members.contains_key(&id)) {
                entry.end();
            }
        }
    }

    /// Marks the loss of the leader on the charts, unless this node knows that leader only from before
    /// its start.
    pub(in crate::node) fn note_lost_leader(&self, name: &str) {
        if self.0.health.timeline.lock().led_at.is_some() {
            let text = format!("lost the leader {name}");
            self.0.options.metrics.mark(MarkKind::Leader, text);
        }
    }

    /// Records on the charts and in the timeline that a member was added, promoted or removed between
    /// two memberships. Leaves out a change that this node only replays.
    pub(in crate::node) fn note_member_change(
        &self,
        (before, now): (&Facts, &Facts),
        name: &str,
        change: &str,
    ) {
        let consensus = &self.0.consensus;
        let period = RECENT_LEASES * consensus.longest_lease() + consensus.syncs().allowance();
        let mut timeline = self.0.health.timeline.lock();
        let is_own_decision = self.is_leader(before) && self.is_leader(now);
        let is_own_arrival = name == self.name()
            && !timeline.has_restarted
            && timeline.current_at.is_none()
            && now.members.contains_key(&consensus.id());
        if !is_own_decision && !is_own_arrival && !timeline.is_recent(now.version.index(), period) {
            return;
        }
        let text = format!("{name} {change}");
        self.0.options.metrics.mark(MarkKind::Member, text.clone());
        let change = ClusterChange {
            ongoing: false,
            ..beginning(ClusterChangeKind::Member, Some(name), text)
        };
        timeline.add(change, None, clock::now());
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
        let mut timeline = Timeline::new(0);
        for (name, term) in [("a", 4), ("a", 4), ("b", 5)] {
            timeline.note_leader(name, term, false);
        }
        for _ in 0..2 {
            timeline.note_reachable(1);
            timeline.note_unreachable(1, "a");
            timeline.note_unreachable(1, "a");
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
    fn a_leader_that_this_node_only_learns_of_is_no_election() {
        let mut timeline = Timeline::new(4);
        timeline.has_restarted = true;
        assert_eq!(timeline.note_leader("own", 4, true), None);
        assert!(timeline.note_leader("a", 5, false).is_some());
        timeline.contacts.isolated_at = Some(clock::now() + Duration::from_millis(1));
        let mark = timeline.note_leader("b", 6, false);
        assert_eq!(mark.as_deref(), Some("b is leader (term 6)"));
        assert!(timeline.note_leader("own", 7, true).is_some());
    }

    #[test]
    fn a_change_is_recent_only_if_a_recent_state_lacked_it() {
        let (mut timeline, period) = (Timeline::new(0), Duration::from_secs(3));
        assert!(!timeline.is_recent(9, period), "starting");
        timeline.current_at = Some((clock::now(), 8));
        assert!(timeline.is_recent(9, period));
        assert!(!timeline.is_recent(8, period));
        timeline.current_at = clock::now().checked_sub(2 * period).map(|at| (at, 8));
        assert!(!timeline.is_recent(9, period), "catching up");
    }

    #[test]
    fn a_freeze_of_this_node_is_one_finished_outage() {
        let (mut timeline, began) = (Timeline::new(0), clock::now());
        timeline.contacts.freeze = Some((began, began + Duration::from_secs(12)));
        timeline.note_freeze("own");
        timeline.note_freeze("own");
        assert_eq!(lines(&timeline), [("own was frozen".to_owned(), false)]);
        assert_eq!(timeline.changes()[0].duration_ms, Some(12_000));
    }

    #[test]
    fn a_full_list_keeps_the_states_that_last() {
        let mut timeline = Timeline::new(0);
        timeline.since_ms = 0;
        timeline.note_unreachable(1, "a");
        for round in 0..4 * MAX_KEPT_CHANGES {
            timeline.note_quorum(round % 2 == 1);
        }
        let lines = lines(&timeline);
        assert_eq!(lines.len(), MAX_KEPT_CHANGES);
        assert_eq!(lines[0], ("a became unreachable".to_owned(), true));
        assert!(timeline.since_ms > 0);
    }
}
