//! The output of an export that fails must not pass for a whole folder.

use std::fs;
use std::process::Stdio;

use conclave_tests::cluster::conclave;
use conclave_tests::{Cluster, tools};
use serde_json::json;
use tokio::io::AsyncReadExt as _;
use tokio::process::Command;

#[tokio::test]
async fn an_export_that_fails_between_two_pages_is_no_source() {
    let mut cluster = Cluster::single().await;
    // As JSON, six values exceed the 32 MiB that `export` reads before it prints. The others do not
    // fit in the buffers of the listing's connection.
    for number in 0..16 {
        let (target, value) = (format!("/api/keys/app/{number}"), "\u{1}".repeat(1 << 20));
        cluster[0].put(&target, &value).await.expect_status(201);
    }
    let put = |n| json!({"op": "put", "key": format!("app/later/{n}"), "value": "x"});
    let body = json!({"then": Vec::from_iter((0..1_100).map(put))}).to_string();
    cluster[0].post("/api/txn", &body).await.expect_status(200);

    let address = cluster[0].http_address();
    let mut export = Command::new(conclave());
    export.args(["export", "app/", "--addr", &address, "--timeout", "20s"]);
    export.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut export = export.kill_on_drop(true).spawn().unwrap();
    // The first page does not fit in the pipe, so the export waits there.
    let mut lines = vec![export.stdout.as_mut().unwrap().read_u8().await.unwrap()];
    cluster[0].kill();
    let rest = export.wait_with_output().await.unwrap();
    assert_eq!(rest.status.code(), Some(69));

    lines.extend(rest.stdout);
    fs::write(cluster.folder().join("part"), lines).unwrap();
    let apply = ["apply", "part", "app", "--prune", "--addr", &address];
    let refusal = tools::run(cluster.folder(), &apply, 65).await;
    refusal.assert_refused(&["cut off"]);
}
