//! The deadline that a client sends in `grpc-timeout`. A stalled client cannot cancel its call, so the
//! node ends it.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use conclave_base::runtime::clock;
use futures::{StreamExt as _, stream};
use http::HeaderMap;
use tokio::time::{Sleep, sleep_until};
use tonic::Status;

use super::call::ReplyStream;
use super::error;

/// A longer timeout counts as none.
const MAX_TIMEOUT: Duration = Duration::from_secs(365 * 24 * 3_600);

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct CallDeadline(Option<Instant>);

impl CallDeadline {
    /// Returns `None` if the header is malformed.
    pub(super) fn of(headers: &HeaderMap, began: Instant) -> Option<Self> {
        let Some((unit, digits)) = headers
            .get("grpc-timeout")
            .and_then(|it| it.as_bytes().split_last())
        else {
            return Some(Self(None));
        };
        let count: u64 = std::str::from_utf8(digits).ok()?.parse().ok()?;
        let timeout = match unit {
            b'H' => Duration::from_secs(count.saturating_mul(3_600)),
            b'M' => Duration::from_secs(count.saturating_mul(60)),
            b'S' => Duration::from_secs(count),
            b'm' => Duration::from_millis(count),
            b'u' => Duration::from_micros(count),
            b'n' => Duration::from_nanos(count),
            _ => return None,
        };
        Some(Self((timeout <= MAX_TIMEOUT).then(|| began + timeout)))
    }

    pub(super) const fn end(self) -> Option<Instant> {
        self.0
    }

    /// Runs a call until the deadline. It makes no step after that, even if it could finish.
    pub(super) async fn limit<T>(
        self,
        mut call: Pin<&mut impl Future<Output = Result<T, Status>>>,
    ) -> Result<T, Status> {
        let Some(end) = self.0 else {
            return call.await;
        };
        let mut timer = pin!(sleep_until(end.into()));
        poll_fn(|cx| poll_before(timer.as_mut(), cx, |cx| call.as_mut().poll(cx))).await?
    }

    /// Ends a stream with an error at the deadline.
    pub(super) fn limit_stream(self, replies: ReplyStream) -> ReplyStream {
        let Some(end) = self.0 else {
            return replies;
        };
        let (mut open, mut timer) = (Some(replies), Box::pin(sleep_until(end.into())));
        let limited = stream::poll_fn(move |cx| {
            let Some(replies) = &mut open else {
                return Poll::Ready(None);
            };
            poll_before(timer.as_mut(), cx, |cx| replies.poll_next_unpin(cx)).map(|next| {
                next.unwrap_or_else(|status| {
                    open = None;
                    Some(Err(status))
                })
            })
        });
        limited.boxed()
    }
}

/// Reads the clock itself, because a timer fires late on a busy or thawed node.
fn poll_before<T>(
    timer: Pin<&mut Sleep>,
    cx: &mut Context<'_>,
    poll: impl FnOnce(&mut Context<'_>) -> Poll<T>,
) -> Poll<Result<T, Status>> {
    if clock::now() >= timer.deadline().into_std() {
        return Poll::Ready(Err(error::deadline_exceeded()));
    }
    match poll(cx) {
        Poll::Ready(result) => Poll::Ready(Ok(result)),
        Poll::Pending => timer.poll(cx).map(|()| Err(error::deadline_exceeded())),
    }
}
