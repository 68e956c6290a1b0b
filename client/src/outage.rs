//! Tells a caller that waits for the cluster when it is away, and when it is back.

use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Time without a response after which the cluster is away. An election or a failover is shorter.
const AWAY_AFTER: Duration = Duration::from_secs(3);

/// A change in whether the cluster serves this client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Availability {
    /// No node with a leader has responded for a few seconds.
    Away,
    /// The cluster responds again.
    Back,
}

#[derive(Clone, Default)]
pub(crate) struct OutageReports {
    handler: Option<Arc<dyn Fn(Availability) + Send + Sync>>,
    is_away: Arc<AtomicBool>,
}

impl OutageReports {
    pub(crate) fn new(handler: impl Fn(Availability) + Send + Sync + 'static) -> Self {
        Self {
            handler: Some(Arc::new(handler)),
            is_away: Arc::default(),
        }
    }

    /// Calls the handler if the availability has changed.
    pub(crate) fn report(&self, availability: Availability) {
        let is_away = availability == Availability::Away;
        if self.is_away.swap(is_away, Ordering::Relaxed) != is_away
            && let Some(handler) = &self.handler
        {
            handler(availability);
        }
    }

    /// Awaits a call, and reports an outage if it takes much longer than `expected`.
    pub(crate) async fn during<T>(&self, expected: Duration, call: impl Future<Output = T>) -> T {
        let mut call = pin!(call);
        if let Ok(result) = tokio::time::timeout(expected + AWAY_AFTER, &mut call).await {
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
