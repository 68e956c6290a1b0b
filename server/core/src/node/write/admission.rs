//! Slows or refuses writes under overload, so that renewals find only a short backlog ahead of them.
//!
//! A write waits here before the check of revocations, and before it gets its log time and its
//! queue position. So nothing overtakes a queued command, and a refused write is never proposed.

use std::sync::Arc;

use conclave_base::runtime;
use conclave_state::Op;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::window::{WindowShare, WindowWaiter, WriteWindow};
use crate::node::{Node, ServiceError};

/// Memory budget for in-flight proposals, in KiB. Further writes are refused with `overloaded`.
const WRITE_BUDGET_KIB: usize = 64 << 10;
/// Writes up to this size have a window of their own, so that they do not wait in line with bulk data.
const SMALL_BYTES: usize = 1 << 10;
/// What a write counts besides its keys and values. With less, the tiny writes of the smallest
/// window could fill the 4,096 calls that a follower may queue for the leader.
const ENTRY_BYTES: usize = 512;

/// A command's share of the memory budget for proposals.
pub(super) type MemoryPermit = Arc<OwnedSemaphorePermit>;

/// What a command holds until its outcome is known, even if its writer gives up. Renewals and the
/// leader's own commands hold nothing.
#[derive(Debug, Default)]
pub(super) struct WritePermit {
    pub(super) memory: Option<MemoryPermit>,
    pub(super) share: Option<WindowShare>,
}

impl WritePermit {
    pub(super) fn committed(self) {
        if let Some(share) = self.share {
            share.committed();
        }
    }
}

/// The limits of the writes that a leader proposes, or that a follower forwards.
#[derive(Debug)]
pub(super) struct WriteLimits {
    free_kib: Arc<Semaphore>,
    small: WriteWindow,
    large: WriteWindow,
}

impl Default for WriteLimits {
    fn default() -> Self {
        Self {
            free_kib: Arc::new(Semaphore::new(WRITE_BUDGET_KIB)),
            small: WriteWindow::default(),
            large: WriteWindow::default(),
        }
    }
}

pub(super) fn is_large(op: &Op) -> bool {
    op.bytes() > SMALL_BYTES
}

impl Node {
    /// Reserves memory for a client's write, or fails with `Overloaded`. A renewal needs none.
    pub(in crate::node) fn reserve_memory(
        &self,
        op: &Op,
    ) -> Result<Option<MemoryPermit>, ServiceError> {
        if op.is_renewal() {
            return Ok(None);
        }
        let kib = (op.bytes() >> 10) + 1;
        let kib = u32::try_from(kib.min(WRITE_BUDGET_KIB)).unwrap_or(u32::MAX);
        match self
            .0
            .writes
            .limits
            .free_kib
            .clone()
            .try_acquire_many_owned(kib)
        {
            Ok(permit) => Ok(Some(Arc::new(permit))),
            Err(_no_room) => Err(ServiceError::Overloaded),
        }
    }

    /// Returns the size of the proposals in flight other than `own`, in bytes.
    pub(super) fn pending_beside(&self, own: &WritePermit) -> u64 {
        let own = own.memory.as_ref().map_or(0, |it| it.num_permits());
        let free = self.0.writes.limits.free_kib.available_permits() + own;
        (WRITE_BUDGET_KIB.saturating_sub(free) as u64) << 10
    }

    /// Waits until a write may go to the log or to the leader. A command without reserved `memory`
    /// does not wait. Cancel safe.
    pub(super) async fn admit_write(
        &self,
        op: &Op,
        memory: Option<MemoryPermit>,
    ) -> Result<WritePermit, ServiceError> {
        if memory.is_none() {
            return Ok(WritePermit::default());
        }
        let limits = &self.0.writes.limits;
        let window = if is_large(op) {
            &limits.large
        } else {
            &limits.small
        };
        let term = self.0.consensus.facts().term;
        let period = self.timeouts().backlog();
        let share = match window.enter(term, op.bytes() + ENTRY_BYTES, period) {
            Ok(share) => share,
            // Boxed, so that the rare case does not enlarge the future of every write.
            Err(waiting) => Box::pin(self.wait_for_share(term, waiting)).await?,
        };
        Ok(WritePermit {
            memory,
            share: Some(share),
        })
    }

    async fn wait_for_share(
        &self,
        term: u64,
        mut waiting: WindowWaiter,
    ) -> Result<WindowShare, ServiceError> {
        self.check_leader_of(term)?;
        let waited =
            runtime::timeout_growing(|| self.timeouts().admission(), &mut waiting.share).await;
        self.check_leader_of(term)?;
        waited
            .ok()
            .and_then(Result::ok)
            .ok_or(ServiceError::Overloaded)
    }

    /// Fails with `NoLeader` unless `term` has a working leader. An outage also fills the window,
    /// and must not be reported as overload.
    fn check_leader_of(&self, term: u64) -> Result<(), ServiceError> {
        let facts = self.facts();
        if facts.term != term || facts.leader.is_none() {
            return Err(self.no_leader("the leader has changed or is unreachable"));
        }
        if self.has_lost_quorum() {
            return Err(self.no_leader("the leader is waiting for a quorum"));
        }
        self.check_not_silent()
    }
}
