//! A revocation ends only when its own key is deleted, through the etcd API or the native one.

use conclave_tests::etcd::JsonClient;
use conclave_tests::http::assert_problem;
use conclave_tests::{Cluster, Request};
use serde_json::{Value, json};

use super::security::{client, secured};
use super::{base64, below, pair, put, with};

const KEY: &str = "conclave/revoked/old";
const PATH: &str = "/api/keys/conclave/revoked/old";

fn span(start: &str, end: &str) -> Value {
    json!({"key": base64(start), "range_end": base64(end), "prev_kv": true})
}

async fn assert_revoked(old: &mut JsonClient) {
    old.refused("kv/range", &below("a/"), (16, "invalid auth token"))
        .await;
}

#[tokio::test]
async fn a_range_is_deleted_around_the_revocations() {
    let served = secured().await;
    let (mut admin, mut old) = (client(&served, "boss admin"), client(&served, "old read:"));
    put(&mut admin, KEY, "").await;
    let keys = ["a", "conclave/revoked", "conclave/revoked0", "z"];
    for (range, deleted) in [
        (span("\0", "\0"), &keys[..]),
        (span("conclave/", "conclave0"), &keys[1..3]),
        (span("a", "conclave/revoked/x"), &keys[..2]),
        (span(KEY, "z"), &keys[2..3]),
    ] {
        for key in keys {
            put(&mut admin, key, "").await;
        }
        let answer = admin.ok("kv/deleterange", &range).await;
        assert_eq!(answer["deleted"], deleted.len().to_string(), "{range}");
        for (at, key) in deleted.iter().enumerate() {
            assert_eq!(answer["prev_kvs"][at]["key"], base64(key));
        }
        assert_revoked(&mut old).await;
    }

    // Both branches grow, and a list may still have 128 entries.
    let delete = |start, end| json!({"request_delete_range": span(start, end)});
    let inner = json!({"request_txn": {
        "compare": [{"key": base64("absent"), "version": 1}],
        "success": [delete("a", "")],
        "failure": vec![delete("b", "\0"); 128],
    }});
    let outer = json!({"success": [inner, delete("a", ""), {"request_range": below("conclave/")}]});
    let answer = admin.ok("kv/txn", &outer).await;
    let responses = &answer["responses"];
    assert_eq!(
        responses[0]["response_txn"]["responses"][0]["response_delete_range"]["deleted"],
        "2"
    );
    assert_eq!(responses[1]["response_delete_range"]["deleted"], "1");
    assert_eq!(responses[2]["response_range"]["count"], "1");

    admin
        .refused(
            "kv/deleterange",
            &below("conclave/revoked/"),
            (3, "valid again"),
        )
        .await;
    assert_revoked(&mut old).await;
    admin.ok("kv/deleterange", &span(KEY, "")).await;
    old.ok("kv/range", &below("a/")).await;
}

#[tokio::test]
async fn a_revocation_cannot_have_a_lease() {
    let served = secured().await;
    let (node, mut admin) = (&served.cluster[0], client(&served, "boss admin"));
    admin.ok("lease/grant", &json!({"TTL": 60, "ID": 7})).await;
    let leased = with(&pair(KEY, ""), &json!({"lease": 7}));
    admin
        .refused("kv/put", &leased, (3, "without a lease"))
        .await;
    let txn = json!({"then": [{"op": "put", "key": KEY, "value": "", "lease": "7"}]});
    for request in [
        Request::put(&format!("{PATH}?lease=7"), ""),
        Request::post("/api/txn", txn.to_string()),
    ] {
        let refused = node.send(&request).await.expect_status(400);
        assert!(refused.text().contains("without a lease"), "{refused:?}");
    }
}

#[tokio::test]
async fn a_prefix_is_not_deleted_while_it_has_a_revocation() {
    let cluster = Cluster::builder().nodes(2).secured().start().await;
    let node = &cluster[cluster.followers().await[0]];
    node.put("/api/keys/config", "").await.expect_status(201);
    let first = Request::delete("/api/keys/con?recursive=true").header("Idempotency-Key", "first");
    assert_eq!(node.send(&first).await.json()["count"], 1);
    node.put(PATH, "").await.expect_status(201);
    assert_eq!(node.send(&first).await.json()["count"], 1);
    for prefix in ["c", "conclave/", "conclave/revoked/", KEY] {
        let txn = json!({"then": [], "else": [{"op": "delete_prefix", "prefix": prefix}]});
        for dry_run in ["dry_run=false", "dry_run=true"] {
            for request in [
                Request::delete(&format!("/api/keys/{prefix}?recursive=true&{dry_run}")),
                Request::post(&format!("/api/txn?{dry_run}"), txn.to_string()),
            ] {
                let refused = node.send(&request).await;
                assert_problem(&refused, 400, "invalid_argument");
                assert!(refused.text().contains(KEY), "{refused:?}");
            }
        }
    }
    node.delete("/api/keys/conclave/revoked/n?recursive=true")
        .await
        .expect_status(200);
    node.delete(PATH).await.expect_status(200);
}

#[tokio::test]
async fn a_delete_never_takes_a_concurrent_revocation() {
    let cluster = Cluster::builder().nodes(1).secured().start().await;
    let (mut revoker, mut deleter) = (cluster[0].client(), cluster[0].client());
    let (revoke, delete) = (
        Request::put(PATH, ""),
        Request::delete("/api/keys/c?recursive=true"),
    );
    for _ in 0..20 {
        let (revoked, deleted) = tokio::join!(revoker.send(&revoke), deleter.send(&delete));
        revoked.unwrap().expect_status(201);
        assert!(matches!(deleted.unwrap().status, 200 | 400));
        revoker
            .send(&Request::delete(PATH))
            .await
            .unwrap()
            .expect_status(200);
    }
}

#[tokio::test]
async fn an_open_cluster_has_no_revocations_to_keep() {
    let cluster = Cluster::single().await;
    cluster[0].put(PATH, "").await.expect_status(201);
    let deleted = cluster[0].delete("/api/keys/c?recursive=true").await;
    assert_eq!(deleted.json()["count"], 1);
}
