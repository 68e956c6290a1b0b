//! `consistent` reads by term reports. Each script returns whether a read has missed a visible write.
//!
//! The leader's lease also prevents most of these stale reads. `cargo xtask mutants` removes that check,
//! to show that the other rules need no clock.

use std::time::Duration;

use conclave_base::runtime::{self, clock};
use conclave_core::node::{ReadOptions, WriteRequest};
use conclave_core::raft::NodeId;
use conclave_shared::ReadLevel;
use conclave_state::{Key, KeyCondition};
use futures::future::join_all;

use crate::assumptions::{ELECTION_TIMEOUT, STEP_TIMEOUT, with_cluster};
use crate::cluster::{SimCluster, member_with_id};
use crate::disk::DiskCondition;
use crate::workload::put;
use crate::{faults, liveness};

/// Returns whether a `consistent` read finds the key; `None` if the read fails.
async fn finds_key(cluster: &SimCluster, id: NodeId) -> Option<bool> {
    let options = ReadOptions::level(ReadLevel::Consistent);
    let key = Key::try_from("key").expect("a valid key");
    let answer = cluster.node(id).get(&options, &key).await.ok()?;
    Some(answer.value.is_some())
}

async fn is_stale(cluster: &SimCluster, id: NodeId) -> bool {
    finds_key(cluster, id).await == Some(false)
}

fn write_request() -> WriteRequest {
    WriteRequest::own(put("key", "new", KeyCondition::default()))
}

async fn write_key(cluster: &SimCluster, id: NodeId) {
    cluster
        .node(id)
        .write(write_request())
        .await
        .expect("a leader");
}

/// Reads once on every node. A node asks for terms only from its second read on.
async fn warm_up(cluster: &SimCluster) {
    for id in cluster.ids() {
        assert_eq!(finds_key(cluster, id).await, Some(false));
    }
    runtime::sleep(STEP_TIMEOUT).await;
}

/// Replaces all network faults by a partition between `side` and the other nodes.
fn partition(cluster: &SimCluster, side: &[NodeId]) {
    cluster.network.heal();
    for other in cluster.ids().into_iter().filter(|id| !side.contains(id)) {
        for id in side {
            cluster.network.cut(*id, other);
            cluster.network.cut(other, *id);
        }
    }
}

/// Waits for a new leader, and writes the key through node 2.
async fn write_in_later_term(cluster: &SimCluster) {
    assert!(liveness::writes_resume(cluster, &[2], 5 * ELECTION_TIMEOUT).await);
    write_key(cluster, 2).await;
}

async fn add_learner(cluster: &SimCluster, id: NodeId) {
    let leader = cluster.network.process(1).expect("a running node");
    cluster.add_machine(id, member_with_id(id)).await;
    let added = leader.raft.add_learner(id, member_with_id(id), true).await;
    added.expect("a new learner");
    runtime::sleep(5 * STEP_TIMEOUT).await;
}

fn assert_never_stale(script: impl AsyncFn(&SimCluster) -> bool) {
    with_cluster(3, async move |cluster| {
        warm_up(cluster).await;
        assert!(!script(cluster).await, "a read was stale");
    });
}

#[test]
fn the_report_of_a_former_leader_alone_is_no_quorum() {
    assert_never_stale(async |cluster| {
        partition(cluster, &[1]);
        write_in_later_term(cluster).await;
        is_stale(cluster, 1).await
    });
}

#[test]
fn a_voter_in_a_later_term_does_not_count() {
    assert_never_stale(async |cluster| {
        partition(cluster, &[1]);
        write_in_later_term(cluster).await;
        cluster.network.pass_term_requests(1, 2);
        is_stale(cluster, 1).await
    });
}

#[test]
fn a_learner_does_not_count() {
    assert_never_stale(async |cluster| {
        cluster.stop_background_tasks(1);
        add_learner(cluster, 4).await;
        warm_up(cluster).await;
        partition(cluster, &[1, 4]);
        write_in_later_term(cluster).await;
        is_stale(cluster, 4).await
    });
}

#[test]
fn two_of_formerly_three_voters_are_no_quorum_of_five() {
    assert_never_stale(async |cluster| {
        cluster.stop_background_tasks(1);
        add_learner(cluster, 4).await;
        add_learner(cluster, 5).await;
        faults::isolate(cluster, 3);
        let leader = cluster.network.process(1).unwrap();
        leader
            .raft
            .change_membership([1, 2, 3, 4, 5], true)
            .await
            .unwrap();
        runtime::sleep(STEP_TIMEOUT).await;
        faults::isolate(cluster, 1);
        write_in_later_term(cluster).await;
        cluster.network.pass_term_requests(3, 1);
        let catch_up = async {
            runtime::sleep(STEP_TIMEOUT).await;
            partition(cluster, &[1, 3]);
        };
        tokio::join!(is_stale(cluster, 3), catch_up).0
    });
}

#[test]
fn a_restarted_voter_reports_its_stored_term() {
    assert_never_stale(async |cluster| {
        partition(cluster, &[1]);
        write_in_later_term(cluster).await;
        let follower = if cluster.leader() == Some(2) { 3 } else { 2 };
        faults::isolate(cluster, follower);
        cluster.crash(follower).await;
        cluster.boot(follower).await;
        cluster.network.pass_term_requests(1, follower);
        is_stale(cluster, 1).await
    });
}

#[test]
fn a_new_leader_gives_no_index_before_its_first_commit() {
    assert_never_stale(async |cluster| {
        write_key(cluster, 1).await;
        // No follower learns of the commit, and the next leader's first entry is lost.
        partition(cluster, &[1]);
        (2..=3).for_each(|id| cluster.network.lose_larger(id, 0));
        runtime::sleep(ELECTION_TIMEOUT).await;
        assert_ne!(cluster.leader(), Some(1));
        is_stale(cluster, 2).await
    });
}

#[test]
fn the_index_covers_what_a_follower_has_applied_before_the_leader() {
    assert_never_stale(async |cluster| {
        cluster.set_disks(&[1], DiskCondition::ApplyHung);
        let unanswered =
            runtime::timeout(STEP_TIMEOUT, cluster.node(1).write(write_request())).await;
        unanswered.unwrap_err();
        assert_eq!(finds_key(cluster, 2).await, Some(true));
        is_stale(cluster, 1).await
    });
}

#[test]
fn a_sole_voter_waits_for_what_its_learner_has_applied() {
    with_cluster(1, async |cluster| {
        cluster.stop_background_tasks(1);
        add_learner(cluster, 2).await;
        warm_up(cluster).await;
        cluster.set_disks(&[1], DiskCondition::ApplyHung);
        let unanswered =
            runtime::timeout(STEP_TIMEOUT, cluster.node(1).write(write_request())).await;
        unanswered.unwrap_err();
        assert_eq!(finds_key(cluster, 2).await, Some(true));
        assert!(!is_stale(cluster, 1).await, "a read was stale");
    });
}

#[test]
fn a_read_does_not_join_a_running_round() {
    assert_never_stale(async |cluster| {
        cluster.network.delay_links(3, Duration::from_millis(40));
        let second_read = async {
            // The leader has just reported its index to the first read.
            runtime::sleep(Duration::from_millis(45)).await;
            write_key(cluster, 1).await;
            is_stale(cluster, 3).await
        };
        tokio::join!(finds_key(cluster, 3), second_read).1
    });
}

#[test]
fn a_rolled_back_voter_does_not_confirm_a_former_leader() {
    let script = async |cluster: &SimCluster| {
        let copy = cluster.disk(3).copy();
        assert!(liveness::writes_resume(cluster, &[1], ELECTION_TIMEOUT).await);
        warm_up(cluster).await;
        partition(cluster, &[1]);
        write_in_later_term(cluster).await;
        cluster.crash(3).await;
        cluster.disk(3).roll_back(copy);
        cluster.network.forget();
        partition(cluster, &[1, 3]);
        cluster.boot(3).await;
        runtime::sleep(ELECTION_TIMEOUT).await;
        is_stale(cluster, 1).await
    };
    assert!(!with_cluster(3, script), "a read was stale");
}

/// Starts an operation every 7 ms, and returns the longest time that one took.
async fn longest(operation: impl AsyncFn()) -> Duration {
    let timed = async |number: u64| {
        runtime::sleep(Duration::from_millis(7 * number)).await;
        let began = clock::now();
        operation().await;
        clock::since(began)
    };
    join_all((0..30).map(timed))
        .await
        .into_iter()
        .max()
        .expect("a time")
}

#[test]
fn a_read_on_any_busy_node_and_a_write_on_the_leader_take_one_round_trip() {
    for size in [3, 5] {
        with_cluster(size, async |cluster| {
            let round_trip = Duration::from_millis(48);
            warm_up(cluster).await;
            (1..=size).for_each(|id| cluster.network.delay_links(id, round_trip / 4));
            let read = |id| longest(async move || assert!(finds_key(cluster, id).await.is_some()));
            let times = tokio::join!(
                read(1),
                read(2),
                longest(async || write_key(cluster, 1).await)
            );
            // The simulated links and disks add some milliseconds.
            let longest = times.0.max(times.1).max(times.2);
            assert!(longest < round_trip * 3 / 2, "{times:?}");
        });
    }
}

#[test]
fn a_follower_that_reaches_no_other_follower_reads_through_the_leader() {
    with_cluster(5, async |cluster| {
        warm_up(cluster).await;
        (3..=5).for_each(|id| cluster.network.cut(2, id));
        write_key(cluster, 1).await;
        let read = async || assert_eq!(finds_key(cluster, 2).await, Some(true));
        read().await;
        let time = longest(read).await;
        assert!(
            time < STEP_TIMEOUT / 2,
            "reads keep waiting for terms: {time:?}"
        );
    });
}

#[test]
fn a_read_that_waits_for_a_silent_leader_turns_to_its_successor() {
    with_cluster(3, async |cluster| {
        warm_up(cluster).await;
        cluster.network.delay_links(1, Duration::from_secs(60));
        runtime::sleep(Duration::from_secs(1)).await;
        assert_eq!(finds_key(cluster, 2).await, Some(false));
    });
}
