//! Refuses writes that would end a token's revocation or record as a side effect: a delete of a prefix
//! or range that contains one, and a revocation with a lease. Open clusters refuse nothing.
//!
//! The leader decides before it proposes. Applying treats both as ordinary keys.

#![warn(clippy::wildcard_enum_match_arm)]

use conclave_base::runtime::{self, Elapsed};
use conclave_shared::api::access::{RECORD_KEYS, REVOCATION_KEYS, TOKEN_KEYS};
use conclave_state::{Deletion, Effect, Key, Op, Outcome, Span, State};

use super::admission::WritePermit;
use crate::node::{Answer, Node, Proposal, ServiceError};

impl Node {
    /// Returns true if the operation must go through [`Self::propose_keeping_revocations`].
    pub(super) fn concerns_revocations(&self, op: &Op) -> bool {
        !self.0.options.secret_ids.is_empty()
            && (op.may_put_token_key() || may_delete_revocations(op))
    }

    /// Checks that no branch of an operation ends a revocation of `state` as a side effect.
    ///
    /// # Errors
    ///
    /// `InvalidArgument`, which names the revocation.
    pub fn check_revocations_kept(&self, op: &Op, state: &State) -> Result<(), ServiceError> {
        if !self.concerns_revocations(op) {
            return Ok(());
        }
        if let Some(key) = leased_revocation(op) {
            return Err(ServiceError::InvalidArgument(format!(
                "`{key}` revokes a token, which would be valid again when the lease ends; write \
                 the key without a lease"
            )));
        }
        if let Some(key) = first_deleted(op, state, RECORD_KEYS) {
            return Err(ServiceError::InvalidArgument(format!(
                "nothing was deleted: the keys include `{key}`, the record of a token; leave out \
                 `{RECORD_KEYS}`, or run conclave token delete"
            )));
        }
        first_deleted(op, state, REVOCATION_KEYS).map_or(Ok(()), |key| {
            Err(ServiceError::InvalidArgument(format!(
                "nothing was deleted: the keys include `{key}`, which revokes a token; leave out \
                 `{REVOCATION_KEYS}`, or delete that key by name to make the token valid again"
            )))
        })
    }

    /// Checks and proposes a write. No revocation enters the log between a delete's check and its
    /// entry.
    pub(super) async fn propose_keeping_revocations(
        &self,
        proposal: Proposal,
        permit: WritePermit,
    ) -> Result<Answer<Outcome>, ServiceError> {
        let (order, limit) = (&self.0.writes.revocation_order, self.timeouts().write());
        let busy = || self.no_leader("the leader is waiting for a quorum");
        let (_exclusive, _shared);
        if may_delete_revocations(&proposal.op) {
            let turn = runtime::timeout(limit, order.write()).await;
            _exclusive = turn.map_err(|Elapsed| busy())?;
            // The state after this tick has all earlier entries, also those of unknown outcome.
            let tick = self.own_proposal(Op::Tick);
            match self.propose_now(tick, WritePermit::default()).await {
                Ok(tick) if tick.meta.term == self.facts().term => {}
                Ok(_) | Err(ServiceError::OutcomeUnknown { .. }) => return Err(busy()),
                Err(error) => return Err(error),
            }
        } else {
            let turn = runtime::timeout(limit, order.read()).await;
            _shared = turn.map_err(|Elapsed| busy())?;
        }
        let published = self.0.consensus.published();
        // A retry changes nothing, and must get its first outcome.
        if published.settled(&proposal.request_id).is_none() {
            published.read(|view| self.check_revocations_kept(&proposal.op, &view.state))?;
        }
        self.propose_now(proposal, permit).await
    }
}

fn may_delete_revocations(op: &Op) -> bool {
    deleted_ranges(op).any(|range| TOKEN_KEYS.iter().any(|prefix| range.overlaps(prefix)))
}

/// Returns a key of `state` below `prefix` that a prefix or range of the operation would delete.
fn first_deleted(op: &Op, state: &State, prefix: &'static str) -> Option<Key> {
    deleted_ranges(op).find_map(|range| {
        let start = range.start().clone().max(prefix.into());
        let rest = Span::Range { start, end: None };
        let (first, _) = state.span(&rest).next()?;
        (first.starts_with(prefix) && range.contains(first)).then(|| first.clone())
    })
}

/// Returns the prefixes and ranges that any branch deletes, without single keys.
fn deleted_ranges(op: &Op) -> impl Iterator<Item = Span> {
    op.effects().filter_map(|effect| {
        let Effect::Delete(deletion) = effect else {
            return None;
        };
        match deletion {
            Deletion::Prefix(prefix) => Some(Span::of_prefix(prefix)),
            Deletion::Span(span) => matches!(span, Span::Range { .. }).then(|| span.clone()),
            // A revocation may end by its name or by its TTL, and gets no lease.
            Deletion::Key(_) | Deletion::Expired | Deletion::Lease(_) => None,
        }
    })
}

fn leased_revocation(op: &Op) -> Option<&Key> {
    op.effects().find_map(|effect| {
        let Effect::Put { key, lease } = effect else {
            return None;
        };
        (lease.is_some() && key.starts_with(REVOCATION_KEYS)).then_some(key)
    })
}
