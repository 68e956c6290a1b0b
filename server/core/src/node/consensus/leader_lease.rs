//! What a leader can promise about the freshness of its state.
//!
//! A voter that answers a heartbeat elects no other leader for one *lease*. So a heartbeat round that
//! a quorum has answered proves that no successor existed when it began, and for one lease after that.
//! Only a leadership transfer ends a lease early, which `lease_holds` in `read/mod.rs` checks.
//! The leader's state is then current on two conditions:
//!
//! 1. The leader has committed an entry of its term. Before that, its commit index may be behind
//!    the last leader's (Raft §5.4.2, §8).
//! 2. It has applied every commit index that it has sent, because a follower may already have shown
//!    those entries (invariant 25).

use std::sync::atomic::Ordering;
use std::time::Duration;

use conclave_base::runtime;
use conclave_shared::ReadLevel;
use openraft::errors::{ForwardReason, LinearizableReadError, RaftError};
use openraft::rt::WatchReceiver;
use openraft::{LinearizerOption, ReadPolicy, ServerState};

use super::own_term::{committed_in_term, is_state_of_term};
use super::{Consensus, ReadError};
use crate::node::read::staleness::Freshness;
use crate::raft::{LogId, RaftOptions};

/// The newest heartbeat round that a quorum has answered.
#[derive(Debug, Clone, Copy)]
pub(in crate::node) struct QuorumRound {
    pub term: u64,
    /// The time since the round began.
    pub age: Duration,
}

impl Consensus {
    /// Returns how long reads may rely on a quorum round. The other half of the lease is the margin
    /// for clock drift.
    pub(in crate::node) fn read_lease(&self) -> Duration {
        self.common_lease() / 2
    }

    /// Returns the shortest lease among the voters: for this long, all of them refuse to elect
    /// another leader.
    pub(in crate::node) fn common_lease(&self) -> Duration {
        self.fold_leases(Duration::min)
    }

    /// Returns the longest lease among the voters.
    pub(in crate::node) fn longest_lease(&self) -> Duration {
        self.fold_leases(Duration::max)
    }

    /// Returns how much longer a read must wait for the leader while another voter has a longer
    /// `-round-trip`. Such a voter remains the leader even with slower links.
    pub(in crate::node) fn extra_read_wait(&self) -> Duration {
        // `Timeouts::forwarded_read` is less than two and a half leases.
        (self.longest_lease() - self.lease) * 5 / 2
    }

    /// Combines this node's lease with those that the other voters grant.
    fn fold_leases(&self, combine: fn(Duration, Duration) -> Duration) -> Duration {
        let facts = self.facts.load();
        let others = facts.voters.iter().filter(|id| **id != self.id);
        let leases = others.map(|id| RaftOptions::for_round_trip(self.round_trips.of(*id)).lease());
        leases.fold(self.lease, combine)
    }

    /// Records the commit index of a heartbeat or an append. Call it before the request is sent.
    pub(super) fn announce_commit(&self, committed: Option<LogId>) {
        let index = committed.map_or(0, |id| id.index());
        self.announced.fetch_max(index, Ordering::SeqCst);
    }

    /// Returns the log index up to which this leader's followers may have applied entries and shown
    /// them to clients. They can be ahead of the leader's state, and of Raft's metrics.
    #[must_use]
    pub fn announced_commit(&self) -> u64 {
        self.announced.load(Ordering::SeqCst)
    }

    /// Returns `None` unless this node is the leader, and has committed an entry of its term.
    pub(in crate::node) fn last_quorum_round(&self) -> Option<QuorumRound> {
        let (committed, round_began) = {
            let metrics = self.raft.data_metrics();
            let metrics = metrics.borrow_watched();
            (metrics.local_committed, metrics.last_quorum_acked)
        };
        let server = self.raft.server_metrics();
        let server = server.borrow_watched();
        if server.state != ServerState::Leader {
            return None;
        }

        // The last leader may have committed more than this one knows yet.
        let term = server.vote.leader_id.term;
        committed_in_term(committed, term)?;

        // A sole voter is a quorum, so it needs no heartbeat replies.
        let mut voter_sets = server.membership_config.get_joint_config().iter();
        let is_sole_voter =
            voter_sets.len() > 0 && voter_sets.all(|voters| voters.iter().eq([&self.id]));
        let age = if is_sole_voter {
            Duration::ZERO
        } else {
            openraft::Instant::elapsed(&*round_began?)
        };
        Some(QuorumRound { term, age })
    }

    /// Returns the age of the newest heartbeat round that a quorum has answered. `None` unless this
    /// node is the leader, and has committed an entry of its term.
    #[must_use]
    pub fn quorum_age(&self) -> Option<Duration> {
        Some(self.last_quorum_round()?.age)
    }

    /// Returns the freshness guarantee that this node can give as leader.
    #[must_use]
    pub fn freshness(&self) -> Option<Freshness> {
        // Read the round first, so that the index covers all that was visible before it.
        let round = self.last_quorum_round()?;
        let position = self.published.position();

        // A state of another term may lack entries that the last leader has committed.
        if !is_state_of_term(position, round.term) {
            return None;
        }
        Some(Freshness {
            quorum_age: round.age,
            covers: position.applied_index.max(self.announced_commit()),
        })
    }

    /// Returns the log index that a state must have applied to satisfy `level` as of this call.
    /// This node has applied the index on return.
    ///
    /// Read index: Raft dissertation §6.4. At `default`, a quorum acknowledgement within
    /// `read_lease` makes a new heartbeat round unnecessary.
    pub(crate) async fn read_index(&self, level: ReadLevel) -> Result<u64, ReadError> {
        let policy: LinearizerOption = match level {
            ReadLevel::Stale => return Ok(0),
            ReadLevel::Default => LinearizerOption::new(Some(self.read_lease()), true),
            ReadLevel::Consistent => ReadPolicy::ReadIndex.into(),
        };
        let policy = policy.with_wait_timeout(self.quorum_round);
        let read = self.raft.ensure_linearizable(policy);
        match runtime::timeout(self.quorum_round, read).await {
            Ok(Ok(read)) => Ok(read.index()),
            Ok(Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)))) => {
                Err(match forward.reason {
                    ForwardReason::NotLeader => ReadError::NotLeader,
                    ForwardReason::LeaseExpired | ForwardReason::LeadershipTransfer => {
                        ReadError::NoQuorum("the leader is waiting for a quorum".to_owned())
                    }
                })
            }
            Ok(Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(quorum)))) => {
                let answer = quorum.got.len();
                let all = self.facts().voters.len();
                let reason =
                    format!("only {answer} of {all} voters responded, including the leader");
                Err(ReadError::NoQuorum(reason))
            }
            Ok(Err(error)) => Err(ReadError::NoQuorum(error.to_string())),
            Err(_elapsed) => Err(ReadError::NoQuorum(
                "timed out waiting for a quorum".to_owned(),
            )),
        }
    }
}
