//! The upgrade from the previous release and the way back, under writes and with held locks.
//! `cargo xtask rolling COMMIT` provides the earlier server.

use std::path::{Path, PathBuf};
use std::time::Duration;

use conclave_tests::api::leases::{HOUR_MS, assert_format};
use conclave_tests::api::locks::page;
use conclave_tests::api::watch::put;
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::load::lock_contenders::{Contenders, Contest, judge};
use conclave_tests::load::repeats::under;
use conclave_tests::report::measured;
use conclave_tests::sse::Subscription;
use conclave_tests::watch::ReferenceLog;
use conclave_tests::{Cluster, Request, Response, TestNode, Writers, settings, wait_for};
use serde_json::{Value, json};

use crate::process::rolling::{CLIENTS, restart, settle, transfer};

const OLD_FORMAT: u64 = 5;
const NEW_FORMAT: u64 = 6;
/// The lock that one session holds throughout, while another waits.
const HELD: &str = "held";
/// The lock that keeps changing hands.
const BUSY: &str = "busy";
const GRANTS_PER_STEP: usize = 10;

/// Repeats a request while the cluster has no leader.
async fn answer(node: &TestNode, request: &Request) -> Response {
    wait_for(&request.to_string(), RECOVERED_WITHIN, async || {
        let answer = node.send(request).await;
        match answer.status {
            503 | 504 => Err(format!("{answer:?}")),
            _ => Ok(answer),
        }
    })
    .await
}

fn claim(owner: &str) -> Request {
    let body = json!({"owner": owner, "ttl_ms": HOUR_MS, "wait_ms": 1}).to_string();
    under(owner, Request::post(&format!("/api/locks/{HELD}"), body))
}

/// A cluster of the earlier server, with its load.
struct UpgradeLoad {
    writers: Writers,
    contenders: Contenders,
    /// The grant of [`HELD`].
    grant: Value,
}

impl UpgradeLoad {
    async fn start(earlier: &Path, format: u64) -> (Cluster, Self) {
        let mut cluster = Cluster::builder().binary(Some(earlier)).prepare().await;
        if format == OLD_FORMAT {
            cluster[0].add_args(["-keep-format"]);
        }
        cluster.form().await;
        let grant = answer(&cluster[0], &claim("holder")).await;
        let queued = answer(&cluster[1], &claim("waiter")).await;
        queued.expect_status(423);
        let contest = Contest {
            addresses: cluster.addresses(),
            lock: BUSY.to_owned(),
            guarded: format!("{BUSY}-guarded"),
            cell: cluster.folder().join("cell"),
            ttl: Duration::from_secs(1),
            limits: vec![1],
            contenders: 4,
            processes: 0,
            program: PathBuf::new(),
            seed: settings::seed(),
        };
        let load = Self {
            writers: Writers::start(&cluster.addresses(), CLIENTS),
            contenders: Contenders::start(&contest),
            grant: grant.expect_status(200).json(),
        };
        load.assert_working(&cluster, format).await;
        (cluster, load)
    }

    /// Checks that writes and grants go on, and that the holder can renew and write on every node.
    async fn assert_working(&self, cluster: &Cluster, format: u64) {
        settle(cluster, &self.writers).await;
        let wanted = self.contenders.grants() + GRANTS_PER_STEP;
        self.contenders.wait_grants(wanted, RECOVERED_WITHIN).await;
        let token = &self.grant["token"];
        let body = json!({"session": self.grant["session"], "owner": "holder"}).to_string();
        let renewal = Request::post(&format!("/api/locks/{HELD}/renew"), body);
        let guard = format!("{HELD};token={token}");
        let write = Request::put("/api/keys/guarded", "").header("Conclave-Lock", &guard);
        for node in cluster.nodes() {
            let renewed = answer(node, &renewal).await.expect_status(200);
            assert_eq!(renewed.json()["token"], *token);
            let written = answer(node, &write).await;
            assert!(written.status < 300, "{written:?}");
            assert_format(node, format).await;
        }
    }

    /// Restarts a node from a snapshot of its own.
    async fn restart(
        &self,
        cluster: &mut Cluster,
        node: usize,
        binary: Option<&Path>,
        format: u64,
    ) {
        let snapshot = cluster[node].post("/api/cluster/snapshot", "").await;
        snapshot.expect_status(200);
        restart(cluster, node, binary).await;
        self.assert_working(cluster, format).await;
    }

    /// Passes the held lock on, stops the load, and checks all that it has seen.
    async fn finish(self, cluster: &Cluster, case: &str) {
        // The first claim's id is still known, so its retry makes no second claim.
        let again = answer(&cluster[2], &claim("holder")).await;
        assert_eq!(
            again.expect_status(200).json()["token"],
            self.grant["token"]
        );
        let session = self.grant["session"].as_str().expect("a session");
        let release = Request::delete(&format!("/api/locks/{HELD}?session={session}"));
        let released = answer(&cluster[1], &under("release", release)).await;
        released.expect_status(200);
        let lock = page(&cluster[0], HELD).await.json();
        assert_eq!(lock["holder"]["owner"], "waiter", "{lock}");
        assert!(lock["token"].as_u64() > self.grant["token"].as_u64());

        let (entries, _pauses) = self.contenders.finish(RECOVERED_WITHIN).await;
        let written = self.writers.stop().await;
        let end = put(&cluster[0], "end", "").await;
        cluster.assert_converged().await;
        let busy = Subscription::all().prefix(BUSY);
        for node in cluster.nodes() {
            written.assert_kept(node, "stale").await;
            let history = ReferenceLog::read(&node.http_address(), end).await;
            let wrong = judge(&entries, &history.select(&busy)).wrong;
            assert!(wrong.is_empty(), "{}: {}", node.name(), wrong.join("\n"));
        }
        let acknowledged = written.acknowledged();
        measured(&format!(
            "upgrade {case}: 0 of {acknowledged} acknowledged writes lost, and no lock"
        ));
    }
}

/// Upgrades the nodes in this order, and takes all back. Each version leads in each mixture.
async fn there_and_back(earlier: &Path, format: u64, order: [usize; 3]) {
    let (mut cluster, load) = UpgradeLoad::start(earlier, format).await;
    // Without its flag, the earlier server stays in format 5 for a day.
    let usual = cluster[0].usual_args();
    cluster[0].set_args(usual);
    load.restart(&mut cluster, 0, Some(earlier), format).await;
    transfer(&cluster, 0).await;

    for binary in [None, Some(earlier)] {
        for node in order {
            load.restart(&mut cluster, node, binary, NEW_FORMAT).await;
            transfer(&cluster, node).await;
            load.assert_working(&cluster, NEW_FORMAT).await;
        }
    }
    let case = format!("from format {format} in the order {order:?}, and the way back");
    load.finish(&cluster, &case).await;
}

#[tokio::test]
#[ignore = "runs in `cargo xtask rolling`"]
async fn an_upgrade_from_format_6_and_the_way_back_keep_writes_and_locks() {
    let earlier = super::earlier_server();
    there_and_back(&earlier, NEW_FORMAT, [1, 0, 2]).await;
}

#[tokio::test]
#[ignore = "runs in `cargo xtask rolling`"]
async fn an_upgrade_from_format_5_and_the_way_back_keep_writes_and_locks() {
    let earlier = super::earlier_server();
    for order in [[1, 2, 0], [0, 1, 2]] {
        there_and_back(&earlier, OLD_FORMAT, order).await;
    }
}
