//! Which writes wait for which.

use std::time::Duration;

use conclave_base::runtime::{self, clock};
use conclave_core::node::{BatchPace, ServiceError, WriteRequest};
use conclave_shared::api::access::REVOCATION_KEYS;
use conclave_state::{KeyCondition, LeaseAccess, LeaseId, Op};
use futures::FutureExt;
use futures::future::join_all;

use crate::assumptions::{ELECTION_TIMEOUT, STEP_TIMEOUT, with_cluster};
use crate::cluster::SimCluster;
use crate::workload::put;
use crate::{faults, virtual_time};

fn request(key: &str, value: &str) -> WriteRequest {
    WriteRequest::own(put(key, value, KeyCondition::default()))
}

#[test]
fn a_prefix_delete_sees_a_queued_revocation_whose_client_has_left() {
    let ends_revocation = async |cluster: &SimCluster| {
        let leader = cluster.node(1);
        cluster.network.delay_links(1, Duration::from_millis(20));
        for name in 'a'..='j' {
            // The revocation waits in the queue while this batch runs.
            assert!(leader.write(request("other", "")).now_or_never().is_none());
            runtime::sleep(Duration::from_millis(1)).await;
            let key = format!("{REVOCATION_KEYS}{name}");
            assert!(leader.write(request(&key, "")).now_or_never().is_none());
            let prefix = key.clone();
            drop(
                leader
                    .write(WriteRequest::own(Op::DeletePrefix { prefix }))
                    .await,
            );
            runtime::sleep(STEP_TIMEOUT).await;
            if !leader.is_revoked_locally(&key) {
                return true;
            }
        }
        false
    };
    assert!(
        !with_cluster(3, ends_revocation),
        "a revocation was deleted"
    );
}

#[test]
fn renewals_are_committed_soon_while_bulk_writes_are_refused() {
    let renews_in_time = async |cluster: &SimCluster| {
        let id = LeaseId(7);
        let grant = Op::GrantLease {
            id: Some(id),
            ttl_ms: 60_000,
            owner: None,
        };
        cluster
            .node(1)
            .write(WriteRequest::own(grant))
            .await
            .unwrap();
        // Each value takes 0.4 s.
        cluster.network.limit_rate(1, 100);
        let value = "x".repeat(400_000);
        let write = async |number: u64| {
            cluster
                .node(1 + number % 2)
                .write(request("bulk", &value))
                .await
        };
        let renew = async |node| {
            runtime::sleep(STEP_TIMEOUT).await;
            let began = clock::now();
            let renewed = cluster
                .node(node)
                .renew_lease(LeaseAccess { id, user: None })
                .await;
            renewed.is_ok() && clock::since(began) < Duration::from_secs(1)
        };
        let (written, renewed) =
            tokio::join!(join_all((0..40).map(write)), join_all((1..=3).map(renew)));
        let errors: Vec<_> = written.into_iter().filter_map(Result::err).collect();
        assert!((20..37).contains(&errors.len()), "{errors:?}");
        assert!(
            errors
                .iter()
                .all(|it| matches!(it, ServiceError::Overloaded)),
            "{errors:?}"
        );
        renewed
    };
    assert_eq!(
        with_cluster(3, renews_in_time),
        [true; 3],
        "a renewal was late"
    );
}

#[test]
fn the_backlog_of_a_lost_leader_is_no_overload() {
    with_cluster(3, async |cluster| {
        let value = "x".repeat(600_000);
        faults::isolate(cluster, 1);
        let write = async |id| cluster.node(id).write(request("bulk", &value)).await;
        drop(runtime::timeout(ELECTION_TIMEOUT, join_all([1, 2].map(write))).await);
        let refusal = write(1).await.unwrap_err();
        assert!(
            matches!(refusal, ServiceError::NoLeader { .. }),
            "{refusal:?}"
        );
        write(2).await.unwrap();
    });
}

/// Returns the milliseconds between the starts of batches that each take `length_ms`.
fn intervals(length_ms: u64) -> Vec<u128> {
    virtual_time::run(0, async {
        let mut pace = BatchPace::new(Duration::from_millis(48));
        let mut intervals = Vec::new();
        for _ in 0..18 {
            let began = clock::now();
            pace.run(runtime::sleep(Duration::from_millis(length_ms)))
                .await;
            intervals.push(clock::since(began).as_millis());
        }
        intervals
    })
}

#[test]
fn fast_batches_run_in_turn_and_sixteen_slow_ones_overlap() {
    assert_eq!(intervals(1), [1; 18]);
    assert_eq!(intervals(40), [3; 18]);
    assert_eq!(intervals(60)[14..], [3, 15, 3, 3]);
    assert_eq!(intervals(60_000)[14..], [3, 50, 50, 50]);
}
