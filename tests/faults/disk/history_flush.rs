//! The history's index reaches the disk without sled's flusher thread, which can use freed memory.

use std::fs;
use std::time::Duration;

use conclave_tests::cluster::usage;
use conclave_tests::{Cluster, wait_for};

#[tokio::test]
async fn the_index_is_written_without_sleds_flusher() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    // The large value gets a page of its own, which the index names by that revision.
    let written = node.put("/api/keys/large", &"x".repeat(100_000)).await;
    let revision = written.expect_status(201).json()["revision"].as_u64();
    let name = [b"p".as_slice(), &revision.unwrap().to_be_bytes()].concat();
    wait_for(
        "the page is in the index",
        Duration::from_secs(30),
        async || {
            let index = fs::read(node.data_dir().join("history/db")).unwrap();
            let has_page = index.windows(name.len()).any(|it| it == name);
            has_page
                .then_some(())
                .ok_or_else(|| format!("{} bytes", index.len()))
        },
    )
    .await;
    let threads = usage::threads(node.process_id());
    assert!(threads.iter().any(|(name, _)| name == "clients"));
    assert!(threads.iter().all(|(name, _)| name != "log flusher"));
}
