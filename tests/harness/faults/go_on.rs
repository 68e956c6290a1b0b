//! Waits until a node serves requests again.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::interval;

use crate::cluster::TestNode;
use crate::http::{Client, Request};
use crate::wait::wait_for;

/// Timeout for one request; short, so a hanging request does not hide a recovery.
const ANSWER_WITHIN: Duration = Duration::from_millis(1_500);
/// Interval between the requests of a steady load.
const STEADY_INTERVAL: Duration = Duration::from_millis(100);

/// Writes small values through a node until one is acknowledged.
///
/// # Panics
///
/// No write is acknowledged within `deadline`.
pub async fn wait_written(node: &TestNode, deadline: Duration) {
    let what = format!("a write through {}", node.name());
    wait_for(&what, deadline, async || {
        let mut client = node.client().with_timeout(ANSWER_WITHIN);
        match client.send(&Request::put("/api/keys/small", "value")).await {
            Ok(response) if response.status < 300 => Ok(()),
            Ok(response) => Err(format!("{response:?}")),
            Err(failure) => Err(failure.to_string()),
        }
    })
    .await;
}

/// Sends a request ten times a second, without waiting for the earlier ones, until one succeeds.
///
/// # Panics
///
/// No request succeeds within `deadline`.
pub async fn wait_served_under_load(address: &str, request: &Request, deadline: Duration) {
    let mut ticks = interval(STEADY_INTERVAL);
    let mut pending = JoinSet::new();
    let mut last_seen = String::from("no response");
    wait_for(&format!("{request} at {address}"), deadline, async || {
        let mut client = Client::new(address);
        let request = request.clone();
        pending.spawn(async move { client.send(&request).await });
        ticks.tick().await;
        while let Some(ended) = pending.try_join_next() {
            match ended.expect("sending does not panic") {
                Ok(response) if response.status < 300 => return Ok(()),
                other => last_seen = format!("{other:?}"),
            }
        }
        Err(last_seen.clone())
    })
    .await;
}
