//! A padded backup, which `etcdctl snapshot save` has taken from version 0.7.0.

use std::path::Path;

use conclave_tests::Cluster;
use conclave_tests::api::leases::all_keys;
use conclave_tests::tools::run;

use crate::{directories, recording};

#[tokio::test]
async fn a_padded_backup_is_read_whole() {
    // A release that is being recorded may not know this format.
    if recording::target().is_some() {
        return;
    }
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("released/padded");
    let exported = run(&folder, &["export", "--backup", "snapshot.db"], 0).await;
    assert!(
        exported
            .stdout
            .starts_with(r#"{"key":"greeting","value":"hello""#),
        "{exported:?}"
    );

    let verify = [
        "restore",
        "--in",
        "snapshot.db",
        "--dry-run",
        "--keep-revisions",
    ];
    let verified = run(&folder, &verify, 0).await;
    assert!(
        verified.stdout.contains("multi-master keys 1"),
        "{verified:?}"
    );

    let mut cluster = Cluster::builder().nodes(1).prepare().await;
    let node = &mut cluster[0];
    directories::restore(&folder.join("snapshot.db"), node, &["--keep-revisions"]).await;
    node.start().await;
    directories::assert_opened_format(node).await;
    assert_eq!(all_keys(node).await, ["greeting"]);
    assert_eq!(node.get("/api/keys/greeting").await.text(), "hello");
    assert_eq!(node.get("/api/multi/keys/order").await.text(), "7");
}
