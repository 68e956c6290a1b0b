//! After `conclave reset` a node joins a cluster, and never founds one.

use std::process::Command;
use std::time::Duration;

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::tools::{run, text};
use conclave_tests::wait::observe_for;
use conclave_tests::{Cluster, Ports, TestNode, wait_for};

/// Longer than three empty nodes take to form a cluster.
const OBSERVED: Duration = Duration::from_secs(4);

pub(super) async fn reset(node: &TestNode) {
    let args = ["reset", "--data-dir", &text(&node.data_dir())];
    run(&node.working_dir(), &args, 0).await;
}

/// Lets the node replace the member of its name from any address.
pub(super) async fn reset_without_original(node: &TestNode) {
    let directory = text(&node.data_dir());
    let args = ["reset", "--data-dir", &directory, "--original-gone"];
    run(&node.working_dir(), &args, 0).await;
}

fn set_flags(node: &mut TestNode, flags: &[&str]) {
    node.set_args(node.usual_args());
    node.add_args(flags.iter().copied());
}

#[tokio::test]
async fn a_reset_node_only_joins_and_brings_its_multi_master_keys() {
    let mut cluster = Cluster::builder().prepare().await;
    cluster[0].start().await;
    let first = cluster[0].http_address();
    let list = cluster.addresses_of(&[0, 1, 2]).join(",");
    for (index, flags) in [(1, ["-join", &first]), (2, ["-cluster", &list])] {
        let node = &mut cluster[index];
        let key = format!("/api/multi/keys/of-{index}");
        node.start().await;
        node.put("/api/keys/old", "1").await.expect_status(201);
        node.put(&key, "1").await.expect_status(201);
        node.stop().await;
        reset(node).await;

        node.assert_start_fails(&["was reset"]).await;
        set_flags(node, &["-cluster", &node.http_address()]);
        node.assert_start_fails(&["was reset"]).await;
        set_flags(node, &flags);
        node.start().await;
        node.get("/api/keys/old").await.expect_status(404);
        wait_for("the key on another node", RECOVERED_WITHIN, async || {
            let read = cluster[0].get(&key).await;
            (read.status == 200).then_some(()).ok_or(read.text())
        })
        .await;
    }
    cluster.wait_voters(3).await;

    // A member needs no flags.
    cluster[1].stop().await;
    set_flags(&mut cluster[1], &[]);
    cluster[1].start().await;
    cluster.assert_converged().await;
}

#[tokio::test]
async fn the_commands_of_the_manual_undo_a_reset_only_before_the_node_has_joined() {
    let page = include_str!("../../../docs/repair.md");
    let (_, section) = page.split_once("### Undo a reset").expect("the section");
    let block = section.split("```").nth(1).expect("a block");
    let script = block.strip_prefix("sh").expect("shell commands");
    let undo = |node: &TestNode| {
        let script = script.replace("~/node3", &text(&node.data_dir()));
        let ended = Command::new("sh").args(["-c", &script]).status();
        ended.expect("a shell").success()
    };
    let mut cluster = Cluster::single().await;
    let node = &mut cluster[0];
    node.put("/api/keys/a", "1").await.expect_status(201);
    let cluster_id = node.status().await["cluster_id"].take();
    node.stop().await;
    reset(node).await;
    // A start that finds no cluster leaves an unused log.
    let nobody = Ports::reserve();
    let address = format!("localhost:{}", nobody.http);
    set_flags(node, &["-join", &address, "-join-timeout", "1s"]);
    node.assert_start_fails(&["could not join"]).await;

    assert!(undo(node));
    // The directory has an identity now, as after a join.
    std::fs::create_dir(node.data_dir().join("left-1")).expect("a folder");
    std::fs::write(node.data_dir().join("left-1/node.json"), "{}").expect("a file");
    assert!(!undo(node));
    set_flags(node, &[]);
    node.start().await;
    assert_eq!(node.status().await["cluster_id"], cluster_id);
    assert_eq!(node.get("/api/keys/a").await.text(), "1");
}

#[tokio::test]
async fn three_reset_nodes_with_one_list_found_no_cluster() {
    let mut cluster = Cluster::builder().prepare().await;
    let list = cluster.addresses_of(&[0, 1, 2]).join(",");
    for node in cluster.nodes_mut() {
        node.add_args(["-cluster", &list]);
        node.spawn();
    }
    cluster.wait_formed(&[0, 1, 2], RECOVERED_WITHIN).await;
    for node in cluster.nodes_mut() {
        node.kill();
        reset(node).await;
    }
    cluster.nodes_mut().iter_mut().for_each(TestNode::spawn);
    for node in cluster.nodes() {
        node.wait_says(&[]).await;
    }
    observe_for(OBSERVED, async || {
        for node in cluster.nodes() {
            node.get("/readyz").await.expect_status(503);
            assert!(!node.data_dir().join("node.json").exists());
        }
    })
    .await;

    // The others are still looking for a cluster.
    cluster.wipe(0, &[]);
    cluster[0].start().await;
    cluster.wait_formed(&[0, 1, 2], RECOVERED_WITHIN).await;
    cluster.assert_converged().await;
}
