//! What the commands on leases do to the state.

use std::collections::BTreeMap;
use std::sync::Arc;

use conclave_shared::limits;

use super::ApplyContext;
use crate::{
    Change, Key, Lease, LeaseAccess, LeaseId, LeaseKind, LeaseRefusal, Leases, Outcome, Put,
    Record, Rejection, State,
};

impl State {
    pub(super) fn grant_lease(
        &mut self,
        step: &ApplyContext<'_>,
        id: Option<LeaseId>,
        ttl_ms: u64,
        owner: Option<Arc<str>>,
    ) -> Outcome {
        let id = id.unwrap_or_else(|| self.leases.free_id(step.index, &step.command.request_id));
        let lease = Lease {
            kind: LeaseKind::Plain,
            ttl_ms,
            deadline_ms: self.log_time_ms.saturating_add(ttl_ms),
            created: step.index,
            owner,
        };
        match self.leases.grant(id, lease) {
            Ok(()) => Outcome::LeaseGranted { id, ttl_ms },
            Err(refusal) => Outcome::Rejected(Rejection::Lease(refusal)),
        }
    }

    pub(super) fn renew_leases(&mut self, leases: &[LeaseAccess]) -> Outcome {
        let renew = |access: &LeaseAccess| self.leases.renew(access, self.log_time_ms);
        Outcome::LeasesRenewed {
            ttls_ms: leases.iter().map(renew).collect(),
        }
    }

    pub(super) fn revoke_lease(
        &mut self,
        step: &mut ApplyContext<'_>,
        access: &LeaseAccess,
    ) -> Outcome {
        if let Err(refusal) = self.leases.take(access) {
            return Outcome::Rejected(Rejection::Lease(refusal));
        }
        let change = |key, previous| Change::Delete { key, previous };
        let keys = self.remove_keys_of(step, access.id, change) as u64;
        Outcome::LeaseRevoked {
            revision: if keys > 0 { step.index } else { self.revision },
            keys,
        }
    }

    /// Ends due leases until about `most` leases and keys are gone, and returns that number. All
    /// keys of a lease go together.
    pub(super) fn expire_leases(&mut self, step: &mut ApplyContext<'_>, most: usize) -> usize {
        let mut ended = 0;
        while ended < most
            && let Some(id) = self.leases.take_due(self.log_time_ms)
        {
            ended +=
                1 + self.remove_keys_of(step, id, |key, previous| Change::Expire { key, previous });
        }
        ended
    }

    fn remove_keys_of(
        &mut self,
        step: &mut ApplyContext<'_>,
        id: LeaseId,
        change: fn(Key, Arc<Record>) -> Change,
    ) -> usize {
        let keys: Vec<Key> = self.lease_keys(id).cloned().collect();
        for key in &keys {
            if let Some(previous) = self.keys.remove(key) {
                step.changes.push(change(key.clone(), previous));
            }
        }
        keys.len()
    }

    /// Checks that the leases of these puts exist, and have room for their keys.
    pub(super) fn check_leases<'a>(
        &self,
        puts: impl Iterator<Item = &'a Put>,
    ) -> Result<(), Rejection> {
        let mut added = BTreeMap::new();
        for put in puts {
            let Some(id) = put.lease() else {
                continue;
            };
            if self.leases.get(id).is_none() {
                return Err(Rejection::Lease(LeaseRefusal::Gone(id)));
            }
            let is_attached = self.get(&put.key).is_some_and(|it| it.lease() == Some(id));
            let keys = added.entry(id).or_insert_with(|| self.lease_key_count(id));
            *keys += usize::from(!is_attached);
            if *keys > limits::LEASE_KEYS {
                return Err(Rejection::Lease(LeaseRefusal::TooManyKeys(id)));
            }
        }
        Ok(())
    }

    #[must_use]
    pub const fn leases(&self) -> &Leases {
        &self.leases
    }

    /// Returns the keys under a lease, in byte order.
    pub fn lease_keys(&self, id: LeaseId) -> impl Iterator<Item = &Key> {
        self.keys.of_lease(id)
    }

    /// Returns the number of keys under a lease.
    #[must_use]
    pub fn lease_key_count(&self, id: LeaseId) -> usize {
        self.keys.count_of_lease(id)
    }
}
