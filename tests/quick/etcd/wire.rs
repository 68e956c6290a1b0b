//! Headers, frames and trailers of every served call equal those of etcd 3.5.30. Clients with their
//! own gRPC code rely on that form. `CONCLAVE_TEST_RECORD_ETCD=PATH` records the golden file again.

use std::time::Duration;

use bytes::{BufMut as _, Bytes};
use conclave_tests::campaign::System as _;
use conclave_tests::etcd::messages::{PutRequest, create_watch, frame, unframe};
use conclave_tests::etcd::{EtcdCluster, ServedCluster};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;

const GOLDEN: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/quick/transcripts/etcd-wire.txt"
);
const PART_WITHIN: Duration = Duration::from_secs(30);
/// The wait for a part that etcd did not send.
const SILENCE: Duration = Duration::from_millis(250);

const KEY: &[u8] = b"\n\x01a";
const ELECTION: &[u8] = b"\n\x01e";

/// Each call with its options and message. An option is a header, `GET`, `open` for a request that
/// does not end, `raw` for a body that has its prefix, or `any-text` if the error text is our own.
#[rustfmt::skip]
const CALLS: &[(&str, &[u8])] = &[
    ("KV/Put", KEY), ("KV/Put", b""), ("KV/Range", KEY), ("KV/Range open", KEY), ("KV/Txn", b""),
    ("KV/DeleteRange", KEY), ("KV/Compact", b"\x08\x01"), ("KV/Compact", b"\x08\x7f"),
    ("Watch/Watch raw open", b""), ("Watch/Watch raw", b""), ("Watch/Watch", b"\n\x03\n\x01a"),
    ("Lease/LeaseGrant", b"\x08\x7f\x10\x01"), ("Lease/LeaseGrant", b"\x08\x7f\x10\x01"),
    ("Lease/LeaseKeepAlive raw open", b""), ("Lease/LeaseKeepAlive raw", b""),
    ("Lease/LeaseKeepAlive raw", b"\0\0\0\0\x02\x08\x01\0\0\0\0\x02\x08\x02"),
    ("Lease/LeaseTimeToLive", b"\x08\x01"), ("Lease/LeaseLeases", b""),
    ("Cluster/MemberList", b""), ("Maintenance/Status", b""), ("Maintenance/Alarm", b""),
    ("Maintenance/Defragment", b""), ("Maintenance/MoveLeader", b""),
    ("Auth/Authenticate", b""), ("Auth/AuthStatus", b""),
    ("v3lockpb.Lock/Lock", b"\n\x01l\x10\x01"), ("v3lockpb.Lock/Lock", b"\n\x01l\x10\x07"),
    ("v3lockpb.Lock/Unlock", b"\n\x03l/1"),
    ("v3electionpb.Election/Leader", ELECTION), ("v3electionpb.Election/Observe", ELECTION),
    ("v3electionpb.Election/Campaign", b"\n\x01e\x10\x01"),
    ("v3electionpb.Election/Leader", ELECTION), ("v3electionpb.Election/Observe", ELECTION),
    ("v3electionpb.Election/Proclaim", b"\n\x07\x12\x03f/1\x20\x01"), ("v3electionpb.Election/Proclaim", b""),
    ("v3electionpb.Election/Resign", b"\n\x05\x12\x03e/1"), ("v3electionpb.Election/Resign", b""),
    ("Lease/LeaseRevoke", b"\x08\x01"), ("Lease/LeaseRevoke", b"\x08\x01"),
    ("grpc.health.v1.Health/Check", b""), ("grpc.health.v1.Health/Check", KEY), ("grpc.health.v1.Health/Watch", b""),
    ("KV/Put grpc-timeout=0n", KEY), ("KV/Put grpc-timeout=99999999H", KEY), ("KV/Put grpc-timeout=5 any-text", KEY),
    ("KV/Put content-type=application/grpc+proto", KEY), ("KV/Put content-type=application/grpc+proto", b""),
    ("KV/Put content-type=application/grpc-web any-text", KEY), ("KV/Put GET any-text", KEY),
    ("KV/Put grpc-encoding=zstd any-text", KEY), ("KV/Put grpc-encoding=gzip raw any-text", b"\x01\0\0\0\x01x"),
    ("KV/Put raw any-text", b"\x01\0\0\0\0"), ("KV/Put raw any-text", b"\0\0\0\0\x02x"), ("KV/Put raw any-text", b""),
    ("KV/Put any-text", b"\xff"), ("Watch/Watch any-text", b"\xff"), ("KV/Unknown any-text", b""),
];

fn calls() -> Vec<(&'static str, Vec<u8>)> {
    let put = |key: &str, bytes| {
        let (key, value) = (key.into(), vec![b'x'; bytes]);
        (
            "KV/Put raw",
            frame(&PutRequest {
                key,
                value,
                prev_kv: false,
            }),
        )
    };
    // Together, these events are more than a call's send buffer.
    let watches = (1..=9).flat_map(|id| create_watch("w", id, 1));
    let large = [
        put("b", 20_000),
        ("KV/Range", b"\n\x01b".to_vec()),
        put("w", 5_000),
        ("Watch/Watch raw open", watches.collect()),
    ];
    large
        .into_iter()
        .chain(CALLS.iter().map(|(call, body)| (*call, body.to_vec())))
        .collect()
}

/// Makes a call, and describes each part of its response.
async fn describe(address: String, call: &str, message: Vec<u8>, parts: mpsc::Sender<String>) {
    let words = Vec::from_iter(call.split(' '));
    let package = if call.contains('.') {
        ""
    } else {
        "etcdserverpb."
    };
    let mut request = http::Request::builder()
        .method(if words.contains(&"GET") {
            "GET"
        } else {
            "POST"
        })
        .uri(format!("http://localhost/{package}{}", words[0]));
    for (name, value) in words.iter().filter_map(|it| it.split_once('=')) {
        request = request.header(name, value);
    }
    if !call.contains("content-type") {
        request = request.header("content-type", "application/grpc");
    }
    let mut body = Vec::new();
    if !words.contains(&"raw") {
        body.put_uint(message.len() as u64, 5);
    }
    body.extend(message);
    let (mut client, connection) =
        h2::client::handshake(TcpStream::connect(address).await.expect("a connection"))
            .await
            .expect("HTTP/2");
    tokio::spawn(connection);
    let (response, mut requests) = client
        .send_request(request.body(()).expect("a request"), false)
        .expect("a stream");
    requests
        .send_data(Bytes::from(body), !words.contains(&"open"))
        .expect("an open stream");

    let (mut head, mut body) = response.await.expect("headers").into_parts();
    if words.contains(&"any-text") {
        assert!(head.headers.remove("grpc-message").is_some(), "{call}");
    }
    let say = |part| parts.try_send(part).expect("at most 64 parts");
    say(format!("{} {:?}", head.status.as_u16(), head.headers));
    while let Some(Ok(data)) = body.data().await {
        say(match unframe(&data) {
            Some((_, [])) => "one message",
            Some(_) => "several messages",
            None if data.len() == 16 << 10 => "a full frame",
            None => "a part of a message",
        }
        .to_owned());
    }
    say(body
        .trailers()
        .await
        .ok()
        .flatten()
        .map_or("end".to_owned(), |it| format!("{it:?}")));
}

/// Returns a call's line of the golden file. It waits for as many parts as `expected` has.
async fn line(address: &str, (call, message): (&'static str, Vec<u8>), expected: &str) -> String {
    let (sender, mut parts) = mpsc::channel(64);
    let task = tokio::spawn(describe(address.to_owned(), call, message, sender));
    let mut line = vec![call.to_owned()];
    loop {
        let limit = match expected {
            "" => 8 * SILENCE,
            _ if line.len() < expected.split(" | ").count() => PART_WITHIN,
            _ => SILENCE,
        };
        let Ok(Some(part)) = timeout(limit, parts.recv()).await else {
            task.abort();
            return line.join(" | ");
        };
        line.push(part);
    }
}

#[tokio::test]
async fn every_call_is_answered_in_the_form_of_etcd() {
    if let Some(binary) = std::env::var_os("CONCLAVE_TEST_RECORD_ETCD") {
        let etcd = EtcdCluster::start(binary.as_ref()).await;
        let (leader, mut lines) = (&etcd.all_addresses()[etcd.leader().await], Vec::new());
        for call in calls() {
            lines.push(line(leader, call, "").await + "\n");
        }
        std::fs::write(GOLDEN, lines.concat()).unwrap();
    }
    let (served, golden) = (
        ServedCluster::single().await,
        std::fs::read_to_string(GOLDEN).unwrap(),
    );
    assert_eq!(golden.lines().count(), calls().len());
    for (call, expected) in calls().into_iter().zip(golden.lines()) {
        assert_eq!(line(&served.addresses[0], call, expected).await, expected);
    }
}
