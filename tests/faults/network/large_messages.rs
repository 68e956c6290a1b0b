//! Links that drop large messages, like a tunnel with too small an MTU. Heartbeats still pass, so a
//! leader could stay elected while unable to commit.

use std::time::Duration;

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::{Cluster, wait_for};

/// Largest chunk that the link delivers, in bytes.
const LARGEST: usize = 1_400;
const LARGE_VALUE: usize = 100_000;
/// Timeout for a leader to report that it cannot commit.
const SAID_WITHIN: Duration = Duration::from_secs(15);

/// Drops large messages between a node and all its peers.
fn lose_large(cluster: &Cluster, node: usize) {
    let links = cluster.links();
    for other in (0..cluster.nodes().len()).filter(|other| *other != node) {
        links.largest(node, other, Some(LARGEST));
        links.largest(other, node, Some(LARGEST));
    }
}

/// Writes a large value through a node. The outcome is unknown.
async fn write_large(cluster: &Cluster, node: usize) {
    let value = "x".repeat(LARGE_VALUE);
    let written = cluster[node].put("/api/keys/large", &value).await;
    assert!(matches!(written.status, 503 | 504), "{written:?}");
}

#[tokio::test]
async fn a_leader_whose_large_messages_are_lost_lets_another_voter_take_over() {
    for nodes in [3, 5] {
        let cluster = Cluster::builder().nodes(nodes).links().start().await;
        let (leader, others) = (cluster.leader().await, cluster.followers().await);
        lose_large(&cluster, leader);
        write_large(&cluster, leader).await;
        wait_for(
            "small writes go on",
            RECOVERED_WITHIN,
            async || match cluster[others[0]].put("/api/keys/small", "1").await {
                written if written.status < 300 => Ok(()),
                refused => Err(format!("{refused:?}")),
            },
        )
        .await;
        let log = cluster[leader].stderr();
        for said in ["nothing was committed for", "pausing heartbeats"] {
            assert!(log.contains(said), "`{said}` in {log}");
        }
        cluster.links().heal();
        cluster.assert_converged().await;
    }
}

#[tokio::test]
async fn a_leader_that_nobody_can_follow_says_that_it_commits_nothing_and_goes_on() {
    let cluster = Cluster::builder().nodes(2).links().start().await;
    let leader = cluster.leader().await;
    let term = cluster[leader].status_number("term").await;
    lose_large(&cluster, leader);
    write_large(&cluster, leader).await;
    wait_for("a report of stalled commits", SAID_WITHIN, async || {
        let view = cluster[leader].get("/api/cluster").await.json();
        let members = view["members"].as_array().cloned().unwrap_or_default();
        let mut stalled = members
            .iter()
            .filter_map(|member| member["status"]["commit_stalled_ms"].as_u64());
        match stalled.next() {
            Some(time) if time >= 3_000 => Ok(()),
            _ => Err(view.to_string()),
        }
    })
    .await;
    cluster.links().heal();
    let status = wait_for("writes go on", RECOVERED_WITHIN, async || {
        let written = cluster[leader].put("/api/keys/small", "1").await;
        let status = cluster[leader].try_status().await?;
        match written.status < 300 && status["commit_stalled_ms"].is_null() {
            true => Ok(status),
            false => Err(format!("{written:?}, {status}")),
        }
    })
    .await;
    assert_eq!(
        (&status["role"], &status["term"]),
        (&"leader".into(), &term.into())
    );
    cluster.assert_converged().await;
}
