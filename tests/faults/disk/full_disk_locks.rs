//! Lock clients on all nodes keep taking turns while one follower's disk is full. Connections and
//! `conclave lock` contend for a native lock, and `etcdctl lock` for an etcd lock.
//!
//! Needs root, loop devices, `ip` and etcdctl. In CI the disk is full until every client has had a
//! few turns with the follower behind. The longer tiers keep it full for two minutes.

use std::cell::Cell;
use std::fs;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant};

use conclave_tests::api::locks::{connect, connection};
use conclave_tests::cluster::conclave;
use conclave_tests::etcd::ServedCluster;
use conclave_tests::faults::filler::Filler;
use conclave_tests::faults::private_network::PrivateNetwork;
use conclave_tests::faults::{far_host, loop_disk};
use conclave_tests::report::{measured, skipped};
use conclave_tests::settings::by_tier;
use conclave_tests::wait::{before_retry, keep_fault_for};
use conclave_tests::{Cluster, wait_for};
use futures::future::join_all;
use tokio::process::Command;
use tokio::time::timeout;

use super::full_disk_watches::fall_behind;

const DISK_MIB: u64 = 96;
/// Longest time from the end of a client's turn to the end of its next one.
const PAUSE_LIMIT: Duration = Duration::from_secs(20);
/// Turns that every client completes while the follower is behind. The first may have begun earlier.
const TURNS_BEHIND: usize = 2;
/// What a holder runs. Its directory exists only while it has the lock.
const HOLD: &str = r#"mkdir "$0" || { echo "two holders" >&2; exit 9; }; sleep 0.1; rmdir "$0""#;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LockClientKind {
    Connection,
    ConclaveLock,
    /// Has all addresses, beginning with that of its node.
    Etcdctl,
}

/// A client that asks for its lock again after each turn.
struct TurnTaker<'a> {
    served: &'a ServedCluster,
    kind: LockClientKind,
    node: usize,
    turns: Cell<usize>,
    longest_pause: Cell<Duration>,
}

impl TurnTaker<'_> {
    fn name(&self) -> String {
        format!("{:?} on node{}", self.kind, self.node)
    }

    async fn take_turns(&self, is_over: &Cell<bool>) {
        while !is_over.get() {
            let began = Instant::now();
            let turn = timeout(PAUSE_LIMIT, self.take_turn()).await;
            assert!(turn.is_ok(), "{}: no turn in {PAUSE_LIMIT:?}", self.name());
            self.turns.update(|turns| turns + 1);
            self.longest_pause.update(|it| it.max(began.elapsed()));
        }
    }

    async fn take_turn(&self) {
        let node = &self.served.cluster[self.node];
        match self.kind {
            LockClientKind::Connection => {
                let mut claim = connect(node, &connection("job")).await;
                claim.expect("granted", 2 * PAUSE_LIMIT).await;
                let held = self.held_marker();
                fs::create_dir(&held).expect("no other holder");
                before_retry().await;
                fs::remove_dir(&held).expect("the holder's directory");
            }
            LockClientKind::ConclaveLock => {
                let mut command = Command::new(conclave());
                command.args(["lock", "job", "-a", &node.http_address()]);
                self.hold_with(command).await;
            }
            LockClientKind::Etcdctl => {
                let mut addresses = self.served.addresses.clone();
                addresses.rotate_left(self.node);
                let mut command = Command::new("etcdctl");
                command.args(["--endpoints", &addresses.join(","), "lock", "job"]);
                self.hold_with(command).await;
            }
        }
    }

    fn held_marker(&self) -> PathBuf {
        self.served.cluster.folder().join(match self.kind {
            LockClientKind::Connection | LockClientKind::ConclaveLock => "holds-native-lock",
            LockClientKind::Etcdctl => "holds-etcd-lock",
        })
    }

    async fn hold_with(&self, mut command: Command) {
        command
            .args(["--", "sh", "-c", HOLD])
            .arg(self.held_marker())
            .env_clear()
            .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
            .stdin(Stdio::null())
            .kill_on_drop(true);
        let output = command.output().await.expect("the program starts");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.success() && !said.contains("two holders"),
            "{}: {}: {said}",
            self.name(),
            output.status
        );
    }
}

fn turns(clients: &[TurnTaker<'_>]) -> Vec<usize> {
    clients.iter().map(|client| client.turns.get()).collect()
}

/// Waits until every client has completed `more` further turns.
async fn wait_turns(clients: &[TurnTaker<'_>], more: usize) {
    let before = turns(clients);
    // Each client checks its own pauses, so this limit is never the first to pass.
    wait_for("turns of every client", 4 * PAUSE_LIMIT, async || {
        let mut clients = clients.iter().zip(&before);
        let late = clients.find(|(client, before)| client.turns.get() < *before + more);
        late.map_or(Ok(()), |(client, _)| Err(client.name()))
    })
    .await;
}

fn missing() -> Option<&'static str> {
    let etcdctl = std::process::Command::new("etcdctl")
        .arg("version")
        .output();
    let etcdctl = etcdctl.is_err().then_some("etcdctl");
    etcdctl
        .or_else(loop_disk::missing)
        .or_else(far_host::missing)
}

#[tokio::test]
async fn lock_clients_keep_taking_turns_while_a_followers_disk_is_full() {
    if let Some(what) = missing() {
        return skipped(&format!("locks with a full disk need {what}"));
    }
    let _network = PrivateNetwork::enter();
    let served = ServedCluster::start(Cluster::builder().disks(DISK_MIB)).await;
    let cluster = &served.cluster;
    let (leader, full) = (cluster.leader().await, cluster.followers().await[0]);
    let kinds = [
        LockClientKind::Connection,
        LockClientKind::ConclaveLock,
        LockClientKind::Etcdctl,
    ];
    let clients = Vec::from_iter((0..9).map(|number| TurnTaker {
        served: &served,
        kind: kinds[number / 3],
        node: number % 3,
        turns: Cell::default(),
        longest_pause: Cell::default(),
    }));

    let is_over = Cell::new(false);
    let fault = async {
        wait_turns(&clients, 1).await;
        let filler = Filler::fill(&[&cluster[full]]);
        let (filled, before) = (Instant::now(), turns(&clients));
        fall_behind(&cluster[leader], &cluster[full]).await;
        wait_turns(&clients, TURNS_BEHIND).await;
        let length = Duration::from_secs(by_tier(0, 120));
        keep_fault_for(length.saturating_sub(filled.elapsed())).await;
        cluster[full].get("/readyz").await.expect_status(503);
        let during = turns(&clients).into_iter().zip(before);
        let during = Vec::from_iter(during.map(|(now, before)| now - before));
        drop(filler);
        is_over.set(true);
        (filled.elapsed(), during)
    };
    let contention = join_all(clients.iter().map(|client| client.take_turns(&is_over)));
    let ((length, during), _) = tokio::join!(fault, contention);
    cluster.assert_converged().await;

    let kinds = clients.chunks(3).zip(during.chunks(3));
    let figures = Vec::from_iter(kinds.map(|(clients, turns)| {
        let pause = clients.iter().map(|it| it.longest_pause.get()).max();
        let (kind, pause) = (clients[0].kind, pause.unwrap_or_default());
        format!("{kind:?} {turns:?} turns, longest pause of a client {pause:.1?}")
    }));
    measured(&format!(
        "locks while the disk of node{full} was full for {length:.0?}: {}",
        figures.join("; ")
    ));
}
