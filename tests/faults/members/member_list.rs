//! What the tests of copies observe: the members' ids and addresses, their silence, and their healing.

use std::collections::BTreeSet;
use std::time::Duration;

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::{Cluster, TestNode, wait_for};
use serde_json::{Value, json};

/// A member can be replaced after 10 s of silence. The rest is time for a wrong replacement to show.
const LONG_SILENCE_MS: u64 = 12_000;
const SILENT_WITHIN: Duration = Duration::from_secs(60);
const HEALED_WITHIN: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Member {
    name: String,
    id: u64,
    http: String,
    raft: String,
    is_voter: bool,
}

pub(super) type MemberList = BTreeSet<Member>;

impl Member {
    pub(super) fn voter(node: &TestNode, id: u64) -> Self {
        Self {
            name: node.name().to_owned(),
            id,
            http: node.listed_http_address(),
            raft: node.listed_raft_address(),
            is_voter: true,
        }
    }
}

pub(super) fn listed_in(status: &Value) -> MemberList {
    let text = |field: &Value| field.as_str().expect("a text").to_owned();
    let members = status["members"].as_array().into_iter().flatten();
    let members = members.map(|member| Member {
        name: text(&member["node"]),
        id: member["id"].as_u64().expect("an id"),
        http: text(&member["http"]),
        raft: text(&member["raft"]),
        is_voter: member["voter"] == true,
    });
    members.collect()
}

/// Returns the ids of the cluster's nodes, which must all run.
pub(super) async fn ids(cluster: &Cluster) -> Vec<u64> {
    let mut ids = Vec::new();
    for node in cluster.nodes() {
        ids.push(node.status_number("id").await);
    }
    ids
}

/// Waits until every node lists exactly the cluster's nodes, as voters with these ids.
pub(super) async fn wait_listed(cluster: &Cluster, ids: &[u64]) -> MemberList {
    let nodes = cluster.nodes().iter().zip(ids);
    let expected: MemberList = nodes.map(|(node, id)| Member::voter(node, *id)).collect();
    let what = format!("every node lists {expected:?}");
    wait_for(&what, RECOVERED_WITHIN, async || {
        for (node, id) in cluster.nodes().iter().zip(ids) {
            let status = node.try_status().await?;
            if listed_in(&status) != expected || status["id"] != *id || status["joint"] == true {
                return Err(status.to_string());
            }
        }
        Ok(())
    })
    .await;
    expected
}

/// Returns a number that the leader reports about the member with the name of `node`.
pub(super) fn progress(leader: &Value, node: &TestNode, field: &str) -> Option<u64> {
    let mut followers = leader["followers"].as_array()?.iter();
    followers.find(|it| it["node"] == node.name())?[field].as_u64()
}

/// Waits until the stopped node `index` could have been replaced. The members must not change.
pub(super) async fn wait_long_silence(cluster: &Cluster, index: usize, members: &MemberList) {
    wait_for("a long silence", SILENT_WITHIN, async || {
        let status = cluster[cluster.leader().await].try_status().await?;
        assert_eq!(listed_in(&status), *members, "the members have changed");
        let is_long = progress(&status, &cluster[index], "silent_ms") > Some(LONG_SILENCE_MS);
        is_long.then_some(()).ok_or(status.to_string())
    })
    .await;
}

/// Waits until the follower `index` has acknowledged more to the leader than its log has now. Only
/// then can the leader tell that an earlier snapshot of its disk is older.
pub(super) async fn outdate_snapshots(cluster: &Cluster, index: usize) {
    let saved = cluster[index].status_number("last_log_index").await;
    let leader = &cluster[cluster.leader().await];
    wait_for("a later acknowledgement", RECOVERED_WITHIN, async || {
        leader.put("/api/keys/later", "1").await;
        let status = leader.try_status().await?;
        let is_later = progress(&status, &cluster[index], "match_index") > Some(saved);
        is_later.then_some(()).ok_or(status.to_string())
    })
    .await;
}

/// Waits until a node is ready under a later id than `old_id`, and returns its status.
pub(super) async fn wait_healed(node: &mut TestNode, old_id: u64) -> Value {
    let what = format!("{} heals and replaces id {old_id}", node.name());
    let status = wait_for(&what, HEALED_WITHIN, async || {
        assert_eq!(node.exited(), None, "{}", node.log_tail());
        let status = node.try_status().await?;
        let is_healed = status["id"].as_u64() > Some(old_id) && status["healed"].is_object();
        is_healed.then(|| status.clone()).ok_or(status.to_string())
    })
    .await;
    node.wait_ready().await;
    status
}

pub(super) async fn make_leader(cluster: &Cluster, index: usize) {
    let body = json!({"to": cluster[index].name()}).to_string();
    wait_for("a transfer", RECOVERED_WITHIN, async || {
        let leader = cluster.leader().await;
        if leader == index {
            return Ok(());
        }
        let answer = cluster[leader].post("/api/cluster/transfer", &body).await;
        Err(answer.text())
    })
    .await;
}
