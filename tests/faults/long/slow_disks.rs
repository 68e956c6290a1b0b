//! The client crate with a cluster on slow disks.

use std::time::Instant;

use conclave_client::Conclave;
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::{Cluster, wait_for};

use crate::disk::slow_disks::{SYNC, start};

#[tokio::test]
async fn the_client_crate_writes_and_keeps_its_lock() {
    let Some((cluster, disks)) = start(Cluster::builder()).await else {
        return;
    };
    let client = Conclave::builder(&cluster.addresses().join(","));
    let client = client.timeout(RECOVERED_WITHIN).build().unwrap();
    let held = client.lock("a").ttl(12 * SYNC).acquire().await.unwrap();
    disks.iter().for_each(|disk| disk.slow_down(SYNC));
    // A renewal takes longer than the second after which the next node is tried.
    let first_end = Instant::now() + held.time_left();
    wait_for("a renewal", 12 * SYNC, async || {
        let left = held.time_left();
        assert!(left > 4 * SYNC, "`conclave lock` would stop its command");
        (Instant::now() + left > first_end + SYNC)
            .then_some(())
            .ok_or(format!("{left:?}"))
    })
    .await;
    held.put("a", "1").send().await.unwrap();
}
