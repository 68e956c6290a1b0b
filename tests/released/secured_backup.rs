//! A backup that version 0.9.0 has taken of a secured node, with `conclave backup --out FILE`.

use std::path::Path;

use conclave_tests::Cluster;
use conclave_tests::tools::{run, text};

use crate::{directories, recording};

#[tokio::test]
async fn a_secured_clusters_backup_restores_whole_and_starts_open_only_on_request() {
    // A release that is being recorded may not know the mark.
    if recording::target().is_some() {
        return;
    }
    let backup = Path::new(env!("CARGO_MANIFEST_DIR")).join("released/secured_backup/backup.snap");
    let mut cluster = Cluster::builder().nodes(1).prepare().await;
    let node = &mut cluster[0];
    directories::restore(&backup, node, &["--keep-revisions"]).await;

    let directory = text(&node.data_dir());
    let refused = run(&node.working_dir(), &["-id", "node0", &directory], 78).await;
    refused.assert_refused(&["-secret", "-secure=false"]);
    node.add_args(["-insecure"]);
    node.start().await;
    directories::assert_opened_format(node).await;
    assert_eq!(node.get("/api/keys/greeting").await.text(), "hello");
    assert_eq!(node.get("/api/multi/keys/order").await.text(), "lamp");
}
