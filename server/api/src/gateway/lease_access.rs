//! Who may renew a lease, revoke it and see its keys.
//!
//! A lease from etcd, or from the time when the cluster was open, has no owner. It is open to those
//! who may write its keys, and to `-ownerless-lease-users`. The state machine only compares a
//! command's user with the owner. So for these callers the gateway proposes the command without a
//! user, as it does for `admin`.

use std::convert::identity;
use std::sync::Arc;

use conclave_core::node::{Answer, Node, ReadOptions, ServiceError, WriteRequest};
use conclave_shared::ReadLevel;
use conclave_shared::api::access::Permission;
use conclave_state::{Lease, LeaseAccess, LeaseId, LeaseRefusal, Op, State};

use super::{Gateway, Need};

/// What a caller wants of a lease without an owner.
#[derive(Clone, Copy)]
enum OwnerlessUse {
    /// One writable key is enough: any writer can add a key, which must not make the lease expire.
    Renewal,
    /// Revoking the lease or seeing its keys. A lease without keys could be anybody's session.
    AllKeys,
}

impl Gateway {
    /// Sets the names of `-ownerless-lease-users`. Later calls are ignored.
    pub fn set_ownerless_lease_users(&self, names: &[String]) {
        drop(self.shared.ownerless_lease_users.set(names.to_vec()));
    }

    /// Returns true if the caller may see the keys of this lease.
    pub(crate) fn may_use_lease(&self, state: &State, id: LeaseId, lease: &Lease) -> bool {
        lease.is_open_to(self.lease_user().as_deref())
            || (lease.owner.is_none() && self.may_use_ownerless(state, id, OwnerlessUse::AllKeys))
    }

    /// Returns the caller's name; `None` if the caller may use every lease.
    fn lease_user(&self) -> Option<Arc<str>> {
        self.token()?.with_claims(|claims| {
            (!claims.allows(Permission::Admin)).then(|| claims.name.as_str().into())
        })
    }

    fn may_use_ownerless(&self, state: &State, id: LeaseId, purpose: OwnerlessUse) -> bool {
        let Some(token) = self.token() else {
            return false;
        };
        let names = self.shared.ownerless_lease_users.get();
        if names.is_some_and(|names| names.contains(&token.claims.name)) {
            return true;
        }
        let has_keys = state.lease_key_count(id) > 0;
        let mut writable = state.lease_keys(id).map(|key| {
            // Prefixes are text, so only the text at the start of a binary key can match.
            let start = key.as_bytes().utf8_chunks().next();
            let need = Need::Write(start.map_or("", |it| it.valid()));
            token.with_claims(|claims| need.check(claims)).is_ok()
        });
        match purpose {
            OwnerlessUse::Renewal => !has_keys || writable.any(identity),
            OwnerlessUse::AllKeys => has_keys && writable.all(identity),
        }
    }

    /// Renews a lease if the caller may, and returns its TTL in milliseconds.
    pub(super) async fn renew_for_caller(
        &self,
        node: &Node,
        id: LeaseId,
    ) -> Result<Answer<u64>, ServiceError> {
        let renew = |user| node.renew_lease(LeaseAccess { id, user });
        let user = self.lease_user();
        if user.is_none() || node.has_owned_lease(id) {
            return renew(user).await;
        }
        // A lagging node lacks the newest leases. Their owners must not wait until it has caught up.
        if !node.has_lease(id) {
            match renew(user.clone()).await {
                Err(ServiceError::Lease(LeaseRefusal::NotOwner(_))) => {}
                renewed => return renewed,
            }
        }
        let acts = Box::pin(self.acts_as_owner(node, id, OwnerlessUse::Renewal)).await?;
        renew(if acts == Some(true) { None } else { user }).await
    }

    /// Returns the operation with which `request` revokes a lease. A repeated request must have the
    /// same operation as its first attempt, although the lease is gone.
    pub(super) async fn lease_revocation(
        &self,
        node: &Node,
        id: LeaseId,
        request: &WriteRequest,
    ) -> Result<Op, ServiceError> {
        let revocation = |user| Op::RevokeLease(LeaseAccess { id, user });
        let user = self.lease_user();
        if user.is_none() || node.has_owned_lease(id) {
            return Ok(revocation(user));
        }
        // A lagging node lacks the newest leases. A renewal asks the leader, and works only for the owner.
        if !node.has_lease(id) {
            let access = LeaseAccess {
                id,
                user: user.clone(),
            };
            let renewed = node.renew_lease(access).await;
            let is_gone = matches!(renewed, Err(ServiceError::Lease(LeaseRefusal::Gone(_))));
            if renewed.is_ok() || (is_gone && request.request_id.is_none()) {
                return Ok(revocation(user));
            }
        }
        let acts = self.acts_as_owner(node, id, OwnerlessUse::AllKeys).await?;
        let is_without_user = match (acts, &request.request_id) {
            (None, Some(request_id)) => {
                let request_id = request_id.clone().of_caller(self.token_name());
                let first = node.request_outcome(&request_id).await?.value;
                first.is_some_and(|it| it.is_for(&revocation(None), request.guard.as_ref()))
            }
            _ => acts == Some(true),
        };
        Ok(revocation(user.filter(|_| !is_without_user)))
    }

    /// Returns whether the lease has no owner and is open to the caller; `None` if it does not exist.
    ///
    /// Only a consistent read may say yes: a follower that is behind can still have the lease after
    /// its id has passed to an owner. A wrong no gives nothing away, so an owned lease needs no such read.
    async fn acts_as_owner(
        &self,
        node: &Node,
        id: LeaseId,
        purpose: OwnerlessUse,
    ) -> Result<Option<bool>, ServiceError> {
        let view = node
            .view(&ReadOptions::level(ReadLevel::Consistent))
            .await?
            .value;
        let lease = view.state.leases().get(id);
        Ok(lease.map(|it| it.owner.is_none() && self.may_use_ownerless(&view.state, id, purpose)))
    }
}
