//! With little memory, clients wait for each other but do not fail. Only a slow client is ended.

use std::net::SocketAddr;
use std::time::Duration;

use conclave_tests::cluster::usage::peak_resident_bytes;
use conclave_tests::etcd::messages::{
    AnyResponse, GrantRequest, IdRequest, KeepAliveResponse, PutRequest, RangeRequest,
    WatchResponse, create_watch, frame,
};
use conclave_tests::etcd::{GrpcClient, GrpcStream, ServedCluster};
use conclave_tests::{Cluster, Request, wait_for};
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpSocket, TcpStream, lookup_host};
use tokio::task::JoinSet;

const MIB: usize = 1 << 20;
/// With loopback's larger segments, the kernel takes megabytes for each client before it stalls.
const ETHERNET_SEGMENT_BYTES: u32 = 1_460;

async fn small_node() -> (ServedCluster, GrpcClient) {
    let builder = Cluster::builder()
        .nodes(1)
        .args(&["-memory-limit", "512MiB"]);
    let served = ServedCluster::start(builder).await;
    let client = GrpcClient::connect(&served.addresses[0]).await;
    (served, client)
}

fn put(bytes: usize) -> PutRequest {
    PutRequest {
        key: "k".into(),
        value: vec![b'x'; bytes],
        prev_kv: true,
    }
}

async fn watch(client: &GrpcClient) -> GrpcStream {
    let mut stream = client.open("Watch/Watch");
    stream.send(create_watch("k", 0, 0));
    assert!(stream.next::<WatchResponse>().await.created);
    stream
}

/// Waits for an ending, for less than the 30 s after which any stalled client is ended.
async fn assert_ended(served: &ServedCluster, reason: &str, logged: &str) {
    let (node, sample) = (
        &served.cluster[0],
        format!("conclave_slow_clients_ended_total{{reason=\"{reason}\"}} "),
    );
    wait_for("a counted ending", Duration::from_secs(20), async || {
        let page = node.get("/metrics").await.text();
        let count = page.lines().find_map(|line| line.strip_prefix(&sample));
        count
            .filter(|it| *it != "0")
            .map(drop)
            .ok_or(format!("{count:?}"))
    })
    .await;
    node.wait_logs(&[logged]).await;
    assert!(peak_resident_bytes(node.process_id()) < Some(512 << 20));
}

#[tokio::test]
async fn large_calls_of_one_connection_wait_for_each_other_and_succeed() {
    let (_served, client) = small_node().await;
    let calls = (0..64).map(|n| {
        client
            .begin("KV/Put", &put([780_000, 100_000][n % 2]))
            .status()
    });
    assert_eq!(JoinSet::from_iter(calls).join_all().await, ["0"; 64]);
}

#[tokio::test]
async fn a_burst_of_renewals_and_many_streams_block_no_call() {
    let (_served, client) = small_node().await;
    client
        .begin("Lease/LeaseGrant", &GrantRequest { ttl: 600, id: 1 })
        .only::<AnyResponse>()
        .await;
    let mut watches = Vec::from_iter((0..2_048).map(|_| client.open("Watch/Watch")));
    watches[2_047].send(create_watch("k", 0, 0));
    assert!(watches[2_047].next::<WatchResponse>().await.created);
    assert_eq!(client.open("Watch/Watch").status().await, "8");
    let mut renewals = client.open("Lease/LeaseKeepAlive");
    (0..10_000).for_each(|_| renewals.send(frame(&IdRequest { id: 1 })));
    assert_eq!(client.begin("KV/Put", &put(MIB)).status().await, "0");
    for _ in 0..10_000 {
        assert_eq!(KeepAliveResponse { id: 1, ttl: 600 }, renewals.next().await);
    }
}

#[tokio::test]
async fn watchers_that_do_not_read_are_ended_and_the_others_go_on() {
    let (served, client) = small_node().await;
    let mut stalled = Vec::new();
    for _ in 0..34 {
        stalled.push(watch(&client).await);
    }
    let (mut healthy, keys) = (watch(&client).await, ["k".to_owned()]);
    for _ in 0..3 {
        let revision = client.put_all(&keys, MIB).await;
        let event = healthy.next::<WatchResponse>().await.events.remove(0);
        assert_eq!(event.kv.unwrap().mod_revision, revision);
    }
    assert_ended(&served, "not_reading", "does not read").await;
    assert_eq!(stalled.remove(0).status().await, "14");
}

#[tokio::test]
async fn unread_sse_streams_of_large_old_values_stay_within_the_limit() {
    // These changes overfill the ring, so each stream must read the first ones from disk.
    stall_sse_streams(&vec!["k".to_owned(); 40], "/api/events?since=0").await;
}

#[tokio::test]
async fn unread_sse_streams_of_a_large_state_stay_within_the_limit() {
    let keys = Vec::from_iter((0..12).map(|n| n.to_string()));
    stall_sse_streams(&keys, "/api/events?since=1000000&on_compacted=snapshot").await;
}

async fn stall_sse_streams(keys: &[String], target: &str) {
    let (served, client) = small_node().await;
    client.load(keys, 1, MIB).await;
    let mut stalled = Vec::new();
    // Each holds 1 MiB. A stream is ended only when they need more than their 32 MiB.
    for _ in 0..conclave_tests::settings::by_tier(48, 300) {
        stalled.push(sent(&served, &Request::get(target), usize::MAX).await);
    }
    assert_eq!(client.begin("KV/Put", &put(MIB)).status().await, "0");
    assert_ended(&served, "not_reading", "does not read").await;
}

#[tokio::test]
async fn unread_responses_give_way_on_both_ports() {
    for is_native in [false, true] {
        let (served, client) = small_node().await;
        client
            .load(&Vec::from_iter((0..7).map(|n| n.to_string())), 1, MIB)
            .await;
        let all = RangeRequest {
            key: "0".into(),
            range_end: "9".into(),
            ..RangeRequest::default()
        };
        let (mut calls, mut sockets) = (Vec::new(), Vec::new());
        for _ in 0..12 {
            if is_native {
                sockets.push(sent(&served, &Request::get("/api/keys"), usize::MAX).await);
            } else {
                calls.push(client.begin("KV/Range", &all));
            }
        }
        assert_ended(&served, "not_reading", "does not read").await;
        assert_eq!(client.begin("KV/Put", &put(MIB)).status().await, "0");
    }
}

/// Sends the first `bytes` of a native request, and reads nothing.
async fn sent(served: &ServedCluster, request: &Request, bytes: usize) -> TcpStream {
    let address = served.cluster[0].http_address();
    let mut servers = lookup_host(&address).await.expect("an address");
    let server = servers.find(SocketAddr::is_ipv4).expect("an IPv4 address");
    let socket = TcpSocket::new_v4().expect("a socket");
    socket2::SockRef::from(&socket)
        .set_tcp_mss(ETHERNET_SEGMENT_BYTES)
        .expect("a segment size");
    let mut socket = socket.connect(server).await.expect("a connection");
    let request = request.render(&address);
    socket
        .write_all(&request[..bytes.min(request.len())])
        .await
        .expect("a sent request");
    socket
}

#[tokio::test]
async fn unfinished_requests_give_way_on_both_ports() {
    for is_native in [false, true] {
        let (served, client) = small_node().await;
        let (mut calls, mut sockets) = (Vec::new(), Vec::new());
        for _ in 0..20 {
            if is_native {
                sockets
                    .push(sent(&served, &Request::put("/api/keys/k", vec![0; MIB]), 20_000).await);
            } else {
                let mut call = client.open("KV/Put");
                call.send(frame(&put(MIB))[..20_000].to_vec());
                calls.push(call);
            }
        }
        assert_eq!(client.begin("KV/Put", &put(MIB)).status().await, "0");
        assert_ended(&served, "not_sending", "sends too slowly").await;
    }
}
