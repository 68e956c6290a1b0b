//! A node takes the history that it lacks from another member, unless the request is `stale`.

use std::time::{Duration, Instant};

use conclave_tests::api::watch::{put, revision};
use conclave_tests::cluster::{Builder, RECOVERED_WITHIN};
use conclave_tests::etcd::ServedCluster;
use conclave_tests::etcd::json::encode;
use conclave_tests::http::assert_problem;
use conclave_tests::secured::secret_at;
use conclave_tests::tools::run;
use conclave_tests::{Cluster, Request, TestNode, wait_for};
use serde_json::{Value, json};

const SHORT_HISTORY: [&str; 2] = ["-history-revisions", "1"];
/// Together these values are larger than a frame of the peer protocol.
const LARGE_VALUES: usize = 17;
const LARGE_VALUE_BYTES: usize = 1 << 20;
/// A read that waits for a frozen member takes at least 800 ms.
const QUICK_READS: usize = 10;
const QUICK_READS_WITHIN: Duration = Duration::from_secs(5);

/// Starts a cluster in which only the last node keeps its history.
pub(crate) async fn with_one_history(builder: Builder) -> Cluster {
    let mut cluster = builder.prepare().await;
    let (_, others) = cluster.nodes_mut().split_last_mut().expect("a node");
    for node in others {
        node.add_args(SHORT_HISTORY);
    }
    cluster.form().await;
    cluster
}

/// Writes to another key until a node's own history has lost this revision.
pub(crate) async fn trim(node: &TestNode, revision: u64) {
    wait_for("a trimmed history", RECOVERED_WITHIN, async || {
        let target = format!("/api/keys/filler?revision={revision}&level=stale");
        if node.get(&target).await.status != 410 {
            // Whole pages are trimmed, and this value fills one.
            put(node, "filler", &"x".repeat(20_000)).await;
        }
        let oldest = node.status_number("oldest_revision").await;
        (oldest > revision + 1)
            .then_some(())
            .ok_or(oldest.to_string())
    })
    .await;
}

async fn delete(node: &TestNode, target: &str) -> u64 {
    let deleted = node.delete(&format!("/api/keys/{target}")).await;
    deleted.expect_number("conclave-revision")
}

/// Returns the list `field` of all pages. `cursor` is the parameter that takes a page's `next`.
async fn all_pages(node: &TestNode, target: &str, field: &str, cursor: &str) -> Vec<Value> {
    let (mut all, mut more) = (Vec::new(), String::new());
    loop {
        let page = node.get(&format!("{target}{more}")).await;
        let page = page.expect_status(200).json();
        all.extend_from_slice(page[field].as_array().expect("a list"));
        let Some(next) = page["next"].as_str() else {
            return all;
        };
        more = format!("&{cursor}={next}");
    }
}

/// Checks that both nodes have the same `count` entries. The entries may be too large to print.
async fn assert_same_pages(cluster: &Cluster, target: &str, count: usize) {
    let (field, cursor) = if target.starts_with("/api/history") {
        ("events", "before")
    } else {
        ("keys", "cursor")
    };
    let one = all_pages(&cluster[0], target, field, cursor).await;
    let other = all_pages(&cluster[1], target, field, cursor).await;
    assert_eq!((one.len(), other.len()), (count, count), "{target}");
    assert!(one == other, "{target}");
}

/// Returns a cluster whose node 0 has lost all changes of `a/` but the last, and a lost revision at
/// which `a/changed`, `a/gone` and `a/same` had the value 1.
async fn with_lost_changes(builder: Builder) -> (Cluster, u64) {
    let cluster = with_one_history(builder.nodes(2)).await;
    let node = &cluster[0];
    put(node, "a/changed", "1").await;
    put(node, "a/gone", "1").await;
    let early = put(node, "a/same", "1").await;
    put(node, "a/changed", "2").await;
    trim(node, delete(node, "a/gone").await).await;
    put(node, "a/changed", "3").await;
    (cluster, early)
}

#[tokio::test]
async fn every_read_gets_the_answer_of_the_member_that_has_the_history() {
    let (cluster, early) = with_lost_changes(Cluster::builder()).await;
    for target in [
        "/api/keys/a/changed?history=true".to_owned(),
        "/api/keys/a/changed?history=true&limit=2".to_owned(),
        format!("/api/keys/a/changed?history=true&before={early}"),
        "/api/keys/a/gone?history=true&level=consistent".to_owned(),
        format!("/api/keys/a/gone?revision={early}&format=json"),
        format!("/api/keys?prefix=a/&revision={early}&count=true"),
        format!("/api/keys?delimiter=/&revision={early}"),
        "/api/history?prefix=a/".to_owned(),
        "/api/diff?prefix=a/&from=1h".to_owned(),
    ] {
        let short = cluster[0].get(&target).await.expect_status(200);
        let whole = cluster[1].get(&target).await;
        assert_eq!(short.json(), whole.json(), "{target}");
    }
    let versions = cluster[0].get("/api/keys/a/changed?history=true").await;
    assert_eq!(versions.json()["versions"][2]["record"]["value"], "1");
    assert_eq!(versions.json()["complete"], true);

    let listing = format!("/api/keys?prefix=a/&revision={early}");
    let diff = format!("/api/diff?prefix=a/&from={early}");
    let changes = "/api/history?prefix=a/&types=put,delete";
    for (target, count) in [(&*listing, 3), (&*diff, 2), (changes, 6)] {
        assert_same_pages(&cluster, &format!("{target}&limit=1"), count).await;
    }
    let lines = Request::get(&listing).header("Accept", "application/x-ndjson");
    assert_eq!(cluster[0].send(&lines).await.text().lines().count(), 3);
}

#[tokio::test]
async fn a_stale_request_stays_on_its_node_and_names_the_start_of_its_history() {
    let (cluster, early) = with_lost_changes(Cluster::builder()).await;
    let get = async |target: &str| {
        let answer = cluster[0].get(&format!("{target}&level=stale")).await;
        assert!(answer.json()["oldest"].as_u64() > Some(early), "{answer:?}");
        answer
    };
    for target in [
        format!("/api/keys/a/gone?revision={early}"),
        format!("/api/keys?prefix=a/&revision={early}"),
        format!("/api/diff?prefix=a/&from={early}"),
        "/api/diff?prefix=a/&from=1h".to_owned(),
    ] {
        assert_problem(&get(&target).await, 410, "revision_gone");
    }
    let unknown = get("/api/keys/a/never?history=true").await;
    assert_problem(&unknown, 404, "key_not_found");
    let deleted = get("/api/keys/a/gone?history=true").await.json();
    assert_eq!(deleted["versions"].as_array().map(Vec::len), Some(1));
    let versions = get("/api/keys/a/same?history=true").await.json();
    assert_eq!(versions["versions"], json!([]));
    assert_eq!(versions["complete"], false);
    let changes = get("/api/history?prefix=a/gone&types=put").await;
    assert_eq!(changes.json()["events"], json!([]));
}

#[tokio::test]
async fn the_commands_undo_and_list_what_their_node_has_lost() {
    let (cluster, _) = with_lost_changes(Cluster::builder()).await;
    let address = format!("--addr={}", cluster[0].http_address());
    for (what, rows) in [("a/changed", 3), ("--prefix=a/", 6)] {
        let listed = run(cluster.folder(), &["history", what, "--json", &address], 0).await;
        assert_eq!(listed.stdout.lines().count(), rows, "{listed:?}");
        assert!(!listed.stderr.contains("no longer kept"), "{listed:?}");
    }
    run(cluster.folder(), &["undo", "a/gone", &address], 0).await;
    assert_eq!(cluster[0].get("/api/keys/a/gone").await.text(), "1");
}

#[tokio::test]
async fn undo_and_rollback_have_the_permissions_of_their_caller() {
    let (cluster, early) = with_lost_changes(Cluster::builder().secured()).await;
    let node = &cluster[0];
    let secret = secret_at(&node.http_address()).expect("a secret");
    let other = secret.token("create other read:b/ write:b/");
    let owner = secret.token("create owner read:a/ write:a/");
    let roll_back = |body: Value| Request::post("/api/rollback", body.to_string());
    for request in [
        Request::get("/api/keys/a/gone?history=true"),
        Request::post(&format!("/api/keys/a/gone?restore={early}"), ""),
        roll_back(json!({"prefix": "a/", "to": early})),
        roll_back(json!({"revision": early})),
    ] {
        let refused = node.send(&request.clone().token(&other)).await;
        assert_problem(&refused, 403, "forbidden");
        let served = node.send(&request.token(&owner)).await;
        assert!(matches!(served.status, 200 | 201), "{served:?}");
    }
    for key in ["changed", "gone"] {
        let read = node.get(&format!("/api/keys/a/{key}?history=true")).await;
        let newest = &read.json()["versions"][0];
        assert_eq!(newest["record"]["value"], "1");
        assert_eq!(newest["client"], "owner");
    }
    node.get("/api/keys/a/same").await.expect_status(404);
}

#[tokio::test]
async fn a_new_member_reads_and_takes_back_a_revision_that_is_larger_than_a_frame() {
    let builder = Cluster::builder().args(&["-snapshot-log-keep", "0"]);
    let mut cluster = builder.nodes(1).start().await;
    let (node, mut full) = (&cluster[0], 0);
    for number in 0..LARGE_VALUES {
        let value = "x".repeat(LARGE_VALUE_BYTES);
        full = put(node, &format!("big/{number}"), &value).await;
    }
    let emptied = delete(node, "big/?recursive=true").await;
    let snapshot = node.post("/api/cluster/snapshot", "").await;
    snapshot.expect_status(200);
    wait_for("a purge", RECOVERED_WITHIN, async || {
        let status = node.try_status().await?;
        let purged = status["purged_index"].as_u64();
        purged.filter(|it| *it > 0).ok_or(status.to_string())
    })
    .await;
    let (leader, new) = (node.http_address(), cluster.add_node());
    cluster[new].add_args(["-join", &leader]);
    cluster[new].start().await;
    assert!(cluster[new].status_number("oldest_revision").await > emptied);

    for target in [
        format!("/api/keys?prefix=big/&revision={full}&keys=true"),
        format!("/api/diff?prefix=big/&from={full}&keys=true"),
        "/api/history?prefix=big/&types=delete".to_owned(),
    ] {
        assert_same_pages(&cluster, &target, LARGE_VALUES).await;
    }
    let body = json!({"revision": emptied}).to_string();
    let preview = cluster[new].post("/api/rollback?dry_run=true", &body).await;
    assert_eq!(preview.expect_status(200).json()["added"], LARGE_VALUES);
}

#[tokio::test]
async fn a_frozen_member_delays_one_read_and_is_asked_again_when_it_goes_on() {
    let cluster = with_one_history(Cluster::builder()).await;
    let node = &cluster[0];
    let written = revision(&node.put("/api/keys/a", "1").await);
    trim(node, written).await;
    trim(&cluster[1], written).await;
    let target = format!("/api/keys/a?revision={written}");
    let wait_status = async |status: u16| {
        wait_for("the status of a read", RECOVERED_WITHIN, async || {
            let read = node.get(&target).await;
            (read.status == status).then_some(()).ok_or(read.text())
        })
        .await;
    };
    node.get(&target).await.expect_status(200);

    cluster[2].pause();
    wait_status(410).await;
    let began = Instant::now();
    for _ in 0..QUICK_READS {
        let read = node.get("/api/keys/a?history=true").await;
        assert_eq!(read.json()["complete"], false);
    }
    let took = began.elapsed();
    assert!(took < QUICK_READS_WITHIN, "{took:?}");
    cluster[2].resume();
    wait_status(200).await;
}

#[tokio::test]
async fn etcd_reads_a_members_history_unless_it_is_serializable_or_compacted() {
    let mut served = ServedCluster::start(Cluster::builder().nodes(2)).await;
    let short = served.cluster.followers().await[0];
    served.cluster[short].stop().await;
    served.cluster[short].add_args(SHORT_HISTORY);
    served.cluster[short].start().await;
    let node = &served.cluster[short];
    let first = put(node, "a", "1").await;
    let second = put(node, "a", "2").await;
    trim(node, second).await;

    let mut client = served.client(short);
    let range = json!({"key": encode(b"a"), "revision": first});
    let found = client.ok("kv/range", &range).await;
    assert_eq!(found["kvs"][0]["value"], encode(b"1"));
    let local = json!({"key": encode(b"a"), "revision": first, "serializable": true});
    client.refused("kv/range", &local, (11, "compacted")).await;
    client
        .ok("kv/compaction", &json!({"revision": second}))
        .await;
    client.refused("kv/range", &range, (11, "compacted")).await;
}
