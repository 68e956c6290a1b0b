//! The leader's background membership tasks: finish interrupted changes, promote learners, report
//! dead members and, if configured, remove them.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use conclave_shared::majority;
use conclave_shared::{MarkKind, limits};

use crate::node::Node;
use crate::node::consensus::{Facts, Swap};
use crate::node::health::quorum::SILENT;
use crate::raft::NodeId;
use crate::runtime::{self, clock};

/// Longest wait for the membership lock. A join can hold it for 2 s while dialling the new node.
const TURN: Duration = Duration::from_secs(3);
/// Voters that must remain after a dead voter is removed. A smaller cluster tolerates no failure.
const MIN_VOTERS: usize = 3;
/// How long the number of voters must stay even before a warning is logged.
const EVEN_FOR: Duration = Duration::from_secs(30);

/// The last logged member states, so that only changes are logged.
#[derive(Debug, Default)]
pub(in crate::node) struct LoggedMembers {
    dead: BTreeSet<NodeId>,
    /// Set while the number of voters is even: that number, since when it has applied, and whether
    /// the warning was logged.
    even: Option<(usize, Instant, bool)>,
}

impl Node {
    pub(in crate::node) fn report_members(&self, facts: &Facts, logged: &mut LoggedMembers) {
        for (id, member) in &facts.members {
            let (name, silence) = (&member.name, self.silence(*id));
            if silence > SILENT && logged.dead.insert(*id) {
                let kind = if facts.voters.contains(id) {
                    "voter"
                } else if self.0.consensus.is_read_replica(*id) {
                    "read replica"
                } else {
                    "learner"
                };
                tracing::warn!(
                    node.id = id,
                    "the {kind} `{name}` at {} has not answered for {} s",
                    member.raft,
                    SILENT.as_secs()
                );
                let text = format!("{name} is unreachable");
                self.0.options.metrics.mark(MarkKind::Member, text);
            } else if silence <= SILENT && logged.dead.remove(id) {
                tracing::info!(node.id = id, "`{name}` is reachable again");
            }
        }
        logged.dead.retain(|id| facts.members.contains_key(id));
        let voters = facts.voters.iter();
        let dead = voters.filter(|id| logged.dead.contains(id)).count();
        self.0.options.metrics.dead_voters(dead);
        self.advise(facts, logged);
    }

    fn advise(&self, facts: &Facts, logged: &mut LoggedMembers) {
        let voters = facts.voters.len();
        match &mut logged.even {
            _ if facts.joint || voters % 2 == 1 => logged.even = None,
            Some((count, since, is_logged)) if *count == voters => {
                if !*is_logged && clock::since(*since) > EVEN_FOR {
                    *is_logged = true;
                    tracing::warn!(
                        "{voters} voters tolerate no more failures than {}: add or remove a voter",
                        voters - 1
                    );
                }
            }
            _ => logged.even = Some((voters, clock::now(), false)),
        }
    }

    /// Applies the next pending membership change, if any.
    pub(in crate::node) async fn keep_membership(&self) {
        let Ok(_turn) = runtime::timeout(TURN, self.0.members.turn.lock()).await else {
            return;
        };
        // Read under the lock, so that the membership cannot change concurrently.
        let facts = self.facts();
        if !self.is_leader(&facts) {
            return;
        }
        let changed = if facts.joint {
            let finished = self.0.consensus.finish_change(&facts).await;
            if finished.is_ok() {
                tracing::info!("finished a membership change that an earlier leader began");
            }
            finished
        } else {
            let Some(swap) = self.next_swap(&facts).await else {
                return;
            };
            self.0.consensus.swap(&facts, swap).await
        };
        if let Err(error) = changed {
            tracing::debug!(?error, "automatic membership change failed; will retry");
        }
    }

    /// Plans a promotion, or else the removal of a dead member.
    async fn next_swap(&self, facts: &Facts) -> Option<Swap> {
        let promotable = |id| self.promotion_of(facts, id).is_some();
        if let Some(id) = self.willing_learner(facts, promotable).await {
            return self.promotion_of(facts, id);
        }
        let after = self.0.options.raft.remove_dead_after?;
        let has_dead_voter = facts.voters.iter().any(|id| self.dead_for(*id) > after);
        let successor = self.willing_learner(facts, |_| has_dead_voter).await;
        self.next_dead_removal(facts, after, successor)
    }

    /// Returns the first learner that has caught up, meets a condition, and confirms that it may vote.
    async fn willing_learner(
        &self,
        facts: &Facts,
        condition: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        for (id, _) in facts.learners() {
            if self.has_offered_to_vote(id)
                && self.is_caught_up(id)
                && condition(id)
                && self.confirm_may_vote(facts, id).await.is_ok()
            {
                return Some(id);
            }
        }
        None
    }

    /// Plans the promotion of a learner, if the voters allow it now. It replaces older members with
    /// the same name.
    fn promotion_of(&self, facts: &Facts, id: NodeId) -> Option<Swap> {
        let swap = facts.promotion(id);
        let voters = swap.voters_after(facts);
        if voters.len() > limits::VOTERS {
            return None;
        }

        // The promotion would remove this leader, as an older member with the same name.
        if !voters.contains(&self.0.consensus.id()) {
            return None;
        }
        if !self.can_commit_change(facts, &voters) || self.spends_the_margin(facts, &voters) {
            return None;
        }
        Some(swap)
    }

    /// Returns whether a change to `voters` would commit at once. Its joint configuration needs both
    /// majorities, and would otherwise stop all writes until a missing voter returns.
    fn can_commit_change(&self, facts: &Facts, voters: &[NodeId]) -> bool {
        self.can_commit(&facts.voters) && self.can_commit(voters)
    }

    /// Returns whether the promotion would enlarge the quorum while a voter is unhealthy. The new
    /// voter would then be one more node that must not fail.
    fn spends_the_margin(&self, facts: &Facts, voters: &[NodeId]) -> bool {
        let needs_more = majority::size(voters.len()) > majority::size(facts.voters.len());
        needs_more && facts.voters.iter().any(|id| !self.is_healthy(*id))
    }

    /// Plans the removal of a member that has been dead for longer than `after`. The learner
    /// `successor` replaces a dead voter.
    fn next_dead_removal(
        &self,
        facts: &Facts,
        after: Duration,
        successor: Option<NodeId>,
    ) -> Option<Swap> {
        let is_dead = |id: &NodeId| self.dead_for(*id) > after;
        let dead_voter = facts.voters.iter().copied().find(is_dead);
        let without_it = dead_voter.map(|dead| Swap {
            promoted: successor,
            voters_gone: [dead].into(),
            learners_gone: BTreeSet::new(),
        });
        // A dead voter that must stay does not block the removal of a dead learner.
        let swap = match without_it.filter(|swap| swap.voters_after(facts).len() >= MIN_VOTERS) {
            Some(swap) => swap,
            None => Swap {
                learners_gone: [facts.learners().map(|(id, _)| id).find(is_dead)?].into(),
                ..Swap::default()
            },
        };
        if !self.can_commit_change(facts, &swap.voters_after(facts)) {
            return None;
        }
        for id in swap.voters_gone.iter().chain(&swap.learners_gone) {
            let name = facts.name_of(*id);
            let silence = self.silence(*id);
            let successor = swap.promoted.map(|id| facts.name_of(id));
            match successor {
                Some(successor) => tracing::warn!(
                    "removing `{name}`, which has not answered for {silence:.0?}; `{successor}` \
                     replaces it"
                ),
                None => {
                    tracing::warn!("removing `{name}`, which has not answered for {silence:.0?}")
                }
            }
        }
        Some(swap)
    }
}
