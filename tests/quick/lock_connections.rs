//! Locks held by an open connection: acquisition, events and release.

use std::time::Duration;

use conclave_tests::api::locks::{SOON, connect, connection};
use conclave_tests::api::locks::{is_free, waiting};
use conclave_tests::http::assert_problem;
use conclave_tests::sse::{EventStream, SseItem, SseResponse};
use conclave_tests::{Cluster, Request, wait_for};
use futures::future::join_all;

use crate::locks::{again, queue};

#[tokio::test]
async fn an_open_connection_is_a_claim_and_its_end_passes_the_lock_on() {
    let cluster = Cluster::start().await;
    let mut first = connect(&cluster[0], &connection("abc")).await;
    let granted = first.expect("granted", SOON).await.json();
    assert!(
        granted["token"].is_u64() && granted["session"].is_string(),
        "{granted}"
    );
    let mut others = Vec::new();
    for position in 1..3_usize {
        let mut other = connect(&cluster[position], &connection("abc")).await;
        let told = other.expect("not_granted", SOON).await.json();
        assert_eq!(told["position"], position, "{told}");
        assert!(
            !told["locked_by"].is_null() && told["session"].is_string(),
            "{told}"
        );
        others.push(other);
    }
    // A session-based claim queues behind the connection-based claims.
    let fourth = queue(&cluster[0], "abc", "fourth", 3).await;
    let mut token = granted["token"].as_u64();
    drop(first);
    for mut other in others {
        let granted = other.expect("granted", SOON).await.json();
        assert!(
            granted["token"].as_u64() > token,
            "{granted} after {token:?}"
        );
        token = granted["token"].as_u64();
    }
    wait_for("the last waiter's grant", SOON, async || {
        let answer = cluster[1].send(&again("abc", &fourth, 0)).await;
        if answer.status == 200 {
            Ok(())
        } else {
            Err(format!("{answer:?}"))
        }
    })
    .await;
}

#[tokio::test]
async fn a_connection_that_leaves_the_queue_is_passed_over() {
    let cluster = Cluster::start().await;
    let mut holder = connect(&cluster[0], &connection("l")).await;
    holder.expect("granted", SOON).await;
    let mut leaves = connect(&cluster[1], &connection("l")).await;
    leaves.expect("not_granted", SOON).await;
    let mut stays = connect(&cluster[2], &connection("l")).await;
    stays.expect("not_granted", SOON).await;
    drop(leaves);
    wait_for("one waiter is left", SOON, async || {
        match waiting(&cluster[0], "l").await.len() {
            1 => Ok(()),
            more => Err(more.to_string()),
        }
    })
    .await;
    drop(holder);
    stays.expect("granted", SOON).await;
}

#[tokio::test]
async fn only_who_asks_for_a_stream_takes_the_lock() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    let plain = Request::get("/api/locks/l");
    let with = |name: &str, value: &str| plain.clone().header(name, value);
    for request in [
        Request::new("HEAD", "/api/locks/l"),
        Request::new("HEAD", "/api/locks/l").header("Accept", "text/event-stream"),
        with("Accept", "application/json"),
        with("Accept", "*/*").header("Sec-Fetch-Mode", "navigate"),
        with("Accept", "*/*").header("Sec-Fetch-Site", "none"),
        with("Accept", "*/*").header("Sec-Purpose", "prefetch"),
        with("Accept", "text/html,application/xhtml+xml,*/*;q=0.8"),
        plain.clone().header("Sec-Fetch-Dest", "document"),
        with("Accept", "text/event-stream").header("Sec-Fetch-Site", "cross-site"),
        with("Accept", "text/event-stream").header("Origin", "http://elsewhere.example"),
    ] {
        match EventStream::open(&node.http_address(), &request).await {
            Ok(SseResponse::Refused(response)) => {
                let status = response.status;
                let foreign = request
                    .headers
                    .iter()
                    .any(|(_, value)| value == "cross-site" || value.starts_with("http"));
                assert_eq!(status == 403, foreign, "{request:?}: {response:?}");
            }
            other => panic!("{request:?}: {other:?}"),
        }
        assert!(is_free(node, "l").await, "{request:?} acquired the lock");
    }
    for request in [
        plain.clone(),
        with("Accept", "*/*"),
        with("Accept", "text/event-stream"),
        with("Accept", "application/json, text/event-stream"),
        with("Accept", "text/event-stream").header("Sec-Fetch-Site", "same-origin"),
    ] {
        let mut stream = connect(node, &request).await;
        stream.expect("granted", SOON).await;
        drop(stream);
        wait_for("the lock is free", SOON, async || {
            if is_free(node, "l").await {
                Ok(())
            } else {
                Err("it is held".to_owned())
            }
        })
        .await;
    }
}

#[tokio::test]
async fn a_claim_through_a_follower_is_granted_once() {
    let cluster = Cluster::start().await;
    for (round, node) in cluster
        .followers()
        .await
        .into_iter()
        .cycle()
        .take(6)
        .enumerate()
    {
        let mut claim = connect(&cluster[node], &connection(&format!("once-{round}"))).await;
        claim.expect("granted", SOON).await;
        // Applying the grant on this node must not produce another event.
        let newest = cluster[node].status_number("last_log_index").await;
        cluster.wait_applied(newest).await;
        match claim.next(Duration::from_millis(300)).await {
            SseItem::Silence => {}
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test]
async fn a_connection_is_refused_with_the_name_of_the_full_queue() {
    let cluster = Cluster::start().await;
    let node = &cluster[cluster.leader().await];
    let claim = Request::post("/api/locks/job", r#"{"ttl_ms": 600000, "wait_ms": 1}"#);
    node.send(&claim).await.expect_status(200);
    for _ in 0..20 {
        for waiter in join_all((0..50).map(|_| node.send(&claim))).await {
            waiter.expect_status(423);
        }
    }

    // As curl asks. A request for an event stream gets 200 if the answer takes a second.
    let request = Request::get("/api/locks/job").header("Accept", "*/*");
    let refused = node.send(&request).await;
    assert_problem(&refused, 429, "overloaded");
    let detail = "1000 clients are already waiting for the lock `job`";
    assert_eq!(refused.json()["detail"], detail);
}
