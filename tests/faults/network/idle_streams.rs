//! Change streams without changes: progress events and heartbeats.

use std::time::Duration;

use conclave_tests::Cluster;
use conclave_tests::api::watch::{SOON, changes, open, put};
use conclave_tests::sse::Subscription;

/// Timeout for a `progress` event, which an idle stream sends every five seconds.
const IDLE: Duration = Duration::from_secs(9);

#[tokio::test]
async fn an_idle_stream_tells_the_revision_that_it_has_reached() {
    let cluster = Cluster::start().await;
    let newest = put(&cluster[0], "other", "x").await;
    let mut streams = Vec::new();
    for node in cluster.nodes() {
        streams.push(open(node, &Subscription::all().prefix("mine/").request()).await);
    }
    for (at, stream) in streams.iter_mut().enumerate() {
        let progress = stream.expect("progress", IDLE).await;
        let body = progress.json();
        assert!(body["revision"].as_u64() >= Some(newest), "{progress:?}");
        assert_eq!(
            progress.id.as_deref(),
            Some(body["revision"].to_string().as_str())
        );
        // The event is a valid resume point.
        let key = format!("own/{at}");
        let own = put(&cluster[0], &key, "x").await;
        let resumed = Subscription::all().prefix(&key).after(stream.last_id());
        let mut resumed = open(&cluster[1], &resumed).await;
        assert_eq!(changes(&mut resumed, 1).await[0].2, own);
    }
}

#[tokio::test]
async fn heartbeats_come_only_to_those_who_want_them() {
    let cluster = Cluster::single().await;
    let mut request = Subscription::all().request();
    request.target.push_str("?heartbeat=true");
    let mut stream = open(&cluster[0], &request).await;
    for _ in 0..2 {
        let beat = stream.expect("hb", SOON).await;
        assert_eq!(beat.id, None, "{beat:?}");
        assert!(beat.json().is_object(), "{beat:?}");
    }
    let mut plain = open(&cluster[0], &Subscription::all().request()).await;
    let events = plain
        .expect_until("progress", IDLE, |event| event.name == "progress")
        .await;
    assert!(events.iter().all(|event| event.name != "hb"), "{events:?}");
}
