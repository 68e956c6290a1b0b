//! `conclave backup --from-etcd` against a server with a fixed list of replies, for what a real etcd
//! does only at the wrong moment.

use std::time::Duration;

use conclave_tests::etcd::ServedCluster;
use conclave_tests::etcd::json::number;
use conclave_tests::wait::wait_for;
use http::{HeaderMap, Response};
use prost::encoding::{bytes, int64};
use serde_json::json;
use tempfile::TempDir;
use tokio::net::TcpListener;

use super::moving::{back_up, everything, restore};
use super::revision;

/// A response body, or a gRPC code with its text.
type ScriptedReply = Result<Vec<u8>, (u16, &'static str)>;

/// Encodes a message from its numbers and its other fields, each with its tag.
fn message(numbers: &[(u32, i64)], others: &[(u32, Vec<u8>)]) -> Vec<u8> {
    let mut encoded = Vec::new();
    for (tag, value) in numbers {
        int64::encode(*tag, value, &mut encoded);
    }
    for (tag, value) in others {
        bytes::encode(*tag, value, &mut encoded);
    }
    encoded
}

fn reply(numbers: &[(u32, i64)], others: &[(u32, Vec<u8>)]) -> ScriptedReply {
    let encoded = message(numbers, others);
    Ok([&[0][..], &(encoded.len() as u32).to_be_bytes(), &encoded].concat())
}

fn header(cluster: i64, revision: i64) -> ScriptedReply {
    reply(&[], &[(1, message(&[(1, cluster), (3, revision)], &[]))])
}

/// Returns one entry of a page.
fn entry(key: &str, value_bytes: usize, lease: i64) -> (u32, Vec<u8>) {
    let fields = [(1, key.into()), (5, vec![0; value_bytes])];
    (2, message(&[(2, 2), (3, 2), (4, 1), (6, lease)], &fields))
}

/// Answers calls in their order until the test ends, and returns the address.
async fn serve(script: Vec<ScriptedReply>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    tokio::spawn(async move {
        let (mut script, mut requests) = (script.into_iter(), Vec::new());
        while let Ok((socket, _)) = listener.accept().await {
            let mut connection = h2::server::handshake(socket).await.expect("HTTP/2");
            while let Some(Ok((request, mut responder))) = connection.accept().await {
                // Dropping an unread request would reset its call.
                requests.push(request);
                let reply = script.next().expect("no further call");
                let (code, text) = reply.clone().err().unwrap_or_default();
                let mut trailers = HeaderMap::new();
                trailers.insert("grpc-status", code.into());
                trailers.insert("grpc-message", text.parse().expect("ASCII"));
                let mut body = responder
                    .send_response(Response::new(()), false)
                    .expect("an open call");
                body.send_data(reply.unwrap_or_default().into(), false)
                    .expect("an open call");
                body.send_trailers(trailers).expect("an open call");
            }
        }
    });
    address
}

#[tokio::test]
async fn a_backup_outlasts_what_happens_to_etcd_meanwhile() {
    const FAR_AHEAD: i64 = 1 << 51;
    let source = serve(vec![
        header(1, 5),
        header(1, 5),
        reply(&[(3, 1)], &[entry("deleted later", 0, 0)]),
        Err((11, "etcdserver: mvcc: required revision has been compacted")),
        header(1, FAR_AHEAD),
        // The start of a page of 1 GiB.
        Ok(vec![0, 0x40, 0, 0, 0]),
        Err((14, "etcdserver: leader changed")),
        header(1, FAR_AHEAD),
        reply(&[], &[entry("ended", 0, 1), entry("kept", 0, 2)]),
        // The list of leases, and the TTL of each.
        reply(&[], &[]),
        reply(&[(3, -1)], &[]),
        reply(&[(3, 999), (4, 5_000)], &[]),
        header(1, FAR_AHEAD + 1),
        // `AuthStatus` fails.
        Err((13, "broken")),
    ]);
    let mut served = ServedCluster::single().await;
    let messages = back_up(served.cluster.folder(), &source.await, 0).await;
    for words in [
        "starting over",
        "trying again",
        "written to meanwhile",
        "cannot check whether etcd has authentication",
        "keys 2, leases 2",
    ] {
        assert!(messages.contains(words), "{messages}");
    }
    restore(&mut served.cluster).await;
    let lease = served
        .client(0)
        .ok("lease/timetolive", &json!({"ID": 2}))
        .await;
    assert_eq!(lease["grantedTTL"], "5000");
    assert!(
        (500..=1_000).contains(&number(&lease["TTL"]).unwrap()),
        "{lease}"
    );
    assert!(revision(&lease) > FAR_AHEAD.cast_unsigned() + 1);
    let has_one_key = async || {
        let all = served.client(0).ok("kv/range", &everything()).await;
        (all["count"] == "1").then_some(()).ok_or(all.to_string())
    };
    wait_for(
        "the ended lease expires",
        Duration::from_secs(30),
        has_one_key,
    )
    .await;
}

#[tokio::test]
async fn data_beyond_a_limit_and_mixed_clusters_leave_no_file() {
    let folder = TempDir::new().unwrap();
    let crowded = (0..10_001).map(|it| entry(&format!("{it:05}"), 0, 10));
    for (page, words) in [
        (vec![entry(&"k".repeat(4_097), 0, 0)], "key of 4097 bytes"),
        (
            vec![entry("big", 2 << 20, 0)],
            "`big`: value of 2097152 bytes",
        ),
        (
            vec![entry("conclave/revoked/a", 0, 1)],
            "cannot have a lease",
        ),
        (crowded.collect(), "000000000000000a has 10001 keys"),
    ] {
        let (start, empty) = (header(1, 5), reply(&[], &[]));
        let script = vec![
            start.clone(),
            start,
            reply(&[], &page),
            empty.clone(),
            empty,
        ];
        let messages = back_up(folder.path(), &serve(script).await, 65).await;
        assert!(messages.contains(words), "{messages}");
    }
    let both = [
        serve(vec![header(1, 5)]).await,
        serve(vec![header(2, 5)]).await,
    ];
    assert!(
        back_up(folder.path(), &both.join(","), 64)
            .await
            .contains("different clusters")
    );
    assert_eq!(folder.path().read_dir().unwrap().count(), 0);
}
