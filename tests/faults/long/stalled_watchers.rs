//! The node closes the stream of a watcher that has stopped reading.

use std::time::Duration;

use conclave_tests::sse::{EventStream, Subscription};
use conclave_tests::{Cluster, Request, wait_for};

use crate::guarantees::watch_gaps::VALUE_BYTES;

#[tokio::test]
async fn a_watcher_that_does_not_read_for_half_a_minute_is_closed() {
    /// Enough writes to fill every buffer between node and client.
    const WRITES: usize = 2_000;
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    let request = Subscription::all().request();
    let mut stream = EventStream::expect_open(&node.http_address(), &request).await;
    stream.expect("hello", Duration::from_secs(5)).await;
    let mut client = node.client();
    let value = "v".repeat(VALUE_BYTES);
    for _ in 0..WRITES {
        let written = client
            .send(&Request::put("/api/keys/k", value.as_bytes()))
            .await;
        written.expect("an answer");
    }
    wait_for(
        "no watcher is left",
        Duration::from_secs(45),
        async || match node.status_number("watchers").await {
            0 => Ok(()),
            watchers => Err(watchers.to_string()),
        },
    )
    .await;
    let ended = stream.ended_within(Duration::from_secs(30)).await;
    let (events, end) = ended.expect("the end of the stream");
    assert!(events.len() < WRITES, "{} events, then {end}", events.len());
}
