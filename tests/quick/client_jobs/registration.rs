//! `hold --keep-running` stores its key again, and leaves the keys of others alone.

use std::fs;

use conclave_client::Conclave;
use conclave_tests::api::key_history::put;
use conclave_tests::secured::secret_at;
use conclave_tests::tools::{run, text};
use conclave_tests::{Cluster, TestNode, wait_for};
use serde_json::Value;

use super::proxy::RefusingProxy;
use super::{RunningCommand, SOON, assert_one_trouble};

const HOLD: &str = "hold a mine --keep-running --until-signal --ttl 2s";

/// Waits until the key has this value, and returns its record.
async fn until_stored(node: &TestNode, value: &str) -> Value {
    wait_for(value, SOON, async || {
        let record = node.get("/api/keys/a?format=json").await.json();
        let shown = record.to_string();
        (record["value"] == value).then_some(record).ok_or(shown)
    })
    .await
}

#[tokio::test]
async fn a_deleted_key_is_stored_again_also_under_nested_locks() {
    let cluster = Cluster::single().await;
    let (node, address) = (&cluster[0], cluster[0].http_address());
    let client = Conclave::new(&address).unwrap();
    let outer = client.lock("outer").acquire().await.unwrap();
    let inner = client.lock("inner").acquire().await.unwrap();
    let guards = format!("--outer-guards {} --guard {}", outer.guard(), inner.guard());
    put(node, "a", "of a predecessor").await;
    let hold = RunningCommand::start(cluster.folder(), &format!("{HOLD} -a {address} {guards}"));
    let first = until_stored(node, "mine").await;
    node.delete("/api/keys/a").await.expect_status(200);
    assert_eq!(until_stored(node, "mine").await["lease"], first["lease"]);
    assert_one_trouble(&hold.says("is stored again").await, "was deleted");
}

#[tokio::test]
async fn the_key_of_another_process_stays_also_after_a_lost_lease() {
    let cluster = Cluster::single().await;
    let (node, proxy) = (&cluster[0], RefusingProxy::start(&cluster[0]).await);
    let hold = RunningCommand::start(cluster.folder(), &format!("{HOLD} -a {}", proxy.address));
    let first = until_stored(node, "mine").await;
    let revision = put(node, "a", "theirs").await;
    hold.says("another process").await;
    let lease = format!("/api/leases/{}", first["lease"].as_str().unwrap());
    node.delete(&lease).await.expect_status(200);
    proxy.wait_requests("POST /api/leases ", 2).await;
    proxy.pass_all();
    proxy.wait_requests("GET /api/keys", 2).await;
    assert_eq!(until_stored(node, "theirs").await["mod_revision"], revision);
    node.delete("/api/keys/a").await.expect_status(200);
    assert_one_trouble(&hold.says("is stored again").await, "another process");
    until_stored(node, "mine").await;
}

#[tokio::test]
async fn a_repair_does_not_replace_a_key_that_exists_by_then() {
    let cluster = Cluster::single().await;
    let (node, proxy) = (&cluster[0], RefusingProxy::start(&cluster[0]).await);
    let hold = RunningCommand::start(cluster.folder(), &format!("{HOLD} -a {}", proxy.address));
    until_stored(node, "mine").await;
    // One check misses the key, as if it came just before the write of another process.
    let mut absent = Some((404, "key_not_found"));
    proxy.refuse(move |line| absent.take_if(|_| line.starts_with("GET /api/keys")));
    hold.says("is stored again").await;
    assert_eq!(until_stored(node, "mine").await["version"], 1);
}

#[tokio::test]
async fn a_renamed_token_leaves_no_gap() {
    let cluster = Cluster::builder().nodes(1).secured().start().await;
    let (node, address) = (&cluster[0], cluster[0].http_address());
    let (secret, folder) = (secret_at(&address).unwrap(), cluster.folder());
    let pem = run(folder, &["secret", "certificate", &text(&secret.file)], 0).await;
    fs::write(folder.join("ca.pem"), pem.stdout).unwrap();
    fs::write(folder.join("token"), secret.token("create old write:a")).unwrap();
    let line = format!("{HOLD} -a {address} --token token --cacert ca.pem");
    let hold = RunningCommand::start(folder, &line);
    let first = until_stored(node, "mine").await;

    // As Windows PowerShell writes it.
    let renamed = format!("\u{feff}{}\r\n", secret.token("create new write:a"));
    let bytes: Vec<_> = renamed.encode_utf16().flat_map(u16::to_le_bytes).collect();
    fs::write(folder.join("token"), bytes).unwrap();
    drop(secret.token(&format!("revoke old --addr {address}")));
    let messages = hold.says("under a new lease").await;
    assert_eq!(messages.len(), 1, "{messages:#?}");
    let last = until_stored(node, "mine").await;
    assert_eq!(last["create_revision"], first["create_revision"]);
    assert_ne!(last["lease"], first["lease"]);
}

#[tokio::test]
async fn a_check_that_cannot_run_starts_no_service() {
    let cluster = Cluster::single().await;
    let (folder, address) = (cluster.folder(), cluster[0].http_address());
    fs::write(folder.join("plain"), "").unwrap();
    for (check, code, advice) in [
        ("./absent", 127, "not found"),
        ("plain", 127, "./healthy"),
        ("test -e /", 127, "without arguments"),
        ("./plain", 126, "chmod"),
    ] {
        let hold = ["hold", "a", "up", "--keep-running", "-a", &address];
        let line = [&hold[..], &["--check", check, "--", "touch", "ran"]].concat();
        let exit = run(folder, &line, code).await;
        exit.assert_refused(&[check, advice]);
        assert!(!folder.join("ran").exists(), "{check}");
    }
}
