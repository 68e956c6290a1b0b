//! Who may renew a lease, revoke it and see its keys.
//!
//! The state machine compares a command's user with the lease's owner. It knows nothing of
//! `-ownerless-lease-users`, which can differ between nodes. For those users and a lease without an
//! owner, the gateway proposes the command without a user, as it does for `admin`.

use std::sync::Arc;

use conclave_shared::ReadLevel;
use conclave_shared::api::access::Permission;

use super::Gateway;
use crate::node::{Node, ReadOptions, ServiceError, WriteRequest};
use crate::state::{Lease, LeaseAccess, LeaseId, Op};

impl Gateway {
    /// Sets the names of `-ownerless-lease-users`. Later calls are ignored.
    pub fn set_ownerless_lease_users(&self, names: &[String]) {
        drop(self.shared.ownerless_lease_users.set(names.to_vec()));
    }

    /// Returns true if the caller may see the keys of this lease.
    pub(crate) fn may_use_lease(&self, lease: &Lease) -> bool {
        lease.is_open_to(self.lease_user().as_deref())
            || (lease.owner.is_none() && self.is_ownerless_lease_user())
    }

    /// Returns the caller's name; `None` if the caller may use every lease.
    fn lease_user(&self) -> Option<Arc<str>> {
        let claims = &self.token()?.claims;
        (!claims.allows(Permission::Admin)).then(|| claims.name.as_str().into())
    }

    fn is_ownerless_lease_user(&self) -> bool {
        let names = self.shared.ownerless_lease_users.get();
        names
            .zip(self.token())
            .is_some_and(|(names, token)| names.contains(&token.claims.name))
    }

    /// Returns the access with which to propose a renewal or a revocation.
    pub(super) async fn lease_access(
        &self,
        node: &Node,
        id: LeaseId,
    ) -> Result<LeaseAccess, ServiceError> {
        let mut user = self.lease_user();
        if user.is_some()
            && self.is_ownerless_lease_user()
            && Box::pin(is_ownerless(node, id)).await?
        {
            user = None;
        }
        Ok(LeaseAccess { id, user })
    }

    /// Returns the operation with which `request` revokes a lease. A repeated request must have the
    /// same operation as its first attempt, although the lease is gone.
    pub(super) async fn lease_revocation(
        &self,
        node: &Node,
        id: LeaseId,
        request: &WriteRequest,
    ) -> Result<Op, ServiceError> {
        let access = self.lease_access(node, id).await?;
        let without_user = Op::RevokeLease(LeaseAccess { id, user: None });
        if self.is_ownerless_lease_user()
            && let Some(request_id) = &request.request_id
            && let Some(first) = node.request_outcome(request_id).await?.value
            && first.is_for(&without_user, request.guard.as_ref())
        {
            return Ok(without_user);
        }
        Ok(Op::RevokeLease(access))
    }
}

/// Only a consistent read may say yes: a follower that is behind can still have the lease after
/// its id has passed to an owner. A wrong no gives nothing away, so an owned lease needs no such read.
async fn is_ownerless(node: &Node, id: LeaseId) -> Result<bool, ServiceError> {
    let has_owner = |level| async move {
        let view = node.view(&ReadOptions::level(level)).await?.value;
        Ok::<_, ServiceError>(view.state.leases().get(id).map(|it| it.owner.is_some()))
    };
    if matches!(has_owner(ReadLevel::Stale).await, Ok(Some(true))) {
        return Ok(false);
    }
    Ok(has_owner(ReadLevel::Consistent).await? == Some(false))
}
