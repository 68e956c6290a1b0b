//! What Conclave assumes about openraft where it makes up a message, one test per assumption.
//! `docs/internals/elections.md` has the arguments that rest on them. The tests of late votes are
//! in [`crate::late_votes`].

use std::time::Duration;

use conclave_server::raft::{Entry, LogId, NodeId, Payload, RaftOptions, TypeConfig, Vote};
use conclave_server::runtime;
use conclave_server::storage::take_heartbeat;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, VoteRequest};
use openraft_rt::{AsyncRuntime, WatchReceiver};

use crate::cluster::{SimCluster, SimPlan};
use crate::defects::Sabotage;
use crate::delays::Delays;
use crate::disk::DiskCondition;
use crate::network::SimNode;
use crate::{faults, liveness};

/// Long enough for any step that does not wait for a hung disk or a timer.
pub(crate) const STEP_TIMEOUT: Duration = Duration::from_millis(100);
/// Long enough for an election, and for every lease to expire.
pub(crate) const ELECTION_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs `script` on a healthy cluster. Node 1 is the leader of term 1.
pub(crate) fn with_cluster(size: u64, script: impl AsyncFnOnce(&SimCluster)) {
    openraft_rt_sim::SimRuntime::with_seed(0).block_on(async {
        let plan = SimPlan {
            size,
            kept: None,
            round_trip: RaftOptions::ROUND_TRIP,
            sabotage: Sabotage::Nothing,
        };
        let cluster = SimCluster::start(plan, Delays::default()).await;
        cluster.calm_down();
        runtime::sleep(ELECTION_TIMEOUT).await;
        assert_eq!((cluster.leader(), cluster.term()), (Some(1), 1));
        script(&cluster).await;
        cluster.end();
    });
}

/// Cuts a node off until its lease has expired. It then gets only the messages of the script.
pub(crate) async fn isolated(cluster: &SimCluster, id: NodeId) -> SimNode {
    faults::isolate(cluster, id);
    runtime::sleep(ELECTION_TIMEOUT).await;
    cluster.network.process(id).expect("a running node")
}

impl SimNode {
    pub(crate) fn last_entry(&self) -> Option<LogId> {
        self.raft.data_metrics().borrow_watched().last_log
    }

    /// Asks for a vote, with a log like this node's. Returns `None` if no reply comes.
    pub(crate) async fn grants(&self, vote: Vote) -> Option<bool> {
        let reply = self.raft.vote(VoteRequest::new(vote, self.last_entry()));
        let reply = runtime::timeout(STEP_TIMEOUT, reply).await.ok()?;
        Some(reply.expect("raft runs").vote_granted)
    }

    /// Sends an entry of term 1. Returns whether the node acknowledges it.
    pub(crate) async fn acknowledges(&self, payload: Payload) -> bool {
        let mut request = empty_append(1);
        request.prev_log_id = self.last_entry();
        let log_id = LogId::new_term_index(1, self.consensus.progress().last_log + 1);
        request.entries.push(Entry { log_id, payload });
        succeeds(self.raft.append_entries(request)).await
    }
}

/// Returns a heartbeat of node 1.
fn empty_append(term: u64) -> AppendEntriesRequest<TypeConfig> {
    AppendEntriesRequest {
        vote: Vote::new_committed(term, 1),
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    }
}

async fn succeeds<E>(
    reply: impl Future<Output = Result<AppendEntriesResponse<TypeConfig>, E>> + Send,
) -> bool {
    let reply = runtime::timeout(STEP_TIMEOUT, reply).await;
    matches!(reply, Ok(Ok(AppendEntriesResponse::Success)))
}

#[test]
fn a_candidate_syncs_its_vote_before_it_asks_for_others() {
    with_cluster(3, async |cluster| {
        let (candidate, voter) = (isolated(cluster, 2).await, isolated(cluster, 3).await);
        voter.raft.runtime_config().elect(false);
        cluster.crash(1).await;
        cluster.set_disks(&[2], DiskCondition::Hung);
        cluster.network.heal();
        runtime::sleep(2 * ELECTION_TIMEOUT).await;
        assert_eq!(candidate.consensus.syncs().vote_term(), 2);
        assert_eq!(voter.consensus.syncs().vote_term(), 1);
        cluster.calm_down();
        runtime::sleep(2 * STEP_TIMEOUT).await;
        assert_eq!(voter.consensus.syncs().vote_term(), 2);
    });
}

#[test]
fn a_voter_syncs_its_vote_before_it_grants_it() {
    with_cluster(3, async |cluster| {
        let voter = isolated(cluster, 2).await;
        assert_eq!(voter.grants(Vote::new(2, 3)).await, Some(true));
        cluster.set_disks(&[2], DiskCondition::Hung);
        assert_eq!(voter.grants(Vote::new(3, 3)).await, None);
    });
}

#[test]
fn stepping_down_grants_no_vote_to_a_shorter_log() {
    with_cluster(3, async |cluster| {
        let leader = isolated(cluster, 1).await;
        leader.consensus.step_down(1, 2).await;
        let vote = Vote::new(2, 2);
        let reply = leader
            .raft
            .vote(VoteRequest::new(vote, None))
            .await
            .unwrap();
        assert_eq!((reply.vote, reply.vote_granted), (vote, false));
        assert_eq!(leader.grants(Vote::new(2, 3)).await, Some(false));
        assert_eq!(leader.grants(vote).await, Some(true));
    });
}

#[test]
fn stepping_down_replaces_no_vote_of_the_next_term() {
    with_cluster(3, async |cluster| {
        let leader = isolated(cluster, 1).await;
        assert_eq!(leader.grants(Vote::new(2, 2)).await, Some(true));
        leader.consensus.step_down(1, 3).await;
        assert_eq!(leader.grants(Vote::new(2, 3)).await, Some(false));
    });
}

#[test]
fn an_early_heartbeat_reply_binds_the_voter_for_a_lease() {
    with_cluster(3, async |cluster| {
        let voter = isolated(cluster, 2).await;
        cluster.set_disks(&[2], DiskCondition::Hung);
        assert!(!voter.acknowledges(Payload::Blank).await);
        runtime::sleep(ELECTION_TIMEOUT).await;
        assert!(succeeds(take_heartbeat(&voter.raft, empty_append(1))).await);
        cluster.set_disks(&[2], DiskCondition::Healthy);
        runtime::sleep(RaftOptions::default().lease() - STEP_TIMEOUT).await;
        assert_eq!(voter.grants(Vote::new(2, 3)).await, Some(false));
        runtime::sleep(2 * STEP_TIMEOUT).await;
        assert_eq!(voter.grants(Vote::new(2, 3)).await, Some(true));
    });
}

#[test]
fn a_heartbeat_of_another_term_gets_no_early_reply() {
    with_cluster(3, async |cluster| {
        let voter = isolated(cluster, 2).await;
        assert!(succeeds(take_heartbeat(&voter.raft, empty_append(2))).await);
        cluster.set_disks(&[2], DiskCondition::Hung);
        for term in [1, 3, 2] {
            assert!(!succeeds(take_heartbeat(&voter.raft, empty_append(term))).await);
        }
    });
}

#[test]
fn heartbeat_replies_commit_nothing() {
    with_cluster(3, async |cluster| {
        cluster.set_disks(&[2, 3], DiskCondition::Hung);
        assert!(!liveness::writes_resume(cluster, &[1], ELECTION_TIMEOUT).await);
        let leader = cluster.network.process(1).unwrap();
        assert!(leader.consensus.quorum_age().unwrap() < STEP_TIMEOUT);
    });
}

#[test]
fn an_empty_append_waits_for_the_disk_and_keeps_the_log() {
    with_cluster(3, async |cluster| {
        let follower = isolated(cluster, 2).await;
        cluster.set_disks(&[2], DiskCondition::Hung);
        assert!(!follower.acknowledges(Payload::Blank).await);
        let before = (
            follower.last_entry(),
            follower.consensus.progress().committed,
        );
        assert!(!succeeds(follower.raft.append_entries(empty_append(1))).await);
        cluster.set_disks(&[2], DiskCondition::Healthy);
        runtime::sleep(STEP_TIMEOUT).await;
        assert!(succeeds(follower.raft.append_entries(empty_append(1))).await);
        assert_eq!(
            (
                follower.last_entry(),
                follower.consensus.progress().committed
            ),
            before
        );
    });
}

#[test]
fn a_voter_that_forgets_the_winner_of_a_term_does_not_vote_again() {
    with_cluster(3, async |cluster| {
        let mut forgotten = 0;
        for term in 10..20 {
            let voter = isolated(cluster, 2).await;
            assert_eq!(voter.grants(Vote::new(term, 1)).await, Some(true));
            assert!(succeeds(take_heartbeat(&voter.raft, empty_append(term))).await);
            faults::crash(cluster, &[2], 0).await;
            let voter = isolated(cluster, 2).await;
            forgotten += usize::from(voter.consensus.facts().leader.is_none());
            assert_eq!(voter.grants(Vote::new(term, 3)).await, Some(false));
        }
        assert!(forgotten > 0, "no crash lost the unsynced record");
    });
}
