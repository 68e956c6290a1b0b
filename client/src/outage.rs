//! Tells a caller that waits for the cluster when it is away, and when it is back.

use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

/// Time without a response after which the cluster is away. An election or a failover is shorter.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(3);

/// A change in whether the cluster serves this client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Availability {
    /// No node with a leader has responded for a few seconds, or the cluster refuses the requests for
    /// now, as with full disks. [`Builder::on_retry`](crate::Builder::on_retry) gets the errors.
    Away,
    /// The cluster serves the requests again.
    Back,
}

type OutageHandler = Arc<dyn Fn(Availability) + Send + Sync>;

/// Clones share their handler and their state.
#[derive(Clone, Default)]
pub(crate) struct OutageReports {
    handler: Arc<Mutex<Option<OutageHandler>>>,
    is_away: Arc<AtomicBool>,
}

impl OutageReports {
    pub(crate) fn set_handler(&self, handler: impl Fn(Availability) + Send + Sync + 'static) {
        *self.handler.lock() = Some(Arc::new(handler));
    }

    /// Calls the handler if the availability has changed.
    pub(crate) fn report(&self, availability: Availability) {
        let is_away = availability == Availability::Away;
        if self.is_away.swap(is_away, Ordering::Relaxed) == is_away {
            return;
        }
        let handler = self.handler.lock().clone();
        if let Some(handler) = handler {
            handler(availability);
        }
    }

    /// Awaits a call, and reports an outage if it takes much longer than `expected`.
    pub(crate) async fn during<T>(&self, expected: Duration, call: impl Future<Output = T>) -> T {
        let mut call = pin!(call);
        if let Ok(result) = tokio::time::timeout(expected + OUTAGE_TIMEOUT, &mut call).await {
            return result;
        }
        self.report(Availability::Away);
        call.await
    }
}

impl fmt::Debug for OutageReports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("OutageReports").field(&self.is_away).finish()
    }
}
