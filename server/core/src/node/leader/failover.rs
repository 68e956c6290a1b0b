//! Fast failover when the leader's heartbeat connection closes.
//!
//! When a process dies, the kernel closes its connections long before an election timeout. The
//! voters must still wait out the lease (Raft dissertation, section 6.4.1), but no longer. They
//! campaign in turn, ordered by id, to avoid split votes.
//!
//! This only makes the election earlier: voters with leader contact within the lease refuse the
//! pre-vote. A partitioned or frozen leader keeps its connections, and is replaced after the normal
//! election timeout.

use std::time::Duration;

use conclave_base::runtime::{self, clock};

use crate::node::Node;
use crate::raft::NodeId;

/// Time allotted to each voter's campaign: a vote round trip. The sync of the candidate's own vote
/// is added, up to an election timeout.
const CAMPAIGN_TIME: Duration = Duration::from_millis(50);

impl Node {
    /// Campaigns after the connection from `leader` has closed. Stops on any leader contact or new
    /// vote. Gives up two election timeouts after the lease expires, when Raft's own timer takes
    /// over. Cancel safe.
    pub(in crate::node) async fn campaign_after_lease(&self, leader: NodeId) {
        let (consensus, raft) = (&self.0.consensus, self.0.options.raft);
        let ended = clock::now();
        let Some(position) = position(consensus.id(), leader, &consensus.facts().voters) else {
            return;
        };
        let turn_length = CAMPAIGN_TIME + consensus.syncs().latest().min(raft.election_min);
        let first = raft.lease() + turn_length * position.before;
        let mut turn = first;
        while turn < raft.lease() + 2 * raft.election_max {
            runtime::sleep(turn.saturating_sub(clock::since(ended))).await;
            let contact_age = self.contact().since_last_contact();
            if contact_age.is_some_and(|age| age < raft.lease()) || self.is_removed() {
                return;
            }
            match consensus.stand_for_election_after(leader).await {
                Ok(true) if turn == first => {
                    let after = clock::since(ended);
                    tracing::info!(
                        ?after,
                        "the leader's connection closed: starting an election"
                    );
                }
                Ok(true) => {}
                Ok(false) => return,
                Err(error) => return tracing::debug!(%error, "raft has stopped"),
            }
            turn += turn_length * position.of;
        }
    }
}

/// A voter's position in the campaign order.
#[derive(Debug, PartialEq, Eq)]
struct SuccessorRank {
    before: u32,
    of: u32,
}

/// Returns a node's position; `None` for a non-voter and for the leader.
fn position(me: NodeId, leader: NodeId, voters: &[NodeId]) -> Option<SuccessorRank> {
    let others: Vec<_> = voters.iter().filter(|id| **id != leader).collect();
    if !others.contains(&&me) {
        return None;
    }
    let before = others.iter().filter(|id| ***id < me).count();
    // The number of voters always fits in a `u32`.
    let count = |count| u32::try_from(count).unwrap_or(u32::MAX);
    Some(SuccessorRank {
        before: count(before),
        of: count(others.len()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_voter_but_the_leader_has_a_turn_of_its_own() {
        let voters = [7, 3, 5, 9];
        let turn = |me| position(me, 5, &voters).map(|position| (position.before, position.of));
        assert_eq!(turn(3), Some((0, 3)));
        assert_eq!(turn(7), Some((1, 3)));
        assert_eq!(turn(9), Some((2, 3)));
        assert_eq!(turn(5), None, "the leader");
        assert_eq!(turn(4), None, "not a voter");
    }
}
