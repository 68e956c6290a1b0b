//! A node replaces the member of its name from another Raft address only if it is that member's successor.

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::faults::bridge::Bridge;
use conclave_tests::faults::far_host;
use conclave_tests::http::assert_problem;
use conclave_tests::report::skipped;
use conclave_tests::{Cluster, Ports, TestNode, wait_for};
use serde_json::json;

use super::member_list::{ids, wait_healed, wait_listed, wait_long_silence};
use super::reset_nodes::{reset, reset_without_original};

/// Starts `successor` in the place of the node `index`, and waits until it has replaced that member.
async fn assert_replaces(cluster: &mut Cluster, index: usize, successor: TestNode) {
    cluster[index] = successor;
    cluster[index].start().await;
    wait_listed(cluster, &ids(cluster).await).await;
}

#[tokio::test]
async fn a_copied_command_evicts_no_member_until_that_member_is_removed() {
    let mut cluster = Cluster::start().await;
    let before = ids(&cluster).await;
    let members = wait_listed(&cluster, &before).await;
    let [holder, other] = cluster.followers().await[..] else {
        panic!("two followers")
    };
    let (name, list) = (cluster[holder].name(), cluster.addresses().join(","));
    let (step, path) = (
        format!("`conclave members remove {name}`"),
        format!("/api/cluster/members/{name}"),
    );
    let mut clone = cluster.clone_of(holder).await;
    reset(&clone).await;
    let [mut empty, mut in_memory] = [(); 2].map(|()| cluster.namesake_of(holder));
    in_memory.add_args(["-inmem"]);
    for node in [&mut empty, &mut in_memory, &mut clone] {
        node.add_args(["-cluster", &list]);
        node.spawn();
        node.wait_says(&[&step]).await;
    }

    cluster[holder].stop().await;
    wait_long_silence(&cluster, holder, &members).await;
    let mut joining = cluster.namesake_of(holder);
    joining.add_args(["-join", &cluster[other].raft_address()]);
    joining.add_args(["-join-timeout", "10m"]);
    joining.assert_start_fails(&[&step]).await;
    let body =
        json!({"name": empty.name(), "http": empty.http_address(), "raft": empty.raft_address()});
    let body = body.to_string();
    let refused = wait_for("the leader's refusal", RECOVERED_WITHIN, async || {
        let answer = cluster[other].post("/api/cluster/members", &body).await;
        let text = answer.text();
        text.contains(&step).then_some(answer).ok_or(text)
    })
    .await;
    assert_problem(&refused, 409, "name_in_use");
    cluster[holder].start().await;
    wait_listed(&cluster, &before).await;

    for node in [&mut empty, &mut in_memory, &mut clone, &mut cluster[holder]] {
        node.kill();
    }
    cluster[other].delete(&path).await.expect_status(200);
    assert_replaces(&mut cluster, holder, empty).await;
}

#[tokio::test]
async fn a_copy_whose_original_is_gone_replaces_it_once_it_is_silent() {
    let mut cluster = Cluster::builder().secured().start().await;
    let [original, other] = cluster.followers().await[..] else {
        panic!("two followers")
    };
    let mut copy = cluster.clone_of(original).await;
    reset_without_original(&copy).await;
    // A second reset keeps the confirmation.
    reset(&copy).await;
    copy.add_args(["-join", &cluster[other].http_address()]);
    copy.assert_start_fails(&["it is running"]).await;
    cluster[original].kill();
    assert_replaces(&mut cluster, original, copy).await;
}

#[tokio::test]
async fn a_node_in_memory_replaces_a_namesake_without_a_disk_once_it_is_silent() {
    let mut cluster = Cluster::builder().args(&["-inmem"]).start().await;
    let (leader, followers) = (cluster.leader().await, cluster.followers().await);
    let mut beside = cluster.namesake_of(followers[0]);
    beside.add_args(["-join", &cluster[leader].http_address()]);
    beside.assert_start_fails(&["it is running"]).await;

    // The next leader has only met the namesake as a follower.
    let mut successor = cluster.namesake_of(leader);
    successor.add_args(["-join", &cluster[followers[0]].raft_address()]);
    cluster[leader].stop().await;
    assert_replaces(&mut cluster, leader, successor).await;
}

#[tokio::test]
async fn a_restarted_leader_remembers_that_a_dead_member_had_no_disk() {
    let mut cluster = Cluster::builder().nodes(2).prepare().await;
    cluster[0].start().await;
    let flags = ["-inmem", "-non-voter", "-join", &cluster[0].http_address()];
    cluster[1].add_args(flags);
    cluster[1].start().await;
    let bound = cluster[0].data_dir().join("lower-bound");
    wait_for("a record of the member", RECOVERED_WITHIN, async || {
        let text = std::fs::read_to_string(&bound).unwrap_or_default();
        text.contains("in_memory").then_some(()).ok_or(text)
    })
    .await;
    cluster[1].kill();
    cluster[0].stop().await;
    cluster[0].start().await;

    let mut successor = cluster.namesake_of(1);
    successor.add_args(flags);
    successor.start().await;
}

#[tokio::test]
async fn a_container_heals_and_joins_after_a_reset_at_a_new_address() {
    if let Some(what) = far_host::missing() {
        return skipped(&format!("derived addresses need {what}"));
    }
    let bridge = Bridge::create(5);
    let mut cluster = Cluster::builder().prepare().await;
    for (node, host) in cluster.nodes_mut().iter_mut().zip(bridge.hosts()) {
        node.live_on(host);
    }
    cluster.form().await;
    let first = cluster[0].http_address();
    let move_to = |node: &mut TestNode, host: usize| {
        node.kill();
        node.live_on(&bridge.hosts()[host]);
        let Ports { http, raft, .. } = node.ports();
        let name = node.name();
        let line = format!("-id {name} -hlisten 0.0.0.0:{http} -rlisten 0.0.0.0:{raft}");
        node.set_args(line.split(' ').chain(["-insecure", "-join", &first]));
    };

    let old_id = cluster[2].status_number("id").await;
    move_to(&mut cluster[2], 3);
    std::fs::remove_dir_all(cluster[2].data_dir().join("raft")).expect("a log");
    cluster[2].spawn();
    wait_healed(&mut cluster[2], old_id).await;
    wait_listed(&cluster, &ids(&cluster).await).await;

    move_to(&mut cluster[2], 4);
    reset(&cluster[2]).await;
    cluster[2].start().await;
    wait_listed(&cluster, &ids(&cluster).await).await;
}
