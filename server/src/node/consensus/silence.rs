//! Pauses the heartbeats of a leader that has lost its quorum but still reaches some voters. Each
//! heartbeat would renew their lease and keep them from electing another leader.
//!
//! The leader pauses only if a voter has responded since the quorum was lost. That never happens
//! with three voters or with a fully isolated leader, so there the first heartbeat that gets
//! through restores the quorum.

use std::time::{Duration, Instant};

use openraft::rt::WatchReceiver;

use super::Consensus;
use crate::clock;
use crate::raft::NodeId;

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
    #[must_use]
    pub fn is_silent(&self) -> bool {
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
    }
}

/// Returns whether heartbeats are paused, `lost_for` after the last quorum acknowledgement.
/// `newest` is the age of the latest response from any voter.
///
/// The leader alternates between pausing and sending. The voter that still responds may be the only
/// one whose log is recent enough to win an election. A pause therefore lasts three leases: one for
/// that voter's lease to expire, one for its election timeout, one for the election.
fn is_silent(lost_for: Duration, newest: Duration, lease: Duration) -> bool {
    let answers_alone = lost_for.saturating_sub(newest) > lease / 2;
    let phase = lost_for.saturating_sub(lease).as_nanos() / (3 * lease).as_nanos().max(1);
    answers_alone && lost_for > lease && phase.is_multiple_of(2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_leader_that_some_voters_still_answer_is_silent_now_and_then() {
        let ms = Duration::from_millis;
        let silent = |lost_for, newest| is_silent(ms(lost_for), ms(newest), ms(800));
        assert!(!silent(700, 10), "the lease is still valid");
        assert!(silent(900, 10));
        assert!(silent(2_300, 1_410));
        assert!(silent(3_100, 2_200), "an election needs up to 2 s");
        assert!(!silent(3_300, 10), "heartbeats resume after the pause");
        assert!(silent(5_700, 10));
        assert!(!silent(900, 850), "no voter responds");
    }
}
