//! Request ids. A retried write returns its original outcome. Settling an id resolves an unknown
//! outcome for good: it returns the write's result, or withdraws a write not yet applied.

use conclave_tests::api::requests::{assert_withdrawn, look_up, settle};
use conclave_tests::http::assert_problem;
use conclave_tests::load::repeats::{assert_repeated, send_every_kind, under};
use conclave_tests::secured::secret_at;
use conclave_tests::{Cluster, Request, TestNode};

#[tokio::test]
async fn a_repeated_write_of_any_kind_gets_its_first_outcome() {
    let mut cluster = Cluster::single().await;
    let sent = send_every_kind(&cluster[0], "first").await;
    assert_repeated(&cluster[0], &sent).await;
    let before = state_hash(&cluster[0]).await;

    // Request ids are recovered from the log.
    cluster.restart_all().await;
    assert_eq!(state_hash(&cluster[0]).await, before);
    assert_repeated(&cluster[0], &sent).await;

    // Request ids are also recovered from a snapshot plus the log after it.
    let snapshot = cluster[0].post("/api/cluster/snapshot", "").await;
    let index = snapshot.expect_status(200).json()["snapshot_index"].as_u64();
    let later = send_every_kind(&cluster[0], "later").await;
    cluster.restart_all().await;
    let status = cluster[0].status().await;
    assert_eq!(status["snapshot_index"].as_u64(), index, "{status}");
    assert_repeated(&cluster[0], &sent).await;
    assert_repeated(&cluster[0], &later).await;
    cluster.assert_converged().await;
}

#[tokio::test]
async fn an_id_stands_for_one_request_only() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    let write = |id: &str| under(id, Request::put("/api/keys/a", "1"));
    node.send(&write("once")).await.expect_status(201);
    let before = state_hash(node).await;
    for other in [
        Request::put("/api/keys/a", "2"),
        Request::put("/api/keys/b", "1"),
        Request::put("/api/keys/a?cas=0", "1"),
        Request::put("/api/keys/a?prev=true", "1"),
        Request::put("/api/keys/a", "1").header("Content-Type", "text/html"),
        Request::delete("/api/keys/a"),
        Request::delete("/api/keys/a?recursive=true"),
        Request::post("/key", r#"{"a": "1"}"#),
        Request::put("/a", "2"),
    ] {
        let answer = node.send(&under("once", other)).await;
        assert_problem(&answer, 422, "idempotency_key_reused");
        assert_eq!(answer.json()["applied"], "no", "{answer:?}");
    }
    assert_eq!(state_hash(node).await, before);
    // The header may be a quoted string; the quotes are not part of the id.
    let quoted = node.send(&write("\"once\"")).await.expect_status(201);
    assert_eq!(quoted.expect_header("conclave-replayed"), "true");
    let long = "i".repeat(64);
    node.send(&write(&long)).await.expect_status(200);
    for bad in ["", "two words", &format!("{long}i")] {
        let answer = node.send(&write(bad)).await;
        assert_problem(&answer, 400, "invalid_argument");
    }
}

#[tokio::test]
async fn a_withdrawn_id_is_refused_for_good() {
    let mut cluster = Cluster::single().await;
    let node = &cluster[0];
    assert_eq!(look_up(node, "never").await["status"], "unknown");
    let settled = settle(node, "never").await;
    assert_eq!(settled["status"], "not_applied", "{settled}");
    assert!(settled["outcome"].is_null(), "{settled}");
    let write = under("never", Request::put("/api/keys/a", "1"));
    let before = state_hash(node).await;
    for request in [
        write.clone(),
        under("never", Request::delete("/api/keys/a")),
    ] {
        assert_withdrawn(&node.send(&request).await, "never");
    }
    // Settling a completed write, applied or refused, returns its outcome and withdraws nothing.
    node.send(&under("done", Request::put("/api/keys/b", "1")))
        .await
        .expect_status(201);
    let absent = under("absent", Request::delete("/api/keys/none"));
    node.send(&absent).await.expect_status(404);
    for (id, status, outcome) in [("done", "applied", 201), ("absent", "not_applied", 404)] {
        let settled = settle(node, id).await;
        assert_eq!(settled["status"], status, "{settled}");
        assert_eq!(settled["outcome"]["status"], outcome, "{settled}");
        assert_eq!(look_up(node, id).await, settled);
    }
    assert_ne!(state_hash(node).await, before, "the writes changed nothing");

    cluster.restart_all().await;
    let node = &cluster[0];
    assert_withdrawn(&node.send(&write).await, "never");
    assert_eq!(settle(node, "never").await, settled);
    assert_eq!(node.get("/api/keys/a").await.status, 404);
    assert_problem(
        &node.get("/api/requests/two%20words").await,
        400,
        "invalid_argument",
    );
}

#[tokio::test]
async fn tokens_have_their_own_ids_and_admin_names_the_owner() {
    let cluster = Cluster::builder().nodes(2).secured().start().await;
    let node = &cluster[cluster.followers().await[0]];
    let secret = secret_at(&node.http_address()).expect("a secret");
    let [shop, billing, admin] = ["shop write:", "billing write:", "ops admin"]
        .map(|token| secret.token(&format!("create {token}")));
    let write = async |token: &str, id: &str, key: &str| {
        let put = Request::put(&format!("/api/keys/{key}"), "1").token(token);
        node.send(&under(id, put)).await
    };
    let status = async |token: &str, method: &str, target: &str| {
        let request = Request::new(method, &format!("/api/requests/{target}"));
        node.send(&request.token(token)).await.json()["status"].clone()
    };
    write(&shop, "order", "a").await.expect_status(201);
    assert_eq!(status(&shop, "GET", "order").await, "applied");
    assert_eq!(status(&billing, "GET", "order").await, "unknown");
    assert_eq!(status(&admin, "GET", "order?owner=shop").await, "applied");
    write(&billing, "order", "b").await.expect_status(201);

    assert_eq!(status(&billing, "DELETE", "next").await, "not_applied");
    write(&shop, "next", "c").await.expect_status(201);
    assert_eq!(
        status(&admin, "DELETE", "last?owner=shop").await,
        "not_applied"
    );
    assert_withdrawn(&write(&shop, "last", "d").await, "last");
    write(&billing, "last", "d").await.expect_status(201);
    cluster.assert_converged().await;
}

async fn state_hash(node: &TestNode) -> String {
    // After a restart, this read waits until the whole log is applied.
    node.get("/api/keys/none?level=consistent").await;
    let status = node.status().await;
    let hash = status["state_hash"]["hash"].as_str();
    hash.unwrap_or_else(|| panic!("no hash in {status}"))
        .to_owned()
}
