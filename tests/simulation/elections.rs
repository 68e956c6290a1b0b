//! Scripted elections and transfers on slow disks.

use std::time::Duration;

use conclave_base::runtime::{self, clock};
use conclave_core::node::{ChangeRequest, MemberRef, WriteRequest};
use conclave_core::raft::Vote;
use conclave_shared::api::cluster::MemberAction;
use conclave_state::Op;
use openraft::raft::VoteRequest;

use crate::assumptions::{STEP_TIMEOUT, isolated, with_cluster};
use crate::disk::DiskCondition;
use crate::{faults, liveness};

#[test]
fn the_wait_for_a_silent_voter_grows_with_each_round() {
    with_cluster(3, async |cluster| {
        let candidate = isolated(cluster, 2).await;
        for round in 1..=3 {
            let began = clock::now();
            candidate.raft.trigger().elect(false).await.unwrap();
            runtime::sleep(STEP_TIMEOUT).await;
            let _awaited = candidate.consensus.await_vote(3, round + 1);
            let next = VoteRequest::new(Vote::new(round + 2, 2), None);
            while !candidate.consensus.may_ask_pre_vote(1, &next) {
                runtime::sleep(Duration::from_millis(1)).await;
            }
            assert_eq!(clock::millis(clock::since(began)) / 100, 5 * round);
            let asked = (0..9).filter(|_| candidate.consensus.may_ask_pre_vote(3, &next));
            assert_eq!(
                asked.count(),
                2,
                "more would close the connection of the vote"
            );
        }
    });
}

#[test]
fn a_fast_candidate_wins_with_a_voter_whose_syncs_take_2_s() {
    with_cluster(5, async |cluster| {
        cluster.set_disks(&[4], DiskCondition::Slow(faults::SLOWEST_SYNC));
        cluster.set_disks(&[5], DiskCondition::Hung);
        cluster.crash(1).await;
        assert!(liveness::writes_resume(cluster, &[2, 3], 4 * faults::SLOWEST_SYNC).await);
        assert_eq!((cluster.leader(), cluster.term()), (Some(2), 2));
    });
}

#[test]
fn a_leader_does_not_compete_with_a_target_that_syncs_its_vote() {
    with_cluster(3, async |cluster| {
        let [leader, other] = [1, 3].map(|id| cluster.network.process(id).unwrap());
        other.raft.runtime_config().elect(false);
        cluster.set_disks(&[2], DiskCondition::Slow(faults::SLOWEST_SYNC));
        leader
            .node
            .write(WriteRequest::own(Op::Tick))
            .await
            .unwrap();
        runtime::sleep(2 * faults::SLOWEST_SYNC).await;
        let target = cluster.member(2).name;
        let successor = leader.node.transfer_leader(Some(target.clone())).await;
        assert_eq!((successor.unwrap(), cluster.term()), (target, 2));
    });
}

#[test]
fn a_membership_change_waits_for_the_first_commit_of_a_new_leader() {
    with_cluster(4, async |cluster| {
        cluster.set_disks(&cluster.ids(), DiskCondition::Slow(Duration::from_secs(1)));
        faults::crash(cluster, &[1], 0).await;
        while cluster.leader().is_none() {
            runtime::sleep(Duration::from_millis(1)).await;
        }
        runtime::sleep(STEP_TIMEOUT).await;
        let id = cluster.leader().unwrap();
        let leader = cluster.network.process(id).unwrap();
        assert_eq!(leader.consensus.quorum_age(), None, "it has committed");
        let removal = ChangeRequest {
            action: MemberAction::Remove,
            target: MemberRef::Id(id % 4 + 1),
            force: true,
            dry_run: false,
        };
        leader.node.change_member(removal).await.unwrap();
        assert_eq!(leader.consensus.facts().voters.len(), 3);
    });
}

#[test]
fn a_joint_configuration_that_a_crashed_leader_left_is_finished() {
    with_cluster(5, async |cluster| {
        let [leader, follower] = [1, 2].map(|id| cluster.network.process(id).unwrap());
        cluster.set_disks(&cluster.ids(), DiskCondition::Hung);
        let change = leader.raft.change_membership([2, 3, 4], false);
        runtime::timeout(STEP_TIMEOUT, change).await.unwrap_err();
        assert!(follower.consensus.facts().joint);
        cluster.crash(1).await;
        cluster.calm_down();
        runtime::sleep(Duration::from_secs(10)).await;
        let facts = follower.consensus.facts();
        assert_eq!((facts.joint, &facts.voters[..]), (false, &[2, 3, 4][..]));
    });
}
