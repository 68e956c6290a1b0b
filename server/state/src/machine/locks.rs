//! Passes the commands on locks to the lock table.

use std::sync::Arc;

use super::ApplyContext;
use crate::locks::{ClaimOptions, LockContext};
use crate::{Change, LockLimit, LockName, Locks, Outcome, OwnerRequest, SHARING_FORMAT, State};

impl State {
    /// Changes the lock table at a log index.
    pub(super) fn with_locks<T>(
        &mut self,
        (index, changes): (u64, &mut Vec<Change>),
        change: impl FnOnce(&mut Locks, &mut LockContext<'_>) -> T,
    ) -> T {
        let has_numbers = self.format() >= SHARING_FORMAT;
        let mut moment = LockContext {
            index,
            now_ms: self.log_time_ms,
            wall_time_ms: self.wall_time_ms,
            last_number: has_numbers.then_some(&mut self.last_number),
            changes,
        };
        change(&mut self.locks, &mut moment)
    }

    pub(super) fn claim(
        &mut self,
        step: &mut ApplyContext<'_>,
        (lock, limit): (&LockName, LockLimit),
        (owner, ttl_ms): (&Arc<str>, u64),
        queue: bool,
    ) -> Outcome {
        let options = ClaimOptions {
            owner,
            node: &step.command.origin,
            ttl_ms,
            queue,
            limit,
        };
        self.with_locks(step.entry(), |locks, moment| {
            locks.acquire(moment, lock, &options)
        })
    }

    pub(super) fn act_as_owner(
        &mut self,
        step: &mut ApplyContext<'_>,
        request: &OwnerRequest,
    ) -> Outcome {
        match self.locks.refuse_owner(request) {
            Some(rejection) => Outcome::Rejected(rejection),
            None => self.carry_out(step, &request.plain_op()),
        }
    }
}
