//! The memory budget that all large requests and responses in flight share.
//!
//! A request reserves all that it may need in one step, so requests never wait for each other in a
//! circle. Small bodies need no reservation: the limit on connections bounds them.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use conclave_shared::{ErrorCode, limits};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::error::Failure;

/// Bodies up to this size need no reservation.
pub(crate) const SMALL_BYTES: usize = 16 << 10;
/// A body is held this many times: as received, as parsed, in the log, and on its way to members.
const COPIES: usize = 4;
/// Longest wait for a reservation.
const WAIT: Duration = Duration::from_secs(20);

/// The budget, in KiB; `None` without a memory limit.
#[derive(Debug)]
pub(crate) struct RequestBudget(Option<Arc<Semaphore>>);

/// A part of the budget, returned on drop.
#[derive(Debug, Default)]
pub(crate) struct BudgetShare(Option<OwnedSemaphorePermit>);

fn kib(bytes: usize) -> usize {
    bytes.div_ceil(1 << 10)
}

impl RequestBudget {
    /// Creates a budget of `bytes`, or of one request of the largest size if that is more.
    pub(crate) fn new(bytes: Option<u64>) -> Self {
        let bytes = bytes.and_then(|bytes| usize::try_from(bytes).ok());
        let bytes = bytes.map(|bytes| bytes.max(COPIES * limits::BODY_BYTES));
        Self(bytes.map(|bytes| Arc::new(Semaphore::new(kib(bytes)))))
    }

    /// Reserves the memory for a body of up to `bytes`. Requests wait in their order.
    ///
    /// # Errors
    ///
    /// 429 after [`WAIT`].
    pub(crate) async fn reserve(&self, bytes: usize) -> Result<BudgetShare, Failure> {
        let Some(budget) = &self.0 else {
            return Ok(BudgetShare(None));
        };
        let wanted = kib(COPIES * bytes.min(limits::BODY_BYTES));
        let reserved = budget.clone().acquire_many_owned(wanted as u32);
        match tokio::time::timeout(WAIT, reserved).await {
            Ok(permit) => Ok(BudgetShare(permit.ok())),
            Err(_elapsed) => Err(Failure::new(
                ErrorCode::Overloaded,
                "other large requests fill this node's memory for requests",
            )),
        }
    }

    /// Reserves the memory to render a response of unknown size.
    ///
    /// # Errors
    ///
    /// As [`Self::reserve`].
    pub(crate) async fn reserve_page(&self) -> Result<BudgetShare, Failure> {
        self.reserve(limits::BODY_BYTES).await
    }
}

impl BudgetShare {
    /// Returns the part that a body of `bytes` does not need.
    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        if let Some(permit) = &mut self.0 {
            let spare = permit.num_permits().saturating_sub(kib(COPIES * bytes));
            drop(permit.split(spare));
        }
    }

    /// Keeps a rendered body's size reserved until the client has read it.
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
        if body.len() <= SMALL_BYTES {
            return body;
        }
        self.shrink_to(body.len() / COPIES);
        Bytes::from_owner(HeldBytes { body, _share: self })
    }

    /// Renders a response off the connection thread, and holds this share as [`Self::hold`] does.
    pub(crate) async fn render(
        self,
        render: impl FnOnce() -> Result<Response, Failure> + Send + 'static,
    ) -> Result<Response, Failure> {
        // The share moves along, because rendering goes on if the client disconnects.
        let rendered = tokio::task::spawn_blocking(move || (render(), self)).await;
        let (response, share) = rendered.map_err(|error| Failure::internal(&error))?;
        let (parts, body) = response?.into_parts();
        let body = axum::body::to_bytes(body, usize::MAX).await;
        let body = body.map_err(|error| Failure::internal(&error))?;
        Ok(Response::from_parts(parts, Body::from(share.hold(body))))
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_share_lasts_as_long_as_its_bytes() {
        let budget = RequestBudget::new(Some(0));
        let share = budget.reserve_page().await.unwrap();
        assert!(budget.reserve(1).now_or_never().is_none());
        let body = share.hold(vec![0; 1 << 20].into());
        assert!(budget.reserve(7 << 20).now_or_never().is_some());
        assert!(budget.reserve_page().now_or_never().is_none());
        drop(body);
        assert!(budget.reserve_page().now_or_never().is_some());
    }
}
