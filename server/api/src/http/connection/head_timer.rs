//! A cheap header read timeout.
//!
//! hyper creates a timer for every request, and almost none of them fire. Here all requests of a
//! connection share one timer, which is reset when it fires too early. That costs one reset per
//! timeout period instead of one per request.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use conclave_base::runtime::clock;
use hyper::rt;
use parking_lot::Mutex;
use tokio::time::Sleep;

/// hyper's timer for one connection. It wakes only one task, so the whole connection must run in
/// that task.
#[derive(Debug, Clone, Default)]
pub(super) struct HeadTimer {
    sleep: Arc<Mutex<Option<Pin<Box<Sleep>>>>>,
    first_deadline: Option<Arc<Mutex<Option<Instant>>>>,
}

impl HeadTimer {
    /// Sets the deadline for the first request's headers, so that the TLS handshake counts towards
    /// the header timeout.
    pub(super) fn with_first_deadline(deadline: Instant) -> Self {
        Self {
            sleep: Arc::default(),
            first_deadline: Some(Arc::new(Mutex::new(Some(deadline)))),
        }
    }
}

impl rt::Timer for HeadTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn rt::Sleep>> {
        self.sleep_until(clock::now() + duration)
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn rt::Sleep>> {
        let first = self
            .first_deadline
            .as_ref()
            .and_then(|first| first.lock().take());
        let (timer, deadline) = (self.clone(), first.unwrap_or(deadline));
        Box::pin(Deadline { timer, deadline })
    }

    fn now(&self) -> Instant {
        clock::now()
    }
}

struct Deadline {
    timer: HeadTimer,
    deadline: Instant,
}

impl rt::Sleep for Deadline {}

impl Future for Deadline {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let deadline = self.deadline.into();
        let mut shared = self.timer.sleep.lock();
        let Some(sleep) = shared.as_mut() else {
            let sleep = shared.insert(Box::pin(tokio::time::sleep_until(deadline)));
            return sleep.as_mut().poll(cx);
        };
        match (sleep.is_elapsed(), sleep.deadline() < deadline) {
            // The shared timer will wake this task at or before the deadline.
            (false, true) => Poll::Pending,
            (true, false) => Poll::Ready(()),
            _ => {
                sleep.as_mut().reset(deadline);
                sleep.as_mut().poll(cx)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use hyper::rt::Timer as _;

    use super::*;

    const LONG: Duration = Duration::from_millis(40);

    #[tokio::test]
    async fn each_deadline_holds_whatever_came_of_the_one_before() {
        let timer = HeadTimer::default();
        for _ in 0..3 {
            // Dropped before it fires, as when the headers arrive.
            let mut given_up = timer.sleep(LONG);
            assert!(futures::poll!(&mut given_up).is_pending());
            drop(given_up);
            let began = clock::now();
            timer.sleep(LONG).await;
            assert!(clock::since(began) >= LONG);
        }
    }

    #[tokio::test]
    async fn an_earlier_deadline_is_not_missed() {
        let timer = HeadTimer::default();
        let mut late = timer.sleep(Duration::from_secs(3_600));
        assert!(futures::poll!(&mut late).is_pending());
        timer.sleep(LONG).await;
        assert!(futures::poll!(&mut late).is_pending());
    }
}
