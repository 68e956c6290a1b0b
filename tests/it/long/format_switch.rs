//! The switch to data format 4 during an upgrade from 0.2.0, and to format 5 from 0.3.0.
//! `cargo xtask rolling COMMIT` provides the earlier server.

use std::path::Path;

use conclave_tests::api::leases::{HOUR_MS, assert_format, grant_request, stored_format};
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::cluster::node::READY_WITHIN;
use conclave_tests::http::assert_problem;
use conclave_tests::report::{left_out, measured};
use conclave_tests::tools::contents;
use conclave_tests::{Cluster, TestNode, Writers, settings, wait_for};

use crate::process::format_switch::{assert_nothing_lost, in_format_3, switch_and_kill_the_leader};
use crate::process::rolling::{CLIENTS, restart, settle, stop, transfer};

/// Asserts that both upgraded nodes refuse a lease, and name the member `old`.
async fn assert_leases_refused(cluster: &Cluster, old: usize) {
    let reason = format!("`{}` runs version", cluster[old].name());
    for new in (0..3).filter(|node| *node != old) {
        // A member that has just restarted may still be named as unreachable.
        wait_for("a refusal with the version", RECOVERED_WITHIN, async || {
            let refused = cluster[new].send(&grant_request(HOUR_MS)).await;
            assert_eq!(refused.status, 503, "{refused:?}");
            if !refused.text().contains(&reason) {
                return Err(refused.text());
            }
            assert_problem(&refused, 503, "members_too_old");
            Ok(())
        })
        .await;
        assert_format(&cluster[new], 3).await;
    }
}

/// The earlier version must name the reason, and leave the directory as it is.
async fn assert_no_way_back(node: &mut TestNode, earlier: &Path) {
    stop(node).await;
    let files = |node: &TestNode| {
        let mut files = contents(&node.data_dir());
        files.remove(&node.data_dir().join("LOCK"));
        files
    };
    let before = files(node);
    node.set_binary(Some(earlier));
    node.spawn();
    let status = node.wait_exit(READY_WITHIN).await;
    let tail = node.log_tail();
    assert!(status.code().is_some_and(|code| code != 0), "{tail}");
    let reason = format!("another version: it has format {}", stored_format(node));
    assert!(tail.contains(&reason), "{tail}");
    assert!(files(node) == before, "the directory was changed");
    node.set_binary(None);
    node.start().await;
}

async fn assert_cannot_join(cluster: &mut Cluster, earlier: &Path) {
    let (old, address) = (cluster.add_node(), cluster[0].http_address());
    cluster[old].set_binary(Some(earlier));
    cluster[old].add_args(["-join", &address]);
    cluster[old].spawn();
    let advice = format!("upgrade `{}`", cluster[old].name());
    wait_for("the refusal of the join", READY_WITHIN, async || {
        let log = cluster[old].stderr();
        log.contains(&advice).then_some(()).ok_or(log)
    })
    .await;
    let members = cluster[0].status().await["members"].clone();
    assert_eq!(members.as_array().map(Vec::len), Some(3), "{members}");
    cluster[old].kill();
    cluster[old].set_binary(None);
    cluster[old].start().await;
    cluster.wait_voters(4).await;
    assert_format(&cluster[old], stored_format(&cluster[0])).await;
}

async fn upgrade_and_switch(mut cluster: Cluster, earlier: &Path) {
    let writers = Writers::start(&cluster.addresses(), CLIENTS);
    for node in [0, 1] {
        restart(&mut cluster, node, None).await;
        settle(&cluster, &writers).await;
    }
    for leader in [2, 0] {
        transfer(&cluster, leader).await;
        assert_leases_refused(&cluster, 2).await;
    }
    // All members have run this version, and one goes back with a snapshot that this version wrote.
    restart(&mut cluster, 2, None).await;
    settle(&cluster, &writers).await;
    let snapshot = cluster[1].post("/api/cluster/snapshot", "").await;
    snapshot.expect_status(200);
    restart(&mut cluster, 1, Some(earlier)).await;
    settle(&cluster, &writers).await;
    assert_leases_refused(&cluster, 1).await;
    restart(&mut cluster, 1, None).await;
    settle(&cluster, &writers).await;

    switch_and_kill_the_leader(&mut cluster, &writers).await;
    assert_no_way_back(&mut cluster[1], earlier).await;
    settle(&cluster, &writers).await;
    assert_cannot_join(&mut cluster, earlier).await;
    let acknowledged = assert_nothing_lost(&cluster, writers).await;
    measured(&format!(
        "switch to format 4 after an upgrade, with a leader kill: 0 of {acknowledged} acknowledged \
         writes lost; the earlier server can go back before it, and neither go back nor join after it"
    ));
}

/// Continues with a cluster of format 4 in which only node 2 runs the earlier version.
async fn switch_to_format_5(cluster: &mut Cluster, writers: &Writers, earlier: &Path) {
    let switch = async |node: &TestNode| node.post("/api/cluster/format", r#"{"format":5}"#).await;
    for leader in [2, 0] {
        transfer(cluster, leader).await;
        assert_problem(&switch(&cluster[1]).await, 503, "members_too_old");
        cluster[1]
            .get("/api/keys?key_base64=/w==")
            .await
            .expect_status(404);
    }
    cluster[1]
        .post("/api/cluster/snapshot", "")
        .await
        .expect_status(200);
    for (node, binary) in [(2, None), (1, Some(earlier)), (1, None)] {
        restart(cluster, node, binary).await;
        settle(cluster, writers).await;
        assert_format(&cluster[node], 4).await;
    }
    let follower = &cluster[cluster.followers().await[0]];
    wait_for("all members are reachable", RECOVERED_WITHIN, async || {
        let switched = switch(follower).await;
        (switched.status == 200)
            .then_some(())
            .ok_or(switched.text())
    })
    .await;
    for node in cluster.nodes() {
        assert_format(node, 5).await;
    }
    assert_no_way_back(&mut cluster[1], earlier).await;
    settle(cluster, writers).await;
    assert_cannot_join(cluster, earlier).await;
    measured(
        "switch to format 5: the earlier server can go back before it, and neither go back nor join after it",
    );
}

/// CI has no earlier server. There, `tests/simulation/old_members.rs` tests the wait for an upgrade.
#[tokio::test]
async fn the_switch_during_an_upgrade_loses_nothing() {
    let Some(earlier) = settings::earlier_binary() else {
        return left_out("cargo xtask rolling");
    };
    let mut cluster = in_format_3(Some(&earlier)).await;
    cluster.form().await;
    // Only a server from before format 4 reports no format.
    if cluster[0].status().await["highest_format"].is_null() {
        return upgrade_and_switch(cluster, &earlier).await;
    }
    let writers = Writers::start(&cluster.addresses(), CLIENTS);
    for node in [0, 1] {
        restart(&mut cluster, node, None).await;
        settle(&cluster, &writers).await;
    }
    assert_format(&cluster[0], 3).await;
    switch_and_kill_the_leader(&mut cluster, &writers).await;
    if cluster[2].status_number("highest_format").await == 4 {
        switch_to_format_5(&mut cluster, &writers, &earlier).await;
    }
    assert_nothing_lost(&cluster, writers).await;
}
