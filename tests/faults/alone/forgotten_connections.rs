//! A firewall loses its connection table: existing connections silently drop packets, while new
//! connections work.

use std::time::{Duration, Instant};

use conclave_tests::Cluster;
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::faults::go_on::wait_written;
use conclave_tests::report::measured;

/// Timeout for writes to succeed through every node again.
const GO_ON_WITHIN: Duration = Duration::from_secs(10);

#[tokio::test]
async fn writes_through_all_nodes_go_on_after_all_connections_were_forgotten() {
    let cluster = Cluster::builder().links().alone().start().await;
    for node in cluster.nodes() {
        wait_written(node, RECOVERED_WITHIN).await;
    }
    cluster.links().forget_all();
    let began = Instant::now();
    for node in cluster.nodes() {
        let left = GO_ON_WITHIN.saturating_sub(began.elapsed());
        wait_written(node, left).await;
    }
    measured(&format!(
        "writes through all nodes went on {:.1} s after all connections were forgotten",
        began.elapsed().as_secs_f64()
    ));
    cluster.assert_converged().await;
}
