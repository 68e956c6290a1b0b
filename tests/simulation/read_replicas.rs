//! Scripted tests of read replicas: they are never promoted, and cost the voters nothing.

use std::time::Duration;

use conclave_base::runtime::{self, clock};
use conclave_core::node::{
    ChangeRequest, MemberRef, ReadOptions, ServiceError, VotingMode, WriteRequest,
};
use conclave_core::raft::{Member, NodeId};
use conclave_shared::api::cluster::MemberAction;
use conclave_shared::{ReadLevel, limits};
use conclave_state::{KeyCondition, Op};

use crate::assumptions::{ELECTION_TIMEOUT, with_cluster};
use crate::cluster::SimCluster;
use crate::disk::DiskCondition;
use crate::faults;
use crate::members::{join_request, new_member};
use crate::workload::put;

/// Asks node 1 to add a node, which does not start yet.
async fn add(cluster: &SimCluster, member: &Member) -> Result<NodeId, ServiceError> {
    cluster.network.invited_as(member);
    let joined = cluster.node(1).add_member(join_request(member)).await;
    joined.map(|joined| joined.id)
}

async fn start_replica(cluster: &SimCluster) -> NodeId {
    let member = new_member(VotingMode::NonVoter, None);
    let id = add(cluster, &member).await.unwrap();
    cluster.add_machine(id, member).await;
    runtime::sleep(ELECTION_TIMEOUT).await;
    id
}

async fn restart_as(cluster: &SimCluster, id: NodeId, mode: VotingMode) {
    cluster.set_voting_mode(id, mode);
    faults::crash(cluster, &[id], 0).await;
    runtime::sleep(2 * ELECTION_TIMEOUT).await;
}

async fn promote(cluster: &SimCluster, id: NodeId) -> Result<(), ServiceError> {
    let request = ChangeRequest {
        action: MemberAction::Promote,
        target: MemberRef::Id(id),
        force: true,
        dry_run: false,
    };
    cluster.node(1).change_member(request).await.map(drop)
}

fn is_voter(cluster: &SimCluster, id: NodeId) -> bool {
    let members = cluster.node(1).members();
    members.iter().any(|member| member.id == id && member.voter)
}

#[test]
fn a_learner_is_promoted_only_after_its_present_process_has_agreed() {
    with_cluster(3, async |cluster| {
        let member = new_member(VotingMode::MayVote, None);
        let id = add(cluster, &member).await.unwrap();
        cluster.stop_background_tasks(1);
        cluster.add_machine(id, member).await;
        restart_as(cluster, id, VotingMode::NonVoter).await;
        let refusal = promote(cluster, id).await.unwrap_err().to_string();
        assert!(refusal.contains("is a read replica"), "{refusal}");

        // The leader still has the handshake of a process that may vote.
        restart_as(cluster, id, VotingMode::MayVote).await;
        cluster.crash(id).await;
        let refusal = promote(cluster, id).await.unwrap_err().to_string();
        assert!(refusal.contains("has not confirmed"), "{refusal}");
        assert!(!is_voter(cluster, id));

        cluster.boot(id).await;
        runtime::sleep(ELECTION_TIMEOUT).await;
        promote(cluster, id).await.unwrap();
        restart_as(cluster, id, VotingMode::NonVoter).await;
        assert!(is_voter(cluster, id) && !cluster.node(id).is_read_replica());
    });
}

#[test]
fn a_read_replica_takes_no_voters_name_and_their_number_is_limited() {
    with_cluster(3, async |cluster| {
        let namesake = new_member(VotingMode::NonVoter, Some(cluster.member(3)));
        let refusal = add(cluster, &namesake).await;
        assert!(
            matches!(refusal, Err(ServiceError::NameInUse(_))),
            "{refusal:?}"
        );
        let replicas =
            [(); limits::READ_REPLICAS + 1].map(|()| new_member(VotingMode::NonVoter, None));
        for replica in &replicas[1..] {
            add(cluster, replica).await.unwrap();
        }
        let refusal = add(cluster, &replicas[0]).await.unwrap_err().to_string();
        assert!(refusal.contains("maximum of 32 read replicas"), "{refusal}");
        let successor = new_member(VotingMode::NonVoter, Some(replicas[1].clone()));
        add(cluster, &successor).await.unwrap();
        add(cluster, &new_member(VotingMode::MayVote, None))
            .await
            .unwrap();
    });
}

#[test]
fn a_slow_read_replica_extends_no_timeout_and_keeps_no_log() {
    let purges_ahead_of_replica = async |cluster: &SimCluster| {
        let (id, leader) = (
            start_replica(cluster).await,
            cluster.network.process(1).unwrap(),
        );
        cluster.set_disks(&[id], DiskCondition::Slow(faults::SLOWEST_SYNC));
        let value = "v".repeat(20_000);
        let mut has_purged_ahead = false;
        // Refused puts fill the log, but not the snapshot, whose size also sets the retention.
        let unmet = KeyCondition {
            exists: Some(true),
            ..KeyCondition::default()
        };
        let writes = async {
            for _ in 0..400 {
                let request = WriteRequest::own(put("key", &value, unmet.clone()));
                drop(leader.node.write(request).await);
                runtime::sleep(Duration::from_millis(15)).await;
            }
        };
        // The purge is ahead only for the few milliseconds until the snapshot has arrived.
        let samples = async {
            loop {
                runtime::sleep(Duration::from_millis(1)).await;
                let purged = leader.consensus.progress().purged;
                let mut followers = leader.consensus.followers().into_iter();
                has_purged_ahead |= followers.any(|it| it.id == id && it.match_index < purged);
            }
        };
        tokio::select! {
            biased;
            () = writes => {}
            () = samples => {}
        }
        assert_eq!(leader.consensus.syncs().allowance(), Duration::ZERO);

        cluster.calm_down();
        runtime::sleep(5 * ELECTION_TIMEOUT).await;
        let replica = cluster.network.process(id).unwrap();
        assert_eq!(replica.last_entry(), leader.last_entry());
        has_purged_ahead
    };
    assert!(
        with_cluster(3, purges_ahead_of_replica),
        "the log was kept for the replica"
    );
}

#[test]
fn a_distant_read_replica_reads_in_one_round_trip_beside_many_writes() {
    with_cluster(3, async |cluster| {
        let id = start_replica(cluster).await;
        let round_trip = Duration::from_millis(300);
        cluster.network.delay_links(id, round_trip / 2);
        let (leader, replica) = (cluster.node(1), cluster.node(id));
        let writer = async || {
            loop {
                leader.write(WriteRequest::own(Op::Tick)).await.unwrap();
            }
        };
        let reads = async {
            let mut longest = Duration::ZERO;
            for _ in 0..8 {
                runtime::sleep(round_trip / 3).await;
                let (began, options) = (clock::now(), ReadOptions::level(ReadLevel::Consistent));
                replica.view(&options).await.unwrap();
                longest = longest.max(clock::since(began));
            }
            longest
        };
        let writers = futures::future::join_all((0..4).map(|_| writer()));
        tokio::select! {
            biased;
            longest = reads => assert!(longest < round_trip.mul_f64(1.2), "{longest:?}"),
            _ = writers => {}
        }
    });
}
