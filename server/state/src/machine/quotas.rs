//! Sets and removes quotas, and refuses a command that exceeds one.

use conclave_shared::limits;

use super::ApplyContext;
use crate::{Outcome, Quota, Quotas, Rejection, State, quota_bytes};

impl State {
    pub(super) fn change_quota(&mut self, prefix: &str, limit_bytes: Option<u64>) -> Outcome {
        let Some(limit_bytes) = limit_bytes else {
            if self.keys.quotas.remove(prefix) {
                return Outcome::QuotaChanged;
            }
            return Outcome::Rejected(Rejection::QuotaNotFound);
        };
        if self.quotas().len() >= limits::QUOTAS && self.quotas().get(prefix).is_none() {
            return Outcome::Rejected(Rejection::TooManyQuotas);
        }
        self.restore_quota(prefix, limit_bytes);
        Outcome::QuotaChanged
    }

    /// Sets a quota. A snapshot's quotas may come before or after its keys.
    pub fn restore_quota(&mut self, prefix: &str, limit_bytes: u64) {
        let used_bytes = match self.quotas().get(prefix) {
            Some(known) => known.used_bytes,
            None => self.quota_bytes_below(prefix),
        };
        self.keys.quotas.insert(Quota {
            prefix: prefix.into(),
            limit_bytes,
            used_bytes,
        });
    }

    /// Sums up what the keys below a prefix count towards a quota.
    pub(super) fn quota_bytes_below(&self, prefix: &str) -> u64 {
        self.with_prefix(prefix)
            .map(|(key, record)| quota_bytes(key, &record.value))
            .sum()
    }

    /// Takes back all changes of a command whose net change exceeds a quota. Only commands that
    /// write keys can grow a prefix, and those change nothing but keys.
    pub(super) fn enforce_quotas(&mut self, step: &mut ApplyContext<'_>) -> Result<(), Rejection> {
        let Some(quota) = self.quotas().exceeded_by(step.changes) else {
            return Ok(());
        };
        self.undo(step);
        Err(Rejection::QuotaExceeded { quota: Some(quota) })
    }

    #[must_use]
    pub const fn quotas(&self) -> &Quotas {
        &self.keys.quotas
    }
}
