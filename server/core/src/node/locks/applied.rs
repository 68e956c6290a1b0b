//! Learns the grants and the ends of claims from this node's own state.
//!
//! An end is final, so a state of any age can report it. A grant may have been broken since, so only
//! a current state reports it.

use std::sync::atomic::Ordering;

use conclave_base::runtime;
use conclave_state::{Change, ClaimChange, Holder, LockChangeKind, LockName, SessionId, StateView};

use super::{ClaimState, RenewedClaim};
use crate::events::EventBatch;
use crate::node::Node;

/// Maximum number and total size of the changes that `follow_claims` reads at once.
const MAX_READ_CHANGES: usize = 256;
const MAX_READ_BYTES: usize = 256 << 10;

impl Node {
    /// Refreshes a tracked claim from the applied state.
    pub(super) fn look_up(&self, session: SessionId) {
        if let Some(kept) = self.0.claims.claims.lock().get(&session) {
            self.refresh_claim(kept, session, None);
        }
    }

    fn look_up_all_claims(&self) {
        let sessions: Vec<_> = self.0.claims.claims.lock().keys().copied().collect();
        for session in sessions {
            self.look_up(session);
        }
    }

    /// Reports the grants that were applied while the state was old, once it is current again.
    pub(super) fn look_up_old_grants(&self) {
        let has_old_grants = &self.0.claims.has_old_grants;
        if self.is_state_current() && has_old_grants.swap(false, Ordering::AcqRel) {
            self.look_up_all_claims();
        }
    }

    /// `changed` is the claim's state after a change that this node has applied.
    fn refresh_claim(&self, kept: &RenewedClaim, session: SessionId, changed: Option<ClaimState>) {
        let shown = self.read_with_age(|view| claim_state_in(view, &kept.lock, session));

        // The state may be newer than the change, and already show the end of a grant.
        if shown.value == Some(ClaimState::Lost) {
            return kept.note(ClaimState::Lost);
        }
        let is_current = shown.age.is_some_and(|age| age <= self.max_current_age());
        match changed.or(shown.value) {
            Some(ClaimState::Holds { .. }) if !is_current => {
                self.0.claims.has_old_grants.store(true, Ordering::Release);
            }
            Some(found) => kept.note(found),
            None => {}
        }
    }
}

/// Returns `None` if the state is older than the claim.
pub(super) fn claim_state_in(
    view: &StateView,
    lock: &LockName,
    session: SessionId,
) -> Option<ClaimState> {
    let lock = view.state.locks().get(lock);
    if let Some(&Holder { token, .. }) = lock.and_then(|it| it.holder(session)) {
        return Some(ClaimState::Holds { token });
    }
    if lock.is_some_and(|it| it.position(session).is_some()) {
        return Some(ClaimState::Waiting);
    }
    (!view.is_older_than(session)).then_some(ClaimState::Lost)
}

/// Tracks the state of the claims that this node renews. Runs until it is dropped.
pub(in crate::node) async fn follow_claims(node: Node) {
    let events = node.0.consensus.published().events().clone();
    let mut cursor = events.applied();
    loop {
        match events.take(cursor, MAX_READ_CHANGES, MAX_READ_BYTES).await {
            Ok(EventBatch::Changes(entries)) => {
                let claims = node.0.claims.claims.lock();
                for entry in &entries {
                    cursor = entry.revision();
                    for change in &entry.set().changes {
                        if let Change::Lock(change) = change
                            && let Some(kept) = claims.get(&change.session)
                            && let Some(claim_state) = claim_state_after(change)
                        {
                            node.refresh_claim(kept, change.session, Some(claim_state));
                        }
                    }
                }
            }
            Ok(EventBatch::UpTo(applied)) => {
                cursor = cursor.max(applied);
                events.changed(cursor).await;
            }
            Ok(EventBatch::Gone { .. }) | Err(_) => {
                cursor = events.applied();
                node.look_up_all_claims();
            }
        }
        runtime::yield_now().await;
    }
}

/// Returns a claim's state after a change. Ignores `Queued`: this node tracks a claim only after it
/// was queued or granted, so that change is always outdated.
fn claim_state_after(change: &ClaimChange) -> Option<ClaimState> {
    match change.kind {
        LockChangeKind::Queued => None,
        LockChangeKind::Granted => change.token.map(|token| ClaimState::Holds { token }),
        LockChangeKind::Released
        | LockChangeKind::Expired
        | LockChangeKind::Broken
        | LockChangeKind::Left => Some(ClaimState::Lost),
    }
}
