//! Scripted tests of the rules around Raft's start and its network calls. Each fails without its rule,
//! whatever the random seed. `docs/internals/elections.md` has the reasons for the rules.

use std::time::Duration;

use conclave_base::runtime::{self, clock};
use conclave_core::node::{ReadOptions, WriteRequest};
use conclave_core::raft::{RaftOptions, Vote};
use conclave_shared::ReadLevel;
use conclave_state::{Key, KeyCondition, Op};
use openraft::ServerState;

use crate::assumptions::{
    ELECTION_TIMEOUT, STEP_TIMEOUT, empty_append, isolated, succeeds, with_cluster,
};
use crate::cluster::member_with_id;
use crate::disk::DiskCondition;
use crate::workload::put;
use crate::{faults, liveness};

#[test]
fn a_restarted_voter_that_forgot_its_leader_grants_no_vote_for_one_lease() {
    with_cluster(3, async |cluster| {
        let mut forgotten = 0;
        for term in 10..20 {
            let voter = isolated(cluster, 2).await;
            assert_eq!(voter.grants(Vote::new(term, 1)).await, Some(true));
            cluster.set_disks(&[2], DiskCondition::Hung);
            assert!(succeeds(voter.raft.append_entries(empty_append(term))).await);
            faults::crash(cluster, &[2], 0).await;
            cluster.set_disks(&[2], DiskCondition::Healthy);
            runtime::sleep(RaftOptions::default().lease() - STEP_TIMEOUT).await;
            match cluster.network.process(2) {
                Some(voter) => assert_eq!(voter.grants(Vote::new(term + 1, 3)).await, Some(false)),
                None => forgotten += 1,
            }
        }
        assert!(forgotten > 0, "no crash lost the unsynced record");
    });
}

#[test]
fn a_majority_can_elect_after_an_interrupted_promotion_and_a_leader_without_a_commit() {
    with_cluster(3, async |cluster| {
        let [first, second, third] = [1, 2, 3].map(|id| cluster.network.process(id).unwrap());
        third.raft.runtime_config().elect(false);
        // Node 4 starts later, so that the leader does not promote it by itself.
        let added = first.raft.add_learner(4, member_with_id(4), false).await;
        added.unwrap();
        runtime::sleep(STEP_TIMEOUT).await;
        cluster.add_machine(4, member_with_id(4)).await;

        // Only the first leader's log has the promotion.
        faults::isolate(cluster, 1);
        let promotion = first.raft.change_membership([1, 2, 3, 4], true);
        runtime::timeout(STEP_TIMEOUT, promotion).await.unwrap_err();
        assert_eq!(first.consensus.facts().voters, [1, 2, 3, 4]);

        // The second leader reaches only the learner, and then fails.
        let waiting = second.raft.wait(Some(2 * ELECTION_TIMEOUT));
        waiting.state(ServerState::Leader, "a win").await.unwrap();
        cluster.network.cut(2, 3);
        runtime::sleep(ELECTION_TIMEOUT).await;
        assert_eq!(second.consensus.facts().voters, [1, 2, 3]);
        assert!(third.last_entry() < first.last_entry());
        cluster.crash(2).await;

        cluster.network.forget();
        cluster.network.heal();
        third.raft.runtime_config().elect(true);
        assert!(liveness::writes_resume(cluster, &[1, 3], 5 * ELECTION_TIMEOUT).await);
    });
}

#[test]
fn a_default_read_on_the_leader_is_not_older_than_what_a_follower_has_shown() {
    with_cluster(3, async |cluster| {
        let [leader, follower] = [1, 2].map(|id| cluster.network.process(id).unwrap());
        let index = leader.consensus.progress().last_log + 1;
        cluster.set_disks(&[1], DiskCondition::ApplyHung);
        let request = WriteRequest::own(put("key", "new", KeyCondition::default()));
        let key = Key::try_from("key").unwrap();
        let write = leader.node.write(request);
        let read = async {
            follower.consensus.published().reached(index).await;
            let options = ReadOptions::level(ReadLevel::Default);
            leader.node.get(&options, &key).await
        };
        let recovery = async {
            runtime::sleep(2 * STEP_TIMEOUT).await;
            cluster.calm_down();
        };
        let (written, read, ()) = tokio::join!(write, read, recovery);
        written.unwrap();
        assert!(read.unwrap().value.is_some(), "the key is missing");
    });
}

#[test]
fn appends_to_a_distant_follower_do_not_wait_for_each_other() {
    with_cluster(3, async |cluster| {
        let [leader, follower] = [1, 3].map(|id| cluster.network.process(id).unwrap());
        // The connection must be open, or its handshake would add a round trip.
        let first = leader.node.write(WriteRequest::own(Op::Tick)).await;
        first.unwrap();
        runtime::sleep(STEP_TIMEOUT).await;
        let one_way = Duration::from_millis(300);
        cluster.network.delay_links(3, one_way);
        for _ in 0..10 {
            let written = leader.node.write(WriteRequest::own(Op::Tick)).await;
            written.unwrap();
        }
        let began = clock::now();
        while follower.last_entry() < leader.last_entry() {
            runtime::sleep(Duration::from_millis(1)).await;
        }
        let lag = clock::since(began);
        assert!(lag.abs_diff(one_way) < STEP_TIMEOUT, "{lag:?}");
    });
}

#[test]
fn a_dead_member_is_dialled_for_appends_about_once_a_second() {
    with_cluster(3, async |cluster| {
        let dials = || cluster.context.checks.lock().counts.append_dials;
        let before = dials();
        cluster.crash(3).await;
        assert!(liveness::writes_resume(cluster, &[1], ELECTION_TIMEOUT).await);
        runtime::sleep(Duration::from_secs(10)).await;
        let count = dials() - before;
        assert!((10..=15).contains(&count), "{count} dials in 10 s");
    });
}
