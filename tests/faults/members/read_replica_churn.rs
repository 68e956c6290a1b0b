//! Three voters and four read replicas, while leaders are killed and voters are removed and replaced.
//!
//! CI makes one change of each kind; `CONCLAVE_TEST_TIER=full` makes 50 changes.

use std::time::Duration;

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::report::measured;
use conclave_tests::settings::rounds;
use conclave_tests::{Cluster, Writers, wait_for};

const VOTERS: usize = 3;
const REPLICAS: usize = 4;
const REPLACED_WITHIN: Duration = Duration::from_secs(60);

/// Starts an empty node in the place of the voter `index`.
async fn start_again_empty(cluster: &mut Cluster, index: usize) {
    cluster[index].kill();
    let join = cluster.addresses();
    cluster.wipe(index, &join);
    cluster[index].start().await;
}

async fn remove(cluster: &Cluster, index: usize) {
    let path = format!("/api/cluster/members/{}", cluster[index].name());
    wait_for("the removal", RECOVERED_WITHIN, async || {
        let answer = cluster[VOTERS].delete(&path).await;
        matches!(answer.status, 200 | 404)
            .then_some(())
            .ok_or(answer.text())
    })
    .await;
}

/// Waits until the voter `index` may be replaced. `-remove-dead-after` seeks a successor from then on.
async fn wait_dead(cluster: &Cluster, index: usize) {
    wait_for("a dead voter", REPLACED_WITHIN, async || {
        let status = cluster[cluster.leader().await].try_status().await?;
        let mut followers = status["followers"].as_array().into_iter().flatten();
        let dead = followers.find(|it| it["node"] == cluster[index].name());
        let silent_ms = dead.and_then(|it| it["silent_ms"].as_u64());
        (silent_ms > Some(11_500))
            .then_some(())
            .ok_or(status.to_string())
    })
    .await;
}

#[tokio::test]
async fn no_read_replica_is_promoted_while_voters_fail_and_change() {
    let builder = Cluster::builder().args(&["-remove-dead-after", "10s"]);
    let mut cluster = builder.start().await;
    for _ in 0..REPLICAS {
        cluster.start_read_replica(&[]).await;
    }
    let writers = Writers::start(&cluster.addresses()[VOTERS..], 1);
    let changes = rounds(3, 50);
    for change in 0..changes {
        let leader = cluster.leader().await;
        match change % 3 {
            0 => {
                cluster[leader].kill();
                writers.wait_acknowledged(5, RECOVERED_WITHIN).await;
                cluster[leader].start().await;
            }
            1 => {
                remove(&cluster, leader).await;
                writers.wait_acknowledged(5, RECOVERED_WITHIN).await;
                start_again_empty(&mut cluster, leader).await;
            }
            _ => {
                cluster[leader].kill();
                wait_dead(&cluster, leader).await;
                start_again_empty(&mut cluster, leader).await;
            }
        }
        cluster.wait_voters(VOTERS).await;
    }
    let written = writers.stop().await;
    cluster.assert_converged().await;
    for replica in &cluster.nodes()[VOTERS..] {
        let promotion = format!("`{}` is a voter", replica.name());
        let mut logs = cluster.nodes().iter().map(|node| node.stderr());
        assert!(logs.all(|log| !log.contains(&promotion)), "{promotion}");
        assert_eq!(replica.status().await["role"], "learner");
    }
    written.assert_kept(&cluster[VOTERS], "stale").await;
    measured(&format!(
        "{changes} changes beside {REPLICAS} read replicas: no promotion, none of {} writes lost",
        written.acknowledged()
    ));
}
