//! Slow disks make a cluster slow, but never leaderless. Needs a C compiler; without one the tests
//! are reported as skipped.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use conclave_tests::cluster::run::run_node;
use conclave_tests::cluster::{Builder, RECOVERED_WITHIN};
use conclave_tests::faults::native::has_compiler;
use conclave_tests::faults::stalled_disk::StalledDisk;
use conclave_tests::report::skipped;
use conclave_tests::wait::before_retry;
use conclave_tests::{Cluster, Request, TestNode, wait_for};

pub(crate) const SYNC: Duration = Duration::from_secs(2);
/// Allows for a start, which syncs several files, and for split votes.
const ELECTED_WITHIN: Duration = Duration::from_secs(90);

/// Starts a cluster whose disks are still fast.
pub(crate) async fn start(builder: Builder) -> Option<(Cluster, Vec<StalledDisk>)> {
    if !has_compiler() {
        skipped("a disk that is slow needs a C compiler");
        return None;
    }
    let mut cluster = builder.prepare().await;
    let disks = StalledDisk::of_all(&mut cluster);
    cluster.form().await;
    Some((cluster, disks))
}

async fn wait_written(node: &TestNode, key: &str) {
    wait_for("a write on slow disks", ELECTED_WITHIN, async || {
        node.try_status().await?;
        let written = node.put(&format!("/api/keys/{key}"), "1").await;
        match written.status {
            200 | 201 => Ok(()),
            _ => Err(format!("{written:?}")),
        }
    })
    .await;
}

#[tokio::test]
async fn a_leader_is_elected_after_a_kill_and_at_a_cold_start() {
    let Some((mut cluster, disks)) = start(Cluster::builder()).await else {
        return;
    };
    let (leader, survivor) = (cluster.leader().await, cluster.followers().await[0]);
    disks.iter().for_each(|disk| disk.slow_down(SYNC));
    cluster[leader].kill();
    wait_written(&cluster[survivor], "after-kill").await;
    for node in cluster.nodes_mut() {
        node.kill();
    }
    cluster.nodes_mut().iter_mut().for_each(TestNode::spawn);
    wait_written(&cluster[survivor], "after-start").await;
    cluster[survivor]
        .get("/api/keys/after-kill")
        .await
        .expect_status(200);
}

#[tokio::test]
async fn the_log_the_doctor_and_a_metric_name_the_slow_disk() {
    let Some((cluster, disks)) = start(Cluster::builder()).await else {
        return;
    };
    let slow = &cluster[1];
    disks[1].slow_down(SYNC);
    wait_written(&cluster[0], "a").await;
    slow.wait_logs(&[&format!("the disk of `{}` is slow", slow.name())])
        .await;
    let metrics = slow.get("/metrics").await.text();
    let mut lines = metrics.lines();
    let seconds = lines.find_map(|line| line.strip_prefix("conclave_disk_slow_sync_seconds "));
    assert!(
        seconds.unwrap().parse::<f64>().unwrap() >= 0.25,
        "{metrics}"
    );
    let args = cluster[0].usual_args();
    let args: Vec<_> = ["doctor"]
        .into_iter()
        .chain(args.iter().map(String::as_str))
        .collect();
    let report = run_node(&args, &[], RECOVERED_WITHIN).await.stdout;
    assert!(
        report.contains(&format!("warn  disk of `{}`", slow.name())),
        "{report}"
    );
}

/// Runs `work`, and checks that the leader keeps its term and its quorum meanwhile.
async fn assert_keeps_quorum(leader: &TestNode, work: impl Future<Output = ()>) {
    let term = leader.status_number("term").await;
    let is_over = AtomicBool::new(false);
    let work = async {
        work.await;
        is_over.store(true, Ordering::Relaxed);
    };
    let watch = async {
        while !is_over.load(Ordering::Relaxed) {
            let status = leader.status().await;
            // A heartbeat that waited for a sync would be at least this old.
            let age = status["quorum_ack_age_ms"]
                .as_u64()
                .map(Duration::from_millis);
            assert!(age.is_some_and(|age| age < SYNC * 3 / 4), "{status}");
            assert_eq!(status["term"], term, "{status}");
            before_retry().await;
        }
    };
    tokio::join!(work, watch);
}

#[tokio::test]
async fn a_new_log_file_and_a_revocation_delay_no_heartbeat() {
    let Some((cluster, disks)) = start(Cluster::builder().secured()).await else {
        return;
    };
    let leader = &cluster[cluster.leader().await];
    let put = async |key: &str, bytes: usize| {
        let written = leader
            .put(&format!("/api/keys/{key}"), &"x".repeat(bytes))
            .await;
        written.expect_status(201);
    };
    // The first log file ends 194 kB after these.
    for key in ["a", "b", "c", "d"] {
        put(key, 1_000_000).await;
    }
    disks.iter().for_each(|disk| disk.slow_down(SYNC));
    assert_keeps_quorum(leader, put("fills-the-file", 200_000)).await;
    let files = std::fs::read_dir(leader.data_dir().join("raft"))
        .unwrap()
        .flatten();
    let files = files.filter(|file| file.path().extension().is_some_and(|it| it == "wal"));
    assert_eq!(files.count(), 2);
    assert_keeps_quorum(leader, put("conclave/revoked/jobs", 1)).await;
}

#[tokio::test]
async fn a_transfer_succeeds_under_writes() {
    let Some((cluster, disks)) = start(Cluster::builder()).await else {
        return;
    };
    let (leader, target) = (cluster.leader().await, cluster.followers().await[0]);
    disks.iter().for_each(|disk| disk.slow_down(SYNC / 2));
    wait_written(&cluster[leader], "before").await;
    let body = format!(r#"{{"to": "{}"}}"#, cluster[target].name());
    let transfer = cluster[leader].post("/api/cluster/transfer", &body);
    let ((), transferred) = tokio::join!(wait_written(&cluster[leader], "during"), transfer);
    transferred.expect_status(200);
    wait_written(&cluster[leader], "after").await;
}

#[tokio::test]
async fn handovers_on_slow_disks_fail_no_request() {
    let Some((cluster, disks)) = start(Cluster::builder()).await else {
        return;
    };
    disks.iter().for_each(|disk| disk.slow_down(SYNC / 2));
    wait_written(&cluster[0], "a").await;
    let is_over = AtomicBool::new(false);
    let requests = [
        Request::put("/api/keys/a", "1"),
        Request::get("/api/keys/a"),
        Request::get("/api/keys/a?level=consistent"),
    ];
    let repeat = async |node: &TestNode, request: &Request| {
        let mut client = node.client().with_timeout(ELECTED_WITHIN);
        while !is_over.load(Ordering::Relaxed) {
            client.send(request).await.unwrap().expect_status(200);
            before_retry().await;
        }
    };
    let pairs = cluster
        .nodes()
        .iter()
        .flat_map(|node| requests.iter().map(move |it| (node, it)));
    let load = futures::future::join_all(pairs.map(|(node, request)| repeat(node, request)));
    let handovers = async {
        let mut client = cluster[0].client().with_timeout(ELECTED_WITHIN);
        for _ in 0..conclave_tests::settings::by_tier(2, 10) {
            let transfer = Request::post("/api/cluster/transfer", "");
            client.send(&transfer).await.unwrap().expect_status(200);
            wait_written(&cluster[0], "b").await;
        }
        is_over.store(true, Ordering::Relaxed);
    };
    tokio::join!(load, handovers);
}

/// A purge waits until the replication to a removed member has stopped reading the log.
#[tokio::test]
async fn a_purge_after_the_removal_of_a_lagging_member_delays_no_heartbeat() {
    let builder = Cluster::builder()
        .nodes(4)
        .args(&["-snapshot-log-keep", "0"]);
    let Some((mut cluster, disks)) = start(builder).await else {
        return;
    };
    let (leader, lagging) = (cluster.leader().await, cluster.followers().await[0]);
    cluster[lagging].kill();
    let mut client = cluster[leader].client().with_timeout(ELECTED_WITHIN);
    let put = Request::put("/api/keys/a", "x".repeat(1_000_000));
    // More than the log keeps in memory. The next put starts a file.
    for _ in 0..12 {
        assert!(client.send(&put).await.unwrap().status < 300);
    }
    disks.iter().for_each(|disk| disk.slow_down(SYNC));
    cluster[lagging].spawn();
    let removal = Request::delete(&format!("/api/cluster/members/{}", cluster[lagging].name()));
    let work = async {
        for request in [
            &put,
            &removal,
            &Request::post("/api/cluster/snapshot", ""),
            &put,
        ] {
            client.send(request).await.unwrap().expect_status(200);
        }
    };
    assert_keeps_quorum(&cluster[leader], work).await;
    assert!(cluster[leader].status_number("purged_index").await > 12);
}
