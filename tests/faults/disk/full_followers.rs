//! What a leader sends to a follower whose disk is full. Needs root, loop devices and `mkfs.ext4`.

use std::time::Duration;

use conclave_tests::faults::filler::Filler;
use conclave_tests::faults::loop_disk;
use conclave_tests::report::{measured, skipped};
use conclave_tests::wait::observe_for;
use conclave_tests::{Cluster, wait_for};

const VALUE_BYTES: usize = 100_000;
/// More than the 2 MiB that a full disk still accepts.
const VALUES: usize = 40;
/// The leader makes at least one attempt a second.
const OBSERVED: Duration = Duration::from_secs(2);
/// Heartbeats, and at most two attempts with one value each.
const MAX_BYTES: u64 = 300_000;

#[tokio::test]
async fn a_follower_with_a_full_disk_gets_few_bytes_and_catches_up_when_it_has_room() {
    if let Some(what) = loop_disk::missing() {
        return skipped(&format!("a full disk needs {what}"));
    }
    let cluster = Cluster::builder().disks(96).links().start().await;
    let (leader, full) = (cluster.leader().await, cluster.followers().await[0]);
    let term = cluster[leader].status_number("term").await;
    let filler = Filler::fill(&[&cluster[full]]);
    let value = "x".repeat(VALUE_BYTES);
    for n in 0..VALUES {
        let key = format!("/api/keys/{n}");
        cluster[leader].put(&key, &value).await.expect_status(201);
    }

    // The first period may include entries that were sent before the refusal.
    let bytes = wait_for("the leader sends little", 4 * OBSERVED, async || {
        let before = cluster.links().carried(leader, full);
        observe_for(OBSERVED, async || {
            assert_eq!(cluster[leader].status_number("term").await, term);
        })
        .await;
        match cluster.links().carried(leader, full) - before {
            bytes if bytes < MAX_BYTES => Ok(bytes),
            bytes => Err(format!("{bytes} bytes in {OBSERVED:?}")),
        }
    })
    .await;
    measured(&format!(
        "a full follower got {bytes} bytes in {OBSERVED:?}"
    ));

    drop(filler);
    cluster.assert_converged().await;
}
