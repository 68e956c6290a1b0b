//! Waits until a node accepts writes again.

use std::time::Duration;

use crate::cluster::TestNode;
use crate::http::Request;
use crate::wait::wait_for;

/// Timeout for one request; short, so a hanging request does not hide a recovery.
const ANSWER_WITHIN: Duration = Duration::from_millis(1_500);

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
