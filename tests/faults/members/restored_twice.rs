//! A restored or recovered node does not serve beside another cluster that its flags name.

use std::time::Duration;

use conclave_tests::api::locks::{connect, connection};
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::http::{ClientSocket, assert_problem};
use conclave_tests::tools::{run, text};
use conclave_tests::wait::observe_for;
use conclave_tests::{Cluster, Request, TestNode, wait_for};

/// Longer than the checks that would end a suspension.
const OBSERVED: Duration = Duration::from_secs(4);

async fn back_up(cluster: &Cluster, node: usize) {
    let from = cluster[node].http_address();
    let out = format!("backup{node}");
    run(
        cluster.folder(),
        &["backup", "--from", &from, "--out", &out],
        0,
    )
    .await;
}

/// Replaces a node's directory by the backup of the first node.
async fn restore(cluster: &mut Cluster, node: usize, flag: &str, list: &str) {
    cluster.wipe(node, &[]);
    let (out, name) = (text(&cluster[node].data_dir()), cluster[node].name());
    let args = ["restore", "--in=backup0", "--out", &out, "--id", name];
    run(cluster.folder(), &args, 0).await;
    cluster[node].add_args([flag, list]);
}

async fn wait_suspended(node: &TestNode) {
    wait_for("a suspended node", RECOVERED_WITHIN, async || {
        let ready = node
            .try_get("/readyz")
            .await
            .map_err(|it| format!("{it:?}"))?;
        let is_suspended = ready.status == 503 && ready.text().contains("one node only");
        is_suspended.then_some(()).ok_or(ready.text())
    })
    .await;
}

pub(super) async fn assert_serves_nothing(node: &TestNode) {
    for answer in [
        node.put("/api/keys/a", "2").await,
        node.get("/api/keys/a?level=stale").await,
        node.put("/api/multi/keys/a", "2").await,
        node.get("/api/multi/keys/a").await,
    ] {
        assert_problem(&answer, 503, "starting");
    }
    node.get("/readyz?level=stale").await.expect_status(503);
    node.get("/livez").await.expect_status(200);
}

#[tokio::test]
async fn nodes_that_were_all_restored_serve_nothing_until_one_is_joined() {
    let mut cluster = Cluster::builder().prepare().await;
    cluster[0].start().await;
    cluster[0].put("/api/keys/a", "1").await.expect_status(201);
    back_up(&cluster, 0).await;
    let list = cluster.addresses_of(&[0, 1, 2]).join(",");
    for node in 0..3 {
        restore(&mut cluster, node, "-cluster", &list).await;
    }
    cluster[0].start().await;
    let mut stream = ClientSocket::open(&cluster[0].http_address())
        .await
        .unwrap();
    stream
        .send_raw(b"GET /api/events HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
        .await
        .unwrap();
    assert_eq!(stream.read_head().await.unwrap().status, 200);

    let claim = r#"{"ttl_ms": 60000, "wait_ms": 15000}"#;
    let held = cluster[0].post("/api/locks/job", claim).await;
    assert!(held.status < 300, "{held:?}");
    let mut client = cluster[0].client().with_timeout(2 * RECOVERED_WITHIN);
    let waiter =
        tokio::spawn(async move { client.send(&Request::post("/api/locks/job", claim)).await });

    let mut holder = connect(&cluster[0], &connection("held")).await;
    holder.expect("granted", RECOVERED_WITHIN).await;

    cluster[1].spawn();
    cluster[2].spawn();
    for node in cluster.nodes() {
        wait_suspended(node).await;
    }
    stream.closed_within(RECOVERED_WITHIN).await.unwrap();
    holder.expect("lost", RECOVERED_WITHIN).await;
    observe_for(OBSERVED, async || {
        for node in cluster.nodes() {
            assert_serves_nothing(node).await;
        }
    })
    .await;
    assert_problem(&waiter.await.unwrap().unwrap(), 503, "starting");
    let status = run(
        cluster.folder(),
        &["status", "--addr", &cluster[1].http_address()],
        1,
    )
    .await;
    assert!(
        format!("{status:?}").contains("serves no keys or locks"),
        "{status:?}"
    );
    back_up(&cluster, 1).await;

    cluster.wipe(1, &cluster.addresses_of(&[0]));
    cluster[1].start().await;
    cluster[0].wait_ready().await;
    assert_eq!(cluster[0].get("/api/keys/a").await.text(), "1");
    assert_serves_nothing(&cluster[2]).await;
}

#[tokio::test]
async fn a_suspension_begins_only_with_a_leader_and_outlasts_it() {
    let mut cluster = Cluster::start().await;
    // Without keys, a node that was not restored would exit, and advise a reset.
    back_up(&cluster, 0).await;
    let raft_port = cluster[1].raft_address();
    restore(&mut cluster, 0, "-join", &raft_port).await;
    cluster[0].spawn();
    wait_suspended(&cluster[0]).await;

    cluster[2].kill();
    observe_for(2 * OBSERVED, async || {
        assert_serves_nothing(&cluster[0]).await
    })
    .await;
    // The first check after a restart gets no answer.
    cluster[0].kill();
    cluster[1].pause();
    cluster[0].spawn();
    wait_for("a restart", RECOVERED_WITHIN, async || {
        cluster[0].try_status().await
    })
    .await;
    observe_for(OBSERVED / 2, async || {
        assert_serves_nothing(&cluster[0]).await
    })
    .await;
    cluster[1].resume();
    wait_suspended(&cluster[0]).await;

    cluster[1].kill();
    cluster[0].wait_ready().await;
    cluster[1].spawn();
    observe_for(OBSERVED, async || {
        cluster[0].get("/readyz").await.expect_status(200);
    })
    .await;
    let log = cluster[0].stderr();
    assert!(!log.contains("has no keys"), "{log}");
}
