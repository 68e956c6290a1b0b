//! A data directory and a backup of data format 5, written by `record-format5.sh`. Both the snapshot
//! and the log after it have binary keys, a long key and a long transaction.

use std::path::{Path, PathBuf};

use conclave_tests::TestNode;
use conclave_tests::api::leases::lease;
use conclave_tests::etcd::json::encode;
use conclave_tests::http::assert_problem;

use crate::directories::{self, assert_opened_format};
use crate::format4::prepare;
use crate::recording;
use crate::turn::Turn;

fn recorded(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("released/format5")
        .join(name)
}

async fn assert_whole(node: &TestNode) {
    assert_opened_format(node).await;
    let leased = lease(node, "1").await;
    for (at, part) in ["log", "snapshot"].into_iter().enumerate() {
        let [kept, deleted] = [0xff, 0xfe].map(|byte| encode(&[&[byte], part.as_bytes()].concat()));
        assert_eq!(leased["keys_base64"][at], kept);
        for key in [kept, encode(format!("{part:>4096}").as_bytes())] {
            let read = node.get(&format!("/api/keys?key_base64={key}")).await;
            assert_eq!(read.expect_status(200).text(), part);
        }
        let history = node
            .get(&format!("/api/keys?key_base64={deleted}&history"))
            .await;
        assert_eq!(
            history.expect_status(200).json()["versions"][1]["record"]["value"],
            part
        );
    }
    assert_eq!(node.status_number("keys").await, 2 * 202);
}

#[tokio::test]
async fn a_directory_of_format_5_is_opened_whole() {
    // A release that is being recorded may not know this format.
    if recording::target().is_none() {
        let _turn = Turn::Format5.take().await;
        let mut cluster = prepare().await;
        directories::copy(&recorded("node0"), &cluster[0].data_dir()).unwrap();
        cluster[0].start().await;
        assert_whole(&cluster[0]).await;
    }
}

#[tokio::test]
async fn with_a_full_disk_the_node_serves_reads_and_switches_later() {
    if recording::target().is_none() {
        let _turn = Turn::Format5.take().await;
        let mut cluster = prepare().await;
        let node = &mut cluster[0];
        directories::copy(&recorded("node0"), &node.data_dir()).unwrap();
        node.set_env(&[("CONCLAVE_DISK_RESERVE_BYTES", "1000000GiB")]);
        node.start().await;
        node.get("/api/keys?limit=1").await.expect_status(200);
        assert_problem(&node.put("/api/keys/a", "1").await, 507, "disk_full");
        assert_eq!(node.status_number("format").await, 5);

        node.stop().await;
        node.set_env(&[]);
        node.start().await;
        assert_whole(node).await;
    }
}

#[tokio::test]
async fn a_backup_of_format_5_is_restored_whole() {
    if recording::target().is_none() {
        let mut cluster = prepare().await;
        directories::restore(&recorded("backup.snap"), &cluster[0], &[]).await;
        cluster[0].start().await;
        assert_whole(&cluster[0]).await;
    }
}
