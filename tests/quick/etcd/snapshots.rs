//! The call `Snapshot`, and the commands that read its file.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use conclave_tests::Cluster;
use conclave_tests::etcd::json::number;
use conclave_tests::etcd::{JsonClient, ServedCluster};
use conclave_tests::tools::run;
use serde_json::{Value, json};

use super::moving::{everything, restore};
use super::put;
use super::security::{client, secured};

const SNAPSHOT: &str = "maintenance/snapshot";

async fn download(client: &mut JsonClient) -> Vec<u8> {
    let lines = client
        .send(SNAPSHOT, &json!({}))
        .await
        .expect_status(200)
        .text();
    let mut file = Vec::new();
    let mut announced_sizes = Vec::new();
    for line in lines.lines() {
        let message = &serde_json::from_str::<Value>(line).expect("JSON")["result"];
        let blob = message["blob"].as_str().expect("data");
        file.extend(BASE64_STANDARD.decode(blob).expect("base64"));
        announced_sizes
            .push(file.len() + number(&message["remaining_bytes"]).unwrap_or(0) as usize);
    }
    announced_sizes.dedup();
    assert_eq!(announced_sizes, [file.len() - 32, file.len()]);
    assert_eq!(file.len() % 512, 32, "etcdctl demands this size");
    file
}

#[tokio::test]
async fn a_snapshot_restores_both_key_spaces_unless_it_is_cut() {
    let mut served = ServedCluster::single().await;
    put(&mut served.client(0), "large", &"x".repeat(300_000)).await;
    served.cluster[0].put("/api/multi/keys/order", "7").await;
    let before = served.client(0).ok("kv/range", &everything()).await;
    let file = download(&mut served.client(0)).await;

    let folder = served.cluster.folder();
    for length in [20, file.len() / 2, file.len() - 32, file.len() - 1] {
        std::fs::write(folder.join("cut"), &file[..length]).unwrap();
        run(folder, &["restore", "--in", "cut", "--dry-run"], 65).await;
    }
    std::fs::write(folder.join("etcd.backup"), &file).unwrap();
    restore(&mut served.cluster).await;
    assert!(served.client(0).ok("kv/range", &everything()).await["kvs"] == before["kvs"]);
    assert_eq!(
        served.cluster[0].get("/api/multi/keys/order").await.text(),
        "7"
    );
}

#[tokio::test]
async fn a_snapshot_without_multi_master_keys_lacks_no_part() {
    let served = ServedCluster::single().await;
    let folder = served.cluster.folder();
    let file = download(&mut served.client(0)).await;
    std::fs::write(folder.join("nightly.db"), file).unwrap();
    let exit = run(folder, &["restore", "--in", "nightly.db", "--dry-run"], 0).await;
    assert!(!exit.stderr.contains("no multi-master part"), "{exit:?}");
}

#[tokio::test]
async fn a_secured_snapshot_needs_the_permission_for_backups_and_is_marked_and_audited() {
    let served = secured().await;
    client(&served, "app write:app/")
        .refused(SNAPSHOT, &json!({}), (7, "permission denied"))
        .await;
    let file = download(&mut client(&served, "nightly read:")).await;
    let folder = served.cluster.folder();
    std::fs::write(folder.join("nightly.db"), file).unwrap();
    let exit = run(folder, &["restore", "--in", "nightly.db", "--dry-run"], 0).await;
    assert!(exit.stdout.contains("the cluster was secured"), "{exit:?}");
    served.cluster[0]
        .wait_logs(&["audit: backup", SNAPSHOT, "token=nightly"])
        .await;
}

#[tokio::test]
async fn without_a_quorum_the_error_is_one_that_etcdctl_does_not_retry() {
    let mut served = ServedCluster::start(Cluster::builder().nodes(2)).await;
    served.cluster[1].kill();
    served
        .client(0)
        .refused(SNAPSHOT, &json!({}), (9, "--level stale"))
        .await;
}
