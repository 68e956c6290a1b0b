//! Lease invariants. No lease ends before the time that its client was promised, and a lease and
//! its keys end together. The checks use neither the server's deadlines nor its index of keys.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conclave_core::raft::Payload;
use conclave_state::{Change, Key, LeaseId, Lifetime, Op, StateView};

use crate::leasers::{LEASED, LeaseNotes, LeaseRecord};
use crate::ledger::CommitHistory;

const ENDED_EARLY: &str = "a lease ended early";
const OUTLIVED: &str = "a key outlived its lease";

/// Log time counts whole milliseconds, so a deadline can be up to this much early.
const ROUNDING: Duration = Duration::from_millis(1);

/// Returns the first violation of each kind. By `last`, every lease has had time to expire.
pub(crate) fn check(notes: &LeaseNotes, last: &StateView, history: &CommitHistory) -> Vec<String> {
    let left = last.state.leases().len();
    let all = [
        notes.leases.iter().find_map(ended_early),
        notes.wrong.first().cloned(),
        key_without_lease(last),
        (left > 0).then(|| format!("{left} leases never ended")),
        LeaseModel::default().replay(history).err(),
    ];
    all.into_iter().flatten().collect()
}

/// A renewal that is acknowledged after the end also shows here, because it moves the promise.
fn ended_early(lease: &LeaseRecord) -> Option<String> {
    let early = lease.promised.checked_duration_since(lease.seen_gone?)?;
    (early > ROUNDING).then(|| format!("{ENDED_EARLY}: lease {}, by {early:?}", lease.id))
}

/// Returns a violation if a key names a lease that the state does not have.
pub(crate) fn key_without_lease(view: &StateView) -> Option<String> {
    view.state.with_prefix(LEASED).find_map(|(key, record)| {
        let (id, index) = (record.lease()?, view.applied_index);
        let is_gone = view.state.leases().get(id).is_none();
        is_gone.then(|| format!("{OUTLIVED}: `{key}` of lease {id}, at {index}"))
    })
}

/// The keys of each lease, as the commands in the log define them.
#[derive(Debug, Default)]
struct LeaseModel {
    keys: BTreeMap<Key, LeaseId>,
    /// Leases that ended with keys. No client uses an id twice.
    ended: BTreeSet<LeaseId>,
}

impl LeaseModel {
    fn replay(mut self, history: &CommitHistory) -> Result<(), String> {
        for (index, entry) in &history.entries {
            let Payload::Normal(command) = &entry.payload else {
                continue;
            };
            let set = history.changes.get(index).map(|entry| entry.set());
            let changes = set.map_or(&[][..], |set| &set.changes);
            self.apply(&command.op, changes)
                .map_err(|what| format!("{what}, at {index}"))?;
        }
        match self.keys.first_key_value() {
            Some((key, id)) => Err(format!("{OUTLIVED}: `{key}` of lease {id}, in the end")),
            None => Ok(()),
        }
    }

    fn apply(&mut self, op: &Op, changes: &[Change]) -> Result<(), String> {
        if let Op::Put { put, .. } = op
            && !changes.is_empty()
        {
            match put.lifetime {
                Lifetime::Lease(id) if self.ended.contains(&id) => {
                    return Err(format!("`{}` was put under the ended lease {id}", put.key));
                }
                Lifetime::Lease(id) => drop(self.keys.insert(put.key.clone(), id)),
                Lifetime::Forever | Lifetime::Ttl(_) => drop(self.keys.remove(&put.key)),
            }
        }
        let mut removed: BTreeMap<LeaseId, Vec<&Key>> = BTreeMap::new();
        for change in changes {
            let (Change::Delete { key, .. } | Change::Expire { key, .. }) = change else {
                continue;
            };
            match (self.keys.get(key), op, change) {
                (Some(id), Op::RevokeLease(access), Change::Delete { .. }) if access.id == *id => {
                    removed.entry(*id).or_default().push(key);
                }
                (Some(id), Op::Tick, Change::Expire { .. }) => {
                    removed.entry(*id).or_default().push(key);
                }
                _ if !key.starts_with(LEASED) => {}
                (lease, ..) => return Err(format!("{op:?} removed `{key}` of {lease:?}")),
            }
        }
        removed
            .into_iter()
            .try_for_each(|(id, keys)| self.end(id, &keys))
    }

    /// All keys of a lease must go at one revision, in key order.
    fn end(&mut self, id: LeaseId, removed: &[&Key]) -> Result<(), String> {
        let attached = self.keys.iter().filter(|(_, lease)| **lease == id);
        let attached: Vec<_> = attached.map(|(key, _)| key).collect();
        if attached != removed {
            return Err(format!(
                "{OUTLIVED}: lease {id} had {attached:?} and ended with {removed:?}"
            ));
        }
        self.keys.retain(|_, lease| *lease != id);
        self.ended.insert(id);
        Ok(())
    }
}
