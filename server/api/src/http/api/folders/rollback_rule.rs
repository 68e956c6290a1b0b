//! What a rollback does with one key. A key gets the value and the lifetime that it had at the
//! target, unless it has a lease on either side.

use std::sync::Arc;

use conclave_shared::plan::{Difference, PlanAction, PlanRecord as _, is_reserved};
use conclave_state::{Lifetime, Record, State};

use crate::gateway::DataReader;
use crate::http::api::deadlines::{DeadlineClock, has_ttl};
use crate::http::error::Failure;

/// A restored deadline is late by the time of its write, and log time advances in ticks.
const DEADLINE_TOLERANCE_MS: u64 = 2_000;

pub(super) type MaybeRecord<'a> = Option<&'a Arc<Record>>;

#[derive(Debug, Clone, Copy)]
pub(super) struct RollbackRule {
    present: DeadlineClock,
    /// `None` until a record of the target has a TTL, because finding it reads a whole revision.
    target: Option<DeadlineClock>,
}

impl RollbackRule {
    pub(super) const fn at(log_time_ms: u64) -> Self {
        Self {
            present: DeadlineClock::at(log_time_ms),
            target: None,
        }
    }

    /// Prepares the rule for these records of the target revision `to`.
    pub(super) async fn prepare(
        &mut self,
        node: &DataReader,
        (state, to): (&State, u64),
        has_ttls: impl FnOnce() -> bool,
    ) -> Result<(), Failure> {
        if self.target.is_none() && has_ttls() {
            self.target = Some(DeadlineClock::of_revision(node, state, to).await?);
        }
        Ok(())
    }

    /// Returns the lifetime of a record of the target; `None` if its TTL has ended.
    pub(super) fn lifetime(self, wanted: &Record) -> Option<Lifetime> {
        self.target.unwrap_or(self.present).lifetime(wanted)
    }

    pub(super) fn action(
        self,
        key: &[u8],
        current: MaybeRecord<'_>,
        wanted: MaybeRecord<'_>,
    ) -> PlanAction {
        if is_reserved(key) || revision_of(current) == revision_of(wanted) {
            return PlanAction::Keep;
        }
        let change = difference(current, wanted);
        let pair = current.zip(wanted);
        let is_same_value =
            pair.is_some_and(|(now, then)| now.value_and_type() == then.value_and_type());

        // A leased key stands for a running program, or for a lock of etcd.
        match [current, wanted].map(|side| side.is_some_and(|it| it.lease().is_some())) {
            [true, true] if is_same_value => return PlanAction::Keep,
            [true, _] | [_, true] => return PlanAction::Skip(change),
            [false, false] => {}
        }
        let Some(wanted) = wanted else {
            return PlanAction::Write(Difference::Removed);
        };
        let Some(lifetime) = self.lifetime(wanted) else {
            // The wanted version would be gone by now, unless a running program has renewed it.
            return if current.is_none() || is_renewal(current, Some(wanted)) {
                PlanAction::Skip(change)
            } else {
                PlanAction::Write(Difference::Removed)
            };
        };
        let is_same_lifetime = match (current.and_then(|it| self.present.lifetime(it)), lifetime) {
            (Some(Lifetime::Ttl(now)), Lifetime::Ttl(then)) => {
                now.abs_diff(then) <= DEADLINE_TOLERANCE_MS
            }
            (now, then) => now == Some(then),
        };
        if is_same_value && is_same_lifetime {
            PlanAction::Keep
        } else {
            PlanAction::Write(change)
        }
    }
}

pub(super) fn revision_of(record: MaybeRecord<'_>) -> Option<u64> {
    record.map(|it| it.mod_revision)
}

/// Returns how the records of a key differ, of which at least one exists.
pub(super) const fn difference(before: MaybeRecord<'_>, after: MaybeRecord<'_>) -> Difference {
    match (before, after) {
        (None, _) => Difference::Added,
        (_, None) => Difference::Removed,
        _ => Difference::Changed,
    }
}

pub(super) fn expires(record: MaybeRecord<'_>) -> bool {
    record.is_some_and(|it| has_ttl(it))
}

/// Returns true if the records differ at most in the deadlines of their TTLs.
pub(super) fn is_renewal(one: MaybeRecord<'_>, other: MaybeRecord<'_>) -> bool {
    expires(one)
        && expires(other)
        && one.map(|it| it.value_and_type()) == other.map(|it| it.value_and_type())
}
