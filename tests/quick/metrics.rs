//! `/metrics` for Prometheus, and the recent time series behind the dashboard's charts.

use std::collections::BTreeMap;

use conclave_tests::api::metrics::{SOON, assert_shape, request, requests, scrape, series};
use conclave_tests::http::assert_problem;
use conclave_tests::http::openmetrics::MetricsPage;
use conclave_tests::{Cluster, wait_for};

#[tokio::test]
async fn counters_say_exactly_what_was_done() {
    let cluster = Cluster::start().await;
    let (leader, follower) = (cluster.leader().await, cluster.followers().await[0]);
    let (leader, follower) = (&cluster[leader], &cluster[follower]);
    let before = (scrape(leader).await, scrape(follower).await);

    for number in 0..7 {
        let target = format!("/api/keys/l{number}");
        leader.put(&target, "value").await.expect_status(201);
    }
    for number in 0..5 {
        let target = format!("/api/keys/f{number}");
        follower.put(&target, "value").await.expect_status(201);
    }
    for (level, count) in [("stale", 4), ("default", 3), ("consistent", 2)] {
        for _ in 0..count {
            let read = follower.get(&format!("/api/keys?level={level}")).await;
            read.expect_status(200);
        }
    }
    for _ in 0..6 {
        leader.get("/api/keys/l0").await.expect_status(200);
    }
    leader.get("/api/keys/absent").await.expect_status(404);
    leader.get("/api/keys/l0?level=x").await.expect_status(400);
    let last = leader.status_number("applied_index").await;
    cluster.wait_applied(last).await;

    let after = (scrape(leader).await, scrape(follower).await);
    let wanted = [
        (request("write", "consistent", "2xx"), 7.0),
        (request("read", "consistent", "2xx"), 6.0),
        (request("read", "consistent", "4xx"), 1.0),
        (request("read", "none", "4xx"), 1.0),
    ];
    assert_eq!(requests(&after.0, &before.0), BTreeMap::from(wanted));
    let wanted = [
        (request("write", "consistent", "2xx"), 5.0),
        (request("read", "stale", "2xx"), 4.0),
        (request("read", "default", "2xx"), 3.0),
        (request("read", "consistent", "2xx"), 2.0),
    ];
    assert_eq!(requests(&after.1, &before.1), BTreeMap::from(wanted));

    // The leader proposed all twelve writes, and both nodes applied them.
    let proposed =
        |after: &MetricsPage, before: &MetricsPage| after.grown(before, "conclave_proposals_total");
    let committed = "conclave_proposals_total{outcome=\"committed\"}".to_owned();
    let twelve = BTreeMap::from([(committed, 12.0)]);
    assert_eq!(proposed(&after.0, &before.0), twelve);
    assert_eq!(proposed(&after.1, &before.1), BTreeMap::new());
    let grown = |sample: &str| after.0.value(sample) - before.0.value(sample);
    assert_eq!(grown("conclave_commit_duration_seconds_count"), 12.0);
    assert_eq!(grown("conclave_proposal_batch_proposals_sum"), 12.0);
    assert_eq!(grown("conclave_state_keys"), 12.0);
    // The followers may form a majority before the leader syncs. That sync then covers the next
    // write too.
    let syncs = grown("conclave_log_sync_duration_seconds_count");
    assert!((6.0..=40.0).contains(&syncs), "{syncs} syncs of 12 writes");
    for (after, before) in [(&after.0, &before.0), (&after.1, &before.1)] {
        let grown = |sample: &str| after.value(sample) - before.value(sample);
        let applied = grown("conclave_applied_entries_total");
        assert_eq!(applied, grown("conclave_raft_applied_index"));
        assert!(applied >= 12.0, "{applied}");
    }
    cluster.assert_converged().await;
}

#[tokio::test]
async fn every_node_says_its_part_and_how_far_the_others_are() {
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    for (index, node) in cluster.nodes().iter().enumerate() {
        let page = scrape(node).await;
        for family in page.families() {
            let known = ["conclave_", "process_", "etcd_server_has_leader"];
            assert!(known.iter().any(|k| family.starts_with(k)), "{family}");
        }
        let leads = f64::from(u8::from(index == leader));
        let role = |role: &str| page.value(&format!("conclave_raft_role{{role=\"{role}\"}}"));
        assert_eq!((role("leader"), role("follower")), (leads, 1.0 - leads));
        let members = "conclave_raft_members{kind=\"voter\"}";
        assert_eq!(
            (page.value(members), page.value("conclave_raft_has_leader")),
            (3.0, 1.0)
        );
        assert!(page.value("process_resident_memory_bytes") > 1e6);
        assert!(page.value("process_open_fds") > 3.0);
        assert!(page.value("process_start_time_seconds") > 1.7e9);
        let lags = page
            .samples()
            .filter(|name| name.starts_with("conclave_raft_replication_lag_entries"));
        assert_eq!(lags.count(), if index == leader { 2 } else { 0 });
    }
    let followers = cluster.followers().await;
    let names: Vec<_> = followers
        .iter()
        .map(|index| cluster[*index].name())
        .collect();
    wait_for("lags in the leader's series", SOON, async || {
        let series = series(&cluster[leader], "range=5s").await;
        let lags = series["follower_lag"].as_object().expect("an object");
        let said: Vec<_> = lags.keys().map(String::as_str).collect();
        if said == names {
            Ok(())
        } else {
            Err(format!("{said:?}"))
        }
    })
    .await;
    let series = series(&cluster[followers[0]], "range=5s").await;
    assert_eq!(series["follower_lag"], serde_json::json!({}));
}

#[tokio::test]
async fn range_and_step_are_what_was_asked_for_or_refused() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    for (query, length, step_ms) in [
        ("", 900, 1_000),
        ("range=15m&step=1s", 900, 1_000),
        ("range=1s", 1, 1_000),
        ("range=90s&step=60s", 2, 60_000),
        ("range=15m&step=1m", 15, 60_000),
    ] {
        assert_shape(&series(node, query).await, length, step_ms);
    }
    for query in [
        "range=0s",
        "range=901s",
        "range=1500ms",
        "range=15",
        "range=",
        "range=1h",
        "range=2s&step=3s",
        "step=0s",
        "step=61s",
        "step=200ms",
        "step=-1s",
        "step=1s&step=1s",
    ] {
        let refused = node.get(&format!("/api/metrics/series?{query}")).await;
        assert_problem(&refused, 400, "invalid_argument");
    }
}
