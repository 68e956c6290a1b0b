//! Membership changes during other faults. Each change is retried until it succeeds.
//!
//! The first two nodes are never wiped, so that some node has the whole history of a leg.

use std::time::{Duration, Instant};

use conclave_test_support::Random;
use serde_json::Value;

use super::stage::ChaosRig;
use crate::cluster::Ports;
use crate::faults::plan::Fault;
use crate::http::Request;
use crate::wait::{self, before_retry};

/// Number of nodes that are never wiped.
pub(super) const KEEPERS: usize = 2;
/// Timeout for a membership change. The quorum may be lost and regained meanwhile.
const CHANGED_WITHIN: Duration = Duration::from_secs(120);
/// A join that takes longer holds back new faults. The spare node becomes a voter only while all
/// voters are healthy, and overlapping faults can prevent that indefinitely.
const OVERDUE_AFTER: Duration = Duration::from_secs(60);
/// Timeout for one membership request.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);
/// Timeout for a leadership transfer.
const TRANSFERRED_WITHIN: Duration = Duration::from_secs(20);
const PROBED_WITHIN: Duration = Duration::from_secs(2);
/// Errors with which a joining node exits when a fault keeps the leader from reaching it. The node
/// cannot distinguish this from a wrong address. The harness restarts the node and counts the
/// restarts.
const GAVE_UP: [&str; 2] = [
    "is not waiting to join a cluster: cannot connect",
    "is not waiting to join a cluster: it did not accept the invitation",
];
/// Number of member addresses that a joining node is given to contact.
const THROUGH: usize = 3;

impl ChaosRig<'_> {
    /// Lets the spare node join, and removes it.
    pub(super) async fn add(&self, event: &Fault) -> bool {
        let node = self.spare;
        self.spare_may_vote.set(true);
        self.join_empty(node).await;
        wait::pass(event.lasts).await;
        self.set_away(node);
        self.take_out(node, event).await;
        self.spare_may_vote.set(false);
        self.cluster_mut()[node].kill();
        true
    }

    /// Removes a member and rejoins it with an empty data directory.
    pub(super) async fn remove(&self, event: &Fault) -> bool {
        let Some(node) = self.one_to_lose(event).await else {
            return false;
        };
        self.set_away(node);
        self.take_out(node, event).await;
        wait::pass(event.lasts).await;
        self.join_empty(node).await;
        true
    }

    /// Wipes a member's data and replaces the member at once, as an operator would.
    pub(super) async fn wipe(&self, event: &Fault) -> bool {
        let Some(node) = self.one_to_lose(event).await else {
            return false;
        };
        self.set_away(node);
        let nobody = format!("localhost:{}", Ports::reserve().http);
        self.cluster_mut().wipe(node, &[nobody]);
        self.cluster_mut()[node].spawn();
        let body = format!(
            r#"{{"name":"{}","http":"{}","raft":"{}"}}"#,
            self.node(node).name(),
            self.node(node).http_address(),
            self.node(node).raft_address()
        );
        let ask = Request::post("/api/cluster/members?replace=true", body);
        let mut random = Random::new(event.choice);
        let began = Instant::now();
        let mut is_asked = false;
        let mut seen = String::new();
        while !self.is_voter(node).await {
            if !is_asked {
                let (status, answer) = self.ask(&ask, &mut random).await;
                is_asked = status == 201;
                seen = answer;
            }
            let told = || format!("{seen}\n{}", self.node(node).log_tail());
            assert_in_time(began, "a wiped node is replaced", told);
            before_retry().await;
        }
        self.set_back(node);
        true
    }

    /// Transfers leadership to a random member. Returns false if no attempt succeeds in time.
    pub(super) async fn transfer(&self, event: &Fault) -> bool {
        let mut random = Random::new(event.choice);
        let began = Instant::now();
        while began.elapsed() < TRANSFERRED_WITHIN {
            let leader = self.leader().await;
            let others: Vec<_> = self
                .members()
                .into_iter()
                .filter(|it| Some(*it) != leader)
                .collect();
            let to = others[random.below(others.len())];
            let body = format!(r#"{{"to":"{}"}}"#, self.node(to).name());
            let request = Request::post("/api/cluster/transfer", body);
            if self.ask(&request, &mut random).await.0 == 200 {
                return true;
            }
            before_retry().await;
        }
        false
    }

    /// Picks a member that may be wiped: the leader half of the time, if it is eligible.
    async fn one_to_lose(&self, event: &Fault) -> Option<usize> {
        let mut random = Random::new(event.choice);
        let leader = self.leader().await.filter(|_| random.one_in(2));
        let may = |node: &usize| *node >= KEEPERS && *node != self.spare;
        let others: Vec<_> = self.members().into_iter().filter(may).collect();
        let one = others.get(random.below(others.len())).copied();
        leader.filter(may).or(one)
    }

    /// Repeats the removal until no member has the node's name. During a replacement two members
    /// share the name, and the first request removes only the old one.
    async fn take_out(&self, node: usize, event: &Fault) {
        let name = self.node(node).name().to_owned();
        let target = format!("/api/cluster/members/{name}");
        let nobody = format!("no member is named `{name}`");
        let request = Request::delete(&target);
        let mut random = Random::new(event.choice);
        let began = Instant::now();
        loop {
            let (status, answer) = self.ask(&request, &mut random).await;
            if status == 404 && answer.contains(&nobody) {
                return;
            }
            assert_in_time(began, &request.to_string(), || answer);
            before_retry().await;
        }
    }

    /// Starts a node with an empty data directory and waits until it is a voter.
    async fn join_empty(&self, node: usize) {
        let through = self.members();
        let through: Vec<_> = through.into_iter().take(THROUGH).collect();
        let through = self.cluster_mut().addresses_of(&through);
        self.cluster_mut().wipe(node, &through);
        self.cluster_mut()[node].spawn();
        let began = Instant::now();
        while !self.is_voter(node).await {
            assert_in_time(began, "a node joins", || self.node(node).log_tail());
            self.is_on_hold.set(began.elapsed() > OVERDUE_AFTER);
            before_retry().await;
        }
        self.is_on_hold.set(false);
        self.set_back(node);
    }

    /// Returns whether a node is a voter, and restarts it if it gave up joining. Readiness is not
    /// enough: a ready node may still be a learner that is replacing a wiped member. Until the
    /// promotion is committed, the wiped member counts as an unreachable voter.
    async fn is_voter(&self, node: usize) -> bool {
        let exited = self.cluster_mut()[node].exited();
        if let Some(status) = exited {
            let log = self.node(node).log_tail();
            let last = log.lines().last().unwrap_or_default();
            let gave_up =
                last.contains("refused the join") && GAVE_UP.iter().any(|it| last.contains(it));
            assert!(gave_up, "the joining node exited with {status}:\n{log}");
            self.gave_up.set(self.gave_up.get() + 1);
            self.cluster_mut()[node].spawn();
        }
        let address = self.node(node).http_address();
        let get = async |path| {
            let request = Request::get(path);
            self.clients.send(&address, &request, PROBED_WITHIN).await
        };
        let ready = get("/readyz").await;
        if !ready.is_ok_and(|response| response.status == 200) {
            return false;
        }
        let status = async || match get("/api/status").await {
            Ok(response) => serde_json::from_slice(&response.body).unwrap_or_default(),
            Err(_) => Value::Null,
        };
        let earlier = status().await;
        before_retry().await;
        is_promotion_committed(&earlier, &status().await)
    }

    /// Sends a request to a random member. Returns the status (0 for no response) and the body.
    async fn ask(&self, request: &Request, random: &mut Random) -> (u16, String) {
        let members = self.members();
        let member = members[random.below(members.len())];
        let address = self.node(member).http_address();
        match self.clients.send(&address, request, ANSWER_WITHIN).await {
            Ok(response) => (response.status, format!("{response:?}")),
            Err(failure) => (0, failure.to_string()),
        }
    }
}

/// Returns true if two statuses of a node show that it votes in a committed, final membership.
/// A joint configuration still needs a majority of the old voters, which do not include the node.
fn is_promotion_committed(earlier: &Value, later: &Value) -> bool {
    matches!(earlier["role"].as_str(), Some("leader" | "follower"))
        && earlier["joint"] == false
        && later["joint"] == false
        && later["term"] == earlier["term"]
        && later["commit_index"].as_u64() >= earlier["last_log_index"].as_u64()
}

fn assert_in_time(began: Instant, what: &str, seen: impl FnOnce() -> String) {
    assert!(
        began.elapsed() < CHANGED_WITHIN,
        "{what}: not within {CHANGED_WITHIN:?}; last seen: {}",
        seen()
    );
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_promotion_counts_once_the_final_membership_is_committed() {
        let status = |role, joint, term, commit| {
            json!({
                "role": role, "joint": joint, "term": term,
                "last_log_index": 9, "commit_index": commit,
            })
        };
        let appended = status("follower", false, 2, 8);
        let committed = status("follower", false, 2, 9);
        let joint = status("follower", true, 2, 9);
        assert!(is_promotion_committed(&appended, &committed));
        for (earlier, later) in [
            (&joint, &joint),
            (&joint, &committed),
            (&appended, &appended),
            (&appended, &joint),
            (&appended, &status("follower", false, 3, 9)),
            (&appended, &Value::Null),
            (&status("learner", false, 2, 9), &committed),
        ] {
            assert!(!is_promotion_committed(earlier, later), "{earlier} {later}");
        }
    }
}
