//! Scripted tests of the waiters on node 3, which applies nothing.

use std::time::Duration;

use conclave_base::runtime::{self, Task};
use conclave_core::node::WriteRequest;
use conclave_core::node::locks::{ClaimState, Hold, KeyTurn, QueuedKey};
use conclave_state::{
    Batch, KeyCondition, LockLimit, LockName, Op, RangeQuery, Release, Span, Step, StepResult,
};
use futures::future::{join, join_all};
use openraft::EntryPayload;
use tokio::sync::oneshot;

use crate::assumptions::with_cluster;
use crate::cluster::SimCluster;
use crate::disk::DiskCondition;
use crate::workload::put;

const TOLD_WITHIN: Duration = Duration::from_secs(3);

fn lock(number: usize) -> LockName {
    LockName::try_from(format!("lock{number}").as_str()).unwrap()
}

/// Writes through the leader, and returns the revision.
async fn write(cluster: &SimCluster, op: Op) -> u64 {
    let leader = cluster.node(1);
    let answer = leader.write(WriteRequest::own(op)).await;
    answer.unwrap().meta.revision
}

async fn break_lock(cluster: &SimCluster, number: usize) {
    let (lock, by) = (lock(number), Release::Break);
    write(cluster, Op::ReleaseLock { lock, by }).await;
}

async fn delete(cluster: &SimCluster, prefix: &str) {
    let prefix = prefix.to_owned();
    write(cluster, Op::DeletePrefix { prefix }).await;
}

fn stop_applying(cluster: &SimCluster) {
    cluster.set_disks(&[3], DiskCondition::ApplyHung);
}

/// Returns a connection's claim that waits behind a holder. The holder needs no renewal.
async fn standby(cluster: &SimCluster, number: usize) -> Hold {
    let active = Op::AcquireLock {
        lock: lock(number),
        owner: "active".into(),
        ttl_ms: 600_000,
        session: None,
        queue: false,
    };
    write(cluster, active).await;
    let node = cluster.node(3);
    node.hold(lock(number), "standby".into(), LockLimit::ONE)
        .await
        .unwrap()
}

/// Returns the new state of a claim, if it changes in time.
async fn news(hold: &mut Hold, known: ClaimState) -> Option<ClaimState> {
    let changed = runtime::timeout(TOLD_WITHIN, hold.changed(known));
    changed.await.ok()
}

async fn is_granted(hold: &mut Hold) -> bool {
    let found = news(hold, ClaimState::Waiting).await;
    matches!(found, Some(ClaimState::Holds { .. }))
}

/// A waiter of the etcd API, in the queue `job/`.
struct KeyWaiter {
    turn: oneshot::Receiver<KeyTurn>,
    _task: Task,
}

impl KeyWaiter {
    async fn join(cluster: &SimCluster, key: &'static str) -> Self {
        let waiter = QueuedKey {
            queue: Span::of_prefix("job/"),
            key: key.into(),
            create_revision: write(cluster, put(key, "", KeyCondition::default())).await,
        };
        let (node, (ended, turn)) = (cluster.node(3), oneshot::channel());
        let task = runtime::spawn(async move {
            let (Ok(()) | Err(_)) = ended.send(node.polled_turn(waiter).await);
        });
        Self { turn, _task: task }
    }

    /// Creates the queue with `job/9` as its holder, and waits with `job/1`.
    async fn second(cluster: &SimCluster) -> Self {
        write(cluster, put("job/9", "", KeyCondition::default())).await;
        Self::join(cluster, "job/1").await
    }

    async fn news(&mut self) -> Option<KeyTurn> {
        let turn = runtime::timeout(TOLD_WITHIN, &mut self.turn).await;
        turn.ok().map(Result::unwrap)
    }

    async fn is_first(&mut self) -> bool {
        matches!(self.news().await, Some(KeyTurn::First { .. }))
    }
}

/// Returns the operations that are committed while `work` runs, except for ticks.
async fn logged_during(cluster: &SimCluster, work: impl Future<Output = ()>) -> Vec<Op> {
    let ledger = &cluster.context.ledger;
    let before = ledger.history().await.entries.len();
    work.await;
    let entries = ledger.history().await.entries.into_values().skip(before);
    let ops = entries.filter_map(|entry| match &entry.payload {
        EntryPayload::Normal(command) => Some(command.op.clone()),
        _ => None,
    });
    ops.filter(|op| !matches!(op, Op::Tick)).collect()
}

/// Reads the queue as `Election.Leader` does, and checks that it has both keys.
async fn read_queue(cluster: &SimCluster) {
    let query = RangeQuery::of(Span::of_prefix("job/"));
    let batch = Batch::new(vec![Step::Range(query)]).unwrap();
    let outcome = cluster.node(3).read_at_leader(batch).await.unwrap();
    assert!(
        matches!(&outcome.results[..], [StepResult::Range(range)] if range.count == 2),
        "{outcome:?}"
    );
}

#[test]
fn the_waiters_of_more_locks_than_one_question_has_all_hear_within_3_s() {
    const LOCKS: usize = 1_100;
    with_cluster(3, async |cluster| {
        let mut holds = Vec::new();
        for first in (0..LOCKS).step_by(100) {
            let numbers = first..first + 100;
            holds.extend(join_all(numbers.map(|number| standby(cluster, number))).await);
        }
        stop_applying(cluster);
        join_all((0..LOCKS).map(|number| break_lock(cluster, number))).await;
        let granted = join_all(holds.iter_mut().map(is_granted)).await;
        assert_eq!(granted.into_iter().filter(|it| *it).count(), LOCKS);
    });
}

#[test]
fn asking_writes_nothing_to_the_log() {
    with_cluster(3, async |cluster| {
        stop_applying(cluster);
        let _hold = standby(cluster, 0).await;
        let _key = KeyWaiter::second(cluster).await;
        let logged = logged_during(cluster, async {
            runtime::sleep(Duration::from_secs(8)).await;
            read_queue(cluster).await;
        })
        .await;
        // A connection's claim is renewed every 3.3 s.
        assert!(
            matches!(logged[..], [Op::KeepClaims { .. }, Op::KeepClaims { .. }]),
            "{logged:?}"
        );
    });
}

#[test]
fn a_slow_sync_of_another_member_delays_no_grant() {
    with_cluster(3, async |cluster| {
        cluster.set_disks(&[2], DiskCondition::Slow(Duration::from_secs(3)));
        let mut hold = standby(cluster, 0).await;
        let mut key = KeyWaiter::second(cluster).await;
        runtime::sleep(Duration::from_secs(8)).await;
        cluster.calm_down();

        stop_applying(cluster);
        break_lock(cluster, 0).await;
        delete(cluster, "job/9").await;
        let granted = join(is_granted(&mut hold), key.is_first()).await;
        assert_eq!(granted, (true, true));
        runtime::sleep(Duration::from_secs(1)).await;
        assert!(cluster.node(3).is_state_current(), "no allowance was made");
    });
}

#[test]
fn a_grant_in_the_leaders_answer_is_reported_only_after_a_commit() {
    with_cluster(3, async |cluster| {
        let mut hold = standby(cluster, 0).await;
        let mut key = KeyWaiter::second(cluster).await;
        stop_applying(cluster);
        break_lock(cluster, 0).await;
        delete(cluster, "job/9").await;

        cluster.set_disks(&[1, 2], DiskCondition::Hung);
        let early = join(news(&mut hold, ClaimState::Waiting), key.news()).await;
        assert_eq!(early, (None, None));
        cluster.set_disks(&[1, 2], DiskCondition::Healthy);
        let granted = join(is_granted(&mut hold), key.is_first()).await;
        assert_eq!(granted, (true, true));
    });
}

#[test]
fn a_holder_and_a_later_waiter_hear_of_their_ends() {
    with_cluster(3, async |cluster| {
        let node = cluster.node(3);
        stop_applying(cluster);
        let mut second = KeyWaiter::second(cluster).await;
        let mut third = KeyWaiter::join(cluster, "job/2").await;
        delete(cluster, "job/2").await;
        assert_eq!(third.news().await, Some(KeyTurn::Gone));
        assert_eq!(second.news().await, None);

        // The first renewal of this claim comes too late to show the end.
        let mut hold = node
            .hold(lock(0), "holder".into(), LockLimit::ONE)
            .await
            .unwrap();
        let holds = news(&mut hold, ClaimState::Waiting).await.unwrap();
        break_lock(cluster, 0).await;
        assert_eq!(news(&mut hold, holds).await, Some(ClaimState::Lost));
    });
}

#[test]
fn a_node_that_cannot_ask_reports_a_grant_once_it_has_caught_up() {
    with_cluster(3, async |cluster| {
        let mut hold = standby(cluster, 0).await;
        stop_applying(cluster);
        cluster.network.wall_in(3);
        break_lock(cluster, 0).await;
        assert!(!is_granted(&mut hold).await);
        cluster.set_disks(&[3], DiskCondition::Healthy);
        assert!(is_granted(&mut hold).await);
    });
}
