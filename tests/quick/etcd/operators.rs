//! Restarts, probes, the member list and leader moves; compressed and fragmented messages.

use std::io::Write as _;
use std::time::Duration;

use conclave_tests::etcd::messages::{IdRequest, PutRequest, WatchResponse, create_watch, frame};
use conclave_tests::etcd::{GrpcClient, ServedCluster};
use conclave_tests::{Client, Cluster, Request, wait_closely_for, wait_for};
use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::{Value, json};

use super::security::{client, secured, token};
use super::{base64, below, pair, put, revision, with};

const SOON: Duration = Duration::from_secs(30);

async fn probe(address: &str, target: &str) -> u16 {
    let response = Client::new(address).send(&Request::get(target)).await;
    response.map_or(0, |response| response.status)
}

async fn spawn_and_reach(served: &mut ServedCluster, node: usize) {
    served.cluster[node].spawn();
    wait_closely_for("the port opens", SOON, async || {
        let status = probe(&served.addresses[node], "/livez").await;
        (status == 200).then_some(()).ok_or(status.to_string())
    })
    .await;
}

#[tokio::test]
async fn a_starting_node_holds_calls_and_serves_serializable_reads_without_a_majority() {
    let mut served = ServedCluster::start(Cluster::builder()).await;
    let node = served.cluster.followers().await[0];
    let file = served.cluster[node].data_dir().join("etcd-addresses.json");
    wait_for("the addresses are saved", SOON, async || {
        let text = std::fs::read_to_string(&file).unwrap_or_default();
        served
            .addresses
            .iter()
            .all(|it| text.contains(it))
            .then_some(())
            .ok_or(text)
    })
    .await;
    served.cluster[node].stop().await;
    spawn_and_reach(&mut served, node).await;
    let (grpc, mut client) = (
        GrpcClient::connect(&served.addresses[node]).await,
        served.client(node),
    );
    tokio::join!(
        grpc.put_all(&["a".to_owned()], 1),
        put(&mut client, "k", "v")
    );
    served.cluster.assert_converged().await;
    served.cluster[node]
        .post("/api/cluster/snapshot", "")
        .await
        .expect_status(200);

    served
        .cluster
        .nodes_mut()
        .iter_mut()
        .for_each(|it| it.kill());
    spawn_and_reach(&mut served, node).await;
    let read = json!({"key": base64("k"), "serializable": true});
    assert_eq!(
        served.client(node).ok("kv/range", &read).await["count"],
        "1"
    );
    let mut strict = served
        .client(node)
        .header("grpc-metadata-hasleader", "true");
    for call in ["kv/range", "watch"] {
        strict
            .refused(call, &read, (14, "etcdserver: no leader"))
            .await;
    }
    let members = served
        .client(node)
        .ok("cluster/member/list", &json!({}))
        .await
        .to_string();
    assert!(
        served.addresses.iter().all(|it| members.contains(it)),
        "{members}"
    );
    for (target, status) in [
        ("/health", 503),
        ("/health?exclude=NOSPACE&serializable=true", 200),
        ("/readyz", 503),
        ("/readyz/serializable_read", 200),
        ("/readyz?exclude=linearizable_read", 200),
        ("/metrics", 200),
    ] {
        assert_eq!(
            probe(&served.addresses[node], target).await,
            status,
            "{target}"
        );
    }
}

#[tokio::test]
async fn a_stopping_node_ends_streams_first_and_finishes_the_writes_that_have_begun() {
    let served = ServedCluster::single().await;
    let grpc = GrpcClient::connect(&served.addresses[0]).await;
    let (mut write, mut watch) = (grpc.open("KV/Put"), grpc.open("Watch/Watch"));
    watch.send(create_watch("k", 1, 0));
    assert!(watch.next::<WatchResponse>().await.created);
    served.cluster[0].terminate();
    assert_eq!(watch.status().await, "14");
    write.send(frame(&PutRequest {
        key: "k".into(),
        ..PutRequest::default()
    }));
    write.close();
    assert_eq!(write.status().await, "0");
}

#[tokio::test]
async fn only_the_leader_moves_leadership_and_only_to_a_voter() {
    const MOVE: &str = "maintenance/transfer-leadership";
    let served = ServedCluster::start(Cluster::builder()).await;
    let leader = served.cluster.leader().await;
    let next = (leader + 1) % 3;
    let target = json!({"targetID": served.cluster[next].status_number("id").await.to_string()});
    served
        .client(next)
        .refused(MOVE, &target, (9, "etcdserver: not leader"))
        .await;
    served
        .client(leader)
        .refused(
            MOVE,
            &json!({"targetID": 999}),
            (9, "bad leader transferee"),
        )
        .await;
    served.client(leader).ok(MOVE, &target).await;
    assert_eq!(served.cluster.leader().await, next);
    assert_eq!(
        served.client(0).ok("auth/status", &json!({})).await["enabled"],
        Value::Null
    );
}

#[tokio::test]
async fn a_secured_node_answers_probes_but_guards_metrics_and_leadership() {
    let served = secured().await;
    let address = &served.addresses[0];
    for (target, status) in [("/livez", 200), ("/readyz", 200), ("/metrics", 401)] {
        assert_eq!(probe(address, target).await, status, "{target}");
    }
    let scrape =
        Request::get("/metrics").header("Authorization", &token(&served, "monitor status"));
    let metrics = Client::new(address)
        .send(&scrape)
        .await
        .unwrap()
        .expect_status(200);
    assert!(metrics.text().contains("\nprocess_resident_memory_bytes "));
    let grpc = GrpcClient::connect(address).await;
    for method in ["Check", "Watch"] {
        let mut call = grpc.open_with(http::Request::post(format!(
            "http://localhost/grpc.health.v1.Health/{method}"
        )));
        call.send(frame(&()));
        call.close();
        assert_eq!(call.next::<IdRequest>().await.id, 1, "SERVING");
    }
    let mut writer = client(&served, "jobs write:");
    assert_eq!(writer.ok("auth/status", &json!({})).await["enabled"], true);
    writer
        .refused(
            "maintenance/transfer-leadership",
            &json!({"targetID": 1}),
            (7, "permission denied"),
        )
        .await;
}

fn compressed(framed: &[u8]) -> Vec<u8> {
    let mut gzip = GzEncoder::new(Vec::new(), Compression::default());
    gzip.write_all(&framed[5..]).expect("memory");
    let body = gzip.finish().expect("memory");
    [&[1], &(body.len() as u32).to_be_bytes()[..], &body].concat()
}

#[tokio::test]
async fn gzip_is_read_up_to_the_limit_of_plain_messages() {
    let served = ServedCluster::single().await;
    let grpc = GrpcClient::connect(&served.addresses[0]).await;
    let open = |method| {
        let request = http::Request::post(format!("http://localhost/etcdserverpb.{method}"));
        grpc.open_with(request.header("grpc-encoding", "gzip"))
    };
    let mut watch = open("Watch/Watch");
    watch.send(compressed(&create_watch("k", 1, 0)));
    assert!(watch.next::<WatchResponse>().await.created);
    for (bytes, status) in [
        (10, "0"),
        (1_500_000, "0"),
        (1_600_000, "3"),
        (20 << 20, "3"),
    ] {
        let (mut call, value) = (open("KV/Put"), vec![b'x'; bytes]);
        call.send(compressed(&frame(&PutRequest {
            key: "k".into(),
            value,
            prev_kv: false,
        })));
        call.close();
        assert_eq!(call.status().await, status, "{bytes}");
        if status == "0" {
            let event = watch.next::<WatchResponse>().await.events.remove(0);
            assert_eq!(event.kv.unwrap().value.len(), bytes);
        }
    }
    watch.send(compressed(&create_watch(&"k".repeat(20_000), 2, 0)));
    assert_eq!(watch.status().await, "3");
}

#[tokio::test]
async fn only_a_watch_that_asks_for_it_gets_fragments() {
    let served = ServedCluster::single().await;
    let mut client = served.client(0);
    for key in ["a/1", "a/2", "a/3"] {
        client.ok("kv/put", &pair(key, &"x".repeat(600_000))).await;
    }
    let deleted = revision(&client.ok("kv/deleterange", &below("a/")).await);
    let create = |fields: Value| [json!({"create_request": with(&below("a/"), &fields)})];
    for (fragment, messages) in [(true, &[(2, true), (1, false)][..]), (false, &[(3, false)])] {
        let fields = json!({"start_revision": deleted, "prev_kv": true, "fragment": fragment});
        let mut watch = client.stream("watch", &create(fields)).await;
        assert_eq!(watch.next().await["created"], true);
        for wanted in messages {
            let message = watch.next().await;
            assert_eq!(
                (
                    message["events"].as_array().unwrap().len(),
                    message["fragment"] == true
                ),
                *wanted
            );
        }
    }
    let mut negative = client
        .stream("watch", &create(json!({"start_revision": -1})))
        .await;
    assert_eq!(negative.next().await["canceled"], true);
}

#[tokio::test]
async fn an_empty_cluster_has_a_size_and_takes_whole_floats() {
    let served = ServedCluster::single().await;
    let mut client = served.client(0);
    let status = client.ok("maintenance/status", &json!({})).await;
    assert_eq!([&status["dbSize"], &status["dbSizeInUse"]], ["1", "1"]);
    assert_eq!(
        client.ok("lease/grant", &json!({"TTL": 60.0})).await["TTL"],
        "60"
    );
    for inexact in [json!({"TTL": 60.5}), json!({"TTL": 60, "ID": 1e18})] {
        client
            .refused("lease/grant", &inexact, (3, "not a 64-bit integer"))
            .await;
    }
}
