//! Leaders whose links or disks fail while their heartbeats still arrive.

use std::time::Duration;

use conclave_base::runtime;
use conclave_core::node::{ReadOptions, WriteRequest};
use conclave_shared::ReadLevel;
use conclave_state::{Key, Op};

use crate::assumptions::{ELECTION_TIMEOUT, STEP_TIMEOUT, with_cluster, with_round_trip};
use crate::cluster::SimCluster;
use crate::disk::DiskCondition;
use crate::{faults, liveness};

const RESUMED_WITHIN: Duration = Duration::from_secs(10);

/// Slows the leader's links, and returns whether a follower serves 10 s later.
async fn serves_with_slow_leader(cluster: &SimCluster, round_trip_ms: u64) -> bool {
    cluster
        .network
        .delay_links(1, Duration::from_millis(round_trip_ms / 2));
    runtime::sleep(RESUMED_WITHIN).await;
    liveness::serves_steadily(cluster, 2).await
}

#[test]
fn a_leader_with_slow_links_goes_on_or_is_replaced() {
    for round_trip_ms in [
        170, 300, 340, 380, 420, 500, 600, 780, 1_000, 1_300, 1_550, 3_000,
    ] {
        with_cluster(3, async |cluster| {
            assert!(
                serves_with_slow_leader(cluster, round_trip_ms).await,
                "no service at {round_trip_ms} ms"
            );
            assert!(
                round_trip_ms > 500 || cluster.term() == 1,
                "{round_trip_ms} ms"
            );
        });
    }
}

async fn write_entries(cluster: &SimCluster, count: usize) {
    for _ in 0..count {
        let written = cluster.node(1).write(WriteRequest::own(Op::Tick)).await;
        written.unwrap();
    }
}

/// Of four voters, all three others must elect. One lags, and the leader is searching its log.
#[test]
fn a_slow_leader_is_replaced_while_it_brings_a_voter_up_to_date() {
    for one_way in [230, 380, 550].map(Duration::from_millis) {
        with_cluster(4, async |cluster| {
            write_entries(cluster, 400).await;
            faults::isolate(cluster, 4);
            write_entries(cluster, 30).await;
            let successor = Some(cluster.member(2).name);
            cluster.node(1).transfer_leader(successor).await.unwrap();
            runtime::sleep(ELECTION_TIMEOUT).await;
            cluster.network.delay_links(2, one_way);
            runtime::sleep(Duration::from_millis(1_700)).await;
            cluster.network.heal();
            cluster.network.delay_links(2, one_way);
            runtime::sleep(RESUMED_WITHIN).await;
            assert!(liveness::serves_steadily(cluster, 1).await, "{one_way:?}");
        });
    }
}

/// The links are too fast for a pause. A binary search of the lagging logs would take about 10 s.
#[test]
fn a_slow_leader_finds_the_end_of_a_lagging_log_in_two_steps() {
    for one_way in [150, 225, 280].map(Duration::from_millis) {
        with_cluster(5, async |cluster| {
            write_entries(cluster, 400).await;
            (4..=5).for_each(|id| faults::isolate(cluster, id));
            write_entries(cluster, 30).await;
            let successor = Some(cluster.member(2).name);
            cluster.node(1).transfer_leader(successor).await.unwrap();
            runtime::sleep(ELECTION_TIMEOUT).await;
            cluster.network.heal();
            faults::isolate(cluster, 1);
            cluster.network.delay_links(2, one_way);
            // The backoff takes up to a second, and each step two or three round trips.
            runtime::sleep(Duration::from_secs(1) + 14 * one_way).await;
            let [leader, lagging] = [2, 4].map(|id| cluster.network.process(id).unwrap());
            assert_eq!(lagging.last_entry(), leader.last_entry(), "{one_way:?}");
        });
    }
}

/// The near voter answers alone in every gap of the lease, which looks like a lost quorum.
#[test]
fn a_leader_with_one_near_voter_and_a_slow_quorum_is_replaced() {
    for one_way in [330, 375].map(Duration::from_millis) {
        with_cluster(5, async |cluster| {
            (3..=5).for_each(|id| cluster.network.delay_link(1, id, one_way));
            runtime::sleep(RESUMED_WITHIN).await;
            assert_ne!(cluster.leader(), Some(1), "{one_way:?}");
            assert!(liveness::serves_steadily(cluster, 3).await, "{one_way:?}");
        });
    }
}

#[test]
fn a_leader_sends_no_entries_while_its_heartbeats_are_paused() {
    let catches_up_during_pause = async |cluster: &SimCluster| {
        let [leader, lagging] = [1, 3].map(|id| cluster.network.process(id).unwrap());
        let has_caught_up = || lagging.last_entry() == leader.last_entry();
        faults::isolate(cluster, 3);
        write_entries(cluster, 10).await;
        let one_way = Duration::from_millis(350);
        cluster.network.delay_links(1, one_way);
        let paused = async {
            while !leader.consensus.has_paused_heartbeats() {
                runtime::sleep(STEP_TIMEOUT).await;
            }
        };
        runtime::timeout(RESUMED_WITHIN, paused).await.unwrap();
        cluster.network.heal();
        cluster.network.delay_links(1, one_way);
        // Nobody can be elected, so the pause takes its full time.
        faults::isolate(cluster, 2);
        runtime::sleep(2 * ELECTION_TIMEOUT).await;
        let is_early = has_caught_up();
        runtime::sleep(2 * ELECTION_TIMEOUT).await;
        assert!(has_caught_up());
        is_early
    };
    assert!(
        !with_cluster(3, catches_up_during_pause),
        "entries were sent during the pause"
    );
}

#[test]
fn a_follower_waits_for_a_slow_leader_with_a_longer_round_trip_setting() {
    for round_trip_ms in [706, 500, 620, 800, 950] {
        with_round_trip(3, crate::LONGER_ROUND_TRIP, async |cluster| {
            assert!(
                serves_with_slow_leader(cluster, round_trip_ms).await,
                "{round_trip_ms} ms"
            );
            let node = cluster.node(2);
            let key = Key::try_from("a").unwrap();
            for level in [ReadLevel::Default, ReadLevel::Consistent].repeat(5) {
                let read = node.get(&ReadOptions::level(level), &key).await;
                assert!(
                    read.is_ok() && node.has_leader(),
                    "{round_trip_ms} ms: {read:?}"
                );
            }
        });
    }
}

#[test]
fn a_leader_with_a_hung_disk_makes_way_even_if_it_misses_a_follower() {
    for condition in [
        DiskCondition::Hung,
        DiskCondition::ReadHung,
        DiskCondition::ApplyHung,
    ] {
        let resumes = async |cluster: &SimCluster| {
            faults::leave_one_link(cluster, 1);
            cluster.set_disks(&[1], condition);
            liveness::writes_resume(cluster, &[2], RESUMED_WITHIN).await
        };
        assert!(with_cluster(3, resumes), "no write with {condition:?}");
    }
}

#[test]
fn writes_resume_at_once_after_a_full_outage_of_any_length() {
    with_cluster(3, async |cluster| {
        for tenths in (10..60).step_by(7) {
            (1..=3).for_each(|id| faults::isolate(cluster, id));
            runtime::sleep(Duration::from_millis(100 * tenths)).await;
            cluster.network.heal();
            let within = Duration::from_millis(500);
            assert!(
                liveness::writes_resume(cluster, &[1, 2, 3], within).await,
                "{tenths}"
            );
            runtime::sleep(ELECTION_TIMEOUT).await;
        }
    });
}
