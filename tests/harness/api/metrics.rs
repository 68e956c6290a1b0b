//! Reads metrics and their series.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::TestNode;
use crate::http::openmetrics::MetricsPage;
use serde_json::Value;

/// Timeout for a value to appear in the sampled series, on a busy machine.
pub const SOON: Duration = Duration::from_secs(20);

pub async fn scrape(node: &TestNode) -> MetricsPage {
    let response = node.get("/metrics").await.expect_status(200);
    assert_eq!(
        response.expect_header("content-type"),
        "application/openmetrics-text; version=1.0.0; charset=utf-8"
    );
    MetricsPage::parse(&response.text())
}

/// Returns the increase in key request counters between two `/metrics` scrapes.
pub fn requests(now: &MetricsPage, before: &MetricsPage) -> BTreeMap<String, f64> {
    let mut grown = now.grown(before, "conclave_http_requests_total");
    grown.retain(|name, _| name.contains("route=\"keys\""));
    grown
}

pub fn request(method: &str, level: &str, status: &str) -> String {
    format!(
        "conclave_http_requests_total{{level=\"{level}\",method=\"{method}\",route=\"keys\",status=\"{status}\"}}"
    )
}

pub async fn series(node: &TestNode, query: &str) -> Value {
    let target = format!("/api/metrics/series?{query}");
    node.get(&target).await.expect_status(200).json()
}

pub fn points(series: &Value, name: &str) -> Vec<Option<f64>> {
    let points = series["series"][name].as_array();
    let points = points.unwrap_or_else(|| panic!("no series `{name}` in {series}"));
    points.iter().map(Value::as_f64).collect()
}

/// Checks the invariants of every series response.
pub fn assert_shape(series: &Value, length: usize, step_ms: u64) {
    let numbers = series["times"].as_array().expect("times");
    let times: Vec<_> = numbers.iter().filter_map(Value::as_u64).collect();
    assert_eq!(times.len(), length);
    assert_eq!(series["step_ms"].as_u64(), Some(step_ms));
    assert!(
        times.windows(2).all(|two| two[1] == two[0] + step_ms),
        "{times:?}"
    );
    let now = series["now_ms"].as_u64().expect("now");
    let newest = times.last().copied().expect("a time");
    assert!(
        newest <= now && newest + step_ms + 2_000 > now,
        "{newest} at {now}"
    );
    for (name, points) in series["series"].as_object().expect("series") {
        let points = points.as_array().expect("points");
        assert_eq!(points.len(), length, "{name}");
        assert!(
            points.iter().all(|point| point.is_null() || point.is_f64()),
            "{name}"
        );
    }
}
