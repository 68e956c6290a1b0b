//! The permissions that a request needs. Results are never filtered: a request is allowed as a
//! whole or refused.

#![warn(clippy::wildcard_enum_match_arm)]

use std::borrow::Cow;

use conclave_core::events::{ChangeKind, Filter};
use conclave_core::node::WriteRequest;
use conclave_shared::api::access::{ADMIN_KEYS, Permission, TokenClaims};
use conclave_state::{Batch, Deletion, Effect, Key};

use super::GatewayError;

/// Compaction needs the right to write this key, in which Kubernetes records its compactions.
const COMPACTION_KEY: &str = "compact_rev_key";

/// Follows `read:` or `write:` in a refusal, if a permission for any prefix would do.
const ANY_PREFIX: &str = " for at least one prefix";

/// The action that a handler needs permission for. Each string is a key, a lock name, or the prefix
/// of a listing. For a binary key it is the [leading text](conclave_state::leading_text).
#[derive(Debug, Clone, Copy)]
pub(crate) enum Need<'a> {
    Status,
    Read(&'a str),
    ReadLock(&'a str),
    Watch(&'a Filter),
    Backup,
    Write(&'a str),
    Lock(&'a str),
    /// Permission to write some key. It allows withdrawing a request id, and having leases.
    AnyWrite,
    /// Any permission beyond `status`. Every useful transaction needs one.
    AnyData,
    /// A write, which needs permission for its operation and for the lock in `Conclave-Lock`.
    Request(&'a WriteRequest),
    /// A batch that only reads.
    Batch(&'a Batch),
    Admin,
}

/// The needs that give a handle for reading data. [`Need::Status`] is not among them.
#[derive(Debug, Clone, Copy)]
pub enum ReadNeed<'a> {
    Keys(&'a str),
    Locks(&'a str),
    Changes(&'a Filter),
    Batch(&'a Batch),
    /// The keys that a write would change.
    DryRun(&'a WriteRequest),
    /// Leases, and requests that check each of their watches or keys later.
    AnyData,
}

impl<'a> From<ReadNeed<'a>> for Need<'a> {
    fn from(need: ReadNeed<'a>) -> Self {
        match need {
            ReadNeed::Keys(prefix) => Self::Read(prefix),
            ReadNeed::Locks(prefix) => Self::ReadLock(prefix),
            ReadNeed::Changes(filter) => Self::Watch(filter),
            ReadNeed::Batch(batch) => Self::Batch(batch),
            ReadNeed::DryRun(request) => Self::Request(request),
            ReadNeed::AnyData => Self::AnyData,
        }
    }
}

impl Need<'_> {
    /// Checks that the token allows the action. Returns the text for the audit log if the action is
    /// audited.
    ///
    /// # Errors
    ///
    /// `Forbidden`, with the first missing permission.
    pub(crate) fn check(self, claims: &TokenClaims) -> Result<Option<String>, GatewayError> {
        let mut check = PermissionCheck {
            claims,
            audited: None,
        };
        match check.need(self) {
            Ok(()) => Ok(check.audited),
            Err(missing) => {
                let entries: Vec<_> = claims.allow.iter().map(ToString::to_string).collect();
                let (name, entries) = (&claims.name, entries.join(" and "));
                let detail = format!("token {name} allows {entries}; this request needs {missing}");
                Err(GatewayError::Forbidden(detail))
            }
        }
    }

    /// Returns the key or prefix that stands for a refused write: the first that `claims` do not
    /// allow. If the refusal has another reason, such as a condition or a lock, it is the first of all.
    pub(super) fn refused_key(self, claims: Option<&TokenClaims>) -> Option<String> {
        if let Self::Write(key) = self {
            return Some(key.to_owned());
        }
        let Self::Request(request) = self else {
            return None;
        };
        let effects = || request.op.effects();
        let denied = claims.and_then(|claims| {
            let mut denied = effects().filter(|effect| is_denied(*effect, claims));
            denied.find_map(written_key)
        });
        let key = denied.or_else(|| effects().find_map(written_key));
        key.map(Cow::into_owned)
    }
}

fn is_denied<'a>(effect: Effect<'a>, claims: &'a TokenClaims) -> bool {
    let mut check = PermissionCheck {
        claims,
        audited: None,
    };
    check.effect(effect).is_err()
}

/// Returns the key that an effect writes, or the start of the keys that it deletes.
fn written_key(effect: Effect<'_>) -> Option<Cow<'_, str>> {
    if let Effect::Put { key, .. } = effect {
        return Some(key.shown());
    }
    let Effect::Delete(deletion) = effect else {
        return None;
    };
    match deletion {
        Deletion::Key(key) => Some(key.shown()),
        Deletion::Prefix(prefix) => Some(prefix.into()),
        Deletion::Span(span) => Some(String::from_utf8_lossy(span.start())),
        Deletion::Lease(_) | Deletion::Expired => None,
    }
}

/// The error is the permission that the token lacks.
type PermissionResult<'a> = Result<(), Permission<&'a str>>;

struct PermissionCheck<'a> {
    claims: &'a TokenClaims,
    audited: Option<String>,
}

impl<'a> PermissionCheck<'a> {
    fn need(&mut self, need: Need<'a>) -> PermissionResult<'a> {
        match need {
            Need::Status => Ok(()),
            Need::Read(name) => self.require(Permission::Read(name)),
            Need::ReadLock(name) => self.read_lock(name),
            Need::Watch(filter) => self.watch(filter),
            Need::Backup => self.audited("backup".to_owned(), Permission::Read("")),
            Need::Write(key) => self.write(key),
            Need::Lock(name) => self.require(Permission::Lock(name)),
            Need::AnyData if self.claims.allow.iter().all(|it| *it == Permission::Status) => {
                Err(Permission::Read(ANY_PREFIX))
            }
            Need::AnyData => Ok(()),
            Need::AnyWrite
                if self
                    .claims
                    .allow
                    .iter()
                    .any(|entry| matches!(entry, Permission::Write(_))) =>
            {
                Ok(())
            }
            Need::AnyWrite => self
                .require(Permission::Admin)
                .or(Err(Permission::Write(ANY_PREFIX))),
            Need::Request(request) => {
                request.op.effects().try_for_each(|it| self.effect(it))?;
                request
                    .guard
                    .iter()
                    .try_for_each(|guard| self.require(Permission::Lock(&guard.lock)))
            }
            Need::Batch(batch) => batch.effects().try_for_each(|it| self.effect(it)),
            Need::Admin => self.audited("administration".to_owned(), Permission::Admin),
        }
    }

    /// Checks an effect of any branch, because the branch is not chosen until a command is applied.
    /// A span must lie within one permitted prefix.
    fn effect(&mut self, effect: Effect<'a>) -> PermissionResult<'a> {
        match effect {
            Effect::ReadKey(key) => self.require(Permission::Read(key.leading_text())),
            Effect::ReadSpan(span) => self.require(Permission::Read(span.common_prefix())),
            Effect::ReadLock(lock) => self.read_lock(lock),
            Effect::Put { key, .. } | Effect::Delete(Deletion::Key(key)) => self.write_key(key),
            Effect::Delete(Deletion::Prefix(prefix)) => self.delete_prefix(prefix),
            Effect::Delete(Deletion::Span(span)) if span.overlaps(ADMIN_KEYS) => {
                let start = String::from_utf8_lossy(span.start());
                self.audited(format!("delete keys from {start:?} on"), Permission::Admin)
            }
            Effect::Delete(Deletion::Span(span)) => {
                self.require(Permission::Write(span.common_prefix()))
            }
            Effect::Compact => self.write(COMPACTION_KEY),
            Effect::SettleRequest | Effect::GrantLease | Effect::Delete(Deletion::Lease(_)) => {
                self.need(Need::AnyWrite)
            }
            Effect::Claim(lock) | Effect::RenewClaim(lock) | Effect::ReleaseClaim(lock) => {
                self.require(Permission::Lock(lock))
            }
            Effect::BreakLock(lock) => {
                self.audited(format!("break the lock {lock:?}"), Permission::Lock(lock))
            }
            Effect::SetQuota => self.audited("change a quota".to_owned(), Permission::Admin),
            Effect::EraseHistory => self.audited("erase the history".to_owned(), Permission::Admin),
            Effect::NeedFormat(_) => Ok(()),
            Effect::RenewForClients | Effect::ChangeCluster | Effect::Delete(Deletion::Expired) => {
                self.need(Need::Admin)
            }
        }
    }

    fn watch(&self, filter: &'a Filter) -> PermissionResult<'a> {
        let prefixes = filter.covering_prefixes();
        for kind in ChangeKind::ALL.into_iter().filter(|kind| filter.has(*kind)) {
            prefixes.iter().try_for_each(|prefix| match kind {
                ChangeKind::Put | ChangeKind::Delete | ChangeKind::Expire => {
                    self.require(Permission::Read(prefix))
                }
                ChangeKind::Lock => self.read_lock(prefix),
                ChangeKind::Member => Ok(()),
            })?;
        }
        Ok(())
    }

    fn read_lock(&self, name: &'a str) -> PermissionResult<'a> {
        self.require(Permission::Lock(name))
            .or_else(|_| self.require(Permission::Read(name)))
    }

    fn write_key(&mut self, key: &'a Key) -> PermissionResult<'a> {
        if key.starts_with(ADMIN_KEYS) {
            self.audited(format!("change {key:?}"), Permission::Admin)
        } else {
            self.write(key.leading_text())
        }
    }

    fn write(&mut self, key: &'a str) -> PermissionResult<'a> {
        match key.starts_with(ADMIN_KEYS) {
            true => self.audited(format!("change {key:?}"), Permission::Admin),
            false => self.require(Permission::Write(key)),
        }
    }

    fn delete_prefix(&mut self, prefix: &'a str) -> PermissionResult<'a> {
        match ADMIN_KEYS.starts_with(prefix) {
            true => self.audited(format!("delete the prefix {prefix:?}"), Permission::Admin),
            false => self.write(prefix),
        }
    }

    fn audited(&mut self, action: String, needed: Permission<&'a str>) -> PermissionResult<'a> {
        self.audited = Some(match self.audited.take() {
            Some(earlier) => earlier + ", " + &action,
            None => action,
        });
        self.require(needed)
    }

    fn require(&self, needed: Permission<&'a str>) -> PermissionResult<'a> {
        self.claims.allows(needed).then_some(()).ok_or(needed)
    }
}
