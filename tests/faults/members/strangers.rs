//! A stranger that keeps calling is a problem in the status of every member, until its calls end.

use std::time::Duration;

use conclave_tests::api::metrics::scrape;
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::cluster::run::run_node;
use conclave_tests::secured::secret_at;
use conclave_tests::tools::{run, text};
use conclave_tests::wait::{observe_for, try_wait_for};
use conclave_tests::{Cluster, Ports, TestNode, wait_for};

use super::reset_nodes::reset_without_original;

/// Returns the output of `conclave status`.
async fn status_text(node: &TestNode) -> String {
    let address = node.http_address();
    let secret = secret_at(&address).map(|secret| text(&secret.file));
    let mut env = vec![("CONCLAVE_ADDR", address.as_str())];
    env.extend(secret.as_deref().map(|file| ("CONCLAVE_SECRET", file)));
    run_node(&["status"], &env, RECOVERED_WITHIN).await.stdout
}

/// Waits until the output of `conclave status` has all `parts`, and returns it.
async fn wait_status(node: &TestNode, parts: &[&str]) -> String {
    let what = format!("a status of {} with {parts:?}", node.name());
    let found = try_wait_for(&what, RECOVERED_WITHIN, async || {
        let output = status_text(node).await;
        if parts.iter().all(|part| output.contains(part)) {
            return Ok(output);
        }
        Err(output)
    });
    found.await.unwrap_or_else(|failure| panic!("{failure}"))
}

/// Starts an empty node that calls only `member`.
fn call_only(node: &mut TestNode, member: &TestNode) {
    let list = format!("{},{}", member.http_address(), node.http_address());
    node.add_args(["-cluster", &list]);
    node.spawn();
}

#[tokio::test]
async fn a_node_that_keeps_asking_for_a_running_members_name_is_reported_until_it_stops() {
    let mut cluster = Cluster::builder().secured().start().await;
    let followers = cluster.followers().await;
    let (called, holder) = (followers[0], followers[1]);
    cluster.start_read_replica(&[]).await;
    let folder = cluster.folder().join("without-secret");
    let mut without_secret = TestNode::new(cluster[holder].name(), &folder, Ports::reserve());
    call_only(&mut without_secret, &cluster[called]);
    let mut second = cluster.clone_of(holder).await;
    reset_without_original(&second).await;
    call_only(&mut second, &cluster[called]);

    let address = second.raft_address();
    for node in cluster.nodes() {
        let parts = ["A second node", &address, "can replace", "Stop and disable"];
        let output = wait_status(node, &parts).await;
        assert!(!output.starts_with("Healthy"), "{output}");
        assert!(!output.contains(&without_secret.raft_address()), "{output}");
        node.get("/readyz").await.expect_status(200);
    }

    // The report outlasts an election.
    let body = format!(r#"{{"to": "{}"}}"#, cluster[holder].name());
    let transfer = cluster[called].post("/api/cluster/transfer", &body).await;
    transfer.expect_status(200);
    observe_for(Duration::from_secs(1), async || {
        let count = scrape(&cluster[called]).await.value("conclave_strangers");
        assert!((count - 1.0).abs() < f64::EPSILON, "{count}");
    })
    .await;

    second.kill();
    for node in cluster.nodes() {
        wait_status(node, &["Healthy"]).await;
    }
}

#[tokio::test]
async fn a_replacement_that_waits_for_its_predecessors_silence_is_no_stranger() {
    let mut cluster = Cluster::start().await;
    let old = cluster.followers().await[0];
    let leader = cluster.leader().await;
    let old_id = cluster[old].status_number("id").await;
    let list = cluster.addresses_of(&[0, 1, 2]).join(",");
    cluster.wipe(old, &[]);
    cluster[old].add_args(["-cluster", &list]);
    cluster[old].spawn();

    wait_for("the replacement", 2 * RECOVERED_WITHIN, async || {
        for node in cluster.nodes() {
            if let Ok(status) = node.try_status().await {
                assert!(status["strangers"].is_null(), "{status}");
            }
        }
        let status = cluster[leader].try_status().await?;
        let mut members = status["members"].as_array().into_iter().flatten();
        let is_replaced = members.all(|member| member["id"] != old_id);
        is_replaced.then_some(()).ok_or(status.to_string())
    })
    .await;
}

#[tokio::test]
async fn the_old_majority_is_reported_after_a_recovery_until_it_stops() {
    let mut cluster = Cluster::start().await;
    cluster.assert_converged().await;
    cluster[0].stop().await;
    cluster[1].kill();
    cluster[2].kill();
    let old = cluster.folder().join("old");
    cluster[0].save_directory(&old).await;
    cluster.wipe(0, &[]);
    let (from, out) = (text(&old), text(&cluster[0].data_dir()));
    let args = ["recover", "--data-dir", &from, "--out", &out];
    run(cluster.folder(), &args, 0).await;
    cluster[0].start().await;
    let (added, first) = (cluster.add_node(), cluster[0].http_address());
    cluster[added].add_args(["-join", &first]);
    cluster[added].start().await;
    wait_status(&cluster[0], &["2 of 2 voters up"]).await;

    // One old node has no leader, and is reported all the same. Its advertised address leads
    // elsewhere, as a host name does that was given to a new machine.
    let (own, port) = (cluster[1].raft_address(), cluster[1].ports().raft);
    let (http, address) = (cluster[1].http_address(), format!("127.0.0.2:{port}"));
    cluster[1].set_args(["-id", "node1", "-haddr", &http]);
    cluster[1].add_args(["-raddr", &address, "-rlisten", &own]);
    cluster[1].spawn();
    for node in [0, added] {
        wait_status(&cluster[node], &["Another cluster", &address]).await;
        cluster[node].get("/readyz").await.expect_status(200);
    }
    cluster[2].spawn();
    wait_status(&cluster[1], &["node0 was recovered"]).await;

    cluster[1].kill();
    cluster[2].kill();
    wait_for("no stranger", RECOVERED_WITHIN, async || {
        let status = cluster[0].try_status().await?;
        let has_ended = status["strangers"].is_null();
        has_ended.then_some(()).ok_or(status.to_string())
    })
    .await;
    let output = status_text(&cluster[added]).await;
    assert!(output.starts_with("2 of 2"), "{output}");
    assert!(!output.contains("Another cluster"), "{output}");
}
