//! Two rollbacks of one folder. A stalled disk keeps the first uncommitted until the second has made
//! its plan.

use conclave_tests::api::key_history::put;
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::faults::native::has_compiler;
use conclave_tests::faults::stalled_disk::StalledDisk;
use conclave_tests::report::skipped;
use conclave_tests::{Cluster, Request, wait_for};
use serde_json::json;

#[tokio::test]
async fn two_rollbacks_at_once_never_both_succeed_with_a_mixture() {
    if !has_compiler() {
        return skipped("a stalled disk needs a C compiler");
    }
    let mut cluster = Cluster::builder().nodes(1).prepare().await;
    let disks = StalledDisk::of_all(&mut cluster);
    cluster.form().await;
    let node = &cluster[0];
    // Each rollback restores another key, so the conditions of both transactions hold.
    let mut requests = Vec::new();
    for key in ["a/1", "a/2"] {
        let body = json!({"prefix": "a/", "to": put(node, key, "old").await});
        node.delete(&format!("/api/keys/{key}"))
            .await
            .expect_status(200);
        let request = Request::post("/api/rollback", body.to_string());
        requests.push(request.header("Idempotency-Key", &format!("to-{}", body["to"])));
    }
    let start = put(node, "other", "1").await;
    let appended = async |count| {
        wait_for("a rollback in the log", RECOVERED_WITHIN, async || {
            let index = node.status_number("last_log_index").await;
            (index >= start + count)
                .then_some(())
                .ok_or(index.to_string())
        })
        .await;
    };

    disks[0].stop();
    let (first, second, ()) = tokio::join!(
        node.send(&requests[0]),
        async {
            appended(1).await;
            node.send(&requests[1]).await
        },
        async {
            appended(2).await;
            disks[0].go_on();
        },
    );

    first.expect_status(200);
    node.send(&requests[0]).await.expect_status(200);
    for clash in [second, node.send(&requests[1]).await] {
        let clash = clash.expect_status(409).json();
        assert_eq!(clash["code"], "condition_failed", "{clash}");
        assert_eq!(clash["applied"], "yes", "{clash}");
        assert_eq!(clash["keys"], json!(["a/1"]), "{clash}");
    }
    for key in ["a/1", "a/2"] {
        assert_eq!(node.get(&format!("/api/keys/{key}")).await.text(), "old");
    }
}
