//! The memory budget that all large requests and responses in flight share.
//!
//! A request reserves all that it may need in one step, so requests never wait for each other in a
//! circle. Small bodies need no reservation: the limit on connections bounds them.
//!
//! Streams may use only half of the budget, so they cannot block writes. One HTTP/2 connection may
//! use half of either, so its calls queue behind each other rather than in front of other clients.
//! While anybody waits, a client that does not read or send loses its share (`slow_clients`).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use conclave_shared::{ErrorCode, limits};
use futures::FutureExt as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::RequestRefusal;
use super::account::{self, MemoryClaim};

/// Bodies up to this size need no reservation.
pub(crate) const SMALL_BYTES: usize = 16 << 10;
/// Pages up to this size need none either: the socket's buffer takes them at once.
const SMALL_PAGE_BYTES: usize = 64 << 10;
/// A body is held this many times: as received, as parsed, in the log, and on its way to members.
const BODY_COPIES: usize = 4;
/// Calls of the etcd API in progress, streams aside. One connection can carry many, so the limit on
/// connections does not bound their small bodies.
const MAX_CALLS: usize = 4_096;
const CALLS_PER_CONNECTION: usize = 1_024;
/// Longest wait for a reservation.
const RESERVE_TIMEOUT: Duration = Duration::from_secs(20);
/// One page may be rendered at a time for each of this many bytes of the budget.
const BYTES_PER_PAGE: usize = 16 << 20;

/// Permits that are given out in the order of the requests.
#[derive(Debug, Clone)]
struct PermitPool {
    free: Arc<Semaphore>,
    size: usize,
}

impl PermitPool {
    fn new(size: usize) -> Self {
        Self {
            free: Arc::new(Semaphore::new(size)),
            size,
        }
    }

    async fn take(&self, permits: usize) -> Option<OwnedSemaphorePermit> {
        let permits = permits.min(self.size) as u32;
        if let Ok(taken) = self.free.clone().try_acquire_many_owned(permits) {
            return Some(taken);
        }
        let _waiter = Arc::downgrade(&self.free);
        self.free.clone().acquire_many_owned(permits).await.ok()
    }

    fn has_waiters(&self) -> bool {
        Arc::weak_count(&self.free) > 0
    }
}

/// The budget; clones share it.
#[derive(Debug, Clone)]
pub(crate) struct RequestBudget {
    kib: PermitPool,
    /// A stream takes this in addition to `kib`.
    stream_kib: PermitPool,
    /// Limits the pages that are being rendered, whose size is not known yet.
    pages: PermitPool,
    call_slots: PermitPool,
    /// Bytes that HTTP/2 clients have sent ahead for calls that wait.
    backlog_bytes: Arc<Semaphore>,
    /// `None` without a memory limit.
    bytes: Option<usize>,
}

/// The part of the budget that one HTTP/2 connection may use.
#[derive(Debug)]
pub(crate) struct ConnectionQuota {
    call_kib: PermitPool,
    pages: PermitPool,
    stream_kib: PermitPool,
    call_slots: PermitPool,
}

impl ConnectionQuota {
    /// Returns true if another call of the connection waits for what this task holds.
    pub(super) fn has_waiters(&self) -> bool {
        let own = if account::is_stream() {
            &self.stream_kib
        } else {
            &self.call_kib
        };
        account::claimed_bytes() > SMALL_BYTES && own.has_waiters()
    }

    pub(crate) const fn calls(&self) -> usize {
        self.call_slots.size
    }
}

/// A part of the budget, returned on drop.
#[derive(Debug, Default)]
pub(crate) struct BudgetShare {
    permits: Vec<OwnedSemaphorePermit>,
    bytes: usize,
    _claim: Option<MemoryClaim>,
}

/// The permission to render one page.
#[derive(Debug)]
pub(crate) struct PageTurn {
    _permit: BudgetShare,
    budget: RequestBudget,
}

fn kib(bytes: usize) -> usize {
    bytes.div_ceil(1 << 10)
}

async fn within_wait<T>(wait: impl Future<Output = T>) -> Result<T, RequestRefusal> {
    tokio::time::timeout(RESERVE_TIMEOUT, wait)
        .await
        .map_err(|_elapsed| {
            RequestRefusal::new(
                ErrorCode::Overloaded,
                "other large requests fill this node's memory for requests",
            )
        })
}

impl RequestBudget {
    /// Creates a budget of `bytes`, or of one request of the largest size if that is more.
    pub(crate) fn new(bytes: Option<u64>) -> Self {
        let bytes = bytes.and_then(|bytes| usize::try_from(bytes).ok());
        let bytes = bytes.map(|bytes| bytes.max(BODY_COPIES * limits::BODY_BYTES));
        let all = bytes.unwrap_or(Semaphore::MAX_PERMITS);
        Self {
            kib: PermitPool::new(kib(all)),
            stream_kib: PermitPool::new(kib(all / 2)),
            pages: PermitPool::new(all / BYTES_PER_PAGE),
            call_slots: PermitPool::new(MAX_CALLS),
            backlog_bytes: Arc::new(Semaphore::new(all / 2)),
            bytes,
        }
    }

    pub(crate) fn connection_quota(&self) -> ConnectionQuota {
        ConnectionQuota {
            call_kib: PermitPool::new(self.kib.size / 2),
            pages: PermitPool::new(self.pages.size / 2),
            stream_kib: PermitPool::new(self.stream_kib.size / 2),
            call_slots: PermitPool::new(CALLS_PER_CONNECTION),
        }
    }

    /// Returns true if anybody waits for what this task holds of the node's budget.
    pub(super) fn has_waiters(&self) -> bool {
        let own = if account::is_stream() {
            &self.stream_kib
        } else {
            &self.call_slots
        };
        own.has_waiters() || (account::claimed_bytes() > SMALL_BYTES && self.kib.has_waiters())
    }

    /// Takes a slot for a call of the etcd API.
    ///
    /// # Errors
    ///
    /// As [`Self::reserve`].
    pub(crate) async fn call_slot(&self) -> Result<BudgetShare, RequestRefusal> {
        within_wait(BudgetShare::take(
            1,
            |it| &it.call_slots,
            &[&self.call_slots],
        ))
        .await
    }

    pub(crate) const fn backlog_bytes(&self) -> &Arc<Semaphore> {
        &self.backlog_bytes
    }

    /// Reserves the memory for a stream's message. The wait has no time limit: every share ahead of
    /// it is either in use or taken away.
    pub(crate) async fn reserve_for_stream(&self, bytes: usize) -> BudgetShare {
        account::mark_as_stream();
        let (taken, pools) = (
            bytes.min(self.stream_kib.size << 10),
            [&self.stream_kib, &self.kib],
        );
        BudgetShare {
            bytes,
            ..BudgetShare::take(taken, |it| &it.stream_kib, &pools).await
        }
    }

    /// As [`Self::reserve_for_stream`], without waiting. Uses `spare` if that is large enough.
    pub(crate) fn try_reserve_for_stream(
        &self,
        bytes: usize,
        spare: Option<BudgetShare>,
    ) -> Option<BudgetShare> {
        spare
            .filter(|it| it.covers(bytes))
            .or_else(|| self.reserve_for_stream(bytes).now_or_never())
    }

    /// Returns the size of the whole budget; `None` without a limit.
    pub(crate) const fn bytes(&self) -> Option<usize> {
        self.bytes
    }

    /// Reserves `bytes`, or the whole budget if that is less.
    ///
    /// # Errors
    ///
    /// As [`Self::reserve`].
    pub(crate) async fn reserve_exactly(
        &self,
        bytes: usize,
    ) -> Result<BudgetShare, RequestRefusal> {
        within_wait(BudgetShare::take(bytes, |it| &it.call_kib, &[&self.kib])).await
    }

    /// Reserves the memory for a request body of up to `bytes`.
    ///
    /// # Errors
    ///
    /// 429 after [`RESERVE_TIMEOUT`].
    pub(crate) async fn reserve(&self, bytes: usize) -> Result<BudgetShare, RequestRefusal> {
        self.reserve_exactly(BODY_COPIES * bytes.min(limits::BODY_BYTES))
            .await
    }

    /// Waits until a page may be rendered.
    ///
    /// # Errors
    ///
    /// As [`Self::reserve`].
    pub(crate) async fn page_turn(&self) -> Result<PageTurn, RequestRefusal> {
        Ok(PageTurn {
            _permit: within_wait(BudgetShare::take(1, |it| &it.pages, &[&self.pages])).await?,
            budget: self.clone(),
        })
    }
}

impl BudgetShare {
    /// Takes a permit per KiB: first from the connection's pool, then from each of the node's.
    async fn take(
        bytes: usize,
        own: fn(&ConnectionQuota) -> &PermitPool,
        pools: &[&PermitPool],
    ) -> Self {
        let (_claim, mut permits) = (MemoryClaim::new(bytes), Vec::new());
        if let Some(quota) = account::quota() {
            permits.extend(own(&quota).take(kib(bytes)).await);
        }
        for pool in pools {
            permits.extend(pool.take(kib(bytes)).await);
        }
        Self {
            permits,
            bytes,
            _claim,
        }
    }

    pub(crate) const fn covers(&self, bytes: usize) -> bool {
        self.bytes >= bytes
    }

    /// Returns the part that a request body of `bytes` does not need.
    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        self.bytes = self.bytes.min(BODY_COPIES * bytes);
        for permit in &mut self.permits {
            let spare = permit
                .num_permits()
                .saturating_sub(kib(BODY_COPIES * bytes));
            drop(permit.split(spare));
        }
    }

    /// Keeps a response body's size reserved until the client has read it.
    pub(crate) fn hold(mut self, body: Bytes) -> Bytes {
        struct HeldBytes {
            body: Bytes,
            _share: BudgetShare,
        }
        impl AsRef<[u8]> for HeldBytes {
            fn as_ref(&self) -> &[u8] {
                &self.body
            }
        }
        self.shrink_to(body.len() / BODY_COPIES);
        Bytes::from_owner(HeldBytes { body, _share: self })
    }
}

impl PageTurn {
    /// Ends the turn with its page. A large page first waits for its share of the budget.
    ///
    /// # Errors
    ///
    /// As [`RequestBudget::reserve`].
    pub(crate) async fn hold(self, page: Bytes) -> Result<Bytes, RequestRefusal> {
        if page.len() <= SMALL_PAGE_BYTES {
            return Ok(page);
        }
        Ok(self
            .budget
            .reserve(page.len() / BODY_COPIES)
            .await?
            .hold(page))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_share_lasts_as_long_as_its_bytes() {
        let budget = RequestBudget::new(Some(0));
        let page = async |bytes: usize| {
            let turn = budget.page_turn().await.unwrap();
            turn.hold(vec![0; bytes].into()).await.unwrap()
        };
        let unread = page(1 << 20).await;
        assert!(budget.reserve(8 << 20).now_or_never().is_none());
        assert!(budget.reserve(7 << 20).now_or_never().is_some());
        drop(unread);
        let _all = budget.reserve(8 << 20).now_or_never().unwrap();
        page(SMALL_PAGE_BYTES).await;
    }
}
