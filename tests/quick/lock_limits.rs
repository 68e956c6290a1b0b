//! Locks with several holders.

use conclave_tests::api::locks::{SOON, connect, connection, is_free, page, waiting};
use conclave_tests::http::assert_problem;
use conclave_tests::sse::{EventStream, Subscription};
use conclave_tests::{Cluster, Request, Response, TestNode};
use serde_json::{Value, json};

/// Takes the lock `l`, or stays in its queue.
async fn claim(node: &TestNode, owner: &str, limit: u64) -> Response {
    let body = json!({"owner": owner, "limit": limit, "ttl_ms": 60_000, "wait_ms": 1});
    node.post("/api/locks/l", &body.to_string()).await
}

async fn token(node: &TestNode, owner: &str, limit: u64) -> u64 {
    let grant = claim(node, owner, limit).await.expect_status(200).json();
    grant["token"].as_u64().expect("a token")
}

/// Returns one field of each holder.
async fn holders(node: &TestNode, field: &str) -> Vec<Value> {
    let lock = page(node, "l").await.json();
    let holders = lock["holders"].as_array().expect("holders");
    holders.iter().map(|it| it[field].clone()).collect()
}

async fn guarded_write(node: &TestNode, token: u64) -> u16 {
    let guard = format!("l;token={token}");
    let put = Request::put("/api/keys/k", "").header("Conclave-Lock", &guard);
    node.send(&put).await.status
}

#[tokio::test]
async fn each_holder_guards_with_its_own_token_until_it_is_broken() {
    let cluster = Cluster::start().await;
    let node = &cluster[0];
    let (first, second) = (token(node, "a", 2).await, token(&cluster[1], "b", 2).await);
    claim(&cluster[2], "c", 2).await.expect_status(423);
    assert_eq!(holders(node, "token").await, [first, second]);
    assert_eq!(holders(node, "limit").await, [2, 2]);
    let lock = page(node, "l").await.json();
    assert_eq!(
        (&lock["token"], &lock["next"][0]["limit"]),
        (&json!(first), &json!(2))
    );
    assert_eq!(guarded_write(node, second).await, 201);
    assert_eq!(guarded_write(node, first).await, 200);

    assert_problem(
        &node.delete("/api/locks/l?force=true").await,
        409,
        "several_holders",
    );
    let breaking = format!("/api/locks/l?force=true&token={second}");
    node.delete(&breaking).await.expect_status(200);
    assert_problem(&node.delete(&breaking).await, 409, "lock_lost");
    assert_eq!(holders(node, "owner").await, ["a", "c"]);
    assert_eq!(guarded_write(node, second).await, 412);
    assert_eq!(guarded_write(node, first).await, 200);
    cluster.assert_converged().await;
}

#[tokio::test]
async fn a_session_is_refused_another_limit_on_every_node() {
    let cluster = Cluster::start().await;
    let holder = claim(&cluster[0], "a", 2).await.expect_status(200).json();
    token(&cluster[0], "b", 2).await;
    let waiter = claim(&cluster[0], "c", 3).await.expect_status(423).json();
    let sessions = [
        (&holder["session"], 2, 200),
        (&waiter["lock"]["session"], 3, 423),
    ];
    for node in cluster.nodes() {
        for (session, own, status) in sessions {
            let ask = async |limit: Option<u64>, owner: Option<&str>| {
                let body = json!({"session": session, "limit": limit, "owner": owner, "ttl_ms": 60_000, "wait_ms": 1});
                node.post("/api/locks/l", &body.to_string()).await
            };
            for other in [1, 1_000] {
                assert_problem(&ask(Some(other), None).await, 400, "invalid_argument");
            }
            ask(Some(own), None).await.expect_status(status);
            ask(None, None).await.expect_status(status);
            assert_problem(&ask(Some(1), Some("other")).await, 409, "lock_lost");
        }
    }
    assert_eq!(holders(&cluster[0], "limit").await, [2, 2]);
}

#[tokio::test]
async fn a_reader_waits_behind_a_queued_writer() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    let reader = token(node, "reader", 1_000).await;
    claim(node, "writer", 1).await.expect_status(423);
    claim(node, "late", 1_000).await.expect_status(423);
    node.delete(&format!("/api/locks/l?token={reader}"))
        .await
        .expect_status(200);
    assert_eq!(holders(node, "owner").await, ["writer"]);
    assert_eq!(waiting(node, "l").await, ["late"]);
}

#[tokio::test]
async fn one_release_admits_connections_of_all_nodes_with_rising_tokens() {
    let cluster = Cluster::start().await;
    let mut last = token(&cluster[0], "writer", 1).await;
    let mut readers = Vec::new();
    for node in cluster.nodes() {
        let mut reader = connect(node, &connection("l?limit=3")).await;
        reader.expect("not_granted", SOON).await;
        readers.push(reader);
    }
    let release = format!("/api/locks/l?token={last}");
    cluster[0].delete(&release).await.expect_status(200);
    for reader in &mut readers {
        let token = reader.expect("granted", SOON).await.json()["token"].as_u64();
        assert!(token > Some(last), "{token:?} after {last}");
        last = token.expect("a token");
    }
}

#[tokio::test]
async fn a_reset_stream_has_each_holder_with_the_revision_of_its_grant() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    let mut grants = Vec::new();
    for owner in ["a", "b"] {
        let grant = claim(node, owner, 2).await.expect_status(200);
        let revision: u64 = grant.expect_header("conclave-revision").parse().unwrap();
        grants.push((grant.json()["token"].clone(), json!(revision)));
    }
    let ahead = Subscription::all().or_snapshot().since(1_000_000);
    let mut stream = EventStream::expect_open(&node.http_address(), &ahead).await;
    for grant in grants {
        let event = stream.expect("lock", SOON).await.json();
        assert_eq!((event["token"].clone(), event["revision"].clone()), grant);
    }
}

#[tokio::test]
async fn a_limit_is_1_to_1000() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    for limit in [0, 1_001, 65_537] {
        let by_connection = node.get(&format!("/api/locks/l?limit={limit}")).await;
        for answer in [claim(node, "a", limit).await, by_connection] {
            assert_problem(&answer, 400, "invalid_argument");
        }
    }
    assert!(is_free(node, "l").await);
}

#[tokio::test]
async fn a_cluster_that_has_lost_its_data_gives_no_token_again() {
    let mut cluster = Cluster::single().await;
    let old = token(&cluster[0], "a", 1).await;
    cluster.wipe(0, &[]);
    cluster[0].start().await;
    let new = token(&cluster[0], "b", 1).await;
    assert!(old < new && new < 1 << 53, "{old}, then {new}");
    assert_eq!(guarded_write(&cluster[0], old).await, 412);
}
