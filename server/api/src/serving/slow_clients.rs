//! Decides when a client is too slow for the memory that it holds, and reports each such ending.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use conclave_base::runtime::clock;
use conclave_core::metrics::SlowClient;

use super::{Edge, RequestBudget, account, is_due};

/// While others wait for memory, a transfer must move one step in each of the times below. A step
/// is a part of its share, so no share stays much longer than the others wait.
const STEPS_PER_SHARE: usize = 16;
const MIN_STEP_BYTES: usize = 16 << 10;
const MAX_STEP_BYTES: usize = 2 << 20;
const RESPONSE_STEP_TIME: Duration = Duration::from_secs(2);
/// Longer, because the request may share its link with many that wait.
const REQUEST_STEP_TIME: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The progress of a request or response that holds a share of the budget.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TransferPace {
    step_time: Duration,
    /// Set at the first wait of a step.
    step_deadline: Option<Instant>,
    step_bytes: usize,
}

impl TransferPace {
    pub(crate) const REQUEST: Self = Self::new(REQUEST_STEP_TIME);
    pub(crate) const RESPONSE: Self = Self::new(RESPONSE_STEP_TIME);

    const fn new(step_time: Duration) -> Self {
        Self {
            step_time,
            step_deadline: None,
            step_bytes: 0,
        }
    }

    pub(crate) fn moved(&mut self, bytes: usize) {
        self.step_bytes += bytes;
        if self.step_bytes
            >= (account::claimed_bytes() / STEPS_PER_SHARE).clamp(MIN_STEP_BYTES, MAX_STEP_BYTES)
        {
            *self = Self::new(self.step_time);
        }
    }

    /// For a transfer that waits for its client: returns when to ask again, or `None` if it must end.
    pub(super) fn next_check(&mut self, budget: &RequestBudget) -> Option<Instant> {
        let now = clock::now();
        if account::claimed_bytes() == 0 {
            return Some(now + self.step_time);
        }
        let deadline = *self.step_deadline.get_or_insert(now + self.step_time);
        if now < deadline {
            return Some(deadline);
        }
        if budget.has_waiters() {
            return None;
        }
        // A client that delays only its own calls may be slow, as long as it moves.
        if self.step_bytes >= MIN_STEP_BYTES {
            *self = Self::new(self.step_time);
        } else if account::quota().is_some_and(|quota| quota.has_waiters()) {
            return None;
        }
        Some(now + CHECK_INTERVAL)
    }

    /// Waits for the client. Returns `None` if the transfer must end.
    pub(crate) async fn wait<T>(
        &mut self,
        budget: &RequestBudget,
        client: impl Future<Output = T>,
    ) -> Option<T> {
        let too_slow = async {
            while let Some(check) = self.next_check(budget) {
                tokio::time::sleep_until(check.into()).await;
            }
        };
        tokio::select! {
            biased;
            result = client => Some(result),
            () = too_slow => None,
        }
    }
}

impl Edge {
    /// Logs and counts that a client's call, stream or connection was ended.
    pub(crate) fn report_slow_client(&self, reason: SlowClient, address: Option<SocketAddr>) {
        static WARNED: parking_lot::Mutex<Option<Instant>> = parking_lot::Mutex::new(None);
        let count = self.metrics().slow_client(reason);
        // These come by the thousand, without any wait.
        if reason == SlowClient::SentAhead && !is_due(&mut WARNED.lock()) {
            return;
        }
        let client = address.map_or("a client".to_owned(), |it| format!("client {it}"));
        let text = match reason {
            SlowClient::NotReading => "does not read; its response or stream was ended",
            SlowClient::NotSending => {
                "sends too slowly while others wait for memory; its request was ended"
            }
            SlowClient::SentAhead => {
                "has sent more than this node can hold for waiting calls; a call was ended"
            }
        };
        tracing::warn!(count, "{client} {text}");
    }
}
