//! Reads from Raft's metrics what the rule in `leader/lost_quorum.rs` needs.

use std::time::{Duration, Instant};

use openraft::rt::WatchReceiver;

use super::Consensus;
use crate::mutants::{self, Mutant};
use crate::node::leader::lost_quorum::is_silent;
use crate::raft::NodeId;
use crate::runtime::clock;

/// The leader's term, and when the leader started waiting for its first quorum in that term.
#[derive(Debug, Default)]
pub(super) struct FirstQuorum(Option<(u64, Instant)>);

impl FirstQuorum {
    fn waited(&mut self, term: u64) -> Duration {
        match self.0 {
            Some((of, since)) if of == term => clock::since(since),
            _ => {
                self.0 = Some((term, clock::now()));
                Duration::ZERO
            }
        }
    }
}

impl Consensus {
    /// Returns whether this leader must pause its heartbeats so that the other voters can elect a
    /// leader.
    pub(super) fn is_silent(&self) -> bool {
        let acked = {
            let metrics = self.raft.data_metrics();
            let acked = metrics.borrow_watched().last_quorum_acked;
            acked.map(|at| openraft::Instant::elapsed(&*at))
        };
        let lost_for = match acked {
            Some(age) if age <= self.lease => return false,
            Some(age) => age,
            None => self.first_quorum.lock().waited(self.facts.load().term),
        };
        let facts = self.facts.load();
        let answers = |id: &NodeId| facts.voters.contains(id);
        let followers = self.followers().into_iter();
        let newest = followers
            .filter(|follower| answers(&follower.id))
            .filter_map(|follower| follower.last_ack)
            .min();
        newest.is_some_and(|newest| is_silent(lost_for, newest, self.longest_lease()))
            && !mutants::is(Mutant::NeverSilent)
    }
}
