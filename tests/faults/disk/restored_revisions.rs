//! After a restore, no revision or fencing token is used twice, and watchers learn of the gap.

use std::fs;
use std::time::Duration;

use conclave_tests::http::assert_problem;
use conclave_tests::sse::{EventStream, Subscription};
use conclave_tests::tools::{run, text};
use conclave_tests::{Cluster, Request, TestNode};

const SOON: Duration = Duration::from_secs(20);

async fn put(node: &TestNode, value: &str) -> u64 {
    let written = node.put("/api/keys/a", value).await;
    written.json()["revision"].as_u64().expect("a revision")
}

/// Restores the backup `b` as the first node, and starts it.
async fn restore(cluster: &mut Cluster, flags: &[&str]) {
    cluster[0].kill();
    fs::remove_dir_all(cluster[0].data_dir()).expect("the old directory");
    let out = text(&cluster[0].data_dir());
    let args = ["restore", "--in", "b", "--out", &out, "--id", "node0"];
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

/// Checks a node of a cluster that has lost the revision `lost`, and has the value `1` at `first`.
async fn assert_gap(node: &TestNode, first: u64, lost: u64) {
    let address = node.http_address();
    for target in [
        "events?since",
        "keys/a?stream=true&since",
        "keys/a?revision",
    ] {
        let answer = node.get(&format!("/api/{target}={lost}")).await;
        assert_problem(&answer, 410, "revision_gone");
    }
    let resume = Subscription::all().or_snapshot().after(&lost.to_string());
    let mut stream = EventStream::expect_open(&address, &resume).await;
    stream.expect("hello", SOON).await;
    stream.expect("reset", SOON).await;

    let old = node.get(&format!("/api/keys/a?revision={first}")).await;
    assert_eq!(old.expect_status(200).text(), "1");
    let replay = Subscription::all().types(&["put"]).since(first);
    let mut stream = EventStream::expect_open(&address, &replay).await;
    stream.expect("hello", SOON).await;
    for value in ["saved", "restored"] {
        let event = stream.expect("put", SOON).await;
        assert_eq!(event.json()["record"]["value"], value);
    }
}

#[tokio::test]
async fn lost_revisions_stay_lost_on_every_node_and_in_every_restore() {
    let mut cluster = Cluster::single().await;
    let first = put(&cluster[0], "1").await;
    let saved = put(&cluster[0], "saved").await;
    let claim = r#"{"ttl_ms": 600000, "owner": "me"}"#;
    let grant = cluster[0].post("/api/locks/job", claim).await.json();
    let http = cluster[0].http_address();
    run(
        cluster.folder(),
        &["backup", "--from", &http, "--out", "b"],
        0,
    )
    .await;
    let lost = put(&cluster[0], "lost").await;

    restore(&mut cluster, &[]).await;
    let node = &cluster[0];
    let listing = node.get("/api/keys").await.json();
    let revision = listing["revision"].as_u64().unwrap();
    assert!(lost < revision && revision < 1 << 53, "{listing}");
    assert_eq!(listing["keys"][0]["mod_revision"], saved);
    let mut stream =
        EventStream::expect_open(&http, &Subscription::all().types(&["put"]).since(revision)).await;
    stream.expect("hello", SOON).await;
    let renewal = format!(r#"{{"session": {}}}"#, grant["session"]);
    assert_problem(
        &node.post("/api/locks/job/renew", &renewal).await,
        409,
        "lock_lost",
    );
    let held = node.get("/api/locks/job?show=true").await.json();
    assert_eq!(held["holder"]["owner"], "me");
    assert!(held["token"].as_u64() > grant["token"].as_u64(), "{held}");
    let restored = put(node, "restored").await;
    assert_eq!(
        stream.expect("put", SOON).await.json()["revision"],
        restored
    );
    assert_gap(node, first, lost).await;

    // Large values push the restore out of memory, so that only the history on disk has it.
    let joined = cluster.add_node();
    cluster.wipe(joined, &[http]);
    cluster[joined].start().await;
    for _ in 0..6 {
        cluster[0]
            .put("/api/keys/large", &"x".repeat(1 << 20))
            .await;
    }
    cluster.assert_converged().await;
    assert_gap(&cluster[joined], first, lost).await;
    cluster[joined].kill();

    restore(&mut cluster, &[]).await;
    assert!(put(&cluster[0], "restored").await > restored);
    assert_gap(&cluster[0], first, restored).await;

    restore(&mut cluster, &["--keep-revisions"]).await;
    let guard = format!("job;token={}", grant["token"]);
    let guarded = Request::put("/api/keys/a", "x").header("Conclave-Lock", &guard);
    let written = cluster[0].send(&guarded).await.expect_status(200).json();
    assert!(written["revision"].as_u64() < Some(lost + 10), "{written}");
}
