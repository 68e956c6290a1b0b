//! Event streams requested while a node is starting or has no leader. A
//! browser's `EventSource` never reconnects after a status other than 200.

use std::time::{Duration, Instant};

use conclave_tests::api::locks::{SOON, is_free, page};
use conclave_tests::http::{ClientSocket, assert_problem};
use conclave_tests::sse::{EventStream, SseItem, SseResponse, Subscription};
use conclave_tests::{Cluster, Request, TestNode, wait_for};
use serde_json::Value;

/// A stream must open within this time, even while the node is starting or has no leader.
const OPEN_WITHIN: Duration = Duration::from_secs(3);
/// Timeout for formation or an election, and for pending requests to proceed.
const LED_WITHIN: Duration = Duration::from_secs(60);
/// Maximum interval between keep-alive comments, with slack for a busy machine.
const COMMENT_WITHIN: Duration = Duration::from_secs(8);

fn claim(name: &str) -> Request {
    Request::get(&format!("/api/locks/{name}")).header("Accept", "text/event-stream")
}

fn patient_watch() -> Request {
    Subscription::all().even_without_leader().request()
}

/// Opens a stream as an `EventSource` does, and checks that it opens within `OPEN_WITHIN`.
async fn open(node: &TestNode, request: &Request) -> EventStream {
    let began = Instant::now();
    let stream = EventStream::expect_open(&node.http_address(), request).await;
    let took = began.elapsed();
    assert!(took < OPEN_WITHIN, "{request}: open after {took:?}");
    stream
}

/// Returns the holder's session and the number of waiters.
async fn claims(node: &TestNode, name: &str) -> (Value, usize) {
    let body = page(node, name).await.expect_status(200).json();
    let waiting = body["next"].as_array().map_or(0, Vec::len);
    (body["holder"]["session"].clone(), waiting)
}

#[tokio::test]
async fn streams_of_a_node_that_starts_are_open_and_go_on_when_it_is_up() {
    let mut cluster = Cluster::builder().nodes(2).prepare().await;
    let every: Vec<usize> = (0..cluster.nodes().len()).collect();
    let list = cluster.addresses_of(&every);
    for node in cluster.nodes_mut() {
        node.add_args(["-cluster".to_owned(), list.join(",")]);
    }
    cluster[0].spawn();
    cluster[0].wait_says(&["is unreachable"]).await;
    let node = &cluster[0];
    let tansu = Request::get("/api/keys/a?stream=true").header("Accept", "text/event-stream");
    let mut events = open(node, &patient_watch()).await;
    let mut key = open(node, &tansu).await;
    let mut holder = open(node, &claim("l")).await;
    // Invalid requests and non-stream requests still get an error status.
    let wrong = Subscription::all().after("abc");
    match EventStream::open(&node.http_address(), &wrong).await {
        Ok(SseResponse::Refused(answer)) => assert_problem(&answer, 400, "invalid_argument"),
        other => panic!("{other:?}"),
    }
    for target in ["/api/keys/a", "/api/locks/l"] {
        let accept = Request::get(target).header("Accept", "application/json");
        assert_problem(&node.send(&accept).await, 503, "starting");
    }
    assert_comments(node).await;

    cluster[1].spawn();
    events.expect("hello", LED_WITHIN).await;
    let granted = holder.expect("granted", LED_WITHIN).await.json();
    cluster.wait_formed(&[0, 1], LED_WITHIN).await;
    assert_eq!(
        claims(&cluster[1], "l").await,
        (granted["session"].clone(), 0)
    );
    let put = cluster[1].put("/api/keys/a", "x").await;
    assert_eq!(put.status, 201, "{put:?}");
    events
        .expect_until("the put", SOON, |event| {
            event.name == "put" && event.json()["key"] == "a"
        })
        .await;
    key.expect("set", SOON).await;
}

/// Checks that an idle stream sends keep-alive comments, so that no proxy closes it.
async fn assert_comments(node: &TestNode) {
    let address = node.http_address();
    let mut connection = ClientSocket::open(&address).await.expect("a connection");
    let request = patient_watch().render(&address);
    connection.send_raw(&request).await.expect("sent");
    let head = connection.read_head().await.expect("a head");
    assert_eq!(head.status, 200, "{head:?}");
    for _ in 0..2 {
        let comment = tokio::time::timeout(COMMENT_WITHIN, connection.read_some()).await;
        let comment = comment.expect("a comment in time").expect("a comment");
        let text = String::from_utf8_lossy(&comment).into_owned();
        assert!(text.contains("\n: ") && !text.contains("data:"), "{text:?}");
    }
}

#[tokio::test]
async fn a_lock_that_is_asked_for_during_an_election_is_granted_once() {
    let cluster = Cluster::start().await;
    let followers = cluster.followers().await;
    let frozen = cluster.leader().await;
    cluster[frozen].pause();
    let mut first = open(&cluster[followers[0]], &claim("l")).await;
    let granted = first.expect("granted", LED_WITHIN).await.json();
    let mut second = open(&cluster[followers[1]], &claim("l")).await;
    let told = second.expect("not_granted", SOON).await.json();
    assert_eq!(told["position"], 1, "{told}");
    // The claim still pending on the old leader must have no effect.
    cluster[frozen].resume();
    cluster.assert_converged().await;
    let wanted = (granted["session"].clone(), 1);
    assert_eq!(claims(&cluster[frozen], "l").await, wanted);
    drop(first);
    let next = second.expect("granted", SOON).await.json();
    assert!(next["token"].as_u64() > granted["token"].as_u64(), "{next}");
}

#[tokio::test]
async fn without_a_majority_locks_are_waited_for_and_who_leaves_claims_nothing() {
    let cluster = Cluster::start().await;
    let followers = cluster.followers().await;
    let alone = &cluster[followers[0]];
    let others = [cluster.leader().await, followers[1]];
    for other in others {
        cluster[other].pause();
    }
    wait_for("no leader is known", LED_WITHIN, async || {
        let status = alone.try_status().await?;
        status["raft_leader"]
            .is_null()
            .then_some(())
            .ok_or_else(|| status.to_string())
    })
    .await;
    // A client that does not ask for an event stream gets the error status.
    let plain = Request::get("/api/locks/left").header("Accept", "*/*");
    assert_problem(&alone.send(&plain).await, 503, "no_leader");
    // With `require_leader=false`, a change stream opens all the same.
    let mut events = open(alone, &patient_watch()).await;
    let hello = events.expect("hello", SOON).await.json();
    assert!(hello["leader"].is_null(), "{hello}");

    let left = open(alone, &claim("left")).await;
    let mut stays = open(alone, &claim("l")).await;
    match stays.next(Duration::from_secs(3)).await {
        SseItem::Silence => {}
        other => panic!("a claim without a majority: {other:?}"),
    }
    drop(left);
    for other in others {
        cluster[other].resume();
    }
    let granted = stays.expect("granted", LED_WITHIN).await.json();
    assert_eq!(claims(alone, "l").await, (granted["session"].clone(), 0));
    wait_for("the abandoned lock is free", SOON, async || {
        let is_free = is_free(alone, "left").await;
        is_free.then_some(()).ok_or_else(|| "it is held".to_owned())
    })
    .await;
}
