//! What Conclave assumes about openraft, one test per assumption. `docs/internals/elections.md` has
//! the arguments that rest on them.

use std::time::Duration;

use conclave_base::runtime;
use conclave_core::raft::{Entry, LogId, NodeId, Payload, RaftOptions, TypeConfig, Vote};
use openraft::raft::{AppendEntriesRequest, AppendResult, VoteRequest};
use openraft_rt::WatchReceiver;

use crate::cluster::{SimCluster, SimPlan};
use crate::defects::Sabotage;
use crate::delays::Delays;
use crate::disk::DiskCondition;
use crate::network::SimNode;
use crate::{faults, panics, virtual_time};

/// Long enough for any step that does not wait for a hung disk or a timer.
pub(crate) const STEP_TIMEOUT: Duration = Duration::from_millis(100);
/// Long enough for an election, and for every lease to expire.
pub(crate) const ELECTION_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs `script` on a healthy cluster. Node 1 is the leader of term 1.
pub(crate) fn with_cluster<T>(size: u64, script: impl AsyncFnOnce(&SimCluster) -> T) -> T {
    with_round_trip(size, RaftOptions::ROUND_TRIP, script)
}

/// As [`with_cluster`], but only node 1 has this `-round-trip`.
pub(crate) fn with_round_trip<T>(
    size: u64,
    round_trip: Duration,
    script: impl AsyncFnOnce(&SimCluster) -> T,
) -> T {
    from_the_start(size, round_trip, async |cluster| {
        runtime::sleep(ELECTION_TIMEOUT).await;
        assert_eq!((cluster.leader(), cluster.term()), (Some(1), 1));
        script(cluster).await
    })
}

/// Runs `script` on a new cluster, in which node 1 has just begun the first election.
pub(crate) fn from_the_start<T>(
    size: u64,
    round_trip: Duration,
    script: impl AsyncFnOnce(&SimCluster) -> T,
) -> T {
    let run = async {
        let plan = SimPlan {
            size,
            kept: None,
            round_trip,
            sabotage: Sabotage::Nothing,
            is_secured: true,
        };
        let cluster = SimCluster::start(plan, Delays::default()).await;
        cluster.calm_down();
        cluster.network.make_reliable();
        let result = script(&cluster).await;
        assert_eq!(cluster.context.checks.lock().wrong, [""; 0]);
        cluster.end();
        result
    };
    let (result, panics) = panics::during(|| virtual_time::run(0, run));
    assert_eq!(panics, [""; 0]);
    result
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
pub(crate) fn empty_append(term: u64) -> AppendEntriesRequest<TypeConfig> {
    AppendEntriesRequest {
        vote: Vote::new_committed(term, 1),
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    }
}

pub(crate) async fn succeeds<E>(
    reply: impl Future<Output = Result<AppendResult<TypeConfig>, E>> + Send,
) -> bool {
    let reply = runtime::timeout(STEP_TIMEOUT, reply).await;
    matches!(reply, Ok(Ok(Ok(_))))
}

#[test]
fn a_heartbeat_reply_waits_for_no_sync_and_binds_the_voter_for_a_lease() {
    with_cluster(3, async |cluster| {
        let voter = isolated(cluster, 2).await;
        cluster.set_disks(&[2], DiskCondition::Hung);
        assert!(!voter.acknowledges(Payload::Blank).await);
        runtime::sleep(ELECTION_TIMEOUT).await;
        assert!(succeeds(voter.raft.append_entries(empty_append(1))).await);
        cluster.set_disks(&[2], DiskCondition::Healthy);
        runtime::sleep(RaftOptions::default().lease() - STEP_TIMEOUT).await;
        assert_eq!(voter.grants(Vote::new(2, 3)).await, Some(false));
        runtime::sleep(2 * STEP_TIMEOUT).await;
        assert_eq!(voter.grants(Vote::new(2, 3)).await, Some(true));
    });
}

#[test]
fn a_voter_that_forgets_the_winner_of_a_term_does_not_vote_again() {
    with_cluster(3, async |cluster| {
        let mut forgotten = 0;
        for term in 10..20 {
            let voter = isolated(cluster, 2).await;
            assert_eq!(voter.grants(Vote::new(term, 1)).await, Some(true));
            assert!(succeeds(voter.raft.append_entries(empty_append(term))).await);
            faults::crash(cluster, &[2], 0).await;
            let voter = isolated(cluster, 2).await;
            forgotten += usize::from(voter.consensus.facts().leader.is_none());
            assert_eq!(voter.grants(Vote::new(term, 3)).await, Some(false));
        }
        assert!(forgotten > 0, "no crash lost the unsynced record");
    });
}

#[test]
fn a_restarted_follower_runs_at_once_and_is_bound_for_one_lease() {
    with_cluster(3, async |cluster| {
        faults::isolate(cluster, 2);
        faults::crash(cluster, &[2], 0).await;
        runtime::sleep(RaftOptions::default().lease() - STEP_TIMEOUT).await;
        let voter = cluster.network.process(2).expect("a running node");
        assert_eq!(voter.grants(Vote::new(2, 3)).await, Some(false));
        runtime::sleep(2 * STEP_TIMEOUT).await;
        assert_eq!(voter.grants(Vote::new(2, 3)).await, Some(true));
    });
}

#[test]
fn a_transfer_waives_only_the_lease_of_the_term_before_it() {
    with_cluster(3, async |cluster| {
        let voter = cluster.network.process(2).unwrap();
        for (term, is_transfer, is_granted) in
            [(3, true, false), (2, false, false), (2, true, true)]
        {
            let mut request = VoteRequest::new(Vote::new(term, 3), voter.last_entry());
            request.leadership_transfer_from = is_transfer.then_some(request.vote);
            let reply = voter.consensus.answer_vote(request).await.unwrap();
            assert_eq!(reply.vote_granted, is_granted, "term {term}");
        }
    });
}
