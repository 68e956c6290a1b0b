//! Scripted elections with votes that arrive after openraft's timeout, or never.
//! `docs/internals/elections.md` has the argument that rests on them.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use conclave_server::raft::{NodeId, Payload, TypeConfig, Vote};
use conclave_server::{clock, runtime};
use conclave_shared::ReadLevel;
use futures::FutureExt;
use openraft::raft::{VoteRequest, VoteResponse};

use crate::assumptions::{ELECTION_TIMEOUT, STEP_TIMEOUT, isolated, with_cluster};
use crate::disk::DiskCondition;
use crate::network::SimNode;
use crate::{faults, liveness};

/// One election of a node whose requests reach no voter.
struct ScriptedElection {
    candidate: SimNode,
    request: VoteRequest<TypeConfig>,
}

impl ScriptedElection {
    async fn start(candidate: &SimNode) -> Self {
        let raft = &candidate.raft;
        raft.trigger().elect(false).await.expect("raft runs");
        runtime::sleep(STEP_TIMEOUT).await;
        let vote = raft.with_raft_state(|state| *state.vote_ref()).await;
        Self {
            request: VoteRequest::new(vote.expect("raft runs"), candidate.last_entry()),
            candidate: candidate.clone(),
        }
    }

    fn grant(&self) -> VoteResponse<TypeConfig> {
        VoteResponse::new(self.request.vote, self.request.last_log_id, true)
    }

    /// Lets `reply` arrive after `delay`, when openraft no longer waits for it.
    fn send(&self, voter: NodeId, reply: VoteResponse<TypeConfig>, delay: Duration) {
        let reply = runtime::sleep(delay).map(|()| Ok::<_, io::Error>(reply));
        let waiting = self
            .candidate
            .consensus
            .collect_vote(voter, self.request.clone(), reply);
        assert!(waiting.now_or_never().is_none(), "the reply is not late");
    }

    /// Returns whether the candidate is the leader after this late reply.
    async fn wins_with(&self, voter: NodeId, reply: VoteResponse<TypeConfig>) -> bool {
        self.send(voter, reply, STEP_TIMEOUT / 10);
        runtime::sleep(STEP_TIMEOUT).await;
        self.candidate.raft.is_leader()
    }
}

#[test]
fn a_late_grant_elects_the_candidate_without_a_read_lease() {
    with_cluster(3, async |cluster| {
        let election = ScriptedElection::start(&isolated(cluster, 2).await).await;
        assert!(election.wins_with(1, election.grant()).await);
        let winner = &election.candidate.consensus;
        assert_eq!(winner.quorum_age(), None);
        assert!(winner.read_index(ReadLevel::Default).await.is_err());
    });
}

/// Counting a refusal as a vote could elect a node that lacks acknowledged writes.
#[test]
fn a_late_refusal_does_not_elect_the_candidate() {
    with_cluster(3, async |cluster| {
        let election = ScriptedElection::start(&isolated(cluster, 2).await).await;
        let mut refusal = election.grant();
        refusal.vote_granted = false;
        assert!(!election.wins_with(1, refusal).await);
    });
}

#[test]
fn a_late_grant_counts_once_and_only_in_its_term() {
    with_cluster(5, async |cluster| {
        let candidate = isolated(cluster, 2).await;
        let first = ScriptedElection::start(&candidate).await;
        assert!(!first.wins_with(1, first.grant()).await);
        let second = ScriptedElection::start(&candidate).await;
        assert!(!first.wins_with(3, first.grant()).await);
        for _ in 0..2 {
            assert!(!second.wins_with(4, second.grant()).await);
        }
        assert!(second.wins_with(5, second.grant()).await);
    });
}

#[test]
fn late_grants_need_both_sides_of_a_joint_configuration() {
    with_cluster(5, async |cluster| {
        let candidate = isolated(cluster, 2).await;
        let members: BTreeMap<_, _> = (1..=5).map(|id| (id, cluster.member(id))).collect();
        let joint = openraft::Membership::new(vec![(1..=5).collect(), (1..=3).collect()], members);
        assert!(
            candidate
                .acknowledges(Payload::Membership(joint.unwrap()))
                .await
        );
        for voters in [&[4, 5, 3][..], &[3, 4]] {
            let election = ScriptedElection::start(&candidate).await;
            for voter in voters {
                let wins = election.wins_with(*voter, election.grant()).await;
                assert_eq!(wins, Some(voter) == voters.last(), "{voter} of {voters:?}");
            }
            candidate
                .consensus
                .step_down(election.request.vote.leader_id.term, 1)
                .await;
        }
    });
}

#[test]
fn a_candidate_takes_no_entries() {
    with_cluster(3, async |cluster| {
        let candidate = isolated(cluster, 2).await;
        let election = ScriptedElection::start(&candidate).await;
        assert!(!candidate.acknowledges(Payload::Blank).await);
        assert_eq!(candidate.last_entry(), election.request.last_log_id);
    });
}

#[test]
fn a_late_win_is_refused_once_a_later_term_has_begun() {
    with_cluster(3, async |cluster| {
        let mut candidate = isolated(cluster, 2).await;
        candidate.consensus.win_delay = Arc::new(|| 2 * STEP_TIMEOUT);
        let election = ScriptedElection::start(&candidate).await;
        assert!(!election.wins_with(1, election.grant()).await);
        assert_eq!(candidate.grants(Vote::new(3, 3)).await, Some(true));
        runtime::sleep(2 * STEP_TIMEOUT).await;
        assert!(!candidate.raft.is_leader());
        assert_eq!(candidate.consensus.facts().term, 3);
    });
}

#[test]
fn a_win_that_is_recorded_twice_starts_one_leader() {
    with_cluster(3, async |cluster| {
        let mut candidate = isolated(cluster, 2).await;
        candidate.consensus.win_delay = Arc::new(|| STEP_TIMEOUT / 2);
        let before = candidate.consensus.progress().last_log;
        let election = ScriptedElection::start(&candidate).await;
        election.send(3, election.grant(), STEP_TIMEOUT / 10);
        assert!(election.wins_with(1, election.grant()).await);
        assert_eq!(candidate.consensus.progress().last_log, before + 1);
    });
}

#[test]
fn the_wait_for_a_silent_voter_grows_with_each_round_and_its_grant_still_counts() {
    with_cluster(3, async |cluster| {
        let candidate = isolated(cluster, 2).await;
        for round in 1..=3 {
            let began = clock::now();
            let election = ScriptedElection::start(&candidate).await;
            election.send(3, election.grant(), ELECTION_TIMEOUT);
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
        assert!(!candidate.raft.is_leader());
        runtime::sleep(ELECTION_TIMEOUT).await;
        assert!(candidate.raft.is_leader());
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
