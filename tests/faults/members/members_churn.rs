//! Continuous membership changes under write load. `CONCLAVE_TEST_SEED` replays
//! them; `CONCLAVE_TEST_TIER=full` makes 300.

use std::collections::BTreeSet;
use std::time::Duration;

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::load::writers::WriteLog;
use conclave_tests::{
    Cluster, Ports, Random, Request, TestNode, Writers, report, settings, wait_for,
};

/// Initial member count; later it varies by one in either direction.
const MEMBERS: usize = 5;
/// Writes that must be acknowledged between two changes.
const BETWEEN: u64 = 20;
/// Maximum number of keys in one `POST /key`.
const KEYS_AT_ONCE: usize = 128;
/// Timeout for all members to agree on the membership.
const AGREED_WITHIN: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ChurnStep {
    RemoveLeader,
    Add,
    WipeAndRejoin,
    Move,
    Transfer,
    StopCleanly,
    Kill,
}

const ALL: [ChurnStep; 7] = [
    ChurnStep::RemoveLeader,
    ChurnStep::Add,
    ChurnStep::WipeAndRejoin,
    ChurnStep::Move,
    ChurnStep::Transfer,
    ChurnStep::StopCleanly,
    ChurnStep::Kill,
];

struct Churn {
    cluster: Cluster,
    /// The members, by their index in the cluster.
    members: Vec<usize>,
    /// A member that is kept down during a membership change.
    down: Option<usize>,
    random: Random,
}

impl Churn {
    /// Returns `count` changes in random order. Every kind occurs once before any kind repeats.
    fn plan(&mut self, count: usize) -> Vec<ChurnStep> {
        let mut plan = Vec::new();
        while plan.len() < count {
            let mut round = ALL;
            for last in (1..round.len()).rev() {
                round.swap(last, self.random.below(last + 1));
            }
            plan.extend(round);
        }
        plan.truncate(count);
        plan
    }

    fn addresses(&self) -> Vec<String> {
        self.cluster.addresses_of(&self.members)
    }

    /// Returns a member that is up.
    fn any(&mut self) -> usize {
        loop {
            let index = self.members[self.random.below(self.members.len())];
            if self.down != Some(index) {
                return index;
            }
        }
    }

    /// Returns a running member other than `than`.
    fn another(&mut self, than: usize) -> usize {
        loop {
            let other = self.any();
            if other != than {
                return other;
            }
        }
    }

    /// Makes a change, now and then with another member down.
    async fn make(&mut self, change: ChurnStep) {
        if self.members.len() >= MEMBERS && self.random.one_in(3) {
            let index = self.any();
            self.cluster[index].kill();
            self.down = Some(index);
        }
        self.make_now(change).await;
        if let Some(index) = self.down.take() {
            self.cluster[index].start().await;
        }
    }

    async fn make_now(&mut self, change: ChurnStep) {
        match change {
            ChurnStep::RemoveLeader if self.members.len() >= MEMBERS => self.remove_leader().await,
            ChurnStep::Add if self.members.len() > MEMBERS => self.remove_leader().await,
            ChurnStep::RemoveLeader | ChurnStep::Add => self.add().await,
            ChurnStep::WipeAndRejoin => self.wipe_and_rejoin().await,
            ChurnStep::Move => self.move_one().await,
            ChurnStep::Transfer => self.transfer().await,
            ChurnStep::StopCleanly => {
                let index = self.any();
                let status = self.cluster[index].stop().await;
                assert_eq!(status.code(), Some(0), "{}", self.cluster[index].log_tail());
                self.cluster[index].start().await;
            }
            ChurnStep::Kill => {
                let index = self.any();
                self.cluster[index].kill();
                self.cluster[index].start().await;
            }
        }
    }

    /// Retries until the request succeeds, because the chosen successor may be down.
    async fn insist(&self, asked: usize, request: &Request) {
        let what = format!("{request}");
        wait_for(&what, AGREED_WITHIN, async || {
            let answer = self.cluster[asked].send(request).await;
            match answer.status {
                200 => Ok(()),
                // An earlier attempt removed the member, but its response was lost.
                404 if answer.json()["code"] == "member_not_found" => Ok(()),
                409 | 503 | 504 => Err(format!("{answer:?}")),
                _ => panic!("{request}: {answer:?}"),
            }
        })
        .await;
    }

    async fn remove_leader(&mut self) {
        let leader = self.cluster.leader().await;
        let asked = self.another(leader);
        let target = format!("/api/cluster/members/{}", self.cluster[leader].name());
        self.insist(asked, &Request::delete(&target)).await;
        self.members.retain(|index| *index != leader);
        if self.random.one_in(2) {
            let status = self.cluster[leader].stop().await;
            assert_eq!(
                status.code(),
                Some(0),
                "{}",
                self.cluster[leader].log_tail()
            );
        }
        self.cluster[leader].kill();
    }

    async fn add(&mut self) {
        let through = self.any();
        let address = self.cluster[through].http_address();
        let index = self.cluster.add_node();
        self.cluster[index].add_args(["-join", &address]);
        self.cluster[index].start().await;
        self.members.push(index);
    }

    /// Wipes a member's disk and replaces the member at once by an explicit request.
    async fn wipe_and_rejoin(&mut self) {
        let index = self.any();
        let asked = self.another(index);
        let old = self.cluster[index].status_number("id").await;
        let nobody = format!("localhost:{}", Ports::reserve().http);
        self.cluster.wipe(index, &[nobody]);
        self.cluster[index].spawn();
        let node = &self.cluster[index];
        let body = format!(
            r#"{{"name":"{}","http":"{}","raft":"{}"}}"#,
            node.name(),
            node.http_address(),
            node.raft_address()
        );
        let ask = Request::post("/api/cluster/members?replace=true", body);
        // If the wiped node was the leader, the reported leader may briefly be missing or outdated.
        wait_for("the wiped node is added", AGREED_WITHIN, async || {
            let answer = self.cluster[asked].send(&ask).await;
            match answer.status {
                201 => Ok(()),
                _ => Err(format!("{answer:?}")),
            }
        })
        .await;
        self.cluster[index].wait_ready().await;
        assert!(self.cluster[index].status_number("id").await > old);
    }

    async fn move_one(&mut self) {
        let index = self.any();
        let name = self.cluster[index].name().to_owned();
        self.cluster[index].kill();
        let mut node = TestNode::new(&name, self.cluster.folder(), Ports::reserve());
        node.start().await;
        self.cluster[index] = node;
    }

    async fn transfer(&mut self) {
        let leader = self.cluster.leader().await;
        let to = self.another(leader);
        let asked = self.any();
        let body = format!(r#"{{"to":"{}"}}"#, self.cluster[to].name());
        let request = Request::post("/api/cluster/transfer", body);
        self.insist(asked, &request).await;
    }

    /// Waits until all members agree on the leader and the membership, and all are voters.
    async fn agree(&self) {
        let names: BTreeSet<_> = self
            .members
            .iter()
            .map(|i| self.cluster[*i].name())
            .collect();
        wait_for(
            "all members agree on the membership",
            AGREED_WITHIN,
            async || {
                for index in &self.members {
                    let node = &self.cluster[*index];
                    let status = node.try_status().await?;
                    let all = status["members"].as_array().cloned().unwrap_or_default();
                    let voters = all.iter().filter(|member| member["voter"] == true);
                    let voters: Vec<_> = voters
                        .filter_map(|member| member["node"].as_str())
                        .collect();
                    let own = all.iter().find(|member| member["node"] == node.name());
                    let at_home =
                        own.is_some_and(|own| own["raft"] == node.raft_address().as_str());
                    let equal = voters.len() == all.len()
                        && voters.into_iter().collect::<BTreeSet<_>>() == names;
                    if !equal || !at_home {
                        return Err(status.to_string());
                    }
                }
                Ok(())
            },
        )
        .await;
        self.cluster.leader().await;
    }

    /// Checks that the cluster id is unchanged, no acknowledged write is lost, and every key is
    /// still writable.
    async fn judge(&self, id: &serde_json::Value, log: &WriteLog) {
        for index in &self.members {
            assert_eq!(self.cluster[*index].status().await["cluster_id"], *id);
        }
        let node = &self.cluster[self.members[0]];
        log.assert_kept(node, "consistent").await;
        for attempts in log.attempts.chunks(KEYS_AT_ONCE) {
            let pairs: serde_json::Map<_, _> = attempts
                .iter()
                .map(|attempt| (attempt.key.clone(), "again".into()))
                .collect();
            let body = serde_json::Value::from(pairs).to_string();
            node.post("/key", &body).await.expect_status(200);
        }
        self.cluster.assert_converged().await;
    }
}

#[tokio::test]
async fn nothing_is_lost_while_the_members_change() {
    let changes = settings::rounds(10, 300);
    let random = Random::new(settings::seed());
    let cluster = Cluster::builder().nodes(MEMBERS).start().await;
    let mut churn = Churn {
        cluster,
        members: (0..MEMBERS).collect(),
        down: None,
        random,
    };
    let id = churn.cluster[0].status().await["cluster_id"].clone();
    let writers = Writers::start(&churn.addresses(), 3);
    for (number, change) in churn.plan(changes).into_iter().enumerate() {
        report::measured(&format!("change {number}: {change:?}"));
        churn.make(change).await;
        writers.set_addresses(churn.addresses());
        churn.agree().await;
        writers.wait_acknowledged(BETWEEN, RECOVERED_WITHIN).await;
    }
    let log = writers.stop().await;
    report::measured(&format!(
        "{changes} changes of members: {} of {} writes acknowledged, longest pause {:?}",
        log.acknowledged(),
        log.attempts.len(),
        log.longest_pause()
    ));
    churn.judge(&id, &log).await;
}
