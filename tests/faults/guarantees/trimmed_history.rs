//! What the history has trimmed is gone from new streams, listings and backups.

use std::time::Duration;

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::etcd::ServedCluster;
use conclave_tests::etcd::json::encode;
use conclave_tests::sse::EventStream;
use conclave_tests::tools::{run, text};
use conclave_tests::wait::keep_fault_for;
use conclave_tests::{Cluster, Request, wait_for};
use serde_json::json;

const PASSWORD: &str = "Mistaken-Password";
const GONE_WITHIN: Duration = Duration::from_secs(5);
const LATER_WRITES: usize = 20;

async fn backup_has_password(cluster: &Cluster, source: &str) -> bool {
    run(cluster.folder(), &["backup", source, "--out=saved"], 0).await;
    run(cluster.folder(), &["restore", "--in=saved", "--dry-run"], 0).await;
    let path = cluster.folder().join("saved");
    let bytes = std::fs::read(&path).expect("a backup");
    std::fs::remove_file(path).expect("a removed file");
    memchr::memmem::find(&bytes, PASSWORD.as_bytes()).is_some()
}

#[tokio::test]
async fn a_trimmed_value_reaches_only_the_streams_that_were_open() {
    let mut cluster = Cluster::builder()
        .nodes(1)
        .args(&["-history-revisions", "3"])
        .start()
        .await;
    let node = &cluster[0];
    let running = format!("--from={}", node.http_address());
    let mut open =
        EventStream::expect_open(&node.http_address(), &Request::get("/api/events")).await;
    let written = node
        .put("/api/keys/password", PASSWORD)
        .await
        .expect_number("conclave-revision");
    let deleted = node
        .delete("/api/keys/password")
        .await
        .expect_number("conclave-revision");
    assert!(backup_has_password(&cluster, &running).await);

    for _ in 0..LATER_WRITES {
        node.put("/api/keys/other", &"x".repeat(20_000)).await;
    }
    wait_for("a trimmed history", RECOVERED_WITHIN, async || {
        let read = node
            .get(&format!("/api/keys/other?revision={}", deleted + 1))
            .await;
        (read.status == 410)
            .then_some(())
            .ok_or(read.status.to_string())
    })
    .await;
    wait_for("a later oldest revision", GONE_WITHIN, async || {
        let oldest = node.status_number("oldest_revision").await;
        (oldest > deleted).then_some(()).ok_or(oldest.to_string())
    })
    .await;
    let resumed = format!("/api/events?since={written}");
    node.get(&resumed).await.expect_status(410);
    node.get(&format!("/api/keys?revision={written}"))
        .await
        .expect_status(410);
    assert!(!backup_has_password(&cluster, &running).await);
    for _ in 0..=LATER_WRITES {
        open.expect("put", GONE_WITHIN).await;
    }

    let stopped = format!("--data-dir={}", text(&node.data_dir()));
    cluster[0].kill();
    assert!(!backup_has_password(&cluster, &stopped).await);
    cluster[0].start().await;
    cluster[0].get(&resumed).await.expect_status(410);
}

#[tokio::test]
async fn an_idle_node_forgets_a_deleted_value_and_still_serves_the_present() {
    let builder = Cluster::builder().nodes(1);
    let mut cluster = builder.args(&["-history-age", "1s"]).start().await;
    let node = &cluster[0];
    node.put("/api/keys/other", "kept").await;
    let written = node.put("/api/keys/password", PASSWORD).await;
    let written = written.expect_number("conclave-revision");
    let deleted = node.delete("/api/keys/password").await;
    let deleted = deleted.expect_number("conclave-revision");
    let earlier = [
        format!("/api/keys/password?revision={written}"),
        format!("/api/keys?revision={written}"),
    ];
    wait_for("a trimmed history", RECOVERED_WITHIN, async || {
        let oldest = node.status_number("oldest_revision").await;
        let status = node.get(&earlier[0]).await.status;
        let is_gone = oldest > deleted && status == 410;
        is_gone.then_some(()).ok_or(format!("{oldest}, {status}"))
    })
    .await;

    for _start in 0..2 {
        let node = &cluster[0];
        for target in earlier
            .iter()
            .chain([&format!("/api/events?since={written}")])
        {
            node.get(target).await.expect_status(410);
        }
        let running = format!("--from={}", node.http_address());
        assert!(!backup_has_password(&cluster, &running).await);
        let present = node
            .get(&format!("/api/keys/other?revision={deleted}"))
            .await;
        assert_eq!(present.text(), "kept");
        let resume = Request::get(&format!("/api/events?since={deleted}"));
        EventStream::expect_open(&node.http_address(), &resume).await;
        let stopped = format!("--data-dir={}", text(&node.data_dir()));
        cluster[0].stop().await;
        assert!(!backup_has_password(&cluster, &stopped).await);
        cluster[0].start().await;
    }
}

#[tokio::test]
async fn an_etcd_watch_starts_at_an_old_present_revision_but_gets_no_previous_value() {
    let builder = Cluster::builder().nodes(1).args(&["-history-age", "1s"]);
    let served = ServedCluster::start(builder).await;
    let node = &served.cluster[0];
    node.put("/api/keys/a", PASSWORD).await;
    let written = node.put("/api/keys/a", "new").await;
    let present = written.expect_number("conclave-revision");
    wait_for("a trimmed history", RECOVERED_WITHIN, async || {
        let oldest = node.status_number("oldest_revision").await;
        (oldest > present).then_some(()).ok_or(oldest.to_string())
    })
    .await;

    let first_message = async |prev_kv: bool| {
        let watch = json!({"key": encode(b"a"), "start_revision": present, "prev_kv": prev_kv});
        let create = [json!({"create_request": watch})];
        let mut stream = served.client(0).stream("watch", &create).await;
        assert_eq!(stream.next().await["created"], true);
        stream.next().await
    };
    let plain = first_message(false).await;
    assert_eq!(plain["events"][0]["kv"]["value"], encode(b"new"), "{plain}");
    assert_eq!(first_message(true).await["canceled"], true);
}

#[tokio::test]
async fn a_rebuilt_history_does_not_keep_old_changes_beside_new_ones() {
    let mut cluster = Cluster::builder()
        .nodes(1)
        .args(&["-history-age", "1s"])
        .start()
        .await;
    let written = cluster[0]
        .put("/api/keys/password", PASSWORD)
        .await
        .expect_number("conclave-revision");
    cluster[0].delete("/api/keys/password").await;
    keep_fault_for(Duration::from_millis(1_100)).await;
    cluster[0].put("/api/keys/other", "1").await;
    cluster[0].kill();
    std::fs::remove_dir_all(cluster[0].data_dir().join("history")).unwrap();
    cluster[0].start().await;
    wait_for("a trimmed history", RECOVERED_WITHIN, async || {
        let read = cluster[0]
            .get(&format!("/api/keys/password?revision={written}"))
            .await;
        (read.status == 410).then_some(()).ok_or(read.text())
    })
    .await;
}
