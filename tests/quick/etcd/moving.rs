//! `conclave backup --from-etcd`, its restore, and leases without an owner. A node stands in for etcd.

use std::path::Path;

use conclave_tests::cluster::Ports;
use conclave_tests::etcd::json::{encode, number};
use conclave_tests::etcd::{JsonClient, ServedCluster};
use conclave_tests::secured::secret_at;
use conclave_tests::tools::{run, text};
use conclave_tests::{Cluster, Request};
use serde_json::{Value, json};

use super::security::{client, secured};
use super::{pair, put, revision, with};

pub(super) fn everything() -> Value {
    json!({"key": "AA==", "range_end": "AA=="})
}

/// Saves `endpoints` as `etcd.backup`, and returns the command's messages.
pub(super) async fn back_up(folder: &Path, endpoints: &str, status: i32) -> String {
    let args = ["backup", "--from-etcd", endpoints, "--out", "etcd.backup"];
    let messages = run(folder, &args, status).await.stderr;
    assert_eq!(folder.join("etcd.backup").exists(), status == 0);
    messages
}

/// Replaces the data of the only node by `etcd.backup`.
pub(super) async fn restore(cluster: &mut Cluster) {
    restore_with(cluster, &[]).await;
}

async fn restore_with(cluster: &mut Cluster, flags: &[&str]) {
    cluster[0].kill();
    std::fs::remove_dir_all(cluster[0].data_dir()).expect("the old directory");
    let out = text(&cluster[0].data_dir());
    let args = [
        "restore",
        "--in",
        "etcd.backup",
        "--out",
        &out,
        "--id",
        "node0",
    ];
    // With other addresses, the node's update of them would add a revision at any moment.
    let (http, raft) = (cluster[0].http_address(), cluster[0].raft_address());
    let addresses = ["--haddr", &http, "--raddr", &raft];
    run(
        cluster.folder(),
        &[&args[..], &addresses, flags].concat(),
        0,
    )
    .await;
    cluster[0].start().await;
}

async fn grant(etcd: &mut JsonClient, id: i64) {
    etcd.ok("lease/grant", &json!({"ID": id, "TTL": 600})).await;
}

#[tokio::test]
async fn keys_and_leases_move_and_old_revisions_are_compacted() {
    let mut served = ServedCluster::single().await;
    let mut etcd = served.client(0);
    grant(&mut etcd, -7).await;
    grant(&mut etcd, 8).await;
    let puts = (0..100).map(|it| json!({"request_put": pair(&format!("k{it}"), "v")}));
    etcd.ok("kv/txn", &json!({"success": Vec::from_iter(puts)}))
        .await;
    for key in [&[0][..], &[0xff; 4_096], b"k1", b"conclave/x"] {
        etcd.ok("kv/put", &json!({"key": encode(key), "lease": -7}))
            .await;
    }
    let before = etcd.ok("kv/range", &everything()).await;
    let endpoints = format!(
        "127.0.0.1:{},http://{}",
        Ports::reserve().http,
        served.addresses[0]
    );
    let messages = back_up(served.cluster.folder(), &endpoints, 0).await;
    for words in ["skipping", "keys below `conclave/`", "keys 103, leases 2"] {
        assert!(messages.contains(words), "{messages}");
    }
    assert!(!messages.contains("written to"), "{messages}");

    restore(&mut served.cluster).await;
    let mut etcd = served.client(0);
    let after = etcd.ok("kv/range", &everything()).await;
    assert_eq!(after["kvs"], before["kvs"]);
    for old in [1, revision(&before), revision(&before) + 1] {
        let read = with(&everything(), &json!({"revision": old}));
        etcd.refused("kv/range", &read, (11, "compacted")).await;
        let watch = json!({"create_request": {"key": "AA==", "start_revision": old}});
        let mut stream = etcd.stream("watch", &[watch]).await;
        assert_eq!(stream.next().await["created"], true);
        assert!(number(&stream.next().await["compact_revision"]) > Some(old));
    }
    assert!(put(&mut etcd, &"long".repeat(1_000), "").await > revision(&before));
    assert_eq!(
        etcd.ok("lease/timetolive", &json!({"ID": 8})).await["grantedTTL"],
        "600"
    );
    let native = format!("/api/leases/{}", (-7_i64).cast_unsigned());
    let shown = served.cluster[0].get(&native).await.json();
    assert_eq!(shown["keys_base64"][3], encode(&[0xff; 4_096]));
    etcd.ok("lease/revoke", &json!({"ID": -7})).await;
    assert_eq!(etcd.ok("kv/range", &everything()).await["count"], "100");
}

#[tokio::test]
async fn a_watch_may_start_at_the_revision_of_a_move_or_restore() {
    for (is_move, flags) in [(true, &[][..]), (true, &["--keep-revisions"]), (false, &[])] {
        let mut served = ServedCluster::single().await;
        let saved = put(&mut served.client(0), "a", "saved").await;
        let (flag, address) = if is_move {
            ("--from-etcd", served.addresses[0].clone())
        } else {
            ("--from", served.cluster[0].http_address())
        };
        let args = ["backup", flag, &address, "--out", "etcd.backup"];
        run(served.cluster.folder(), &args, 0).await;
        restore_with(&mut served.cluster, flags).await;
        if !flags.is_empty() {
            let read = with(&everything(), &json!({"revision": saved}));
            assert_eq!(served.client(0).ok("kv/range", &read).await["count"], "1");
        }

        let current = revision(&served.client(0).ok("kv/range", &everything()).await);
        let watch_from = async |start: u64| {
            let watch = json!({"create_request": {"key": encode(b"a"), "start_revision": start}});
            let mut stream = served.client(0).stream("watch", &[watch]).await;
            assert_eq!(stream.next().await["created"], true);
            stream
        };
        let skipped = watch_from(current - 1).await.next().await;
        assert_eq!(number(&skipped["compact_revision"]), Some(current));

        let mut stream = watch_from(current).await;
        let written = put(&mut served.client(0), "a", "new").await;
        let next = stream.next().await;
        let seen = number(&next["events"][0]["kv"]["mod_revision"]);
        assert_eq!(seen, Some(written), "{next}");
    }
}

#[tokio::test]
async fn only_named_users_and_writers_of_the_keys_get_leases_without_an_owner() {
    let (source, mut served) = (ServedCluster::single().await, secured().await);
    for id in [1, 2] {
        grant(&mut source.client(0), id).await;
    }
    for key in [b"a/1", b"b/\xff"] {
        source
            .client(0)
            .ok("kv/put", &json!({"key": encode(key), "lease": 1}))
            .await;
    }
    back_up(served.cluster.folder(), &source.addresses[0], 0).await;
    served.cluster[0].add_args(["-ownerless-lease-users", "named,reader"]);
    restore(&mut served.cluster).await;
    let [mut named, mut other, mut reader] =
        ["named write:c/", "other write:c/", "reader read:"].map(|it| client(&served, it));
    let (lease, denied) = (json!({"ID": 1, "keys": true}), (7, "permission denied"));
    let renew = async |user: &JsonClient| {
        user.stream("lease/keepalive", &[json!({"ID": 1})])
            .await
            .next()
            .await
    };
    let assert_refused = async |user: &mut JsonClient| {
        assert_eq!(renew(user).await["error"]["grpc_code"], 7);
        user.refused("lease/timetolive", &lease, denied).await;
        user.refused("lease/revoke", &lease, denied).await;
    };
    assert_refused(&mut other).await;
    reader.refused("lease/revoke", &lease, denied).await;
    let mut partial = client(&served, "partial write:a/");
    assert_eq!(renew(&partial).await["TTL"], "600");
    partial.refused("lease/revoke", &lease, denied).await;
    partial
        .refused("lease/revoke", &json!({"ID": 2}), denied)
        .await;
    let mut writer = client(&served, "writer write:a/ write:b/");
    assert_eq!(renew(&writer).await["TTL"], "600");
    writer.ok("lease/timetolive", &lease).await;
    assert_eq!(renew(&named).await["TTL"], "600");
    named.ok("lease/timetolive", &lease).await;
    named.ok("lease/revoke", &lease).await;

    // The id passes to an owner.
    grant(&mut other, 1).await;
    assert_refused(&mut named).await;

    let secret = secret_at(&served.cluster[0].http_address()).unwrap();
    let bearer = format!("Bearer {}", secret.token("create named write:a/"));
    let revoke = Request::delete("/api/leases/2")
        .header("Authorization", &bearer)
        .header("Idempotency-Key", "once");
    for _attempt in 0..2 {
        served.cluster[0].send(&revoke).await.expect_status(200);
    }
}
