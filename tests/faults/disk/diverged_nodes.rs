//! A node whose data differs from the majority's serves none of it, and no other node stops.

use conclave_tests::api::locks::hold;
use conclave_tests::api::watch::{open, put};
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::etcd::ServedCluster;
use conclave_tests::etcd::json::encode;
use conclave_tests::http::assert_problem;
use conclave_tests::tools::{run, text};
use conclave_tests::{Client, Cluster, Request, TestNode, wait_for};
use serde_json::json;

use super::health_reports::{DAMAGED, WRITTEN, damage_log, replace_in_log, start_diverged};
use crate::guarantees::member_history::{trim, with_one_history};

async fn transfer(from: &TestNode, to: &TestNode, status: u16) {
    wait_for("an answer to the transfer", RECOVERED_WITHIN, async || {
        let target = json!({"to": to.name()}).to_string();
        let answer = from.post("/api/cluster/transfer", &target).await;
        (answer.status == status).then_some(()).ok_or(answer.text())
    })
    .await;
}

async fn wait_difference(node: &TestNode) {
    wait_for("a difference", RECOVERED_WITHIN, async || {
        let found = node.try_status().await?["state_comparisons"].to_string();
        found.contains("false").then_some(()).ok_or(found)
    })
    .await;
}

async fn assert_http_refuses(node: &TestNode) {
    let step = format!("conclave members remove {}", node.name());
    for request in [
        Request::get("/api/keys/a?level=stale"),
        Request::get("/api/keys/a?level=default"),
        Request::get("/api/keys/a?level=consistent"),
        Request::get("/api/keys/a?history=true"),
        Request::get("/api/keys?level=stale"),
        Request::get("/api/events"),
        Request::get("/api/locks"),
        Request::get("/api/leases"),
        Request::get("/api/requests/any"),
        Request::put("/api/keys/b", "1"),
        Request::post("/api/locks/job", "{}"),
    ] {
        let answer = node.send(&request).await;
        assert_problem(&answer, 503, "diverged");
        assert!(answer.text().contains(&step), "{answer:?}");
    }
    for path in ["/key/a", "/a", "/readyz", "/readyz?level=stale"] {
        node.get(path).await.expect_status(503);
    }
    let multi = "/api/multi/keys/m";
    node.put(multi, "1").await.expect_status(201);
    let backup = "/api/cluster/snapshot?level=stale";
    for path in ["/livez", "/api/status", multi, backup] {
        node.get(path).await.expect_status(200);
    }
}

async fn assert_etcd_refuses(served: &ServedCluster, node: usize) {
    let mut client = served.client(node);
    let read = json!({"key": encode(b"a"), "serializable": true});
    for (call, body) in [
        ("kv/range", &read),
        ("kv/put", &json!({"key": encode(b"b")})),
        ("lease/leases", &json!({})),
    ] {
        client.refused(call, body, (14, "members remove")).await;
    }
    for probe in ["/readyz", "/health", "/health?serializable=true"] {
        let mut client = Client::new(&served.addresses[node]);
        let answer = client.send(&Request::get(probe)).await.expect("an answer");
        assert!(answer.expect_status(503).text().contains("data differs"));
    }
}

#[tokio::test]
async fn a_leader_stops_serving_once_a_majority_disagrees_and_serves_again_when_repaired() {
    let mut served = ServedCluster::start(Cluster::builder()).await;
    let cluster = &mut served.cluster;
    let (healthy, followers) = (cluster.leader().await, cluster.followers().await);
    let (odd, late) = (followers[0], followers[1]);
    let written = cluster[healthy].put("/api/keys/a", WRITTEN).await;
    written.expect_status(201);
    cluster.assert_converged().await;
    // A node that kept running could remember that `late` has agreed with it, and so have a majority.
    cluster.nodes_mut().iter_mut().for_each(TestNode::kill);
    damage_log(&cluster[odd]);

    // Of two nodes that differ, either may be right.
    cluster[healthy].spawn();
    cluster[odd].start().await;
    cluster[healthy].wait_ready().await;
    for node in [healthy, odd] {
        wait_difference(&cluster[node]).await;
        let read = cluster[node].get("/api/keys/a?level=stale").await;
        read.expect_status(200);
    }
    transfer(&cluster[healthy], &cluster[odd], 200).await;
    let watch = open(&cluster[odd], &Request::get("/api/events")).await;
    let holder = hold(&cluster[odd], "job").await;
    let create = json!({"create_request": {"key": encode(b"a")}});
    let mut etcd_watch = served.client(odd).stream("watch", &[create]).await;
    assert_eq!(etcd_watch.next().await["created"], true);

    served.cluster[late].start().await;
    let cluster = &served.cluster;
    for mut stream in [watch, holder] {
        stream.ended_within(RECOVERED_WITHIN).await.expect("an end");
    }
    assert_eq!(etcd_watch.next().await["error"]["code"], 14);
    assert_http_refuses(&cluster[odd]).await;
    assert_etcd_refuses(&served, odd).await;
    for node in [healthy, late] {
        wait_for("the majority's value", RECOVERED_WITHIN, async || {
            let read = cluster[node].get("/api/keys/a?level=default").await.text();
            assert_ne!(read, DAMAGED);
            (read == WRITTEN).then_some(()).ok_or(read)
        })
        .await;
    }
    // Each node compares by itself, so the new leader can learn of the divergence after the diverged node.
    wait_for("the leader's verdict", RECOVERED_WITHIN, async || {
        let status = cluster[cluster.leader().await].try_status().await?;
        let is_known = status["node"] != cluster[odd].name() && status["diverged"][0].is_u64();
        is_known.then_some(()).ok_or(status.to_string())
    })
    .await;
    transfer(&cluster[healthy], &cluster[odd], 409).await;
    assert_ne!(cluster.leader().await, odd);

    let cluster = &mut served.cluster;
    cluster[odd].kill();
    start_diverged(&mut cluster[odd]).await;

    // The other nodes still report this node, and one of them can no longer correct that.
    cluster[odd].kill();
    cluster[late].kill();
    replace_in_log(&cluster[odd], DAMAGED, WRITTEN);
    cluster[odd].start().await;
    wait_for("an equal member", RECOVERED_WITHIN, async || {
        let found = cluster[odd].try_status().await?["state_comparisons"].to_string();
        found.contains("true").then_some(()).ok_or(found)
    })
    .await;
    let read = cluster[odd].get("/api/keys/a?level=stale").await;
    assert_eq!(read.text(), WRITTEN);
}

#[tokio::test]
async fn the_verdict_outlasts_a_restart_until_a_majority_agrees() {
    let mut cluster = Cluster::start().await;
    let (healthy, odd) = (cluster.leader().await, cluster.followers().await[0]);
    let written = cluster[healthy].put("/api/keys/a", WRITTEN).await;
    written.expect_status(201);
    cluster.assert_converged().await;
    cluster[odd].kill();
    damage_log(&cluster[odd]);
    start_diverged(&mut cluster[odd]).await;
    let bound = cluster[odd].data_dir().join("lower-bound");
    wait_for("the mark", RECOVERED_WITHIN, async || {
        let found = std::fs::read_to_string(&bound).expect("a bound");
        found.contains("diverged_at").then_some(()).ok_or(found)
    })
    .await;
    for node in 0..3 {
        cluster[node].kill();
    }

    let (folder, data) = (cluster.folder().to_owned(), text(&cluster[odd].data_dir()));
    for (command, out) in [("backup", "--out=saved"), ("recover", "--out=new")] {
        let line = [command, "--data-dir", &data, out, "--accept-damage"];
        let refused = run(&folder, &line[..4], 65).await;
        refused.assert_refused(&["diverged", "--accept-damage"]);
        run(&folder, &line, 0).await;
    }

    start_diverged(&mut cluster[odd]).await;
    let read = cluster[odd].get("/api/keys/a?level=stale").await;
    assert_problem(&read, 503, "diverged");

    cluster[odd].kill();
    replace_in_log(&cluster[odd], DAMAGED, WRITTEN);
    start_diverged(&mut cluster[odd]).await;
    cluster[healthy].start().await;
    wait_for("the right value", RECOVERED_WITHIN, async || {
        let read = cluster[odd].get("/api/keys/a?level=stale").await.text();
        (read == WRITTEN).then_some(()).ok_or(read)
    })
    .await;
    cluster[odd].stop().await;
    run(&folder, &["recover", "--data-dir", &data, "--dry-run"], 0).await;
}

async fn assert_gone(node: &TestNode, target: &str) {
    // This gets a new status of each member, so that none counts as unreachable.
    node.get("/api/cluster").await.expect_status(200);
    assert_problem(&node.get(target).await, 410, "revision_gone");
}

#[tokio::test]
async fn no_history_is_taken_from_a_diverged_member() {
    let mut cluster = with_one_history(Cluster::builder()).await;
    let write = Request::put("/api/keys/a", "first").header("Conclave-Client", WRITTEN);
    let written = cluster[0].send(&write).await;
    let written = written.expect_number("conclave-revision");
    trim(&cluster[0], written).await;
    trim(&cluster[1], written).await;
    let earlier = format!("/api/keys/a?revision={written}");
    assert_eq!(cluster[0].get(&earlier).await.text(), "first");

    // This damages the author. A damaged value would also stay in its request's fingerprint.
    cluster[2].kill();
    damage_log(&cluster[2]);
    start_diverged(&mut cluster[2]).await;
    assert_eq!(cluster[2].status_number("oldest_revision").await, 1);
    assert_gone(&cluster[0], &earlier).await;

    // A write repairs the state, and moves the wrong record into the history.
    let repaired = put(&cluster[0], "a", "repaired").await;
    wait_for("a history that starts over", RECOVERED_WITHIN, async || {
        put(&cluster[0], "filler", "1").await;
        let oldest = cluster[2].status_number("oldest_revision").await;
        (oldest > repaired).then_some(()).ok_or(oldest.to_string())
    })
    .await;
    let later = put(&cluster[0], "a", "later").await;
    // Every node keeps a key's last change, and the value that it has replaced.
    put(&cluster[0], "a", "replaced").await;
    let last = put(&cluster[0], "a", "last").await;
    trim(&cluster[0], last).await;
    trim(&cluster[1], last).await;
    let later = format!("/api/keys/a?revision={later}");
    assert_eq!(cluster[2].get(&later).await.text(), "later");
    assert_gone(&cluster[0], &earlier).await;
    assert_gone(&cluster[0], &later).await;

    cluster[2].stop().await;
    cluster[2].start().await;
    wait_for("the member's history", RECOVERED_WITHIN, async || {
        let read = cluster[0].get(&later).await.text();
        (read == "later").then_some(()).ok_or(read)
    })
    .await;
    assert_gone(&cluster[0], &earlier).await;
}
