//! A node ends and refuses etcd watches only while its full disk keeps it behind a cluster that goes
//! on. `network::lagging_nodes` shows that a slow link ends none.

use std::time::Duration;

use conclave_tests::api::locks::connect;
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::etcd::json::encode;
use conclave_tests::etcd::messages::{WatchResponse, create_watch};
use conclave_tests::etcd::{GrpcClient, GrpcStream, JsonClient, JsonStream, ServedCluster};
use conclave_tests::faults::filler::Filler;
use conclave_tests::faults::loop_disk;
use conclave_tests::report::skipped;
use conclave_tests::{Cluster, Request, TestNode, wait_for};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

const DISK_MIB: u64 = 96;
/// A state counts as behind at an age of 4.8 s.
const BEHIND_WITHIN: Duration = Duration::from_secs(20);
const DISK_FULL: &str = "conclave: this node's disk is full";

/// Writes more than the 2 MiB that a full follower still takes, and waits until it is behind.
pub(super) async fn fall_behind(leader: &TestNode, full: &TestNode) {
    wait_disk(full, "full").await;
    for _ in 0..5 {
        let written = leader.put("/api/keys/large", &"x".repeat(500_000)).await;
        assert!(written.status < 300, "{written:?}");
    }
    wait_for("a node that is behind", BEHIND_WITHIN, async || {
        let answer = full.get("/readyz").await.text();
        answer.contains("is behind").then_some(()).ok_or(answer)
    })
    .await;
}

async fn wait_disk(node: &TestNode, state: &str) {
    wait_for(
        &format!("a disk that is {state}"),
        RECOVERED_WITHIN,
        async || {
            let disk = node.try_status().await?["disk"].take();
            (disk["state"] == state)
                .then_some(())
                .ok_or_else(|| disk.to_string())
        },
    )
    .await;
}

fn create() -> Value {
    json!({"create_request": {"key": encode(b"a")}})
}

async fn watch(client: &JsonClient, create: Value) -> JsonStream {
    let mut watch = client.stream("watch", &[create]).await;
    assert_eq!(watch.next().await["created"], true);
    watch
}

async fn grpc_watch(address: &str) -> GrpcStream {
    let mut stream = GrpcClient::connect(address).await.open("Watch/Watch");
    stream.send(create_watch("a", 1, 0));
    stream
}

async fn websocket(address: &str) -> TcpStream {
    let mut socket = TcpStream::connect(address).await.expect("a node");
    let handshake = format!(
        "GET /v3/watch HTTP/1.1\r\nHost: {address}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
         Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
    );
    let sent = socket.write_all(handshake.as_bytes()).await;
    sent.expect("an open connection");
    socket
}

/// Reads until `words` have arrived. A server's WebSocket messages are plain text.
async fn read_until(socket: &mut TcpStream, words: &str) -> String {
    let mut bytes = Vec::new();
    loop {
        let read = timeout(BEHIND_WITHIN, socket.read_buf(&mut bytes)).await;
        let text = String::from_utf8_lossy(&bytes).into_owned();
        if text.contains(words) {
            return text;
        }
        assert!(matches!(read, Ok(Ok(1..))), "no `{words}` in: {text}");
    }
}

async fn assert_ends(stream: &mut JsonStream, words: &str) {
    let error = stream.next().await["error"].take();
    let message = error["message"].as_str().unwrap_or_default();
    assert!(error["code"] == 14 && message.starts_with(words), "{error}");
    assert_eq!(stream.next().await, Value::Null);
}

/// Waits until a node accepts watches again.
async fn wait_accepted(address: &str) {
    wait_for("an accepted watch", BEHIND_WITHIN, async || {
        let head = read_until(&mut websocket(address).await, "\r\n\r\n").await;
        head.starts_with("HTTP/1.1 101").then_some(()).ok_or(head)
    })
    .await;
}

#[tokio::test]
async fn a_full_follower_that_is_behind_ends_and_refuses_watches_unless_it_is_cut_off() {
    if let Some(what) = loop_disk::missing() {
        return skipped(&format!("a full disk needs {what}"));
    }
    let served = ServedCluster::start(Cluster::builder().links().disks(DISK_MIB)).await;
    let cluster = &served.cluster;
    let (leader, full) = (cluster.leader().await, cluster.followers().await[0]);
    let (address, mut client) = (&served.addresses[full], served.client(full));
    let election = json!({"name": encode(b"boss")});
    client.ok("election/campaign", &election).await;
    let observe = [election];
    let mut observer = client.stream("election/observe", &observe).await;
    assert!(observer.next().await["kv"].is_object());
    let mut ordinary = watch(&client, create()).await;
    let strict_client = served
        .client(full)
        .header("Grpc-Metadata-hasleader", "true");
    let mut strict = watch(&strict_client, create()).await;
    let mut grpc = grpc_watch(address).await;
    assert!(grpc.next::<WatchResponse>().await.created);
    let mut socket = websocket(address).await;
    read_until(&mut socket, "HTTP/1.1 101").await;
    let native = Request::get("/api/events?prefix=a&require_leader=false");
    let mut native = connect(&cluster[full], &native).await;

    let filler = Filler::fill(&[&cluster[full]]);
    fall_behind(&cluster[leader], &cluster[full]).await;
    assert_ends(&mut ordinary, DISK_FULL).await;
    assert_ends(&mut observer, DISK_FULL).await;
    assert_ends(&mut strict, "etcdserver: no leader").await;
    assert_eq!(grpc.status().await, "14");
    read_until(&mut socket, DISK_FULL).await;

    let refusal = (14, DISK_FULL);
    client.refused("watch", &create(), refusal).await;
    client
        .refused("election/observe", &observe[0], refusal)
        .await;
    assert_eq!(grpc_watch(address).await.status().await, "14");
    let refusal = read_until(&mut websocket(address).await, DISK_FULL).await;
    assert!(refusal.starts_with("HTTP/1.1 503"), "{refusal}");
    let mut strict = watch(&strict_client, create()).await;
    assert_ends(&mut strict, "etcdserver: no leader").await;
    let range = json!({"key": encode(b"boss"), "range_end": encode(b"bost"), "serializable": true});
    assert_eq!(client.ok("kv/range", &range).await["count"], "1");

    cluster.links().isolate(full);
    wait_accepted(address).await;
    let mut cut_off = watch(&client, create()).await;
    drop(filler);
    cluster[leader]
        .put("/api/keys/a", "1")
        .await
        .expect_status(201);
    wait_disk(&cluster[full], "ok").await;
    cluster.links().heal();
    assert_eq!(cut_off.next().await["events"][0]["kv"]["key"], encode(b"a"));
    native.expect("put", RECOVERED_WITHIN).await;
}

#[tokio::test]
async fn watches_go_on_when_the_leaders_disk_and_then_all_disks_are_full() {
    if let Some(what) = loop_disk::missing() {
        return skipped(&format!("full disks need {what}"));
    }
    let served = ServedCluster::start(Cluster::builder().disks(DISK_MIB)).await;
    let cluster = &served.cluster;
    let (first, others) = (cluster.leader().await, cluster.followers().await);
    let create = json!({"create_request": {"key": encode(b"a"), "progress_notify": true}});
    let mut watches = Vec::new();
    for node in 0..3 {
        watches.push(watch(&served.client(node), create.clone()).await);
    }

    let _first_filler = Filler::fill(&[&cluster[first]]);
    wait_for("another leader", RECOVERED_WITHIN, async || {
        let has_changed = cluster.leader().await != first;
        has_changed
            .then_some(())
            .ok_or_else(|| "the same".to_owned())
    })
    .await;
    let _other_fillers = Filler::fill(&[&cluster[others[0]], &cluster[others[1]]]);
    for node in cluster.nodes() {
        wait_disk(node, "full").await;
    }
    // Two progress messages take 10 s, in which a node would have come to count as behind.
    for watch in &mut watches {
        for _ in 0..2 {
            let progress = watch.next().await;
            assert!(progress["header"].is_object(), "{progress}");
        }
    }
}

#[tokio::test]
async fn a_follower_that_starts_with_a_full_disk_soon_passes_etcd_writes_on() {
    if let Some(what) = loop_disk::missing() {
        return skipped(&format!("a full disk needs {what}"));
    }
    let mut served = ServedCluster::start(Cluster::builder().disks(DISK_MIB)).await;
    let cluster = &mut served.cluster;
    let (leader, full) = (cluster.leader().await, cluster.followers().await[0]);
    let _filler = Filler::fill(&[&cluster[full]]);
    wait_disk(&cluster[full], "full").await;
    cluster[full].kill();
    // Each start lets a full follower take another 2 MiB.
    for _ in 0..8 {
        let large = "x".repeat(500_000);
        let written = cluster[leader].put("/api/keys/large", &large).await;
        assert!(written.status < 300, "{written:?}");
    }
    cluster[full].spawn();
    wait_disk(&cluster[full], "full").await;

    // The call waits while the node starts, and fails after 20 s of that.
    let put = json!({"key": encode(b"a"), "value": encode(b"1")});
    served.client(full).ok("kv/put", &put).await;
}
