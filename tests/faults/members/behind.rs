//! Members that lag far behind the leader's log: a lagging learner is not promoted, and a lagging
//! voter does not count as healthy. To make a member lag, the tests give it a huge disk reserve, so
//! that it accepts only 2 MiB of log.

use std::time::Duration;

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::http::assert_problem;
use conclave_tests::{Cluster, TestNode, wait_for};
use serde_json::Value;

const TAKES_NO_ENTRIES: [&str; 2] = ["-disk-reserve-bytes", "18446744073709551615"];
/// Number of values written. Together they exceed the 2 MiB that a lagging member accepts.
const VALUES: usize = 60;
const VALUE_BYTES: usize = 100_000;
/// Timeout for the leader to report its followers' state.
const SHOWN_WITHIN: Duration = Duration::from_secs(20);

async fn write_much(node: &TestNode) {
    let value = "x".repeat(VALUE_BYTES);
    for key in 0..VALUES {
        let written = node.put(&format!("/api/keys/much-{key}"), &value).await;
        assert!(written.status < 300, "{written:?}");
    }
}

/// Waits until the leader reports a follower as reachable but lagging.
async fn wait_behind(leader: &TestNode, name: &str) {
    let what = format!("{name} answers, and is behind");
    wait_for(&what, SHOWN_WITHIN, async || {
        let status = leader.try_status().await?;
        let followers = status["followers"].as_array().cloned().unwrap_or_default();
        let is_meant = |it: &&Value| it["node"] == name && it["last_ack_ms"].as_u64() < Some(500);
        match followers.iter().find(is_meant) {
            Some(it) if it["behind"] == true && it["last_ack_ms"].is_u64() => Ok(()),
            _ => Err(status["followers"].to_string()),
        }
    })
    .await;
}

/// Returns the state of a member, as a node sees it.
async fn state(node: &TestNode, name: &str) -> Value {
    let cluster = node.get("/api/cluster").await.json();
    let members = cluster["members"].as_array().expect("a list of members");
    let member = members.iter().find(|member| member["node"] == name);
    member.expect("the node in the member list")["state"].clone()
}

/// Waits until a node reports these numbers of voters, healthy voters and tolerated failures.
async fn wait_quorum(node: &TestNode, wanted: [u64; 3]) {
    let what = format!("voters, healthy, can lose: {wanted:?} at {}", node.name());
    wait_for(&what, SHOWN_WITHIN, async || {
        let quorum = node.get("/api/cluster").await.json()["quorum"].clone();
        let seen = ["voters", "healthy", "can_lose"].map(|field| quorum[field].as_u64());
        match seen == wanted.map(Some) {
            true => Ok(()),
            false => Err(quorum.to_string()),
        }
    })
    .await;
}

#[tokio::test]
async fn new_nodes_without_the_data_do_not_vote_and_cost_nobody_the_quorum() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let lost = cluster.followers().await[0];
    write_much(&cluster[leader]).await;
    let through = cluster[leader].http_address();
    for _ in 0..2 {
        let added = cluster.add_node();
        cluster[added].add_args(["-join", &through]);
        cluster[added].add_args(TAKES_NO_ENTRIES);
        cluster[added].spawn();
        wait_behind(&cluster[leader], &format!("node{added}")).await;
        assert_eq!(
            state(&cluster[leader], &format!("node{added}")).await,
            "behind"
        );
        let promote = format!("/api/cluster/members/node{added}/promote");
        let refused = cluster[leader].post(&promote, "").await;
        assert_problem(&refused, 409, "membership_conflict");
    }
    wait_quorum(&cluster[leader], [3, 3, 1]).await;

    cluster[lost].kill();
    wait_for("writes go on", RECOVERED_WITHIN, async || {
        match cluster[leader].put("/api/keys/a", "1").await {
            written if written.status < 300 => Ok(()),
            refused => Err(format!("{refused:?}")),
        }
    })
    .await;
}

#[tokio::test]
async fn a_voter_that_is_behind_is_not_healthy_until_it_has_caught_up() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let [behind, other] = cluster.followers().await[..] else {
        panic!("two followers")
    };
    cluster[behind].stop().await;
    cluster[behind].add_args(TAKES_NO_ENTRIES);
    cluster[behind].start().await;
    write_much(&cluster[leader]).await;
    let name = cluster[behind].name().to_owned();
    wait_behind(&cluster[leader], &name).await;
    for node in [leader, other] {
        wait_quorum(&cluster[node], [3, 2, 0]).await;
    }
    let removal = format!("/api/cluster/members/{}", cluster[other].name());
    let refused = cluster[leader].delete(&removal).await;
    assert_problem(&refused, 409, "would_lose_quorum");

    cluster[behind].stop().await;
    let usual = cluster[behind].usual_args();
    cluster[behind].set_args(usual);
    cluster[behind].start().await;
    for node in [leader, other] {
        wait_quorum(&cluster[node], [3, 3, 1]).await;
    }
    cluster.assert_converged().await;
}

#[tokio::test]
async fn a_restarted_voter_is_ready_only_once_it_has_caught_up() {
    let mut cluster = Cluster::start().await;
    let (leader, late) = (cluster.leader().await, cluster.followers().await[0]);
    cluster[late].stop().await;
    write_much(&cluster[leader]).await;
    cluster[late].add_args(TAKES_NO_ENTRIES);
    cluster[late].spawn();
    wait_for("a leader at the late node", SHOWN_WITHIN, async || {
        let status = cluster[late].try_status().await?;
        status["leader"]
            .as_str()
            .map(drop)
            .ok_or_else(|| status.to_string())
    })
    .await;
    let answer = cluster[late].get("/readyz").await.expect_status(503);
    assert!(answer.text().contains("[-]caught-up"), "{answer:?}");
    cluster[late]
        .get("/readyz?level=stale")
        .await
        .expect_status(200);
    cluster[late].stop().await;
    let usual = cluster[late].usual_args();
    cluster[late].set_args(usual);
    cluster[late].start().await;
    let last = format!("/api/keys/much-{}?level=stale", VALUES - 1);
    cluster[late].get(&last).await.expect_status(200);
}
