//! The history's index reaches the disk without sled's flusher thread, which can use freed memory.

use std::fs;
use std::time::Duration;

use conclave_tests::cluster::usage;
use conclave_tests::{Cluster, wait_for};

#[tokio::test]
async fn the_index_is_written_without_sleds_flusher() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    // The index names deleted keys. The large value fills the page, so that it is stored.
    let target = "/api/keys/deleted-key";
    node.put(target, &"x".repeat(100_000)).await;
    node.delete(target).await.expect_status(200);
    wait_for(
        "the key is in the index",
        Duration::from_secs(30),
        async || {
            let index = fs::read(node.data_dir().join("history/db")).unwrap();
            let has_key = String::from_utf8_lossy(&index).contains("deleted-key");
            has_key
                .then_some(())
                .ok_or_else(|| format!("{} bytes", index.len()))
        },
    )
    .await;
    let threads = usage::threads(node.process_id());
    assert!(threads.iter().any(|(name, _)| name == "clients"));
    assert!(threads.iter().all(|(name, _)| name != "log flusher"));
}
