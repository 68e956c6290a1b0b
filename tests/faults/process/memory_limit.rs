//! No request and no writer makes a node pass its memory limit.

use std::sync::Arc;
use std::time::Duration;

use conclave_tests::cluster::usage::peak_resident_bytes;
use conclave_tests::etcd::messages::{RangeRequest, create_watch};
use conclave_tests::etcd::{GrpcClient, GrpcStream, ServedCluster};
use conclave_tests::http::assert_problem;
use conclave_tests::{Cluster, Request, TestNode, wait_for};
use tokio::task::JoinSet;

const MIB: u64 = 1 << 20;
const SOON: Duration = Duration::from_secs(60);

fn peak_mib(node: &TestNode) -> u64 {
    peak_resident_bytes(node.process_id()).expect("a running node") / MIB
}

/// Returns bodies of 8 MB that take many times their size when they are parsed whole.
fn oversize_requests() -> Vec<Arc<Request>> {
    let many = |start: &str, item: &str, end: &str| {
        format!("{start}{}{end}", item.repeat(8_000_000 / item.len()))
    };
    let form = Request::put("/api/keys/a", many("value=1", "&ttl=1", ""));
    let requests = [
        Request::post("/api/txn", many(r#"{"if":["#, "{},", "{}]}")),
        Request::post("/api/txn", many(r#"{"then":[{"key":["#, "0,", "0]}]}")),
        Request::post("/api/txn", many(r#"{"if":""#, "\u{7f}", r#""}"#)),
        Request::post("/key", many(r#"{"a":["#, "[],", "0]}")),
        Request::post(
            "/cluster/join",
            many(r#"{"Peers":["#, r#""a","#, r#""a"]}"#),
        ),
        Request::post("/keys/a", many("[", "0,", "0]")),
        Request::put("/api/keys/a", many("", "x", "")),
        form.header("Content-Type", "application/x-www-form-urlencoded"),
    ];
    requests.map(Arc::new).into()
}

/// Writes values of `bytes` under new keys until the node refuses, and returns their number.
async fn fill(node: &TestNode, prefix: &str, bytes: usize) -> usize {
    let mut client = node.client().with_timeout(SOON);
    for n in 0.. {
        let put = Request::put(&format!("{prefix}-{n}"), vec![b'x'; bytes]);
        let answer = client.send(&put).await.expect("an answer");
        if answer.status != 201 {
            assert_problem(&answer, 507, "memory_full");
            return n;
        }
    }
    unreachable!("the node refuses first")
}

#[tokio::test]
async fn a_refused_request_takes_at_most_eight_times_its_size() {
    let cluster = Cluster::single().await;
    let before = peak_mib(&cluster[0]);
    for request in oversize_requests() {
        let answer = cluster[0].send(&request).await;
        assert!(matches!(answer.status, 400 | 413), "{answer:?}");
        assert!(answer.body.len() < 2_000, "{}", answer.body.len());
        let grown = peak_mib(&cluster[0]) - before;
        assert!(grown <= 64, "{grown} MiB for {answer:?}");
    }
}

async fn refuse_at_once(node: &TestNode) {
    let requests = oversize_requests()
        .into_iter()
        .cycle()
        .take(32)
        .map(|request| {
            let mut client = node.client().with_timeout(SOON);
            async move { client.send(&request).await.expect("an answer").status }
        });
    let statuses = JoinSet::from_iter(requests).join_all().await;
    assert!(
        statuses.iter().all(|it| matches!(it, 400 | 413)),
        "{statuses:?}"
    );
}

/// Reads large values at once. Returns watches from the past that nobody reads.
async fn etcd_readers(client: &GrpcClient) -> Vec<GrpcStream> {
    let mut stalled = Vec::from_iter((0..600).map(|_| client.open("Watch/Watch")));
    for (n, stream) in stalled.iter_mut().enumerate() {
        stream.send(create_watch(&format!("k-{}", n % 80), 0, 1));
    }
    let eleven = RangeRequest {
        key: "k-1".into(),
        range_end: "k-2".into(),
        ..RangeRequest::default()
    };
    let reads = JoinSet::from_iter((0..6).map(|_| client.begin("KV/Range", &eleven).status()));
    assert_eq!(reads.join_all().await, ["0"; 6]);
    stalled
}

#[tokio::test]
async fn no_node_passes_its_limit_and_writes_resume_after_a_delete() {
    // By default the log is kept up to the snapshot's size, which grows when the history lags.
    let flags = ["-memory-limit", "512MiB", "-snapshot-log-keep", "1"];
    let ServedCluster {
        mut cluster,
        addresses,
    } = ServedCluster::start(Cluster::builder().args(&flags)).await;
    let (leader, followers) = (cluster.leader().await, cluster.followers().await);
    let (through, away) = (followers[0], followers[1]);
    let (client, keys) = (
        GrpcClient::connect(&addresses[leader]).await,
        vec!["etcd".to_owned(); 16],
    );
    tokio::join!(
        refuse_at_once(&cluster[leader]),
        client.load(&keys, 1, 1 << 20)
    );
    cluster[leader]
        .delete("/api/keys/etcd")
        .await
        .expect_status(200);

    let written = fill(&cluster[through], "/api/keys/k", 1 << 20).await;
    assert!((80..96).contains(&written), "{written}");
    let _stalled = etcd_readers(&client).await;
    cluster.assert_converged().await;
    let mut peaks = vec![peak_mib(&cluster[away])];
    let missed = cluster[leader].status_number("applied_index").await + 1;
    cluster[away].stop().await;

    // The returning node holds a full state while it installs another one. Both others have dropped
    // the log that it lacks.
    let value = "y".repeat(1 << 20);
    for n in (0..written).chain(0..15) {
        cluster[leader]
            .put(&format!("/api/keys/k-{n}"), &value)
            .await
            .expect_status(200);
    }
    for node in [leader, through] {
        cluster[node]
            .post("/api/cluster/snapshot", "")
            .await
            .expect_status(200);
        wait_for("a purged log", SOON, async || {
            let purged = cluster[node].status_number("purged_index").await;
            (purged > missed)
                .then_some(())
                .ok_or_else(|| purged.to_string())
        })
        .await;
    }
    cluster[away].start().await;
    cluster.assert_converged().await;
    peaks.extend(cluster.nodes().iter().map(peak_mib));
    cluster.restart_all().await;
    cluster.assert_converged().await;
    peaks.extend(cluster.nodes().iter().map(peak_mib));
    println!("measured: memory: peaks of {peaks:?} MiB with a limit of 512 MiB");
    assert!(peaks.iter().all(|peak| *peak <= 512), "{peaks:?}");

    assert_problem(
        &cluster[0].put("/api/keys/new", "1").await,
        507,
        "memory_full",
    );
    cluster[1].delete("/api/keys/k-0").await.expect_status(200);
    cluster[2]
        .put("/api/keys/new", "1")
        .await
        .expect_status(201);
}

#[tokio::test]
async fn the_smallest_member_limits_both_key_spaces_and_nothing_else() {
    let mut cluster = Cluster::builder().prepare().await;
    cluster[0].add_args(["-memory-limit", "off"]);
    cluster[2].add_args(["-memory-limit", "64MiB"]);
    cluster.form().await;
    let node = &cluster[0];
    wait_for("the announced limit", SOON, async || {
        let memory = node.status().await["memory"].clone();
        (memory["limited_by"] == "node2")
            .then_some(())
            .ok_or_else(|| memory.to_string())
    })
    .await;
    let first = Request::put("/api/keys/once", "1").header("Idempotency-Key", "once");
    node.send(&first).await.expect_status(201);
    node.delete("/api/keys/once").await.expect_status(200);
    assert_eq!(fill(node, "/api/multi/keys/m", 1 << 20).await, 8);
    let refused = node.put("/api/keys/a", "1").await;
    assert_problem(&refused, 507, "memory_full");
    assert!(refused.text().contains("`node2`"), "{refused:?}");
    assert_eq!(node.status().await["memory"]["full"], true);
    node.wait_logs(&["writes that add data are refused"]).await;
    let put = r#"{"then": [{"op": "put", "key": "a", "value": "1"}]}"#;
    assert_problem(&node.post("/api/txn", put).await, 507, "memory_full");

    node.send(&first).await.expect_status(201);
    node.put("/api/keys/conclave/revoked/x", "1")
        .await
        .expect_status(201);
    let grant = node
        .post("/api/locks/job", "{}")
        .await
        .expect_status(200)
        .json();
    let renewal = format!(r#"{{"session": {}}}"#, grant["session"]);
    node.post("/api/locks/job/renew", &renewal)
        .await
        .expect_status(200);
    node.put("/api/multi/keys/m-0", "smaller")
        .await
        .expect_status(200);
    node.put("/api/keys/a", "1").await.expect_status(201);
}

#[tokio::test]
async fn multi_master_keys_from_a_partition_leave_room_for_locks_and_leases() {
    let flags = ["-memory-limit", "64MiB"];
    let cluster = Cluster::builder()
        .nodes(2)
        .args(&flags)
        .links()
        .start()
        .await;
    cluster.links().isolate(0);
    for node in cluster.nodes() {
        fill(node, &format!("/api/multi/keys/{}", node.name()), 1 << 20).await;
    }
    cluster.links().heal();
    for node in cluster.nodes() {
        wait_for("keys 8 MiB above the capacity", SOON, async || {
            let memory = node.status().await["memory"].clone();
            (memory["used_bytes"].as_u64() > Some(16 * MIB))
                .then_some(())
                .ok_or_else(|| memory.to_string())
        })
        .await;
    }
    let node = &cluster[cluster.leader().await];
    assert_problem(&node.put("/api/keys/a", "1").await, 507, "memory_full");
    node.post("/api/locks/job", "{}").await.expect_status(200);
    node.post("/api/leases", r#"{"ttl_ms": 9000}"#)
        .await
        .expect_status(201);
}
