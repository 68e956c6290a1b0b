//! Waiters and holders during refusals that pass, and after an empty restart.

use std::time::Duration;

use conclave_client::Conclave;
use conclave_tests::Cluster;
use conclave_tests::api::key_history::put;
use conclave_tests::tools::run;
use serde_json::json;
use tokio::time::timeout;

use super::proxy::{DISK_FULL, RefusingProxy};
use super::{RunningCommand, SOON, assert_one_trouble};

/// Long enough for a restart, and due for its first renewal after 2 s.
const TTL: Duration = Duration::from_secs(6);

/// Restarts the node empty while `owner` holds a lock, and gives its session id to `successor`.
/// If `successor_waits`, that session is second in the queue. In data format 6, the successor gets another id.
async fn loses_its_session(owner: Option<&str>, successor: Option<&str>, successor_waits: bool) {
    let builder = Cluster::builder().nodes(1).repeating_sessions_if_possible();
    let mut cluster = builder.start().await;
    let proxy = RefusingProxy::start(&cluster[0]).await;
    while put(&cluster[0], "filler", "").await < 20 {}
    let client = Conclave::builder(&proxy.address).direct().build();
    let client = client.expect("an address");
    let mut request = client.lock("l").ttl(TTL);
    if let Some(owner) = owner {
        request = request.owner(owner);
    }
    let held = request.acquire().await.expect("a free lock");

    proxy.refuse_writes(DISK_FULL);
    cluster.wipe(0, &[]);
    cluster[0].start().await;
    let node = &cluster[0];
    if node.status().await["format"] == 5 {
        while put(node, "filler", "").await < held.token() - 1 - u64::from(successor_waits) {}
    }
    if successor_waits {
        node.post("/api/locks/l", "{}").await.expect_status(200);
    }
    let claim = json!({"owner": successor, "ttl_ms": 60_000, "wait_ms": 1});
    let answer = node.post("/api/locks/l", &claim.to_string()).await.json();
    let session = answer.get("lock").unwrap_or(&answer)["session"].clone();
    let is_repeated = session.as_str() == Some(&held.token().to_string());
    assert_eq!(is_repeated, node.status().await["format"] == 5, "{answer}");

    proxy.pass_all();
    timeout(SOON, held.lost()).await.expect("two holders");
    assert_eq!(proxy.requests("POST").len(), 1, "more than one renewal");
    let error = held.release().await.expect_err("a lost lock");
    assert_eq!(error.code(), Some("lock_lost"));
    assert_eq!(proxy.requests("DELETE"), [""; 0]);
}

#[tokio::test]
async fn after_an_empty_restart_a_holder_stops_and_sends_no_release() {
    loses_its_session(Some("old"), Some("new"), false).await;
}

#[tokio::test]
async fn a_holder_without_an_owner_notices_the_new_cluster() {
    loses_its_session(None, None, false).await;
}

#[tokio::test]
async fn a_holder_whose_session_waits_in_the_queue_has_lost_its_lock() {
    loses_its_session(Some("same"), Some("same"), true).await;
}

#[tokio::test]
async fn a_holder_whose_renewals_have_failed_asks_before_it_releases() {
    let cluster = Cluster::single().await;
    let proxy = RefusingProxy::start(&cluster[0]).await;
    let client = Conclave::new(&proxy.address).unwrap();
    let request = client.lock("l").owner("a").ttl(Duration::from_secs(1));
    let held = request.acquire().await.unwrap();
    proxy.refuse_writes(DISK_FULL);
    held.lost().await;
    proxy.refuse_writes((409, "lock_lost"));
    assert_eq!(held.release().await.unwrap_err().code(), Some("lock_lost"));
    assert_eq!(proxy.requests("DELETE"), [""; 0]);
}

#[tokio::test]
async fn a_waiter_outlasts_a_full_cluster_and_says_so_once() {
    let cluster = Cluster::single().await;
    let proxy = RefusingProxy::start(&cluster[0]).await;
    let client = Conclave::new(&cluster[0].http_address()).unwrap();
    let held = client.lock("l").acquire().await.unwrap();
    let line = format!("lock l --ttl 1500ms -a {} -- true", proxy.address);
    let mut waiter = RunningCommand::start(cluster.folder(), &line);
    proxy.wait_requests("POST", 2).await;
    for refusal in [DISK_FULL, (507, "memory_full")] {
        proxy.refuse_writes(refusal);
        proxy.wait_requests("POST", 2).await;
    }
    proxy.pass_all();
    held.release().await.unwrap();
    assert_one_trouble(&waiter.says("is back").await, "disk_full");
    assert!(waiter.child.wait().await.unwrap().success());
}

#[tokio::test]
async fn a_claim_that_cannot_queue_ends_at_its_time_limit() {
    let cluster = Cluster::single().await;
    let proxy = RefusingProxy::start(&cluster[0]).await;
    for (limit, is_repeated) in [("", false), ("--wait 0", false), ("--wait 1s", true)] {
        proxy.refuse_writes(DISK_FULL);
        let line = format!("lock l --ttl 1s {limit} -a {} -- true", proxy.address);
        run(
            cluster.folder(),
            &Vec::from_iter(line.split_whitespace()),
            74,
        )
        .await;
        assert_eq!(proxy.requests("POST").len() > 1, is_repeated, "{limit}");
    }
}

#[tokio::test]
async fn a_request_that_is_cancelled_before_its_first_response_leaves_the_queue() {
    let cluster = Cluster::builder().nodes(1).start().await;
    let node = &cluster[0];
    let client = Conclave::new(&node.http_address()).expect("an address");
    let held = client.lock("l").acquire().await.expect("a free lock");
    // Each further turn lets the request get a little further.
    for turns in 0..40 {
        let cancelled = async {
            for _ in 0..turns {
                tokio::task::yield_now().await;
            }
        };
        let request = client.lock("l").acquire_unless(cancelled);
        assert!(request.await.expect("no error").is_none());
    }
    held.release().await.expect("a held lock");
    let next = client.lock("l").wait(Duration::ZERO).acquire().await;
    next.expect("no cancelled request has the lock");
}
