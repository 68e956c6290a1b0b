//! Raft between two versions, with each as the leader: transfers, changes of the voters, snapshots,
//! reads, waiters, tokens and history. `cargo xtask rolling COMMIT` provides the earlier server.

use std::path::Path;
use std::time::{Duration, Instant};

use conclave_tests::api::locks::{SOON, connect, connection, hold};
use conclave_tests::api::watch::put;
use conclave_tests::campaign::{Campaign, Clocks, pause_leaders};
use conclave_tests::cluster::{Builder, RECOVERED_WITHIN};
use conclave_tests::linearizability::{self, SearchLimits};
use conclave_tests::load::repeats::under;
use conclave_tests::report::measured;
use conclave_tests::spread::Spread;
use conclave_tests::{Cluster, Request, Writers, settings, wait_for};
use futures::future::join_all;
use serde_json::json;

use crate::guarantees::member_history::trim;
use crate::process::rolling::{CLIENTS, settle, transfer};

/// Freezes and restarts of each node as the leader.
const ROUNDS: usize = 2;
/// Writes under each leader, each followed by a `consistent` read on every node.
const WRITES: usize = 60;
/// Limits for those reads. A read that waits for a timeout exceeds one of them.
const MEDIAN_READ: Duration = Duration::from_millis(120);
const LONGEST_READ: Duration = Duration::from_secs(1);
/// Makes one follower lag, so that a read which did not wait would return the previous value.
const LAG: Duration = Duration::from_millis(10);

/// Node 0 runs `first`, and all other nodes run `others`. `None` is the server under test.
async fn start(builder: Builder, first: Option<&Path>, others: Option<&Path>) -> Cluster {
    let builder = builder.args(&["-snapshot-log-keep", "0"]);
    let mut cluster = builder.binary(others).prepare().await;
    cluster[0].set_binary(first);
    cluster.form().await;
    cluster
}

/// Node 0 adds a voter, which needs a snapshot, and removes it again.
async fn add_and_remove_a_voter(cluster: &mut Cluster) {
    transfer(cluster, 0).await;
    let writers = Writers::start(&cluster.addresses(), CLIENTS);
    settle(cluster, &writers).await;
    let term = cluster[0].status_number("term").await;
    cluster[0]
        .post("/api/cluster/snapshot", "")
        .await
        .expect_status(200);
    let purged = wait_for("a purge", RECOVERED_WITHIN, async || {
        let status = cluster[0].try_status().await?;
        let purged = status["purged_index"].as_u64();
        purged.filter(|it| *it > 0).ok_or(status.to_string())
    })
    .await;

    let (new, leader) = (cluster.add_node(), cluster[0].http_address());
    cluster[new].add_args(["-join", &leader]);
    cluster[new].start().await;
    cluster.wait_voters(4).await;
    assert!(cluster[new].status_number("snapshot_index").await >= purged);
    let written = writers.stop().await;
    cluster.assert_converged().await;
    written.assert_kept(&cluster[new], "stale").await;

    let member = format!("/api/cluster/members/{}", cluster[new].name());
    cluster[0].delete(&member).await.expect_status(200);
    cluster[new].kill();
    cluster.wait_voters(3).await;
    assert_eq!(cluster[0].status_number("term").await, term);
}

async fn freeze_and_restart_leaders(cluster: &mut Cluster) {
    let seed = settings::seed();
    let faults = async |cluster: &mut Cluster| {
        for leader in (0..3).cycle().take(3 * ROUNDS) {
            transfer(cluster, leader).await;
            let frozen = pause_leaders(cluster, "default", Clocks::Run, 1, seed).await;
            linearizability::check(&frozen.history, SearchLimits::default()).assert_linearizable();
            transfer(cluster, leader).await;
            cluster[leader].kill();
            cluster[leader].start().await;
        }
    };
    let readers = Campaign::new(seed).level("default");
    let readers = readers.length(Duration::from_secs(20)).answers(6_000);
    let ((), seen) = readers.during(cluster, faults).await;
    let checked = linearizability::check(&seen, SearchLimits::default());
    checked.assert_linearizable();
    measured(&format!(
        "mixed versions, frozen and restarted leaders: {checked}"
    ));
}

/// Writes through each node in turn, and reads each value on all nodes at once.
async fn read_each_write(cluster: &Cluster, leader: usize) {
    let mut times = Vec::new();
    for write in 0..WRITES {
        let value = format!("{leader}-{write}");
        let written = cluster[write % 3].put("/api/keys/mixed", &value).await;
        assert!(written.status < 300, "{written:?}");
        let reads = cluster.nodes().iter().map(async |node| {
            let began = Instant::now();
            let read = node.get("/api/keys/mixed?level=consistent").await;
            assert_eq!(read.expect_status(200).text(), value, "{}", node.name());
            began.elapsed()
        });
        times.push(join_all(reads).await);
    }
    for reader in 0..3 {
        let spread = Spread::of(times.iter().map(|reads| reads[reader]));
        let report = format!("consistent reads on node{reader} under node{leader}: {spread}");
        measured(&report);
        assert!(
            spread.percentile(50) < MEDIAN_READ && spread.longest() < LONGEST_READ,
            "{report}"
        );
    }
}

#[tokio::test]
#[ignore = "runs in `cargo xtask rolling`"]
async fn consistent_reads_return_the_last_write_in_every_mix_of_versions() {
    let earlier = super::earlier_server();
    for (first, others) in [(Some(&*earlier), None), (None, Some(&*earlier))] {
        let cluster = start(Cluster::builder().links().alone(), first, others).await;
        for leader in 0..3 {
            transfer(&cluster, leader).await;
            cluster.links().delay(leader, (leader + 1) % 3, LAG);
            read_each_write(&cluster, leader).await;
            cluster.links().heal();
        }
        cluster.assert_converged().await;
    }
}

#[tokio::test]
#[ignore = "runs in `cargo xtask rolling`"]
async fn a_waiter_on_a_lagging_node_gets_its_grant_under_a_leader_of_the_other_version() {
    let earlier = super::earlier_server();
    for (first, others) in [(Some(&*earlier), None), (None, Some(&*earlier))] {
        let cluster = start(Cluster::builder().links(), first, others).await;
        transfer(&cluster, 0).await;
        let holder = hold(&cluster[0], "job").await;
        let mut waiter = connect(&cluster[1], &connection("job")).await;
        waiter.expect("not_granted", SOON).await;

        // Heartbeats pass this link, but no entry from the large one on.
        cluster.links().largest_request(0, 1, 4_000);
        let large = "x".repeat(400_000);
        let written = cluster[0].put("/api/keys/large", &large).await;
        written.expect_status(201);
        drop(holder);
        waiter.expect("granted", RECOVERED_WITHIN).await;
    }
}

#[tokio::test]
#[ignore = "runs in `cargo xtask rolling`"]
async fn the_other_version_gets_the_name_of_a_token_and_reports_its_use() {
    let earlier = super::earlier_server();
    for (first, others) in [(Some(&*earlier), None), (None, Some(&*earlier))] {
        let cluster = start(Cluster::builder().secured(), first, others).await;
        transfer(&cluster, 0).await;
        let (leader, follower) = (&cluster[0], &cluster[1]);
        for (name, writer, lister) in [
            ("a", follower, leader),
            ("b", follower, leader),
            ("c", leader, follower),
        ] {
            let record = json!({"name": name, "allow": ["write:"]}).to_string();
            let created = leader.post("/api/tokens", &record).await.expect_status(201);
            let token = created.json()["token"].take();

            // Without the token's name, the id would meet that of the token before.
            let write = under("same", Request::put(&format!("/api/keys/{name}"), "1"));
            let written = writer
                .send(&write.token(token.as_str().expect("a token")))
                .await;
            written.expect_status(201);

            let list = lister.get("/api/tokens").await.expect_status(200).json();
            let mut rows = list["recorded"].as_array().expect("rows").iter();
            let row = rows.find(|it| it["name"] == name).expect("a row");
            assert!(row["last_used_ms"].is_u64(), "{list}");
        }
    }
}

#[tokio::test]
#[ignore = "runs in `cargo xtask rolling`"]
async fn a_node_reads_the_history_of_the_other_version() {
    let earlier = super::earlier_server();
    for (first, others) in [(Some(&*earlier), None), (None, Some(&*earlier))] {
        let mut cluster = Cluster::builder().nodes(2).binary(others).prepare().await;
        cluster[0].set_binary(first);
        cluster[0].add_args(["-history-revisions", "1"]);
        cluster.form().await;
        let node = &cluster[0];
        let early = put(node, "a", "early").await;
        // A node keeps the value that the last change has replaced.
        put(node, "a", "between").await;
        trim(node, put(node, "a", "late").await).await;
        let read = node.get(&format!("/api/keys/a?revision={early}")).await;
        assert_eq!(read.expect_status(200).text(), "early");
    }
}

pub(crate) async fn each_version_leads(earlier: &Path) {
    for (first, others) in [(Some(earlier), None), (None, Some(earlier))] {
        let mut cluster = start(Cluster::builder(), first, others).await;
        freeze_and_restart_leaders(&mut cluster).await;
        add_and_remove_a_voter(&mut cluster).await;
    }
    measured("each version sent the other a snapshot, and added and removed it as a voter");
}
