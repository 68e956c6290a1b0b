//! Interrupted joins, and what happens to the joining node's data directory.

use std::fs;
use std::time::Duration;

use conclave_tests::{Client, Cluster, Ports, Request, TestNode, wait_closely_for, wait_for};
use serde_json::{Value, json};

/// Timeout for a node that cannot start to exit.
const REFUSED_WITHIN: Duration = Duration::from_secs(20);
const JOINED_WITHIN: Duration = Duration::from_secs(30);

fn identity(node: &TestNode) -> Value {
    let path = node.data_dir().join("node.json");
    let text = fs::read_to_string(path).expect("an identity");
    serde_json::from_str(&text).expect("JSON")
}

/// Edits a stopped node's `node.json`. Removes the checksum, so that the edit does not count as
/// damage.
fn change_identity(node: &TestNode, changes: &[(&str, Value)]) {
    let mut identity = identity(node);
    if let Some(fields) = identity.as_object_mut() {
        fields.remove("checksum");
    }
    for (name, value) in changes {
        identity[*name] = value.clone();
    }
    let path = node.data_dir().join("node.json");
    fs::write(path, identity.to_string()).expect("a written file");
}

/// Edits `node.json` as if the leader had died before adding the node, and the node had been
/// notified.
fn as_never_added(node: &TestNode) {
    change_identity(
        node,
        &[
            ("formation", json!("removed")),
            ("unconfirmed", json!(true)),
        ],
    );
}

async fn assert_refuses(node: &mut TestNode, words: &[&str]) {
    node.spawn();
    let status = node.wait_exit(REFUSED_WITHIN).await;
    assert_eq!(status.code(), Some(1), "{}", node.log_tail());
    let log = node.stderr();
    let last = log.lines().last().unwrap_or_default();
    for word in words {
        assert!(last.contains(word), "`{word}` in {last}");
    }
}

/// Adds a node that stays a learner, because promotion while a voter is down would put the quorum
/// at risk.
async fn with_learner() -> (Cluster, usize) {
    let mut cluster = Cluster::start().await;
    let away = cluster.followers().await[0];
    let leader = cluster.leader().await;
    cluster[away].kill();
    wait_for("an unreachable voter", JOINED_WITHIN, async || {
        let status = cluster[leader].try_status().await?;
        let followers = status["followers"].as_array().cloned().unwrap_or_default();
        let silent = followers.iter().map(|one| one["silent_ms"].as_u64());
        match silent.max() > Some(Some(3_000)) {
            true => Ok(()),
            false => Err(status.to_string()),
        }
    })
    .await;
    let index = cluster.add_node();
    let first = cluster[leader].http_address();
    cluster[index].add_args(["-join", &first]);
    cluster[index].start().await;
    (cluster, index)
}

#[tokio::test]
async fn a_learner_without_a_leader_does_not_count_itself_as_a_voter() {
    let (mut cluster, learner) = with_learner().await;
    let leader = cluster.leader().await;
    cluster[leader].kill();
    let report = "no leader: 1 of 3 voters are reachable, 2 are needed";
    cluster[learner].wait_logs(&[report]).await;
}

#[tokio::test]
async fn a_join_that_was_never_finished_is_made_anew_under_another_id() {
    let (mut cluster, index) = with_learner().await;
    let leader = cluster.leader().await;
    let (first, usual) = (cluster[leader].http_address(), cluster[index].usual_args());
    for (round, flag) in ["-join", "-cluster"].into_iter().enumerate() {
        wait_for(
            "confirmed membership in node.json",
            JOINED_WITHIN,
            async || match identity(&cluster[index])["unconfirmed"].is_null() {
                true => Ok(()),
                false => Err(identity(&cluster[index]).to_string()),
            },
        )
        .await;
        let old = cluster[index].status_number("id").await;
        cluster[index].kill();
        let member = format!("/api/cluster/members/{}", cluster[index].name());
        cluster[leader].delete(&member).await.expect_status(200);
        as_never_added(&cluster[index]);

        cluster[index].set_args(usual.clone());
        cluster[index].add_args([flag, &first]);
        cluster[index].start().await;
        let new = identity(&cluster[index]);
        assert!(new["node_id"].as_u64() > Some(old), "{new}");
        assert_eq!(new["formation"], "joined");
        let left = format!("left-{}/node.json", round + 1);
        let left = cluster[index].data_dir().join(left);
        assert!(left.is_file(), "the old files are missing");
        assert!(!cluster[index].data_dir().join("moving.json").exists());
        let written = cluster[leader].put("/api/keys/a", "1").await;
        let revision = written.json()["revision"].clone();
        let read = format!("/api/keys/a?level=stale&min_revision={revision}&wait=10s");
        assert_eq!(cluster[index].get(&read).await.text(), "1");
        // The node keeps this identity across restarts.
        assert_eq!(cluster[index].stop().await.code(), Some(0));
        cluster[index].start().await;
        assert_eq!(identity(&cluster[index])["node_id"], new["node_id"]);
    }
}

#[tokio::test]
async fn a_join_anew_that_comes_to_nothing_changes_nothing() {
    let (mut cluster, index) = with_learner().await;
    let leader = cluster.leader().await;
    cluster[index].kill();
    let member = format!("/api/cluster/members/{}", cluster[index].name());
    cluster[leader].delete(&member).await.expect_status(200);
    as_never_added(&cluster[index]);
    let before = identity(&cluster[index]);

    let usual = cluster[index].usual_args();
    let nobody = format!("localhost:{}", Ports::reserve().http);
    let mut args = usual.clone();
    args.extend(["-join", &nobody, "-join-timeout", "1s"].map(str::to_owned));
    cluster[index].set_args(args);
    assert_refuses(&mut cluster[index], &["could not join", &nobody]).await;
    // Without -join the node stays removed: it must not start a new cluster.
    cluster[index].set_args(usual);
    assert_refuses(&mut cluster[index], &["removed", "-join", "conclave reset"]).await;
    assert_eq!(identity(&cluster[index]), before);
}

#[tokio::test]
async fn a_node_that_has_voted_is_never_given_up() {
    let mut cluster = Cluster::builder().nodes(2).start().await;
    let member = format!("/api/cluster/members/{}", cluster[1].name());
    cluster[0].delete(&member).await.expect_status(200);
    cluster[1].kill();
    // The log shows that the node was a member, even if `node.json` does not.
    as_never_added(&cluster[1]);
    assert_refuses(&mut cluster[1], &["removed", "-join", "conclave reset"]).await;
    assert!(!cluster[1].data_dir().join("left-1").exists());
}

#[tokio::test]
async fn an_invitation_that_was_never_used_needs_a_join() {
    let mut cluster = Cluster::single().await;
    let cluster_id = cluster[0].status().await["cluster_id"].clone();
    cluster[0].kill();
    for part in ["raft", "snapshots", "history"] {
        fs::remove_dir_all(cluster[0].data_dir().join(part)).expect("removed");
    }
    // An invited node has no lower bound. This one has recorded one, unless it was killed at once.
    let bound = cluster[0].data_dir().join("lower-bound");
    if bound.exists() {
        fs::remove_file(bound).expect("removed");
    }
    change_identity(&cluster[0], &[("formation", json!("joined"))]);
    let cluster_id = cluster_id.as_str().expect("a cluster id");
    let words = ["was invited", cluster_id, "-join", "can also empty it"];
    assert_refuses(&mut cluster[0], &words).await;
}

/// Kills the leader as soon as a joining node has saved its identity. Repeats until the kill comes
/// before the node is added, so that the next leader has to add it. `join` starts the node and
/// requests the join; `tell` repeats the request for the next leader.
async fn cut_off_until_invited_twice(
    join: impl AsyncFn(&mut Cluster, usize, usize),
    tell: impl AsyncFn(&TestNode, &TestNode) -> String,
) {
    const ROUNDS: usize = 12;
    let mut cluster = Cluster::start().await;
    for _ in 0..ROUNDS {
        let leader = cluster.leader().await;
        let others = cluster.followers().await;
        let index = cluster.add_node();
        join(&mut cluster, index, leader).await;
        let invited = wait_for_identity(&cluster[index]).await;
        cluster[leader].kill();
        wait_for("the node is added", JOINED_WITHIN, async || {
            let node = cluster[index].try_get("/readyz").await;
            if node.is_ok_and(|answer| answer.status == 200) {
                return Ok(());
            }
            let told = tell(&cluster[others[0]], &cluster[index]).await;
            Err(format!("{told}\n{}", cluster[index].log_tail()))
        })
        .await;
        cluster[leader].start().await;
        let now = identity(&cluster[index])["node_id"].as_u64();
        assert_eq!(now, Some(invited), "{}", cluster[index].log_tail());
        if cluster[index]
            .stderr()
            .contains("a previous leader did not finish adding this node")
        {
            cluster.wait_voters(cluster.nodes().len()).await;
            cluster.assert_converged().await;
            return;
        }
        // The node was added before the leader died.
        let member = format!("/api/cluster/members/{}", cluster[index].name());
        cluster[others[0]].delete(&member).await.expect_status(200);
        cluster[index].kill();
    }
    panic!("no join was cut off in {ROUNDS} rounds");
}

fn asked_for(node: &TestNode) -> String {
    let (name, http, raft) = (node.name(), node.http_address(), node.raft_address());
    json!({"name": name, "http": http, "raft": raft}).to_string()
}

#[tokio::test]
async fn a_join_whose_leader_dies_is_finished_by_the_next_one() {
    let join = async |cluster: &mut Cluster, index: usize, leader| {
        let others: Vec<_> = (0..3).filter(|it| *it != leader).collect();
        for address in cluster.addresses_of(&others) {
            cluster[index].add_args(["-join", &address]);
        }
        cluster[index].spawn();
    };
    // The joining node retries on its own.
    let tell = async |_member: &TestNode, _node: &TestNode| String::new();
    cut_off_until_invited_twice(join, tell).await;
}

#[tokio::test]
async fn a_node_whose_leader_dies_while_it_adds_it_is_added_by_the_next_one() {
    let join = async |cluster: &mut Cluster, index: usize, leader| {
        let nobody = format!("localhost:{}", Ports::reserve().http);
        cluster[index].add_args(["-join", &nobody]);
        cluster[index].spawn();
        let ask = Request::post("/api/cluster/members", asked_for(&cluster[index]));
        let mut client = Client::new(cluster[leader].http_address());
        tokio::spawn(async move {
            // Retry until the leader is killed or has added the node.
            while let Ok(answer) = client.send(&ask).await
                && answer.status != 201
            {}
        });
    };
    let tell = async |member: &TestNode, node: &TestNode| {
        let target = "/api/cluster/members?replace=true";
        let answer = member.send(&Request::post(target, asked_for(node))).await;
        format!("{answer:?}")
    };
    cut_off_until_invited_twice(join, tell).await;
}

/// Waits until a node has saved its identity, and returns its id.
async fn wait_for_identity(node: &TestNode) -> u64 {
    let path = node.data_dir().join("node.json");
    wait_closely_for("an identity", JOINED_WITHIN, async || match path.exists() {
        true => Ok(identity(node)["node_id"].as_u64().expect("an id")),
        false => Err(node.log_tail()),
    })
    .await
}
