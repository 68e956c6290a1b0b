//! Decides what a member's answer to a status request, or its silence, adds to the timeline.
//!
//! Silence alone proves nothing, because this node may be the one that is cut off or frozen.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use conclave_base::runtime::clock;
use conclave_shared::api::cause::Cause;
use conclave_shared::{NodeStatus, majority};

use crate::node::consensus::Facts;
use crate::node::{Node, Reason};
use crate::raft::NodeId;

/// A longer gap between two of the timeline's checks means that this node was frozen.
const MAX_CHECK_GAP: Duration = Duration::from_secs(2);
/// Time that connections get to recover after this node was cut off or frozen.
const RECOVERY_TIME: Duration = Duration::from_secs(5);

/// What this node knows of its contact with the members.
#[derive(Debug, Default)]
pub(super) struct MemberContacts {
    /// When each member last gave its status, and its uptime then.
    uptimes: BTreeMap<NodeId, (Instant, Duration)>,
    /// The members that have not answered the latest request.
    silent: BTreeSet<NodeId>,
    checked_at: Option<Instant>,
    /// When this node last found that it was cut off, or had been frozen.
    pub(super) isolated_at: Option<Instant>,
    /// The beginning and the end of a freeze of this node that the timeline lacks so far.
    pub(super) freeze: Option<(Instant, Instant)>,
}

impl MemberContacts {
    /// Notices a freeze of this node, and forgets removed members. Call frequently.
    pub(super) fn check(&mut self, facts: &Facts, now: Instant) {
        let last = self.checked_at.replace(now);
        if let Some(began) = last.filter(|at| now.duration_since(*at) > MAX_CHECK_GAP) {
            self.freeze = Some((began, now));
            self.isolated_at = Some(now);
        }
        self.uptimes.retain(|id, _| facts.members.contains_key(id));
        self.silent.retain(|id| facts.members.contains_key(id));
    }

    /// Keeps a restart that a handshake has shown from being found again by its uptime.
    pub(super) fn forget_uptime(&mut self, id: NodeId) {
        self.uptimes.remove(&id);
    }

    /// Records an answer, and returns the member's start if it has restarted. This finds the restarts
    /// of versions whose handshakes name no process.
    fn note_answer(&mut self, id: NodeId, uptime: Duration, now: Instant) -> Option<Instant> {
        self.silent.remove(&id);
        let (answered_at, earlier_uptime) = self.uptimes.insert(id, (now, uptime))?;
        // The uptime of one process never falls, even if it is frozen or its wall clock is set.
        if uptime >= earlier_uptime {
            return None;
        }
        // Two answers of one process can overtake each other. A new process starts after both.
        now.checked_sub(uptime).filter(|start| *start > answered_at)
    }

    /// Returns whether a member's silence is that member's fault. `reached` are this node and the
    /// voters that have answered it since.
    fn blames_member(&mut self, facts: &Facts, reached: &[NodeId], now: Instant) -> bool {
        self.check(facts, now);
        // A voter that was just as silent shows only that a cut has ended.
        let is_witness = |id| reached.contains(&id) && !self.silent.contains(&id);
        if !majority::meets(&facts.voters, is_witness) {
            self.isolated_at = Some(now);
        }
        self.isolated_at
            .is_none_or(|at| now.duration_since(at) > RECOVERY_TIME)
    }
}

impl Node {
    /// Records the result of a request for a member's status.
    pub(super) async fn note_member_contact(
        &self,
        facts: &Facts,
        id: NodeId,
        answer: &Result<NodeStatus, Reason>,
    ) {
        let Some(member) = facts.members.get(&id) else {
            return;
        };
        match answer {
            Ok(status) => {
                self.0.consensus.note_member_logs(status);
                self.note_answer(facts, id, status);
            }
            Err(reason) if self.is_outage(facts, id, reason.cause).await => {
                let mut timeline = self.0.health.timeline.lock();
                timeline.note_unreachable(id, &member.name);
            }
            Err(_) => {}
        }
    }

    fn note_answer(&self, facts: &Facts, id: NodeId, status: &NodeStatus) {
        let mut timeline = self.0.health.timeline.lock();
        timeline.note_restarts(facts, self.0.peers.take_restarts());
        let uptime = Duration::from_millis(status.uptime_ms);
        if let Some(started) = timeline.contacts.note_answer(id, uptime, clock::now()) {
            timeline.note_restart(&status.node, started);
        }
        timeline.note_reachable(id);
    }

    /// Returns whether a failed request shows an outage of that member.
    async fn is_outage(&self, facts: &Facts, id: NodeId, cause: Option<Cause>) -> bool {
        let (timeline, own) = (&self.0.health.timeline, self.0.consensus.id());
        timeline.lock().contacts.silent.insert(id);
        // The member's own machine says that nothing runs there.
        if cause == Some(Cause::PortClosed) {
            return true;
        }
        // An outage that has begun lasts until the member answers.
        if timeline.lock().is_unreachable(id) {
            return true;
        }
        // This node is not cut off if a majority answers it after the failure.
        let others = facts.voters.iter().filter(|it| ![id, own].contains(it));
        let asked = others.map(|it| async { self.ask_peer(*it).await.ok().map(|_| *it) });
        let answers = futures::future::join_all(asked).await;
        let reached: Vec<_> = answers.into_iter().flatten().chain([own]).collect();
        let mut timeline = timeline.lock();
        timeline
            .contacts
            .blames_member(facts, &reached, clock::now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::Member;

    fn three_voters() -> Facts {
        let member = Member {
            name: String::new(),
            http: String::new(),
            raft: String::new(),
        };
        let mut facts = Facts::unknown();
        facts.members = [1, 2, 3].map(|id| (id, member.clone())).into();
        facts.voters = vec![1, 2, 3];
        facts
    }

    #[test]
    fn only_an_uptime_that_begins_anew_is_a_restart() {
        let (mut contacts, began) = (MemberContacts::default(), clock::now());
        let mut answer = |at_s, uptime_s| {
            let now = began + Duration::from_secs(at_s);
            let start = contacts.note_answer(2, Duration::from_secs(uptime_s), now);
            start.map(|it| it.duration_since(began).as_secs())
        };
        assert_eq!(answer(100, 10), None);
        assert_eq!(answer(200, 11), None, "a suspended machine");
        assert_eq!(answer(200, 10), None, "an overtaken answer");
        assert_eq!(answer(203, 1), Some(202));
    }

    #[test]
    fn a_node_that_was_cut_off_or_frozen_blames_nobody() {
        let (facts, began) = (three_voters(), clock::now());
        let mut contacts = MemberContacts::default();
        let mut blames = |at_s, silent: &[NodeId], reached: &[NodeId]| {
            contacts.silent = silent.iter().copied().collect();
            contacts.blames_member(&facts, reached, began + Duration::from_secs(at_s))
        };
        assert!(blames(0, &[3], &[1, 2]));
        assert!(!blames(1, &[3], &[1]), "cut off");
        assert!(!blames(2, &[2, 3], &[1, 2]), "the cut has just ended");
        for at_s in [4, 6] {
            assert!(!blames(at_s, &[3], &[1, 2]), "connections recover");
        }
        assert!(blames(8, &[3], &[1, 2]));
        assert!(!blames(20, &[3], &[1, 2]), "frozen");
        let [from, until] = [8, 20].map(|at_s| began + Duration::from_secs(at_s));
        assert_eq!(contacts.freeze, Some((from, until)));
    }
}
