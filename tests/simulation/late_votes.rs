//! Tests of vote responses that arrive after openraft's timeout. Random runs rarely produce a late
//! refusal, so these tests inject the response.

use std::io;
use std::time::Duration;

use conclave_server::raft::RaftOptions;
use conclave_server::runtime;
use futures::FutureExt;
use openraft::raft::{VoteRequest, VoteResponse};
use openraft_rt::{AsyncRuntime, WatchReceiver};

use crate::cluster::{Sabotage, SimCluster, SimPlan};
use crate::faults;

/// Starts an election on an isolated follower, and injects one late vote response. The response's
/// `vote` field equals the request's, whether it is a grant or a refusal. Returns whether the
/// follower becomes the leader.
async fn wins_with_late_reply(is_granted: bool) -> bool {
    let cluster = SimCluster::start(SimPlan {
        size: 3,
        kept: None,
        round_trip: RaftOptions::ROUND_TRIP,
        sabotage: Sabotage::Nothing,
    })
    .await;
    runtime::sleep(Duration::from_secs(2)).await;
    let leader = cluster.leader().expect("a leader");
    let follower = leader % 3 + 1;
    faults::isolate(&cluster, follower);
    runtime::sleep(Duration::from_secs(2)).await;

    let candidate = cluster.network.process(follower).expect("a running node");
    let raft = &candidate.raft;
    raft.trigger().elect(false).await.expect("raft runs");
    runtime::sleep(Duration::from_millis(100)).await;
    let vote = raft.with_raft_state(|state| *state.vote_ref()).await;
    let vote = vote.expect("raft runs");
    assert!(!vote.committed && vote.leader_id.voted_for == follower);
    let last = raft.data_metrics().borrow_watched().last_log;

    let reply = async move {
        runtime::sleep(Duration::from_millis(10)).await;
        Ok::<_, io::Error>(VoteResponse::new(vote, last, is_granted))
    };
    let request = VoteRequest::new(vote, last);
    let waiting = candidate.consensus.collect_vote(leader, request, reply);
    assert!(waiting.now_or_never().is_none(), "the reply is not late");
    runtime::sleep(Duration::from_millis(100)).await;
    let has_won = raft.is_leader();
    cluster.end();
    has_won
}

#[test]
fn a_late_grant_elects_the_candidate() {
    let mut runtime = openraft_rt_sim::SimRuntime::with_seed(0);
    assert!(runtime.block_on(wins_with_late_reply(true)));
}

/// Counting a refusal as a vote could elect a node that lacks acknowledged writes.
#[test]
fn a_late_refusal_does_not_elect_the_candidate() {
    let mut runtime = openraft_rt_sim::SimRuntime::with_seed(0);
    assert!(!runtime.block_on(wins_with_late_reply(false)));
}
