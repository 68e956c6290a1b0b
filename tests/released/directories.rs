//! Data directories and a backup of a three-node cluster, written by a released server. The server
//! under test must read them without loss, and raise them to data format 6.
//!
//! The directories store the members' Raft addresses. So each node has a fixed, otherwise unused
//! Raft address in 127.0.0.0/8, and only one such cluster runs at a time. HTTP addresses change on
//! every start.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;
use std::time::Duration;

use conclave_tests::api::leases::{assert_format, stored_format};
use conclave_tests::cluster::run::run_in;
use conclave_tests::tools::{DONE_WITHIN, run, text};
use conclave_tests::{Cluster, Request, TestNode, wait_for};
use serde_json::{Map, Value, json};

use crate::recording::{self, RecordedFacts};
use crate::turn::Turn;

/// The data format in which every recorded directory and backup must end.
pub(crate) const OPENED_FORMAT: u8 = 6;
const NODES: usize = 3;
/// Timeout for a quick operation on a busy machine.
pub(crate) const SOON: Duration = Duration::from_secs(30);
const DIRECTORIES: &str = "cluster";
const BACKUP: &str = "backup.snap";
/// A file that ends in this many zeros counts as allocated ahead.
const MIN_ALLOCATED_BYTES: usize = 4096;
/// In the recorded name of an allocated file, its full length follows this text.
const LENGTH_SEPARATOR: &str = ".zeros-to-";
/// Fields that vary between runs: durations and HTTP addresses.
const OF_THE_MOMENT: [&str; 4] = ["ttl_ms", "held_ms", "waiting_ms", "http"];

/// Opens the directories and the backup of one release, and returns everything that is in them.
/// A cluster that is being recorded runs with `flags`.
pub(crate) async fn facts(from: &Path, flags: &[&str]) -> RecordedFacts {
    let _turn = Turn::Cluster.take().await;
    if recording::target().is_some() {
        record(from, flags).await;
    }
    let mut cluster = prepare().await;
    for node in cluster.nodes() {
        let saved = from.join(DIRECTORIES).join(node.name());
        copy(&saved, &node.data_dir()).unwrap_or_else(|error| panic!("{saved:?}: {error}"));
    }
    let mut facts = RecordedFacts::new();
    facts.insert("tools".to_owned(), tools(&cluster).await);
    for node in cluster.nodes_mut() {
        node.spawn();
    }
    for node in cluster.nodes_mut() {
        node.wait_ready().await;
    }
    cluster.wait_voters(NODES).await;
    for node in cluster.nodes() {
        assert_opened_format(node).await;
    }
    wait_expired(&cluster[0]).await;
    cluster.assert_converged().await;
    for node in cluster.nodes() {
        facts.insert(node.name().to_owned(), contents(node).await);
    }
    cluster[0]
        .put("/api/keys/new", "1")
        .await
        .expect_status(201);
    assert_lock_and_request_survive(&cluster[1], &facts["node1"]).await;
    assert_snapshot_keeps_all(&mut cluster).await;
    drop(cluster);
    facts.insert("backup".to_owned(), restored(&from.join(BACKUP)).await);
    facts
}

/// Waits until the node has that data format, in its status and in `node.json`.
pub(crate) async fn assert_opened_format(node: &TestNode) {
    // A release that is being recorded may keep an older one.
    if recording::target().is_none() {
        assert_format(node, OPENED_FORMAT.into()).await;
    }
}

/// The recorded holder still renews its lock and writes under it. The recorded request is not applied again.
async fn assert_lock_and_request_survive(node: &TestNode, contents: &Value) {
    let holder = &contents["locks"]["held"]["holder"];
    let renewal = json!({"owner": "holder", "session": holder["session"], "ttl_ms": 3_600_000});
    let renewed = node.post("/api/locks/held", &renewal.to_string()).await;
    assert_eq!(renewed.expect_status(200).json()["token"], holder["token"]);
    let fence = format!("held;token={}", holder["token"]);
    let fenced = Request::put("/api/keys/fenced", "1").header("Conclave-Lock", &fence);
    node.send(&fenced).await.expect_status(201);
    let once = Request::put("/api/keys/once", "1").header("Idempotency-Key", "once");
    let repeated = node.send(&once).await.expect_status(201);
    assert_eq!(repeated.header("conclave-replayed"), Some("true"));
}

/// Nothing may change through a start from a snapshot in the new format.
async fn assert_snapshot_keeps_all(cluster: &mut Cluster) {
    let stored = async |node: &TestNode| {
        let keys = node.get("/api/keys?limit=1000").await.expect_status(200);
        let locks = node.get("/api/locks").await.expect_status(200);
        [
            named(&keys.json()["keys"], "key"),
            named(&locks.json()["locks"], "name"),
        ]
    };
    let before = stored(&cluster[0]).await;
    for node in cluster.nodes() {
        let snapshot = node.post("/api/cluster/snapshot", "").await;
        snapshot.expect_status(200);
    }
    cluster.restart_all().await;
    cluster.assert_converged().await;
    assert_eq!(stored(&cluster[0]).await, before);
}

async fn prepare() -> Cluster {
    prepare_in("127.83.17", NODES).await
}

/// Prepares nodes whose Raft addresses begin with `network`, and that have no age limit on history.
pub(crate) async fn prepare_in(network: &str, nodes: usize) -> Cluster {
    let mut cluster = Cluster::builder().nodes(nodes).prepare().await;
    for (index, node) in cluster.nodes_mut().iter_mut().enumerate() {
        let (name, http) = (node.name().to_owned(), node.http_address());
        let raft = format!("{network}.{}:18317", index + 1);
        let args = ["-id", &name, "-haddr", &http, "-raddr", &raft];
        node.set_args(args);
        node.add_args(["-history-age", "876000h"]);
    }
    cluster
}

/// Runs the tools on each stopped node's directory and returns their exit codes.
async fn tools(cluster: &Cluster) -> Value {
    let mut codes = Map::new();
    for node in cluster.nodes() {
        let folder = node.working_dir();
        for tool in ["backup", "recover"] {
            let data = text(&node.data_dir());
            let words = [tool, "--data-dir", &data, "--out", tool];
            let exit = run_in(&folder, &words, &[], DONE_WITHIN).await;
            let code = exit.status.code();
            codes.insert(format!("{tool} of {}", node.name()), code.into());
        }
        let recovered = fs::read(folder.join("recover/node.json")).expect("a recovered directory");
        let recovered: Value = serde_json::from_slice(&recovered).expect("JSON");
        if recording::target().is_none() {
            assert_eq!(recovered["format"], OPENED_FORMAT, "{recovered}");
        }
    }
    codes.into()
}

/// Waits for the expiry of a key that had a few seconds of TTL left when the directories were
/// saved.
async fn wait_expired(node: &TestNode) {
    wait_for("the key's expiry", SOON, async || {
        let read = node.get("/api/keys/short-lived").await;
        match read.status {
            404 => Ok(()),
            _ => Err(format!("{read:?}")),
        }
    })
    .await;
}

/// Returns a node's full contents, without time-dependent values.
pub(crate) async fn contents(node: &TestNode) -> Value {
    let get = async |target: &str| node.get(target).await.expect_status(200).json();
    let listing = get("/api/keys?limit=1000&level=stale").await;
    let keys = named(&listing["keys"], "key");
    let mut history = Map::new();
    for key in ["text", "deleted", "short-lived"] {
        let mut past = get(&format!("/api/keys/{key}?history=true&level=stale")).await;
        let versions = past["versions"].as_array_mut().expect("versions");
        // The short-lived key expired during this run.
        versions.retain(|version| version["change"] != "expire");
        let versions = named(&past["versions"], "revision");
        let versions = json!({"versions": versions, "complete": past["complete"]});
        history.insert(key.to_owned(), versions);
    }
    let locks = get("/api/locks?level=stale").await;
    let status = get("/api/status").await;
    let request = get("/api/requests/once").await;
    json!({
        "keys": keys,
        "multi-master keys": multi_master_keys(node).await,
        "history": history,
        "locks": named(&locks["locks"], "name"),
        "request": lasting(&request),
        "members": named(&status["members"], "node"),
        "cluster": status["cluster_id"],
    })
}

/// Returns an array's elements as an object whose keys are the values of `field`.
pub(crate) fn named(items: &Value, field: &str) -> Value {
    let items = items.as_array().expect("an array").iter();
    let items = items.map(|item| {
        let name = &item[field];
        let name = name
            .as_str()
            .map_or_else(|| name.to_string(), str::to_owned);
        (name, lasting(item))
    });
    Value::Object(items.collect())
}

/// Returns a copy with time-dependent fields replaced by `true`.
fn lasting(value: &Value) -> Value {
    match value {
        Value::Object(fields) => {
            let fields = fields.iter().map(|(name, value)| {
                let is_of_the_moment = OF_THE_MOMENT.contains(&name.as_str()) && !value.is_null();
                let value = match is_of_the_moment {
                    true => true.into(),
                    false => lasting(value),
                };
                (name.clone(), value)
            });
            Value::Object(fields.collect())
        }
        // Keyed by index, because the elements may gain fields.
        Value::Array(items) => {
            let items = items.iter().enumerate();
            let items = items.map(|(index, item)| (index.to_string(), lasting(item)));
            Value::Object(items.collect())
        }
        other => other.clone(),
    }
}

/// Restores a backup as the node's directory, which must have data format 6 before any start.
pub(crate) async fn restore(backup: &Path, node: &TestNode, flags: &[&str]) {
    let (from, to) = (text(backup), text(&node.data_dir()));
    let mut words = vec!["restore", "--in", &from, "--out", &to, "--id", node.name()];
    words.extend_from_slice(flags);
    run(&node.working_dir(), &words, 0).await;
    if recording::target().is_none() {
        assert_eq!(stored_format(node), u64::from(OPENED_FORMAT), "{from}");
    }
}

/// Restores the backup into a new cluster and returns its keys and locks.
pub(crate) async fn restored(backup: &Path) -> Value {
    let mut cluster = Cluster::builder().nodes(1).prepare().await;
    let node = &mut cluster[0];
    restore(backup, node, &[]).await;
    node.start().await;
    assert_opened_format(node).await;
    wait_expired(node).await;
    let keys = node.get("/api/keys?limit=1000").await.expect_status(200);
    let locks = node.get("/api/locks").await.expect_status(200);
    json!({
        "keys": named(&keys.json()["keys"], "key"),
        "locks": named(&locks.json()["locks"], "name"),
        "multi-master keys": multi_master_keys(node).await,
    })
}

/// Returns all values of all multi-master keys, once the node has those of the other members.
pub(crate) async fn multi_master_keys(node: &TestNode) -> Value {
    let keys = wait_for("the multi-master keys", SOON, async || {
        let keys = node.get("/api/multi/keys?limit=1000").await;
        match keys.status {
            200 => Ok(keys.json()),
            _ => Err(format!("{keys:?}")),
        }
    });
    named(&keys.await, "key")
}

/// Fills a new cluster and saves its data directories. Two nodes stop cleanly;
/// the third is killed before the last write.
async fn record(folder: &Path, flags: &[&str]) {
    fs::create_dir_all(folder).expect("a folder for the recording");
    let mut cluster = prepare().await;
    for node in cluster.nodes_mut() {
        node.add_args(flags.iter().copied());
    }
    cluster.form().await;
    fill(&cluster).await;
    fill_multi_master(&cluster).await;
    for node in cluster.nodes() {
        let snapshot = node.post("/api/cluster/snapshot", "").await;
        snapshot.expect_status(200);
    }
    let node = &cluster[0];
    for value in ["fourth", "fifth"] {
        node.put("/api/keys/text", value).await.expect_status(200);
    }
    let short = node.put("/api/keys/short-lived?ttl=6s", "gone soon").await;
    short.expect_status(201);
    let backup = ["backup", "--from", &node.http_address(), "--out", BACKUP];
    let exit = run_in(&node.working_dir(), &backup, &[], DONE_WITHIN).await;
    assert_eq!(exit.status.code(), Some(0), "{exit:#?}");
    fs::copy(node.working_dir().join(BACKUP), folder.join(BACKUP)).expect("a backup");
    cluster.assert_converged().await;
    let short = cluster[0].get("/api/keys/short-lived").await;
    short.expect_status(200);
    cluster[2].kill();
    let last = cluster[0].put("/api/keys/last", "without node2").await;
    last.expect_status(201);
    for index in [0, 1] {
        assert_eq!(cluster[index].stop().await.code(), Some(0));
    }
    let saved = folder.join(DIRECTORIES);
    if saved.exists() {
        fs::remove_dir_all(&saved).expect("an old recording");
    }
    for node in cluster.nodes() {
        save(&node.data_dir(), &saved.join(node.name())).expect("a saved directory");
    }
}

async fn fill(cluster: &Cluster) {
    let [first, second, third] = cluster.nodes() else {
        panic!("three nodes")
    };
    let put = async |node: &TestNode, target: &str, value: &[u8]| {
        let target = format!("/api/keys/{target}");
        let request = Request::put(&target, value).header("Conclave-Client", "recorder");
        let answer = node.send(&request).await;
        assert!(matches!(answer.status, 200 | 201), "{answer:?}");
    };
    for value in ["first", "second", "third"] {
        put(first, "text", value.as_bytes()).await;
    }
    put(second, "bytes", &[0, 159, 146, 150, 255]).await;
    put(second, "empty", b"").await;
    put(second, "long", "0123456789".repeat(20).as_bytes()).await;
    put(third, "dir/%C3%BCber%20uns", b"a key beyond ASCII").await;
    put(third, "long-lived?ttl=8760h", b"has a deadline").await;
    for (method, target, body) in [
        ("PUT", "/api/keys/deleted", "1"),
        ("DELETE", "/api/keys/deleted", ""),
        ("POST", "/key", r#"{"one":"1","two":"2"}"#),
        (
            "POST",
            "/api/txn",
            r#"{"then":[{"op":"put","key":"txn","value":"3"}]}"#,
        ),
        (
            "POST",
            "/api/locks/held",
            r#"{"owner":"holder","ttl_ms":3600000}"#,
        ),
        ("POST", "/api/locks/free", r#"{"owner":"nobody"}"#),
        ("DELETE", "/api/locks/free?force=true", ""),
    ] {
        let answer = first.send(&Request::new(method, target).body(body)).await;
        assert!(matches!(answer.status, 200 | 201), "{target}: {answer:?}");
    }
    let waits = second.post(
        "/api/locks/held",
        r#"{"owner":"waiter","ttl_ms":3600000,"wait_ms":1}"#,
    );
    waits.await.expect_status(423);
    let once = Request::put("/api/keys/once", "1").header("Idempotency-Key", "once");
    first.send(&once).await.expect_status(201);
}

/// Writes multi-master keys through all nodes: plain, binary, replaced, deleted and in conflict.
async fn fill_multi_master(cluster: &Cluster) {
    let target = |key: &str| format!("/api/multi/keys/{key}");
    let json = Request::put(&target("orders/1"), r#"{"item": "lamp"}"#);
    let conflicting =
        |value| Request::put(&target("cart"), value).header("Conclave-Context", "none");
    for (node, request) in [
        (0, json.header("Content-Type", "application/json")),
        (1, Request::put(&target("bytes"), [0, 159, 146, 150, 255])),
        (2, Request::put(&target("%C3%BCber"), "first")),
        (2, Request::put(&target("%C3%BCber"), "second")),
        (1, Request::put(&target("deleted"), "1")),
        (1, Request::delete(&target("deleted"))),
        (0, conflicting("apples")),
        (2, conflicting("pears")),
    ] {
        let answer = cluster[node].send(&request).await;
        assert!(matches!(answer.status, 200 | 201), "{answer:?}");
    }
    wait_for("equal multi-master keys on all nodes", SOON, async || {
        let mut hashes = Vec::new();
        for node in cluster.nodes() {
            hashes.push(node.get("/api/multi").await.json()["hash"].clone());
        }
        hashes.dedup();
        (hashes.len() == 1)
            .then_some(())
            .ok_or(format!("{hashes:?}"))
    })
    .await;
}

/// Records a data directory. Allocated files are stored without their final zeros.
pub(crate) fn save(from: &Path, to: &Path) -> io::Result<()> {
    copy_files(from, to, |name, bytes, folder| {
        if !is_allocated(bytes) {
            return fs::write(folder.join(name), bytes);
        }
        let last = bytes.iter().rposition(|byte| *byte != 0);
        let name = format!("{name}{LENGTH_SEPARATOR}{}", bytes.len());
        fs::write(folder.join(name), &bytes[..last.map_or(0, |at| at + 1)])
    })
}

/// Copies a recorded data directory, and gives allocated files their zeros back.
pub(crate) fn copy(from: &Path, to: &Path) -> io::Result<()> {
    copy_files(from, to, |name, bytes, folder| {
        let Some((name, length)) = name.split_once(LENGTH_SEPARATOR) else {
            return fs::write(folder.join(name), bytes);
        };
        let mut file = File::create(folder.join(name))?;
        file.write_all(bytes)?;
        file.set_len(length.parse().map_err(io::Error::other)?)
    })
}

pub(crate) fn is_allocated(file: &[u8]) -> bool {
    file.ends_with(&[0; MIN_ALLOCATED_BYTES])
}

/// Calls `write` with each file's name, its contents, and its folder below `to`.
fn copy_files(
    from: &Path,
    to: &Path,
    write: fn(&str, &[u8], &Path) -> io::Result<()>,
) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        let source = from.join(&name);
        if source.is_dir() {
            copy_files(&source, &to.join(name), write)?;
        } else {
            write(&name.to_string_lossy(), &fs::read(source)?, to)?;
        }
    }
    Ok(())
}
