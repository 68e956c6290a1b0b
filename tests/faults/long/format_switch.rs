//! The upgrade of a cluster that the previous release runs in data format 5, while its leader refuses
//! the switch. `cargo xtask rolling COMMIT` provides the earlier server.

use std::path::Path;
use std::time::Duration;

use conclave_tests::api::leases::{
    HOUR_MS, assert_format, attach, grant_eventually, lease, stored_format,
};
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::faults::native::has_compiler;
use conclave_tests::faults::stalled_disk::StalledDisk;
use conclave_tests::http::assert_problem;
use conclave_tests::report::{measured, skipped};
use conclave_tests::{Cluster, Writers, wait_closely_for};
use serde_json::json;

use crate::process::rolling::{CLIENTS, restart, settle, stop, transfer};

/// The newest format that both servers read.
const COMMON_FORMAT: u64 = 6;
const OLD_FORMAT: u64 = 5;

async fn prepare(earlier: &Path) -> Cluster {
    Cluster::builder().binary(Some(earlier)).prepare().await
}

/// A cluster of format 5 with one upgraded follower. Its leader does not switch, because it has
/// `-keep-format`, and a read replica is dead.
struct PendingSwitch {
    writers: Writers,
    upgraded: usize,
    /// The other follower.
    other: usize,
    replica: usize,
}

impl PendingSwitch {
    async fn of(cluster: &mut Cluster) -> Self {
        cluster[0].add_args(["-keep-format"]);
        cluster.form().await;
        transfer(cluster, 0).await;
        let writers = Writers::start(&cluster.addresses(), CLIENTS);
        settle(cluster, &writers).await;
        let replica = cluster.start_read_replica(&[]).await;
        cluster[replica].kill();
        let (upgraded, other) = (1, 2);
        stop(&mut cluster[upgraded]).await;
        cluster[upgraded].set_binary(None);
        cluster[upgraded].spawn();
        settle(cluster, &writers).await;
        Self {
            writers,
            upgraded,
            other,
            replica,
        }
    }
}

/// Waits until every node has switched, and takes a lease through the node `through`.
async fn assert_switched(cluster: &Cluster, through: usize) -> String {
    for node in cluster.nodes() {
        assert_format(node, COMMON_FORMAT).await;
    }
    let id = grant_eventually(&cluster[through], HOUR_MS).await;
    attach(&cluster[through], &id, &["/leased"]).await;
    id
}

/// Stops the load, and checks that every node has the lease and all acknowledged writes.
async fn assert_nothing_lost(cluster: &Cluster, writers: Writers, id: &str, case: &str) {
    let log = writers.stop().await;
    cluster.assert_converged().await;
    for node in cluster.nodes() {
        log.assert_kept(node, "stale").await;
        assert_eq!(lease(node, id).await["keys"], json!(["/leased"]));
        assert_format(node, COMMON_FORMAT).await;
    }
    let acknowledged = log.acknowledged();
    measured(&format!(
        "switch of the format {case}: 0 of {acknowledged} acknowledged writes lost"
    ));
}

#[tokio::test]
#[ignore = "runs in `cargo xtask rolling`"]
async fn a_follower_refuses_writes_until_it_leads_and_switches_without_the_dead_members() {
    let earlier = super::earlier_server();
    let mut cluster = prepare(&earlier).await;
    let pending = PendingSwitch::of(&mut cluster).await;
    let upgraded = pending.upgraded;
    let reasons = [
        "`node0` (runs with -keep-format)",
        "`node3` (is unreachable)",
        "run it without -keep-format",
    ];
    cluster[upgraded].wait_logs(&reasons).await;
    let refusal = cluster[upgraded].put("/api/keys/a", "1").await;
    assert_problem(&refusal, 503, "no_leader");
    let detail = refusal.text();
    assert!(reasons.iter().all(|it| detail.contains(it)), "{detail}");
    assert_eq!(cluster[upgraded].get("/readyz").await.status, 503);
    assert_format(&cluster[upgraded], OLD_FORMAT).await;

    cluster[pending.other].kill();
    transfer(&cluster, upgraded).await;
    assert_format(&cluster[upgraded], COMMON_FORMAT).await;
    settle(&cluster, &pending.writers).await;
    for dead in [pending.other, pending.replica] {
        cluster[dead].start().await;
    }
    let id = assert_switched(&cluster, upgraded).await;
    assert_nothing_lost(&cluster, pending.writers, &id, "with dead members").await;
}

#[tokio::test]
#[ignore = "runs in `cargo xtask rolling`"]
async fn the_earlier_leader_switches_once_the_steps_of_the_refusal_are_taken() {
    let earlier = super::earlier_server();
    let mut cluster = prepare(&earlier).await;
    let pending = PendingSwitch::of(&mut cluster).await;
    transfer(&cluster, pending.other).await;
    let usual = cluster[0].usual_args();
    cluster[0].set_args(usual);
    restart(&mut cluster, 0, Some(&earlier)).await;
    cluster[pending.replica].start().await;
    let id = assert_switched(&cluster, pending.upgraded).await;
    assert_eq!(cluster.leader().await, pending.other);
    assert_nothing_lost(&cluster, pending.writers, &id, "by the earlier server").await;
}

/// Kills the leader as soon as it begins to store the switch. Depending on the moment, the entry is
/// lost or a successor commits it.
#[tokio::test]
#[ignore = "runs in `cargo xtask rolling`"]
async fn the_switch_survives_a_leader_kill() {
    let earlier = super::earlier_server();
    let mut cluster = prepare(&earlier).await;
    let pending = PendingSwitch::of(&mut cluster).await;
    let upgraded = pending.upgraded;
    let transferred = async {
        transfer(&cluster, upgraded).await;
        std::future::pending::<()>().await;
    };
    let stored = wait_closely_for("the leader switches", RECOVERED_WITHIN, async || {
        let format = stored_format(&cluster[upgraded]);
        (format == COMMON_FORMAT)
            .then_some(())
            .ok_or(format.to_string())
    });
    tokio::select! {
        () = transferred => {}
        () = stored => {}
    }
    cluster[upgraded].kill();

    // If the entry is lost, the earlier server must make the switch.
    let usual = cluster[0].usual_args();
    cluster[0].set_args(usual);
    restart(&mut cluster, 0, Some(&earlier)).await;
    settle(&cluster, &pending.writers).await;
    for dead in [pending.replica, upgraded] {
        cluster[dead].start().await;
    }
    let id = assert_switched(&cluster, upgraded).await;
    assert_nothing_lost(&cluster, pending.writers, &id, "with a leader kill").await;
}

#[tokio::test]
#[ignore = "runs in `cargo xtask rolling`"]
async fn the_switch_causes_no_election_on_slow_disks() {
    let earlier = super::earlier_server();
    if !has_compiler() {
        return skipped("a disk that is slow needs a C compiler");
    }
    let mut cluster = prepare(&earlier).await;
    let disks = StalledDisk::of_all(&mut cluster);
    let pending = PendingSwitch::of(&mut cluster).await;
    pending.writers.stop().await;
    for disk in &disks {
        disk.slow_down(Duration::from_secs(1));
    }
    let written = cluster[pending.other].put("/api/keys/a", "1").await;
    written.expect_status(201);
    transfer(&cluster, pending.upgraded).await;
    let term = cluster[pending.upgraded].status_number("term").await;
    grant_eventually(&cluster[pending.upgraded], HOUR_MS).await;
    for voter in &cluster.nodes()[..3] {
        assert_format(voter, COMMON_FORMAT).await;
        assert_eq!(voter.status_number("term").await, term);
    }
}
