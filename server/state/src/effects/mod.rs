//! What an operation can read, write and add, in any state and in any of its branches.
//!
//! Permissions, the memory limit, the protection of revocations and the check of the data format
//! decide by these effects, and never walk an [`Op`].
//!
//! A new operation does not compile until it names its effects here. A new effect does not compile
//! until [`Effect::addition`] and the gateway's permissions decide about it.

#![warn(clippy::wildcard_enum_match_arm)]

#[cfg(test)]
mod tests;

use conclave_shared::api::access::TOKEN_KEYS;

use super::{
    Batch, FIRST_FORMAT, Key, LeaseId, LockName, Op, OwnerAction, OwnerRequest, Put, Release,
    SHARING_FORMAT, Span, Step, TxnCommand, TxnCondition, TxnOp,
};

/// One thing that an operation can do. Only `Put` and `Delete` change keys. Both can also read
/// those keys, for a condition or to return the previous values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect<'a> {
    ReadKey(&'a Key),
    ReadSpan(&'a Span),
    ReadLock(&'a LockName),
    /// Creates or replaces a key, and attaches it to `lease` if there is one.
    Put {
        key: &'a Key,
        lease: Option<LeaseId>,
    },
    Delete(Deletion<'a>),
    /// Takes a lock, or joins its queue.
    Claim(&'a LockName),
    RenewClaim(&'a LockName),
    ReleaseClaim(&'a LockName),
    /// Ends a holder's claim without naming its session.
    BreakLock(&'a LockName),
    GrantLease,
    /// Renews the claims or leases that a node has gathered from its clients.
    RenewForClients,
    SettleRequest,
    Compact,
    /// Allocates a member's id, or raises the data format.
    ChangeCluster,
    /// Sets or removes a quota.
    SetQuota,
    EraseHistory,
    /// `apply` refuses the operation in an older data format. Only format 6 is named.
    NeedFormat(u8),
}

/// What an [`Effect::Delete`] removes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Deletion<'a> {
    Key(&'a Key),
    Prefix(&'a str),
    Span(&'a Span),
    /// A lease with its keys.
    Lease(LeaseId),
    /// The keys, leases and claims whose deadlines have passed.
    Expired,
}

/// What can make the state larger. Keys come first, because their limit is the strictest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Addition {
    Key,
    Claim,
    Lease,
}

impl<'a> Effect<'a> {
    const fn of_put(put: &'a Put) -> Self {
        let (key, lease) = (&put.key, put.lease());
        Self::Put { key, lease }
    }

    const fn format(self) -> Option<u8> {
        if let Self::NeedFormat(format) = self {
            return Some(format);
        }
        None
    }

    /// Returns `None` if the effect never increases the [footprint](super::State::footprint).
    #[must_use]
    pub const fn addition(self) -> Option<Addition> {
        match self {
            Self::Put { .. } => Some(Addition::Key),
            Self::Claim(_) => Some(Addition::Claim),
            Self::GrantLease => Some(Addition::Lease),
            Self::ReadKey(_)
            | Self::ReadSpan(_)
            | Self::ReadLock(_)
            | Self::Delete(_)
            | Self::RenewClaim(_)
            | Self::ReleaseClaim(_)
            | Self::BreakLock(_)
            | Self::RenewForClients
            | Self::SettleRequest
            | Self::Compact
            | Self::ChangeCluster
            | Self::SetQuota
            | Self::EraseHistory
            | Self::NeedFormat(_) => None,
        }
    }
}

impl Op {
    /// Returns the effects of all branches, in the order of the request. Does not allocate.
    pub fn effects(&self) -> impl Iterator<Item = Effect<'_>> {
        // Each arm fills one of these sources, so that all operations share one type of iterator.
        let (mut one, mut many, mut transaction, mut batch) = (None, &[][..], None, None);
        let mut of_format_6 = None;
        match self {
            Self::Put { put, .. } => one = Some(Effect::of_put(put)),
            Self::PutMany { puts } => many = puts.as_slice(),
            Self::Delete { key, .. } => one = Some(Effect::Delete(Deletion::Key(key))),
            Self::DeletePrefix { prefix } => one = Some(Effect::Delete(Deletion::Prefix(prefix))),
            Self::Transaction(it) => transaction = Some(it),
            Self::Batch(it) => batch = Some(it),
            Self::AcquireLock { lock, .. } => one = Some(Effect::Claim(lock)),
            Self::RenewLock { lock, .. } => one = Some(Effect::RenewClaim(lock)),
            Self::ReleaseLock { lock, by } => match by {
                Release::Claim { .. } => one = Some(Effect::ReleaseClaim(lock)),
                Release::Break => one = Some(Effect::BreakLock(lock)),
            },
            Self::GrantLease { .. } => one = Some(Effect::GrantLease),
            Self::RevokeLease(access) => one = Some(Effect::Delete(Deletion::Lease(access.id))),
            Self::KeepClaims { .. } | Self::RenewLeases { .. } => {
                one = Some(Effect::RenewForClients);
            }
            Self::Tick => one = Some(Effect::Delete(Deletion::Expired)),
            Self::SettleRequest { .. } => one = Some(Effect::SettleRequest),
            Self::Compact { .. } => one = Some(Effect::Compact),
            Self::AllocateNode { .. } | Self::RaiseFormat { .. } => {
                one = Some(Effect::ChangeCluster);
            }
            Self::AcquireShared { lock, .. } => of_format_6 = Some(Effect::Claim(lock)),
            Self::AsOwner(request) => of_format_6 = Some(request.effect()),
            Self::Increment { key, lifetime, .. } => {
                let lease = lifetime.lease();
                of_format_6 = Some(Effect::Put { key, lease });
            }
            Self::SetQuota { .. } => of_format_6 = Some(Effect::SetQuota),
            Self::EraseHistory => of_format_6 = Some(Effect::EraseHistory),
        }
        one.or(of_format_6)
            .into_iter()
            .chain(of_format_6.map(|_| Effect::NeedFormat(SHARING_FORMAT)))
            .chain(many.iter().map(Effect::of_put))
            .chain(transaction.into_iter().flat_map(TxnCommand::effects))
            .chain(batch.into_iter().flat_map(Batch::effects))
    }

    /// Returns true if the operation only extends leases or lock sessions.
    #[must_use]
    pub fn is_renewal(&self) -> bool {
        let renews = |it: Effect<'_>| matches!(it, Effect::RenewClaim(_) | Effect::RenewForClients);
        let mut effects = self.effects().filter(|it| it.format().is_none());
        effects.next().is_some_and(renews) && effects.all(renews)
    }

    /// Returns the highest format of any [`Effect::NeedFormat`], or else the first format.
    #[must_use]
    pub fn required_format(&self) -> u8 {
        let formats = self.effects().filter_map(Effect::format);
        formats.fold(FIRST_FORMAT, u8::max)
    }

    /// Returns true if the operation can write a key that starts with `prefix`.
    #[must_use]
    pub fn may_put_below(&self, prefix: &str) -> bool {
        self.effects()
            .any(|effect| matches!(effect, Effect::Put { key, .. } if key.starts_with(prefix)))
    }

    /// Returns true if any branch puts the revocation or the record of a token.
    #[must_use]
    pub fn may_put_token_key(&self) -> bool {
        TOKEN_KEYS.iter().any(|prefix| self.may_put_below(prefix))
    }
}

impl OwnerRequest {
    const fn effect(&self) -> Effect<'_> {
        match self.action {
            OwnerAction::Renew => Effect::RenewClaim(&self.lock),
            OwnerAction::Reacquire { .. } => Effect::Claim(&self.lock),
            OwnerAction::Release { .. } => Effect::ReleaseClaim(&self.lock),
        }
    }
}

impl TxnCommand {
    fn effects(&self) -> impl Iterator<Item = Effect<'_>> {
        let conditions = self.conditions.iter().filter_map(|it| match it {
            // The mark of a rollback always holds, so it reveals nothing.
            TxnCondition::Key { condition, .. } if condition.is_empty() => None,
            TxnCondition::Key { key, .. } => Some(Effect::ReadKey(key)),
            TxnCondition::Lock { lock, .. } => Some(Effect::ReadLock(lock)),
        });
        conditions.chain(self.operations().map(|op| match op {
            TxnOp::Get { key } => Effect::ReadKey(key),
            TxnOp::Put { put, .. } => Effect::of_put(put),
            TxnOp::Delete { key, .. } => Effect::Delete(Deletion::Key(key)),
            TxnOp::DeletePrefix { prefix } => Effect::Delete(Deletion::Prefix(prefix)),
        }))
    }
}

impl Batch {
    /// As [`Op::effects`].
    pub fn effects(&self) -> impl Iterator<Item = Effect<'_>> {
        self.steps().iter().flat_map(|step| {
            let (mut one, mut compared) = (None, &[][..]);
            match step {
                Step::If { comparisons, .. } => compared = comparisons.as_slice(),
                Step::Range(query) => one = Some(Effect::ReadSpan(&query.span)),
                Step::Put(step) => one = Some(Effect::of_put(&step.put)),
                Step::Delete { span, .. } => one = Some(Effect::Delete(Deletion::Span(span))),
            }
            let reads = compared.iter().map(|it| Effect::ReadSpan(&it.span));
            reads.chain(one)
        })
    }
}
