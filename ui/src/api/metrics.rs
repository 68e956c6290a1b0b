//! Reads the metrics of one node.

use conclave_shared::api::metrics::MetricsSeries;

use super::{Live, same_node};
use crate::model::failure::ApiError;

/// Reads the newest samples.
pub(crate) async fn series(
    live: Live,
    range_s: u64,
    step_s: u64,
) -> Result<MetricsSeries, ApiError> {
    let target = format!("/api/metrics/series?range={range_s}s&step={step_s}s");
    same_node::read(live, &target, |it: &MetricsSeries| &it.node).await
}
