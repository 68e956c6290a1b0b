//! What is left of an earlier version's TTL, when an undo or a rollback writes that version again.
//!
//! A deadline is a log time, and log time nearly stands still while no key has a deadline. So the
//! time since a version was replaced or deleted is measured on the wall clock too.

use conclave_base::runtime::clock;
use conclave_state::{Expiry, Lifetime, Record, State};

use crate::gateway::DataReader;
use crate::http::error::Failure;

/// The present, as the deadlines of one revision count time.
#[derive(Debug, Clone, Copy)]
pub(super) struct DeadlineClock {
    now_ms: u64,
}

impl DeadlineClock {
    pub(super) const fn at(log_time_ms: u64) -> Self {
        Self {
            now_ms: log_time_ms,
        }
    }

    /// Returns the clock for the records of `revision`, which `state` includes.
    pub(super) async fn of_revision(
        node: &DataReader,
        state: &State,
        revision: u64,
    ) -> Result<Self, Failure> {
        // Until the next change, all these records were stored, so the leader kept log time going.
        let Some(next) = node.first_changes(revision, state.revision()).await? else {
            return Ok(Self::at(state.log_time_ms()));
        };
        let passed_ms = clock::wall_ms().saturating_sub(next.set().wall_time_ms);
        let by_wall_clock = next.set().log_time_ms.saturating_add(passed_ms);

        // A wall clock that is behind must not bring back what has expired in log time.
        Ok(Self::at(by_wall_clock.max(state.log_time_ms())))
    }

    /// Returns the lifetime with which a put ends when `record` does; `None` if its TTL has ended.
    pub(super) fn lifetime(self, record: &Record) -> Option<Lifetime> {
        match record.expiry() {
            Expiry::Never => Some(Lifetime::Forever),
            Expiry::Lease(id) => Some(Lifetime::Lease(id)),
            Expiry::At(deadline_ms) => {
                (deadline_ms > self.now_ms).then(|| Lifetime::Ttl(deadline_ms - self.now_ms))
            }
        }
    }
}

pub(super) const fn has_ttl(record: &Record) -> bool {
    matches!(record.expiry(), Expiry::At(_))
}
