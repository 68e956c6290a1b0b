//! SSE streams render large values on separate threads, so other clients are not delayed.

use std::time::Duration;

use conclave_tests::cluster::usage;
use conclave_tests::sse::EventStream;
use conclave_tests::{Cluster, Request};
use serde_json::json;

const MIB: usize = 1 << 20;
const EVENT_TIMEOUT: Duration = Duration::from_secs(30);
/// The kernel counts processor time in steps of 10 ms.
const CLOCK_ERROR: Duration = Duration::from_millis(50);

/// Returns the user time of the threads that serve clients, and the time of the whole process.
fn processor_times(process: u32) -> (Duration, Duration) {
    let mut threads = usage::threads(process);
    threads.retain(|(name, _)| name == "clients");
    assert!(!threads.is_empty());
    let clients = threads.iter().map(|(_, times)| times.user).sum();
    (clients, usage::cpu_time(process).expect("a running node"))
}

#[tokio::test]
async fn large_values_arrive_whole_and_are_rendered_off_the_client_threads() {
    let cluster = Cluster::builder().nodes(1).start().await;
    let node = &cluster[0];
    let sizes = [1, MIB, MIB, 2, 3, MIB, MIB, 4];
    let put = |(key, bytes): (usize, &usize)| json!({"op": "put", "key": key.to_string(), "value": "x".repeat(*bytes)});
    let puts = json!({"then": Vec::from_iter(sizes.iter().enumerate().map(put))});
    node.send(&Request::post("/api/txn", puts.to_string()))
        .await
        .expect_status(200);
    // A part of a revision, a revision of several chunks, and the state.
    for (query, expected, streams) in [
        ("since=0&prefix=1", &sizes[1..2], 12),
        ("since=0", &sizes[..], 3),
        ("since=1000000&on_compacted=snapshot", &sizes[..], 3),
    ] {
        let before = processor_times(node.process_id());
        for _ in 0..streams {
            let request = Request::get(&format!("/api/events?{query}"));
            let mut stream = EventStream::expect_open(&node.http_address(), &request).await;
            stream.expect("hello", EVENT_TIMEOUT).await;
            if query.ends_with("snapshot") {
                stream.expect("reset", EVENT_TIMEOUT).await;
            }
            for bytes in expected {
                let event = stream.expect("put", EVENT_TIMEOUT).await.json();
                assert_eq!(
                    event["record"]["value"].as_str().map(str::len),
                    Some(*bytes)
                );
            }
        }
        let after = processor_times(node.process_id());
        let (clients, all) = (
            after.0.saturating_sub(before.0),
            after.1.saturating_sub(before.1),
        );
        assert!(
            clients <= all / 3 + CLOCK_ERROR,
            "{query}: {clients:?} of {all:?}"
        );
    }
}
