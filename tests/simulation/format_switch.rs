//! The switch to the data format that takes writes. A simulated cluster begins in the first
//! format, so its first leader switches it.

use std::time::Duration;

use conclave_base::runtime;
use conclave_core::node::{PeerHandler as _, PeerRequest, Proposal, ServiceError, WriteRequest};
use conclave_core::raft::{NodeId, Payload, RaftOptions};
use conclave_state::{CLUSTER_FORMAT, FIRST_FORMAT, Op, RequestId};

use crate::assumptions::{ELECTION_TIMEOUT, STEP_TIMEOUT, from_the_start};
use crate::cluster::SimCluster;
use crate::disk::DiskCondition;
use crate::{checks, faults, liveness};

/// Runs `script` on three nodes that have no leader yet. Afterwards all must run and have switched.
fn before_the_switch(script: impl AsyncFnOnce(&SimCluster)) {
    from_the_start(3, RaftOptions::ROUND_TRIP, async |cluster| {
        script(cluster).await;
        cluster.calm_down();
        runtime::sleep(2 * ELECTION_TIMEOUT).await;
        for id in cluster.ids() {
            assert_eq!(cluster.node(id).format(), CLUSTER_FORMAT, "node {id}");
            cluster.node(id).write(grant()).await.unwrap();
        }
        let history = cluster.context.ledger.history().await;
        assert_eq!(checks::switch_comes_first(&history), None);
    });
}

/// Returns a write that the first format cannot store in a snapshot.
fn grant() -> WriteRequest {
    WriteRequest::own(Op::GrantLease {
        id: None,
        ttl_ms: 60_000,
        owner: None,
    })
}

async fn wait_until(condition: impl Fn() -> bool + Sync) {
    let polls = async {
        while !condition() {
            runtime::sleep(Duration::from_millis(1)).await;
        }
    };
    runtime::timeout(ELECTION_TIMEOUT, polls).await.unwrap();
}

/// Returns whether a node's log has any command, committed or not.
fn has_command(cluster: &SimCluster, id: NodeId) -> bool {
    let log = cluster.disk(id).copy();
    let mut entries = log.entries.values();
    entries.any(|entry| matches!(entry.payload, Payload::Normal(_)))
}

#[test]
fn a_leader_proposes_no_write_before_the_switch() {
    before_the_switch(async |cluster| {
        // Entries are committed, but no node applies them, so no leader can switch.
        cluster.set_disks(&cluster.ids(), DiskCondition::ApplyHung);
        wait_until(|| cluster.leader() == Some(1)).await;
        runtime::sleep(STEP_TIMEOUT).await;
        // A follower of the previous release passes a write on in format 5.
        let forwarded = PeerRequest::Write(Proposal {
            request_id: RequestId::new("forwarded").unwrap(),
            taken_at: 0,
            origin: "node2".into(),
            client: None,
            guard: None,
            op: grant().op,
            caller: None,
        });
        let leader = cluster.node(1);
        let (own, forwarded) = tokio::join!(leader.write(grant()), leader.handle(2, forwarded));
        assert!(
            !has_command(cluster, 1),
            "a write was proposed before the switch"
        );
        for refusal in [own.err(), forwarded.err()] {
            assert!(
                matches!(refusal, Some(ServiceError::NoLeader { .. })),
                "{refusal:?}"
            );
        }
    });
}

#[test]
fn a_follower_passes_writes_on_once_its_leader_has_confirmed_the_switch() {
    before_the_switch(async |cluster| {
        let follower = cluster.node(3);
        cluster.set_disks(&[3], DiskCondition::ApplyHung);
        // The follower cannot ask. A write that it tried to send would have an unknown outcome.
        cluster.network.wall_in(3);
        wait_until(|| cluster.node(1).format() == CLUSTER_FORMAT).await;
        runtime::sleep(STEP_TIMEOUT).await;
        let refusal = follower.write(grant()).await.err();
        assert!(
            matches!(refusal, Some(ServiceError::NoLeader { .. })),
            "a write was passed on before the switch was confirmed: {refusal:?}"
        );

        cluster.network.heal();
        assert!(liveness::writes_resume(cluster, &[3], 5 * ELECTION_TIMEOUT).await);
        follower.write(grant()).await.unwrap();
        assert_eq!(follower.format(), FIRST_FORMAT);
    });
}

#[test]
fn a_dead_member_does_not_delay_the_switch() {
    before_the_switch(async |cluster| {
        cluster.crash(3).await;
        assert!(liveness::writes_resume(cluster, &[2], ELECTION_TIMEOUT).await);
        assert_eq!(cluster.node(1).format(), CLUSTER_FORMAT);
        cluster.boot(3).await;
    });
}

/// The successor finds the switch in its log, or must propose it again.
#[test]
fn a_successor_finishes_the_switch_of_a_crashed_leader() {
    for holders in [&[1][..], &[2, 3][..]] {
        before_the_switch(async |cluster| {
            cluster.network.delay_links(1, Duration::from_millis(20));
            wait_until(|| holders.iter().any(|id| has_command(cluster, *id))).await;
            assert_eq!(cluster.node(1).format(), FIRST_FORMAT);
            faults::isolate(cluster, 1);
            cluster.crash(1).await;
            assert!(liveness::writes_resume(cluster, &[2, 3], 5 * ELECTION_TIMEOUT).await);
            cluster.boot(1).await;
        });
    }
}
