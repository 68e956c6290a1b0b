//! A `consistent` read in one round trip: the reading node itself asks a quorum for their terms.
//!
//! The leader adds its commit index and its membership to its report. A successor needs the votes of
//! a quorum, which shares a voter with any other quorum. So if a quorum still reports the leader's
//! term, no successor existed when the read arrived, and the index covers every visible write.
//! This needs no clock, as long as no voter forgets a vote. `docs/internals/round-trips.md` says why
//! quorums also overlap while the membership changes.

use std::collections::BTreeSet;
use std::sync::Weak;
use std::time::{Duration, Instant};

use conclave_base::runtime::{self, clock};
use conclave_shared::majority;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;

use super::rounds::Rounds;
use crate::node::consensus::Facts;
use crate::node::consensus::term_report::LeaderReport;
use crate::node::pace::BatchPace;
use crate::node::{Node, NodeInner, PeerReply, PeerRequest, ServiceError, TermReport};
use crate::raft::NodeId;

/// Shortest interval between the rounds that test whether the voters answer again.
const PROBE_INTERVAL: Duration = Duration::from_millis(50);

/// The rounds of term requests.
pub(super) struct TermRounds {
    rounds: Rounds<Option<u64>>,
    /// `None` if the last round succeeded. Otherwise reads use heartbeats, and the first read after
    /// this time starts a round in the background.
    next_probe: Mutex<Option<Instant>>,
}

impl TermRounds {
    pub(super) fn new(pace: BatchPace, node: Weak<NodeInner>) -> Self {
        let round = move || {
            let node = node.upgrade().map(Node);
            async move { node?.term_round().await }
        };
        Self {
            rounds: Rounds::new(pace, round),
            next_probe: Mutex::new(Some(clock::now())),
        }
    }

    /// Returns the read index of a `consistent` read, or `None` if it needs a round of heartbeats.
    pub(super) async fn read_index(&self) -> Option<u64> {
        if let Some(next_probe) = &mut *self.next_probe.lock() {
            let now = clock::now();
            if *next_probe <= now {
                *next_probe = now + PROBE_INTERVAL;
                self.rounds.start();
            }
            return None;
        }
        self.rounds.next().await.ok()?
    }
}

impl Node {
    /// Answers another node's term request.
    pub(in crate::node) async fn term_for_peer(&self) -> Result<TermReport, ServiceError> {
        let report = runtime::timeout(self.timeouts().term_round(), self.own_term()).await;
        report
            .ok()
            .flatten()
            .ok_or_else(|| self.no_leader("Raft has stopped, or waits for the disk"))
    }

    async fn own_term(&self) -> Option<TermReport> {
        let mut report = self.0.consensus.term_report().await?;
        if report.leader.is_some() && !self.may_report_index(report.term) {
            report.leader = None;
        }
        Some(report)
    }

    /// Returns whether this leader may give readers its commit index.
    fn may_report_index(&self, term: u64) -> bool {
        // A voter that was rolled back to a disk snapshot may have forgotten a vote. Heartbeats
        // detect such a voter, and term requests do not.
        if !self.lease_holds(&self.facts(), term) {
            return false;
        }

        // A paused leader is making way for a successor.
        !self.0.consensus.has_paused_heartbeats()
    }

    /// Returns the read index of a leader that is a quorum by itself. It needs no round, and so no
    /// other thread.
    pub(super) fn index_of_sole_voter(&self) -> Option<u64> {
        let consensus = &self.0.consensus;

        // No other node can be elected, or commit an entry, without this one. It accepts no
        // connection for votes or entries meanwhile.
        if !consensus.is_sole_voter() {
            return None;
        }

        // The state must be of this leader's term. The lease of a sole voter needs no clock.
        let state = consensus.published().position();
        if !self.lease_holds(&self.facts(), state.applied_term) {
            return None;
        }

        // A paused leader serves no read.
        if consensus.has_paused_heartbeats() {
            return None;
        }

        // A write is answered only once it is applied, but a learner may have shown it earlier.
        Some(state.applied_index.max(consensus.announced_commit()))
    }

    async fn term_of(&self, id: NodeId, limit: Duration) -> Option<TermReport> {
        if id == self.0.consensus.id() {
            return self.own_term().await;
        }
        match self.0.peers.call(id, PeerRequest::Term, limit).await {
            Ok(Ok(PeerReply::Term(report))) => Some(report),
            _ => None,
        }
    }

    async fn term_round(&self) -> Option<u64> {
        let limit = self.timeouts().term_round();
        let index = runtime::timeout(limit, self.collect_terms(limit)).await;
        let index = index.ok().flatten();
        let mut next_probe = self.0.reads.term_rounds.next_probe.lock();
        *next_probe = index
            .is_none()
            .then(|| next_probe.unwrap_or_else(clock::now));
        index
    }

    /// Returns the leader's commit index, once a quorum has reported the leader's term.
    async fn collect_terms(&self, limit: Duration) -> Option<u64> {
        if self.is_removed() {
            return None;
        }
        let facts = self.0.consensus.facts();
        let leader = facts.leader.as_ref()?.id;
        let mut reports: FuturesUnordered<_> =
            nodes_to_ask(&facts, [self.0.consensus.id(), leader])
                .into_iter()
                .map(|id| async move { (id, self.term_of(id, limit).await) })
                .collect();
        let mut tally = TermTally::new(leader, facts.term);
        while let Some((id, report)) = reports.next().await {
            if let Some(report) = report {
                tally.count(id, report);
            }

            // No later report can replace the leader's index.
            if id == leader && tally.leader_report.is_none() {
                return None;
            }
            if let Some(index) = tally.read_index() {
                return Some(index);
            }
        }
        None
    }
}

/// The reports of one round.
struct TermTally {
    leader: NodeId,
    term: u64,
    /// The nodes that have reported `term`.
    agreeing: BTreeSet<NodeId>,
    leader_report: Option<LeaderReport>,
}

impl TermTally {
    const fn new(leader: NodeId, term: u64) -> Self {
        Self {
            leader,
            term,
            agreeing: BTreeSet::new(),
            leader_report: None,
        }
    }

    fn count(&mut self, id: NodeId, report: TermReport) {
        // Only the leader's term counts. A voter in a later term may have elected a successor, and
        // a voter in an earlier term may have lost its vote for one.
        if report.term != self.term {
            return;
        }
        self.agreeing.insert(id);
        if id == self.leader {
            self.leader_report = report.leader;
        }
    }

    fn read_index(&self) -> Option<u64> {
        let leader = self.leader_report.as_ref()?;

        // The leader's membership decides, because this node's may be outdated.
        if !majority::is_quorum(&leader.voters, &self.agreeing) {
            return None;
        }
        Some(leader.committed)
    }
}

/// Returns the reader and the leader, and all other voters unless these two are a majority. With an
/// outdated membership, too few may be asked, and the round fails.
fn nodes_to_ask(facts: &Facts, reader_and_leader: [NodeId; 2]) -> BTreeSet<NodeId> {
    let mut ids = BTreeSet::from(reader_and_leader);
    if facts.joint || !majority::meets(&facts.voters, |id| ids.contains(&id)) {
        ids.extend(&facts.voters);
    }
    ids
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether these terms of other nodes confirm node 1 as the leader of term 7.
    fn confirm(voters: &[BTreeSet<NodeId>], terms: &[(NodeId, u64)]) -> bool {
        let mut tally = TermTally::new(1, 7);
        for &(id, term) in terms {
            tally.count(id, TermReport { term, leader: None });
        }
        assert_eq!(tally.read_index(), None);
        let leader = Some(LeaderReport {
            committed: 40,
            voters: voters.to_vec(),
        });
        tally.count(1, TermReport { term: 7, leader });
        tally.read_index() == Some(40)
    }

    #[test]
    fn a_joint_configuration_needs_both_majorities() {
        let joint = [BTreeSet::from([1, 2, 3]), BTreeSet::from([1, 2, 4])];
        assert!(confirm(&joint, &[(2, 7)]));
        assert!(confirm(&joint, &[(3, 7), (4, 7)]));
        assert!(!confirm(&joint, &[(3, 7)]));
        assert!(!confirm(&joint, &[(4, 7)]));
        assert!(!confirm(&joint, &[(3, 7), (5, 7)]));
    }

    #[test]
    fn half_of_the_voters_are_no_quorum() {
        let terms = [(2, 7), (3, 6), (4, 8)];
        assert!(!confirm(&[BTreeSet::from([1, 2, 3, 4])], &terms));
        assert!(confirm(&[BTreeSet::from([1, 2, 3])], &terms));
    }

    #[test]
    fn only_a_follower_that_is_a_majority_with_the_leader_asks_no_other_voter() {
        let mut facts = Facts {
            voters: vec![1, 2, 3],
            ..Facts::unknown()
        };
        assert_eq!(nodes_to_ask(&facts, [2, 1]), [1, 2].into());
        assert_eq!(nodes_to_ask(&facts, [1, 1]), [1, 2, 3].into());
        assert_eq!(nodes_to_ask(&facts, [9, 1]), [1, 2, 3, 9].into());
        facts.joint = true;
        assert_eq!(nodes_to_ask(&facts, [2, 1]), [1, 2, 3].into());
    }
}
