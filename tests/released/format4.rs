//! A data directory and a backup of data format 4, written by `record-format4.sh`. Both the
//! snapshot and the log after it have leases, keys with a leading slash, a batch and a compaction.

use std::path::{Path, PathBuf};

use conclave_tests::api::leases::{HOUR_MS, all_keys, lease};
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::{Cluster, Request, TestNode, wait_for};
use serde_json::json;

use crate::directories::{self, OPENED_FORMAT, assert_opened_format};
use crate::recording;
use crate::turn::Turn;

/// The leases that were not revoked, and where each was recorded.
const LEASES: [(&str, &str); 2] = [("1", "snapshot"), ("3", "log")];
/// The log index of the snapshot. The log has as many entries again.
const SNAPSHOT: u64 = 12;
const COMPACTED: u8 = 9;

fn recorded(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("released/format4")
        .join(name)
}

async fn assert_whole(node: &TestNode) {
    assert_opened_format(node).await;
    wait_for("the short lease expires", RECOVERED_WITHIN, async || {
        let read = node.get("/api/keys/short-lived").await;
        (read.status == 404).then_some(()).ok_or(read.text())
    })
    .await;
    // Only the etcd API shows the compaction. In a backup's header, the lease count follows it.
    let snapshot = Request::get("/api/cluster/snapshot");
    let snapshot = snapshot.header("Accept", "application/vnd.conclave.snapshot");
    let backup = node.send(&snapshot).await.expect_status(200);
    let length = u32::from_be_bytes(*backup.body.first_chunk().expect("a header"));
    let end = [OPENED_FORMAT, COMPACTED, 2, 0, 0, 0, 0, 0];
    assert!(backup.body[..8 + length as usize].ends_with(&end));
    for (id, part) in LEASES {
        let keys = [format!("/batch-{part}"), format!("leased-{part}")];
        let shown = lease(node, id).await;
        assert_eq!(shown["keys"], json!(keys));
        assert_eq!(shown["granted_ttl_ms"], HOUR_MS);
        for key in keys.iter().chain([&format!("/slash-{part}")]) {
            let read = node.get(&format!("/api/keys?key={key}")).await;
            assert_eq!(read.expect_status(200).text(), part);
        }
        let target = format!("/api/keys/revoked-{part}?history=true");
        let versions = &node.get(&target).await.expect_status(200).json()["versions"];
        let changes = [&versions[0]["change"], &versions[1]["change"]];
        assert_eq!(changes, ["delete", "put"], "{versions}");
        let revoked = node.delete(&format!("/api/leases/{id}")).await;
        assert_eq!(revoked.expect_status(200).json()["count"], 2);
    }
    assert_eq!(all_keys(node).await, ["/slash-log", "/slash-snapshot"]);
}

pub(crate) async fn prepare() -> Cluster {
    let builder = Cluster::builder().args(&["-history-age", "876000h"]);
    builder.nodes(1).prepare().await
}

#[tokio::test]
async fn a_directory_of_format_4_is_opened_whole() {
    // A release that is being recorded may keep the older format.
    if recording::target().is_none() {
        let _turn = Turn::Format4.take().await;
        let mut cluster = prepare().await;
        directories::copy(&recorded("node0"), &cluster[0].data_dir()).unwrap();
        cluster[0].start().await;
        assert_eq!(cluster[0].status_number("snapshot_index").await, SNAPSHOT);
        assert_whole(&cluster[0]).await;
    }
}

#[tokio::test]
async fn a_backup_of_format_4_is_restored_whole() {
    if recording::target().is_none() {
        let mut cluster = prepare().await;
        directories::restore(&recorded("backup.snap"), &cluster[0], &[]).await;
        cluster[0].start().await;
        assert_whole(&cluster[0]).await;
    }
}
