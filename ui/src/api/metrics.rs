//! Reads the metrics of one node, also behind a load balancer.

use std::cell::RefCell;

use conclave_shared::api::metrics::MetricsSeries;
use leptos::prelude::GetUntracked;

use super::{Live, http::FetchRequest};
use crate::model::failure::ApiError;

/// After this many responses of other nodes, the wanted node counts as gone from the balancer.
const ATTEMPTS: usize = 50;

thread_local! {
    /// The node whose metrics this tab shows.
    static MEASURED: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Reads the newest samples. A load balancer passes a request to any node, so the request is
/// repeated until the same node as before responds; at first, the node of the event stream.
pub(crate) async fn series(
    live: Live,
    range_s: u64,
    step_s: u64,
) -> Result<MetricsSeries, ApiError> {
    let target = format!("/api/metrics/series?range={range_s}s&step={step_s}s");
    let mut attempts = 0;
    loop {
        let series: MetricsSeries = FetchRequest::get(target.clone()).json().await?;
        let wanted = MEASURED.with_borrow(Clone::clone);
        let wanted = wanted.or_else(|| Some(live.status.get_untracked()?.node.clone()));
        attempts += 1;
        if attempts == ATTEMPTS || wanted.is_none_or(|node| node == series.node) {
            MEASURED.set(Some(series.node.clone()));
            return Ok(series);
        }
    }
}
