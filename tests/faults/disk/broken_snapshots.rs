//! An interrupted snapshot transfer resumes and sends only the missing part.

use std::fs;

use conclave_tests::report::measured;
use conclave_tests::{Cluster, TestNode, Writers, wait_closely_for, wait_for};

use super::large_snapshots::{FLAGS, SENT_WITHIN, leave_behind, load};

/// Number of large values in the snapshot.
const VALUES: usize = 40;
/// Bandwidth of the link to the receiver, in bytes per second.
const RATE: u64 = 2_500_000;

/// Returns the size of a node's newest snapshot file.
fn newest_snapshot(node: &TestNode) -> u64 {
    let files = fs::read_dir(node.data_dir().join("snapshots")).expect("a node's snapshots");
    let files = files.flatten().filter_map(|file| file.metadata().ok());
    let newest = files.max_by_key(|file| file.modified().expect("a time"));
    newest.expect("a snapshot").len()
}

#[tokio::test]
async fn a_snapshot_goes_on_where_its_connection_broke() {
    let mut cluster = Cluster::builder().args(&FLAGS).links().start().await;
    load(&cluster, VALUES).await;
    let writers = Writers::start(&cluster.addresses(), 8);
    let away = cluster.followers().await[0];
    let behind = leave_behind(&mut cluster, away, &writers).await;
    let history = writers.stop().await;
    let leader = cluster.leader().await;
    let newest = cluster[leader].status_number("applied_index").await;

    let links = cluster.links();
    links.rate(leader, away, Some(RATE));
    let size = newest_snapshot(&cluster[leader]);
    let before = links.carried(leader, away);
    cluster[away].spawn();
    for part in 1..=3 {
        wait_closely_for("a part of the snapshot", SENT_WITHIN, async || {
            let carried = links.carried(leader, away) - before;
            match carried >= part * size / 4 {
                true => Ok(()),
                false => Err(format!("{carried} of {size} bytes")),
            }
        })
        .await;
        links.reset(leader, away);
    }
    wait_for("the snapshot", SENT_WITHIN, async || {
        let status = cluster[away].try_status().await?;
        let reached = |field: &str, index| status[field].as_u64() > Some(index);
        match reached("snapshot_index", behind) && reached("applied_index", newest - 1) {
            true => Ok(()),
            false => Err(status.to_string()),
        }
    })
    .await;
    let carried = links.carried(leader, away) - before;
    measured(&format!(
        "a snapshot of {size} bytes whose connection broke 3 times took {carried} bytes"
    ));
    assert!(
        carried < size * 3 / 2,
        "{carried} of {size} bytes were sent"
    );
    cluster.assert_converged().await;
    history.assert_kept(&cluster[away], "stale").await;
}
