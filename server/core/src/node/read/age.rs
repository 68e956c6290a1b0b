//! Reads the state together with a bound on its age, and describes that in an answer.

use std::time::Duration;

use conclave_base::runtime::clock;
use conclave_shared::{ReadLevel, Role};
use conclave_state::{Position, StateView};
use smol_str::SmolStr;

use super::staleness::Contact;
use crate::node::consensus::{Facts, QuorumRound};
use crate::node::{AnswerMeta, Node, Timing};

/// A value read from the state, with its log position and maximum age.
pub(in crate::node) struct DatedRead<T> {
    pub(in crate::node) value: T,
    pub(in crate::node) position: Position,
    pub(in crate::node) age: Option<Duration>,
}

impl Node {
    /// Returns the record of leader contact, which the peer protocol updates.
    #[must_use]
    pub fn contact(&self) -> &Contact {
        &self.0.reads.contact
    }

    /// Reads this node's state with a bound on its age. A leader that no follower can be ahead of
    /// uses its latest quorum round. Otherwise the bound comes from the recorded guarantees.
    pub(in crate::node) fn read_with_age<T>(
        &self,
        read: impl FnOnce(&StateView) -> T,
    ) -> DatedRead<T> {
        let age_of = self.age_bound();
        // The state stays locked until its age is known. Otherwise a reader of a newer state could
        // advance the bound in between, and this older state would get the newer state's age.
        self.0.consensus.published().read(|view| DatedRead {
            value: read(view),
            position: view.position(),
            age: age_of(view.position()),
        })
    }

    /// As [`Self::read_with_age`], without the state and its lock.
    pub(in crate::node) fn position_with_age(&self) -> DatedRead<()> {
        let (age_of, published) = (self.age_bound(), self.0.consensus.published());
        let age = age_of(published.position());
        // The age may be that of a newer state, so the position is read again.
        DatedRead {
            value: (),
            position: published.position(),
            age,
        }
    }

    /// Returns the bound on the age of a state that is read after this call.
    fn age_bound(&self) -> impl Fn(Position) -> Option<Duration> {
        // Read the quorum round before the state: a later round does not prove that an earlier
        // state was current. Read the clock before both, so that any pause in between adds to the
        // age.
        let asked = clock::now();
        let round = match self.0.consensus.last_known_role() {
            Role::Leader => self.0.consensus.last_quorum_round(),
            _ => None,
        };
        let announced = self.0.consensus.announced_commit();
        move |position| match round {
            Some(round) if was_current_at(round, position, announced) => {
                Some(round.age + clock::since(asked))
            }
            _ => self.contact().age(position.applied_index),
        }
    }

    /// Records the latest quorum round, to bound staleness while applying lags and after losing
    /// leadership. Call frequently.
    pub(in crate::node) fn note_own_round(&self) {
        let asked = clock::now();
        if let Some(freshness) = self.0.consensus.freshness() {
            self.contact().note_freshness(asked, freshness);
        }
    }

    pub(in crate::node) fn meta<T>(
        &self,
        facts: &Facts,
        level: ReadLevel,
        dated: &DatedRead<T>,
    ) -> AnswerMeta {
        // A fresh state proves a working leader, and saves the check on most reads.
        let leader = match dated.age {
            Some(age) if age < self.leader_wait() => {
                facts.leader.as_ref().map(|it| it.name.clone())
            }
            _ => self.working_leader(facts),
        };
        AnswerMeta {
            revision: dated.position.revision,
            level,
            term: facts.term,
            applied_index: dated.position.applied_index,
            log_time_ms: dated.position.log_time_ms,
            served_by: SmolStr::new(&self.0.name),
            leader,
            last_contact: dated.age,
            forwarded: false,
            request_id: None,
            replayed: false,
            timing: Timing::default(),
        }
    }
}

/// Returns whether a leader's state has all that a client could see when `round` began (invariant 15).
const fn was_current_at(round: QuorumRound, state: Position, announced_commit: u64) -> bool {
    // A state of another term may lack entries that another leader has committed.
    if state.applied_term != round.term {
        return false;
    }

    // Followers may have applied and shown entries before the leader (invariant 25).
    state.applied_index >= announced_commit
}
