//! Connections of the etcd port: clients that pause or vanish, and probes of a starting node.

use std::io::Write as _;
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use conclave_tests::cluster::Ports;
use conclave_tests::etcd::JsonClient;
use conclave_tests::faults::far_host::{self, FarHost};
use conclave_tests::report::skipped;
use conclave_tests::wait::keep_fault_for;
use conclave_tests::{Cluster, wait_for};
use serde_json::json;

const SOON: Duration = Duration::from_secs(30);
/// A ping every 10 s, which may stay unacknowledged for 20 s.
const NOTICED_WITHIN: Duration = Duration::from_secs(30 + 5);

/// Calls `Lock` on the name `job`. Like a paused process, the client then answers no ping.
fn call_lock(mut socket: &TcpStream, lease: u8) {
    let frame = |kind, flags, stream, data: &[u8]| {
        [
            &[0, 0, data.len() as u8, kind, flags, 0, 0, 0, stream],
            data,
        ]
        .concat()
    };
    let headers =
        b"\x83\x86\x04\x13/v3lockpb.Lock/Lock\x01\x09localhost\x0f\x10\x10application/grpc";
    let message = [&b"\0\0\0\0\x07\n\x03job\x10"[..], &[lease]].concat();
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    let all = [
        preface,
        frame(4, 0, 0, b""),
        frame(1, 4, 1, headers),
        frame(0, 1, 1, &message),
    ];
    socket.write_all(&all.concat()).expect("an open socket");
}

async fn queue_becomes(client: &mut JsonClient, leases: &[&str], within: Duration) {
    wait_for("the queue", within, async || {
        let range = client
            .ok("kv/range", &json!({"key": "AA==", "range_end": "AA=="}))
            .await;
        let found = Vec::from_iter(
            range["kvs"]
                .as_array()
                .expect("keys")
                .iter()
                .map(|it| &it["lease"]),
        );
        (found == leases).then_some(()).ok_or(range.to_string())
    })
    .await;
}

#[tokio::test]
async fn a_paused_waiter_keeps_its_place_and_a_vanished_one_loses_it() {
    if let Some(what) = far_host::missing() {
        return skipped(&format!("a vanishing etcd client needs {what}"));
    }
    let mut cluster = Cluster::builder().nodes(1).prepare().await;
    let port = Ports::reserve().http;
    let address = format!("127.0.0.1:{port}");
    cluster[0].add_args([
        "-etcd-addr",
        &address,
        "-etcd-listen",
        &format!("0.0.0.0:{port}"),
    ]);
    cluster[0].start().await;
    let (mut client, host) = (JsonClient::new(&address), FarHost::create());
    for id in 1..=3 {
        client
            .ok("lease/grant", &json!({"ID": id, "TTL": 600}))
            .await;
    }
    client
        .ok("lock/lock", &json!({"name": "am9i", "lease": 1}))
        .await;
    let (paused, far) = (
        TcpStream::connect(&address).unwrap(),
        host.connect(port).unwrap(),
    );
    call_lock(&paused, 2);
    call_lock(&far, 3);
    queue_becomes(&mut client, &["1", "2", "3"], SOON).await;
    host.vanish();
    queue_becomes(&mut client, &["1", "2"], NOTICED_WITHIN).await;
    // Version 0.4.0 closed a paused client's connection after 40 s.
    keep_fault_for(Duration::from_secs(15)).await;
    queue_becomes(&mut client, &["1", "2"], SOON).await;
}

#[tokio::test]
async fn tls_prefers_http1_only_while_the_node_starts() {
    let mut cluster = Cluster::builder().nodes(2).secured().prepare().await;
    let address = format!("127.0.0.1:{}", Ports::reserve().http);
    let first = cluster[0].http_address();
    cluster[1].add_args(["-etcd-addr", &address, "-join", &first]);
    let probe_gets = async |wanted: &str| {
        wait_for(wanted, SOON, async || {
            let mut curl = Command::new("curl");
            curl.args(
                "-ks -m 3 --noproxy * --http2 -o /dev/null -w %{http_code},%{http_version}"
                    .split(' '),
            );
            let output = curl
                .arg(format!("https://{address}/livez"))
                .output()
                .unwrap();
            (output.stdout == wanted.as_bytes())
                .then_some(())
                .ok_or(format!("{output:?}"))
        })
        .await;
    };
    cluster[1].spawn();
    probe_gets("200,1.1").await;
    cluster[0].start().await;
    probe_gets("200,2").await;
}
