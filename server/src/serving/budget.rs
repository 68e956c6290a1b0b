//! The memory budget that all large requests and responses in flight share.
//!
//! A request reserves all that it may need in one step, so requests never wait for each other in a
//! circle. Small bodies need no reservation: the limit on connections bounds them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use conclave_shared::{ErrorCode, limits};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::RequestRefusal;

/// Bodies up to this size need no reservation.
pub(crate) const SMALL_BYTES: usize = 16 << 10;
/// Pages up to this size need none either: the socket's buffer takes them at once.
const SMALL_PAGE_BYTES: usize = 64 << 10;
/// A body is held this many times: as received, as parsed, in the log, and on its way to members.
const COPIES: usize = 4;
/// Calls of the etcd API in progress, streams aside. One connection can carry many, so the limit on
/// connections does not bound their small bodies.
const CALLS: usize = 4_096;
/// Longest wait for a reservation.
const WAIT: Duration = Duration::from_secs(20);
/// One page may be rendered at a time for each of this many bytes of the budget.
const BYTES_PER_PAGE: usize = 16 << 20;

/// The budget; clones share it.
#[derive(Debug, Clone)]
pub(crate) struct RequestBudget {
    /// `None` without a memory limit, as is `pages`.
    kib: Option<Arc<Semaphore>>,
    /// Limits the pages that are being rendered, whose size is not known yet.
    pages: Option<Arc<Semaphore>>,
    bytes: Option<usize>,
    call_slots: Arc<Semaphore>,
}

/// A part of the budget, returned on drop.
#[derive(Debug, Default)]
pub(crate) struct BudgetShare(Option<OwnedSemaphorePermit>);

/// The permission to render one page.
#[derive(Debug)]
pub(crate) struct PageTurn {
    _permit: Option<OwnedSemaphorePermit>,
    budget: RequestBudget,
}

fn kib(bytes: usize) -> usize {
    bytes.div_ceil(1 << 10)
}

/// Takes permits, in the order of the requests.
async fn acquire(
    from: Option<&Arc<Semaphore>>,
    permits: usize,
) -> Result<Option<OwnedSemaphorePermit>, RequestRefusal> {
    let Some(semaphore) = from.cloned() else {
        return Ok(None);
    };
    match tokio::time::timeout(WAIT, semaphore.acquire_many_owned(permits as u32)).await {
        Ok(permit) => Ok(permit.ok()),
        Err(_elapsed) => Err(RequestRefusal::new(
            ErrorCode::Overloaded,
            "other large requests fill this node's memory for requests",
        )),
    }
}

impl RequestBudget {
    /// Creates a budget of `bytes`, or of one request of the largest size if that is more.
    pub(crate) fn new(bytes: Option<u64>) -> Self {
        let bytes = bytes.and_then(|bytes| usize::try_from(bytes).ok());
        let bytes = bytes.map(|bytes| bytes.max(COPIES * limits::BODY_BYTES));
        Self {
            kib: bytes.map(|bytes| Arc::new(Semaphore::new(kib(bytes)))),
            pages: bytes.map(|bytes| Arc::new(Semaphore::new(bytes / BYTES_PER_PAGE))),
            bytes,
            call_slots: Arc::new(Semaphore::new(CALLS)),
        }
    }

    /// Returns the slots for calls of the etcd API.
    pub(crate) fn call_slots(&self) -> Arc<Semaphore> {
        self.call_slots.clone()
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
        let wanted = kib(bytes.min(self.bytes.unwrap_or(0)));
        acquire(self.kib.as_ref(), wanted).await.map(BudgetShare)
    }

    /// Reserves the memory for a request body of up to `bytes`.
    ///
    /// # Errors
    ///
    /// 429 after [`WAIT`].
    pub(crate) async fn reserve(&self, bytes: usize) -> Result<BudgetShare, RequestRefusal> {
        let wanted = kib(COPIES * bytes.min(limits::BODY_BYTES));
        acquire(self.kib.as_ref(), wanted).await.map(BudgetShare)
    }

    /// Waits until a page may be rendered.
    ///
    /// # Errors
    ///
    /// As [`Self::reserve`].
    pub(crate) async fn page_turn(&self) -> Result<PageTurn, RequestRefusal> {
        Ok(PageTurn {
            _permit: acquire(self.pages.as_ref(), 1).await?,
            budget: self.clone(),
        })
    }
}

impl BudgetShare {
    /// Returns the part that a request body of `bytes` does not need.
    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        if let Some(permit) = &mut self.0 {
            let spare = permit.num_permits().saturating_sub(kib(COPIES * bytes));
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
        self.shrink_to(body.len() / COPIES);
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
        Ok(self.budget.reserve(page.len() / COPIES).await?.hold(page))
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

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
