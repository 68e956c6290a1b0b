//! What `POST /api/history/erase` hides at once, and what it keeps.

use conclave_tests::api::locks::SOON;
use conclave_tests::http::assert_problem;
use conclave_tests::sse::{EventStream, Subscription};
use conclave_tests::{Cluster, Request};

#[tokio::test]
async fn no_read_has_an_erased_value_and_open_streams_go_on() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    node.put("/api/keys/a", "first").await.expect_status(201);
    let mistake = Request::put("/api/keys/b", "hunter2").header("Idempotency-Key", "mistake");
    let written = node.send(&mistake).await.expect_status(201).json();
    let old = written["revision"].as_u64().expect("a revision");
    let page = node.get("/api/keys?limit=1").await.json();
    let cursor = page["next"].as_str().expect("a cursor");
    node.put("/api/keys/b", "replaced").await.expect_status(200);
    let puts = Subscription::all().types(&["put"]).request();
    let mut stream = EventStream::expect_open(&node.http_address(), &puts).await;
    stream.expect("hello", SOON).await;

    let of_one_key = node.post("/api/history/erase", r#"{"key":"b"}"#).await;
    assert_problem(&of_one_key, 400, "invalid_argument");
    let erase = Request::post("/api/history/erase", "").header("Idempotency-Key", "erase");
    let erased = node.send(&erase).await.expect_status(200).json();
    assert_eq!(node.status().await["erasure"]["floor"], erased["floor"]);
    for target in [
        format!("/api/keys/b?revision={old}"),
        format!("/api/keys?revision={old}"),
        format!("/api/diff?from={old}"),
        format!("/api/events?since={old}"),
    ] {
        assert_problem(&node.get(&target).await, 410, "revision_gone");
    }
    let next_page = node
        .get(&format!("/api/keys?limit=1&cursor={cursor}"))
        .await;
    assert_problem(&next_page, 410, "cursor_expired");
    let history = node.get("/api/keys/b?history=true").await.text();
    assert!(!history.contains("hunter2"), "{history}");

    // Request ids stay, so neither retry is applied.
    assert_eq!(node.send(&mistake).await.json(), written);
    assert_eq!(node.send(&erase).await.json(), erased);
    node.put("/api/keys/b", "later").await.expect_status(200);
    let event = stream.expect("put", SOON).await.json();
    assert_eq!(event["previous"]["value"], "replaced", "{event}");
}
