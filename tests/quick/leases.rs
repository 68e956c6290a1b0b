//! `/api/leases`, and keys under a lease.

use std::time::{Duration, Instant};

use conclave_tests::api::leases::{HOUR_MS, all_keys, attach, grant, grant_request, lease};
use conclave_tests::api::requests::look_up;
use conclave_tests::api::watch::{SOON, changes, open, put, revision};
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::http::assert_problem;
use conclave_tests::secured::secret_at;
use conclave_tests::sse::Subscription;
use conclave_tests::{Cluster, Request, Response, TestNode, wait_for};
use serde_json::{Value, json};

async fn grant_as(node: &TestNode, id: &str) -> Response {
    let body = json!({"ttl_ms": HOUR_MS, "id": id});
    node.post("/api/leases", &body.to_string()).await
}

#[tokio::test]
async fn a_page_of_leases_is_bounded_in_the_bytes_of_its_keys() {
    const LEASES: usize = 400;
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    let ids = Vec::from_iter((1..=LEASES).map(|id| id.to_string()));
    for some in ids.chunks(50) {
        futures::future::join_all(some.iter().map(|id| grant_as(node, id))).await;
    }
    let put = |at: usize| json!({"op": "put", "key": format!("{at:01000}"), "value": "", "lease": ids[at / 3]});
    let puts = json!({"then": Vec::from_iter((0..3 * LEASES).map(put))});
    node.post("/api/txn", &puts.to_string())
        .await
        .expect_status(200);

    let first = node.get("/api/leases?limit=1000").await.json();
    assert_eq!(first["next_start"], "351");
    let rest = node.get("/api/leases?limit=1000&start=351").await.json();
    assert_eq!(rest["leases"].as_array().map(Vec::len), Some(50));
}

async fn renew(node: &TestNode, id: &str) -> Response {
    node.post(&format!("/api/leases/{id}/renew"), "").await
}

fn put_op(key: &str, lease: &str) -> Value {
    json!({"op": "put", "key": key, "value": "v", "lease": lease})
}

async fn transact(node: &TestNode, operations: Vec<Value>) -> Response {
    let body = json!({"then": operations});
    node.post("/api/txn", &body.to_string()).await
}

/// Asserts that the three changes after `since` remove `a`, `b` and `c` at one revision, and returns it.
async fn removal(node: &TestNode, since: u64, event: &str) -> u64 {
    let mut stream = open(node, &Subscription::all().since(since)).await;
    let seen = changes(&mut stream, 3).await;
    let at = seen[0].2;
    let wanted = ["a", "b", "c"].map(|key| (event.to_owned(), key.to_owned(), at, key == "c"));
    assert_eq!(seen, wanted);
    at
}

#[tokio::test]
async fn a_lease_is_granted_renewed_and_revoked_through_any_node() {
    let cluster = Cluster::start().await;
    let before = put(&cluster[0], "other", "1").await;
    let id = grant(&cluster[1], HOUR_MS).await;
    assert!((1..1 << 53).contains(&id.parse::<u64>().unwrap()), "{id}");
    for node in cluster.nodes() {
        let renewed = renew(node, &id).await.expect_status(200);
        assert_eq!(renewed.json(), json!({"id": id, "ttl_ms": HOUR_MS}));
        let now = renewed.expect_number("conclave-revision");
        assert_eq!(now, before, "grants and renewals make no revision");
    }
    attach(&cluster[2], &id, &["b", "c", "a"]).await;
    let shown = lease(&cluster[0], &id).await;
    assert_eq!(shown["keys"], json!(["a", "b", "c"]));
    assert_eq!(shown["key_count"], 3);
    assert_eq!(shown["granted_ttl_ms"], HOUR_MS);
    assert_eq!(shown.get("owner"), None);
    let read = cluster[1].get("/api/keys/a").await;
    assert_eq!(read.expect_header("conclave-lease"), id);
    let listed = cluster[1].get("/api/keys?prefix=a").await.json();
    assert_eq!(listed["keys"][0]["lease"], id);

    let since = put(&cluster[0], "other", "2").await;
    let target = format!("/api/leases/{id}");
    let revoked = cluster[2].delete(&target).await.expect_status(200).json();
    for node in cluster.nodes() {
        let at = removal(node, since, "delete").await;
        assert_eq!(revoked, json!({"id": id, "revision": at, "count": 3}));
        assert_eq!(all_keys(node).await, ["other"]);
        assert_problem(&node.get(&target).await, 404, "lease_gone");
        assert_problem(&node.delete(&target).await, 404, "lease_gone");
        assert_problem(&renew(node, &id).await, 404, "lease_gone");
    }
    cluster.assert_converged().await;
}

#[tokio::test]
async fn a_lease_expires_one_ttl_after_its_renewal_with_all_keys_at_one_revision() {
    const TTL_MS: u64 = 2_000;
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    let clock = grant(node, HOUR_MS).await;
    let log_time = async || HOUR_MS - lease(node, &clock).await["ttl_ms"].as_u64().unwrap();
    let (id, since, sent) = wait_for("a renewal in time", RECOVERED_WITHIN, async || {
        let earliest_end = log_time().await + TTL_MS;
        let id = grant(node, TTL_MS).await;
        let attached = transact(node, ["c", "a", "b"].map(|key| put_op(key, &id)).into()).await;
        // Otherwise the first deadline would be too close to the second to tell them apart.
        let aged = log_time().await + 400;
        let since = wait_for("the lease has aged", SOON, async || {
            let since = put(node, "other", "1").await;
            let now = log_time().await;
            (now > aged).then_some(since).ok_or(now.to_string())
        })
        .await;
        let sent = Instant::now();
        let renewed = renew(node, &id).await;
        // On a stalled machine the lease rightly ends first. Only log time can excuse that.
        if renewed.status == 404 && log_time().await >= earliest_end {
            return Err(renewed.text());
        }
        attached.expect_status(200);
        renewed.expect_status(200);
        Ok((id, since, sent))
    })
    .await;
    removal(node, since, "expire").await;
    // Log time counts whole milliseconds.
    let lived = sent.elapsed();
    assert!(lived >= Duration::from_millis(TTL_MS - 1), "{lived:?}");
    assert_eq!(all_keys(node).await, ["other"]);
    assert_problem(&renew(node, &id).await, 404, "lease_gone");
}

#[tokio::test]
async fn a_chosen_id_has_64_bits_and_is_free_again_after_its_lease() {
    let cluster = Cluster::single().await;
    let (node, id) = (&cluster[0], u64::MAX.to_string());
    assert_eq!(
        grant_as(node, &id).await.expect_status(201).json()["id"],
        id
    );
    assert_problem(&grant_as(node, &id).await, 409, "lease_exists");
    attach(node, &id, &["a"]).await;
    let target = format!("/api/leases/{id}");
    node.delete(&target).await.expect_status(200);
    grant_as(node, &id).await.expect_status(201);
    assert_eq!(lease(node, &id).await["keys"], json!([]));
    let before = put(node, "other", "1").await;
    let revoked = node.delete(&target).await.expect_status(200).json();
    assert_eq!(revoked, json!({"id": id, "revision": before, "count": 0}));
}

#[tokio::test]
async fn each_put_decides_anew_whether_a_key_has_a_lease() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    let (first, second) = (grant(node, HOUR_MS).await, grant(node, HOUR_MS).await);
    node.put("/api/keys/had-ttl?ttl=1h", "v").await;
    let keys = ["again", "deleted", "had-ttl", "moved", "plain", "ttl"];
    let puts = keys.iter().map(|key| put_op(key, &first)).collect();
    transact(node, puts).await.expect_status(200);
    assert_eq!(lease(node, &first).await["keys"], json!(keys));
    let read = node.get("/api/keys/had-ttl").await;
    assert_eq!(read.header("conclave-ttl-ms"), None);

    attach(node, &first, &["again"]).await;
    attach(node, &second, &["moved"]).await;
    node.delete("/api/keys/deleted").await.expect_status(200);
    for key in ["deleted", "plain", "ttl?ttl=1h"] {
        put(node, key, "2").await;
    }
    let shown = lease(node, &first).await;
    assert_eq!(shown["keys"], json!(["again", "had-ttl"]));
    assert_eq!(shown["key_count"], 2);
    let revoked = node.delete(&format!("/api/leases/{first}")).await;
    assert_eq!(revoked.json()["count"], 2);
    assert_eq!(all_keys(node).await, ["deleted", "moved", "plain", "ttl"]);
    assert_eq!(lease(node, &second).await["keys"], json!(["moved"]));
}

#[tokio::test]
async fn an_unknown_lease_refuses_the_whole_command() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    grant_as(node, "1").await.expect_status(201);
    let before = put(node, "old", "1").await;
    let refused = node.put("/api/keys/old?lease=2", "2").await;
    assert_problem(&refused, 404, "lease_gone");
    let delete = json!({"op": "delete", "key": "old"});
    let operations = vec![delete, put_op("a", "1"), put_op("b", "2")];
    let refused = transact(node, operations).await;
    assert_problem(&refused, 404, "lease_gone");
    assert_eq!(refused.json()["applied"], "no");
    assert_eq!(all_keys(node).await, ["old"]);
    assert_eq!(node.status_number("revision").await, before);
    assert_eq!(lease(node, "1").await["key_count"], 0);

    let untaken = json!({"if": [], "then": [put_op("a", "1")], "else": [put_op("b", "2")]});
    let taken = node.post("/api/txn", &untaken.to_string()).await;
    assert!(revision(&taken.expect_status(200)) > before);
}

#[tokio::test]
async fn invalid_ttls_and_ids_are_refused() {
    const YEAR_MS: u64 = 365 * 24 * HOUR_MS;
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    for (ttl_ms, status) in [(499, 400), (500, 201), (YEAR_MS, 201), (YEAR_MS + 1, 400)] {
        let answer = node.send(&grant_request(ttl_ms)).await;
        answer.expect_status(status);
    }
    for id in ["0", "-1", "x", "18446744073709551616"] {
        grant_as(node, id).await.expect_status(400);
        renew(node, id).await.expect_status(400);
        let put = node.put(&format!("/api/keys/a?lease={id}"), "v").await;
        put.expect_status(400);
    }
    grant_as(node, "1").await.expect_status(201);
    let both = node.put("/api/keys/a?lease=1&ttl=1h", "v").await;
    both.expect_status(400);
    let mut both = put_op("a", "1");
    both["ttl_ms"] = HOUR_MS.into();
    transact(node, vec![both]).await.expect_status(400);
    assert!(all_keys(node).await.is_empty());
}

#[tokio::test]
async fn a_lease_has_at_most_10000_keys() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    let id = grant(node, HOUR_MS).await;
    let numbers: Vec<_> = (1..10_000).collect();
    for numbers in numbers.chunks(128) {
        let puts = numbers.iter().map(|n| put_op(&format!("k{n}"), &id));
        transact(node, puts.collect()).await.expect_status(200);
    }
    let two = vec![put_op("last", &id), put_op("more", &id)];
    assert_problem(&transact(node, two).await, 413, "too_large");
    attach(node, &id, &["last", "k1"]).await;
    let more = node.put(&format!("/api/keys/more?lease={id}"), "v").await;
    assert_problem(&more, 413, "too_large");
    let revoked = node.delete(&format!("/api/leases/{id}")).await;
    assert_eq!(revoked.json()["count"], 10_000);
    assert!(all_keys(node).await.is_empty());
}

#[tokio::test]
async fn a_repeated_grant_or_revocation_gets_its_first_outcome() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    let request = grant_request(HOUR_MS).header("Idempotency-Key", "grant");
    let first = node.send(&request).await.expect_status(201).json();
    let again = node.send(&request).await.expect_status(201);
    assert_eq!(again.expect_header("conclave-replayed"), "true");
    assert_eq!(again.json(), first);
    assert_eq!(node.status_number("leases").await, 1);
    assert_eq!(look_up(node, "grant").await["outcome"]["status"], 201);

    let id = first["id"].as_str().unwrap();
    attach(node, id, &["a"]).await;
    let request = Request::delete(&format!("/api/leases/{id}")).header("Idempotency-Key", "revoke");
    let first = node.send(&request).await.expect_status(200).json();
    grant_as(node, id).await.expect_status(201);
    assert_eq!(node.send(&request).await.expect_status(200).json(), first);
    assert_eq!(node.status_number("leases").await, 1, "the new lease stays");
}

#[tokio::test]
async fn leases_are_listed_in_pages_in_the_order_of_their_ids() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    for id in ["100", "9", "20", "3", "1000"] {
        grant_as(node, id).await.expect_status(201);
    }
    attach(node, "3", &["d", "c", "b", "a"]).await;
    for (query, ids, next) in [
        ("limit=2", json!(["3", "9"]), json!("20")),
        ("limit=2&start=20", json!(["20", "100"]), json!("1000")),
        ("limit=2&start=21", json!(["100", "1000"]), Value::Null),
        ("start=1001", json!([]), Value::Null),
    ] {
        let page = node.get(&format!("/api/leases?{query}")).await.json();
        let leases = page["leases"].as_array().unwrap().iter();
        let seen: Value = leases.map(|lease| lease["id"].clone()).collect();
        assert_eq!((seen, &page["next_start"]), (ids, &next), "{query}");
        assert_eq!(page["count"], 5);
    }
    let first = &node.get("/api/leases").await.json()["leases"][0];
    assert_eq!(first["keys"], json!(["a", "b", "c"]));
    assert_eq!(first["key_count"], 4);
}

#[tokio::test]
async fn only_the_owner_and_admin_renew_and_revoke_a_lease_and_see_its_keys() {
    let cluster = Cluster::builder().nodes(1).secured().start().await;
    let node = &cluster[0];
    let secret = secret_at(&node.http_address()).unwrap();
    let [owner, other, admin] = ["ann write:a/", "bob write:", "ops admin"]
        .map(|arguments| secret.token(&format!("create {arguments}")));
    let send = async |request: &Request, token| node.send(&request.clone().token(token)).await;
    let grant = Request::post("/api/leases", r#"{"ttl_ms": 3600000, "id": "7"}"#);
    let renew = Request::post("/api/leases/7/renew", "");
    let revoke = Request::delete("/api/leases/7");
    send(&grant, &owner).await.expect_status(201);
    // Attaching needs only the right to write the key.
    for (key, token, status) in [("a/1", &owner, 201), ("b", &owner, 403), ("b", &other, 201)] {
        let put = Request::put(&format!("/api/keys/{key}?lease=7"), "v");
        send(&put, token).await.expect_status(status);
    }
    let keys = json!(["a/1", "b"]);
    for (token, keys) in [(&owner, Some(&keys)), (&admin, Some(&keys)), (&other, None)] {
        let one = send(&Request::get("/api/leases/7"), token).await.json();
        let page = send(&Request::get("/api/leases"), token).await.json();
        for shown in [&one, &page["leases"][0]] {
            assert_eq!((&shown["owner"], shown.get("keys")), (&json!("ann"), keys));
        }
        let status = if keys.is_some() { 200 } else { 403 };
        send(&renew, token).await.expect_status(status);
    }
    assert_problem(&send(&revoke, &other).await, 403, "forbidden");
    assert_eq!(send(&revoke, &owner).await.json()["count"], 2);

    // The id passes to another owner.
    send(&grant, &other).await.expect_status(201);
    for request in [&renew, &revoke] {
        assert_problem(&send(request, &owner).await, 403, "forbidden");
    }
    send(&revoke, &admin).await.expect_status(200);
}
