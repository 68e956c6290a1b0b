//! The leader's background membership tasks: finish interrupted changes, promote learners, report
//! dead members and, if configured, remove them. `rules.rs` decides which change is due.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use conclave_base::runtime::{self, clock};
use conclave_shared::MarkKind;

use super::rules;
use crate::node::Node;
use crate::node::consensus::{Facts, Swap};
use crate::node::health::table::{DEAD_TIMEOUT, HealthTable};
use crate::raft::NodeId;

/// Longest wait for the membership lock. A join can hold it for 2 s while dialling the new node.
const MEMBERSHIP_LOCK_WAIT: Duration = Duration::from_secs(3);
/// How long the number of voters must stay even before a warning is logged.
const EVEN_WARNING_DELAY: Duration = Duration::from_secs(30);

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
        let health = self.member_health();
        for (id, member) in &facts.members {
            let (name, is_dead) = (&member.name, health.of(*id).is_dead);
            if is_dead && logged.dead.insert(*id) {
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
                    DEAD_TIMEOUT.as_secs()
                );
                let text = format!("{name} is unreachable");
                self.0.options.metrics.mark(MarkKind::Member, text);
            } else if !is_dead && logged.dead.remove(id) {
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
                if !*is_logged && clock::since(*since) > EVEN_WARNING_DELAY {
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
        let Ok(_turn) = runtime::timeout(MEMBERSHIP_LOCK_WAIT, self.0.members.turn.lock()).await
        else {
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

    /// Plans a promotion, or else the removal of a dead member. A learner's confirmation takes time,
    /// so each plan uses the members' health after it.
    async fn next_swap(&self, facts: &Facts) -> Option<Swap> {
        let promotable = |health: &HealthTable, id| rules::promotion(facts, health, id).is_some();
        if let Some(id) = self.willing_learner(facts, promotable).await {
            return rules::promotion(facts, &self.member_health(), id);
        }
        self.0.options.raft.remove_dead_after?;
        let has_dead_voter = rules::dead_voter(facts, &self.member_health()).is_some();
        let successor = self.willing_learner(facts, |_, _| has_dead_voter).await;
        let health = self.member_health();
        let swap = rules::dead_removal(facts, &health, successor)?;
        report_dead_removal(facts, &health, &swap);
        Some(swap)
    }

    /// Returns the first learner that has caught up, meets a condition, and confirms that it may vote.
    async fn willing_learner(
        &self,
        facts: &Facts,
        condition: impl Fn(&HealthTable, NodeId) -> bool,
    ) -> Option<NodeId> {
        for (id, _) in facts.learners() {
            if !self.has_offered_to_vote(id) {
                continue;
            }
            // Built for each learner, because the wait for the previous one may have been long.
            let health = self.member_health();
            if health.of(id).is_caught_up
                && condition(&health, id)
                && self.confirm_may_vote(facts, id).await.is_ok()
            {
                return Some(id);
            }
        }
        None
    }
}

fn report_dead_removal(facts: &Facts, health: &HealthTable, swap: &Swap) {
    for id in swap.voters_gone.iter().chain(&swap.learners_gone) {
        let (name, silence) = (facts.name_of(*id), health.of(*id).silence);
        match swap.promoted.map(|id| facts.name_of(id)) {
            Some(successor) => tracing::warn!(
                "removing `{name}`, which has not answered for {silence:.0?}; `{successor}` \
                 replaces it"
            ),
            None => tracing::warn!("removing `{name}`, which has not answered for {silence:.0?}"),
        }
    }
}
