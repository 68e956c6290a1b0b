//! The lifetimes that `?restore=` and `POST /api/rollback` give to keys.

use std::time::{Duration, Instant};

use conclave_tests::api::leases::{HOUR_MS, grant};
use conclave_tests::api::watch::revision;
use conclave_tests::http::assert_problem;
use conclave_tests::tools::DONE_WITHIN;
use conclave_tests::{Cluster, Request, TestNode, wait_for};
use serde_json::{Value, json};

use super::{client, stored, write};

/// Longer than one write advances the log time of an idle cluster.
const BRIEF: Duration = Duration::from_secs(3);

async fn put(node: &TestNode, target: &str, value: &str) -> u64 {
    revision(&node.put(&format!("/api/keys/{target}"), value).await)
}

async fn record(node: &TestNode, key: &str) -> Value {
    let response = node.get(&format!("/api/keys/{key}?format=json")).await;
    response.expect_status(200).json()
}

async fn minutes_left(node: &TestNode, key: &str) -> Option<u64> {
    let ttl_ms = record(node, key).await["ttl_ms"].as_u64();
    ttl_ms.map(|ms| (ms + 30_000) / 60_000)
}

fn restore(key: &str, revision: u64) -> Request {
    Request::put(&format!("/api/keys/{key}?restore={revision}"), "")
}

/// No key shows the end of a TTL that only the history has.
async fn outlive_brief_ttl(since: Instant) {
    wait_for("the end of the TTL", DONE_WITHIN, async || {
        (since.elapsed() > BRIEF).then_some(()).ok_or(String::new())
    })
    .await;
}

#[tokio::test]
async fn a_restored_version_has_its_own_lifetime() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    let lease = grant(node, HOUR_MS).await;
    let permanent = put(node, "k", "permanent").await;
    let timed = put(node, "k?ttl=10m", "timed").await;
    let leased = put(node, &format!("k?lease={lease}"), "leased").await;
    node.delete("/api/keys/k").await.expect_status(200);
    node.send(&restore("k", leased)).await.expect_status(201);
    assert_eq!(record(node, "k").await["lease"], lease);
    node.send(&restore("k", timed)).await.expect_status(200);
    assert_eq!(minutes_left(node, "k").await, Some(10));
    node.send(&restore("k", permanent)).await.expect_status(200);
    assert_eq!(minutes_left(node, "k").await, None);

    node.delete(&format!("/api/leases/{lease}"))
        .await
        .expect_status(200);
    assert_problem(&node.send(&restore("k", leased)).await, 404, "lease_gone");
    assert_eq!(stored(node).await, "k=permanent");
}

#[tokio::test]
async fn a_ttl_ends_also_while_only_the_history_has_it() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    let timed = put(node, "k?ttl=3s", "timed").await;
    let since = Instant::now();
    let first = restore("k", timed).header("Idempotency-Key", "first");
    let restored = revision(&node.send(&first).await.expect_status(200));
    node.delete("/api/keys/k").await.expect_status(200);
    outlive_brief_ttl(since).await;
    assert_problem(&node.send(&restore("k", timed)).await, 404, "key_not_found");
    let retry = node.send(&first).await.expect_status(200);
    assert_eq!((revision(&retry), &*stored(node).await), (restored, ""));
}

#[tokio::test]
async fn a_retry_with_less_of_the_ttl_left_gets_its_first_outcome() {
    let cluster = Cluster::builder().nodes(2).start().await;
    let node = &cluster[0];
    let to = write(node, "a/1=1~ a/2=1~").await;
    let rollback = json!({"prefix": "a/", "to": to}).to_string();
    for (id, request, status) in [
        ("restore", restore("a/1", to), 200),
        (
            "refused",
            restore("a/1", to).header("If-Match", "\"1\""),
            412,
        ),
        ("rollback", Request::post("/api/rollback", rollback), 200),
    ] {
        write(node, "a/1=2 a/2").await;
        let named = request.header("Idempotency-Key", id);
        let racing = futures::future::join_all((0..4).map(|n| cluster[n % 2].send(&named))).await;
        write(node, "a/1=newer").await;
        let retry = cluster[1].send(&named).await.expect_status(status);
        assert_eq!(retry.expect_header("Conclave-Replayed"), "true");
        for first in racing {
            let first = first.expect_status(status);
            assert!(status == 412 || revision(&first) == revision(&retry));
        }
        assert!(stored(node).await.starts_with("a/1=newer"));
    }
    let other = restore("a/2", to).header("Idempotency-Key", "restore");
    assert_problem(&node.send(&other).await, 422, "idempotency_key_reused");
}

#[tokio::test]
async fn a_rollback_restores_lifetimes_and_skips_leased_keys() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    let lease = grant(node, HOUR_MS).await;
    let leased = async |key: &str| put(node, &format!("a/{key}?lease={lease}"), "1").await;
    leased("released").await;
    let to = write(
        node,
        "a/deleted=1~ a/kept=1~ a/longer=1~ a/taken=1 a/timed=1",
    )
    .await;
    write(node, "a/deleted a/new=1~ a/released a/timed=1~").await;
    put(node, "a/kept", "1~").await;
    put(node, "a/longer?ttl=1h", "1~").await;
    leased("running").await;
    leased("taken").await;
    let rollback = client(node).rollback("a/", to);
    let done = rollback.clone().send().await.unwrap();
    assert_eq!(
        done.summary.skipped_keys,
        ["a/released", "a/running", "a/taken"]
    );
    assert_eq!(
        stored(node).await,
        "a/deleted=1~ a/kept=1~ a/longer=1~ a/running=1 a/taken=1 a/timed=1"
    );
    for key in ["a/deleted", "a/kept", "a/longer"] {
        assert_eq!(minutes_left(node, key).await, Some(10), "{key}");
    }
    assert_eq!(minutes_left(node, "a/timed").await, None);
    assert_eq!(record(node, "a/taken").await["lease"], lease);
    assert!(!rollback.send().await.unwrap().written);

    let undo = client(node).rollback_revision(done.revision);
    undo.send().await.unwrap();
    for (key, minutes) in [("kept", None), ("longer", Some(60)), ("new", Some(10))] {
        assert_eq!(minutes_left(node, &format!("a/{key}")).await, minutes);
    }
}

#[tokio::test]
async fn a_rollback_revives_no_ended_key_and_spares_a_renewed_one() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    let timed = ["a/deleted", "a/renewed", "a/replaced", "b/replaced"]
        .map(|key| json!({"op": "put", "key": key, "value": "1~", "ttl_ms": 3_000}));
    write(node, "a/other=1").await;
    let body = json!({"then": timed}).to_string();
    let to = revision(&node.post("/api/txn", &body).await);
    let since = Instant::now();
    write(node, "a/deleted a/renewed=1~ a/replaced=2 b/replaced=2").await;
    outlive_brief_ttl(since).await;
    let done = client(node).rollback("a/", to).send().await.unwrap();
    assert_eq!(done.summary.skipped_keys, ["a/deleted", "a/renewed"]);
    let refusal = client(node).rollback("b/", to).send().await.unwrap_err();
    assert_eq!(refusal.code(), Some("would_empty_folder"));
    assert_eq!(stored(node).await, "a/other=1 a/renewed=1~ b/replaced=2");
}
