//! `GET /api/cluster/changes`: what each node remembers of an outage.

use std::time::Duration;

use conclave_tests::{Cluster, TestNode, wait_for};
use serde_json::Value;

const NOTICED_WITHIN: Duration = Duration::from_secs(15);

/// Waits until the node's newest change of a kind meets a condition, and returns that change.
async fn wait_newest(node: &TestNode, kind: &str, condition: impl Fn(&Value) -> bool) -> Value {
    wait_for(kind, NOTICED_WITHIN, async || {
        let timeline = node.get("/api/cluster/changes").await.json();
        let changes = timeline["changes"].as_array().expect("a list");
        let newest = changes.iter().rfind(|it| it["kind"] == kind);
        let found = newest.filter(|it| condition(it)).cloned();
        found.ok_or(timeline.to_string())
    })
    .await
}

#[tokio::test]
async fn every_node_remembers_a_failover_and_how_long_the_old_leader_was_away() {
    let mut cluster = Cluster::start().await;
    let (old, others) = (cluster.leader().await, cluster.followers().await);
    let name = cluster[old].name().to_owned();
    for other in &others {
        wait_newest(&cluster[*other], "leader", |it| it["node"] == name).await;
    }
    cluster[old].kill();
    for other in &others {
        let node = &cluster[*other];
        let elected = wait_newest(node, "leader", |it| it["node"] != name).await;
        assert_eq!(elected["found_at_start"], false, "{elected}");
        let is_away = |it: &Value| it["node"] == name && it["ongoing"] == true;
        wait_newest(node, "unreachable", is_away).await;
    }
    cluster[old].start().await;
    for other in &others {
        let is_back = |it: &Value| it["node"] == name && it["ongoing"] == false;
        let outage = wait_newest(&cluster[*other], "unreachable", is_back).await;
        assert!(outage["duration_ms"].as_u64() >= Some(1_000), "{outage}");
    }
    let found = wait_newest(&cluster[old], "leader", |_| true).await;
    assert_eq!(found["found_at_start"], true, "{found}");

    cluster[old].kill();
    cluster[others[0]].kill();
    wait_newest(&cluster[others[1]], "no_quorum", |it| it["ongoing"] == true).await;
}

/// Returns the texts of the node's changes of one kind.
async fn texts(node: &TestNode, kind: &str) -> Vec<String> {
    let timeline = node.get("/api/cluster/changes").await.json();
    let changes = timeline["changes"].as_array().expect("a list").iter();
    let texts = changes
        .filter(|it| it["kind"] == kind)
        .map(|it| &it["text"]);
    texts
        .map(|it| it.as_str().expect("a text").to_owned())
        .collect()
}

#[tokio::test]
async fn quick_restarts_are_listed_and_a_start_invents_no_change() {
    let mut cluster = Cluster::start().await;
    let (leader, follower) = (cluster.leader().await, cluster.followers().await[0]);
    let restarted = format!("{} restarted", cluster[follower].name());
    assert_eq!(texts(&cluster[follower], "restart").await, [""; 0]);
    for count in 1..=2 {
        cluster[follower].kill();
        cluster[follower].start().await;
        wait_for("the restart", NOTICED_WITHIN, async || {
            let listed = texts(&cluster[leader], "restart").await;
            let is_complete = listed == vec![restarted.clone(); count];
            is_complete.then_some(()).ok_or(format!("{listed:?}"))
        })
        .await;
    }
    let node = &cluster[follower];
    wait_newest(node, "leader", |_| true).await;
    assert_eq!(texts(node, "restart").await, [restarted]);
    assert_eq!(texts(node, "member").await, [""; 0]);
    let series = node.get("/api/metrics/series").await.json();
    let marks = series["marks"].as_array().expect("marks");
    assert!(marks.iter().all(|it| it["kind"] != "member"), "{marks:?}");
}
