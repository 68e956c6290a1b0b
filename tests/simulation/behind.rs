//! Scripted tests of nodes that lag, or whose leader is slow or frozen.

use std::time::Duration;

use conclave_base::runtime::{self, clock};
use conclave_core::node::watch::CallNeeds;
use conclave_core::node::{ReadOptions, ServiceError, WriteRequest};
use conclave_shared::ReadLevel;
use conclave_state::{Key, KeyCondition};

use crate::assumptions::{ELECTION_TIMEOUT, STEP_TIMEOUT, with_cluster};
use crate::cluster::SimCluster;
use crate::disk::DiskCondition;
use crate::faults;
use crate::workload::put;

fn write() -> WriteRequest {
    WriteRequest::own(put("key", "value", KeyCondition::default()))
}

/// Returns whether node `id` counts as behind at any moment of the next 10 s.
async fn falls_behind(cluster: &SimCluster, id: u64) -> bool {
    for _ in 0..100 {
        runtime::sleep(STEP_TIMEOUT).await;
        if cluster.node(id).is_state_behind() {
            return true;
        }
    }
    false
}

#[test]
fn neither_an_election_nor_a_distance_makes_a_node_behind() {
    with_cluster(5, async |cluster| {
        cluster.network.delay_links(5, Duration::from_millis(300));
        assert!(!falls_behind(cluster, 5).await);
        cluster.crash(1).await;
        assert!(!falls_behind(cluster, 2).await);
    });
}

#[test]
fn age_ends_a_watch_but_no_lock_or_renewal() {
    with_cluster(3, async |cluster| {
        let node = cluster.node(3);
        cluster.set_disks(&[3], DiskCondition::ApplyHung);
        cluster.node(1).write(write()).await.unwrap();
        let ends = async |needs| {
            let limit = Duration::from_secs(20);
            runtime::timeout(limit, node.cut_off(needs)).await.is_ok()
        };
        assert!(ends(CallNeeds::NewChanges).await && node.is_state_behind());
        assert!(!ends(CallNeeds::Leader).await);
        node.view(&ReadOptions::level(ReadLevel::Stale))
            .await
            .unwrap();
        cluster.calm_down();
        runtime::sleep(ELECTION_TIMEOUT).await;
        assert!(!node.is_state_behind());
    });
}

#[test]
fn every_request_succeeds_under_one_leader_while_all_links_take_450_ms() {
    with_cluster(3, async |cluster| {
        for (one, other) in [(1, 2), (1, 3), (2, 3)] {
            let one_way = Duration::from_millis(225);
            cluster.network.delay_link(one, other, one_way);
        }
        let (node, key) = (cluster.node(2), Key::try_from("key").unwrap());
        for pause in (0..2_000).step_by(130).map(Duration::from_millis) {
            runtime::sleep(ELECTION_TIMEOUT + pause).await;
            node.write(write()).await.unwrap();
            for level in [ReadLevel::Default, ReadLevel::Consistent] {
                runtime::sleep(pause).await;
                node.get(&ReadOptions::level(level), &key).await.unwrap();
            }
        }
        assert_eq!(cluster.term(), 1);
    });
}

#[test]
fn a_write_to_a_leader_that_never_answers_ends_soon_after_the_election() {
    with_cluster(3, async |cluster| {
        // The request stays on its way for longer than any timeout.
        cluster.network.delay_links(1, Duration::from_secs(30));
        let began = clock::now();
        let error = cluster.node(2).write(write()).await.unwrap_err();
        assert!(
            matches!(error, ServiceError::OutcomeUnknown { .. }),
            "{error}"
        );
        assert!(clock::since(began) < 2 * ELECTION_TIMEOUT);
    });
}

#[test]
fn an_idle_leader_hands_over_to_the_nearer_voter() {
    for (near, far) in [(2, 3), (3, 2)] {
        with_cluster(3, async |cluster| {
            cluster.network.delay_links(far, Duration::from_millis(40));
            runtime::sleep(ELECTION_TIMEOUT).await;
            let successor = cluster.node(1).transfer_leader(None).await.unwrap();
            assert_eq!(successor, cluster.member(near).name);
        });
    }
}

#[test]
fn a_node_that_restarts_alone_keeps_its_data() {
    with_cluster(3, async |cluster| {
        cluster.node(1).write(write()).await.unwrap();
        runtime::sleep(ELECTION_TIMEOUT).await;
        cluster.node(3).snapshot().await.unwrap();
        faults::isolate(cluster, 3);
        faults::crash(cluster, &[3], 0).await;
        runtime::sleep(ELECTION_TIMEOUT).await;
        let (options, key) = (
            ReadOptions::level(ReadLevel::Stale),
            "key".try_into().unwrap(),
        );
        let answer = cluster.node(3).get(&options, &key).await.unwrap();
        assert!(answer.value.is_some() && !cluster.node(3).has_caught_up());
    });
}
