//! Cluster formation from a peer list: start orders, wiped disks, mismatched lists, consens'
//! environment variables.

use std::fs;
use std::net::TcpListener;
use std::time::Duration;

use conclave_tests::http::transcript::{Engine, Transcript};
use conclave_tests::{Cluster, Ports, Random, TestNode, run_node, settings, wait_for};
use serde_json::Value;
use tempfile::TempDir;

const CONSENS: &str = include_str!("../../quick/transcripts/consens.txt");
/// Timeout for a write to reach every node.
const READ_WITHIN: Duration = Duration::from_secs(20);
/// Timeout for forming or rejoining. A wiped node retries its join until the cluster releases its
/// old name, which takes 10 s.
const HEALED_WITHIN: Duration = Duration::from_secs(60);
/// Timeout for a node that cannot start to exit.
const REFUSED_WITHIN: Duration = Duration::from_secs(20);

#[derive(Debug, Clone, Copy)]
enum StartOrder {
    AtOnce,
    /// Each node starts only once the previous node is waiting.
    OneByOne,
    Reversed,
}

const ORDERS: [StartOrder; 3] = [
    StartOrder::AtOnce,
    StartOrder::OneByOne,
    StartOrder::Reversed,
];

/// Starts all prepared nodes and waits until they are one cluster.
async fn start(cluster: &mut Cluster, order: StartOrder) -> Value {
    let count = cluster.nodes().len();
    let mut indexes: Vec<usize> = (0..count).collect();
    if matches!(order, StartOrder::Reversed) {
        indexes.reverse();
    }
    for (started, index) in indexes.into_iter().enumerate() {
        cluster[index].spawn();
        if !matches!(order, StartOrder::AtOnce) && started + 1 < count {
            cluster[index].wait_says(&["is unreachable"]).await;
        }
    }
    assert_one_cluster(cluster).await
}

/// Waits until all nodes are voters of one cluster with equal states.
async fn assert_one_cluster(cluster: &Cluster) -> Value {
    let all: Vec<usize> = (0..cluster.nodes().len()).collect();
    let id = cluster.wait_formed(&all, HEALED_WITHIN).await;
    cluster.assert_converged().await;
    id
}

/// Prepares nodes whose `-cluster` flag lists all of them.
async fn listed(count: usize) -> Cluster {
    let mut cluster = Cluster::builder().nodes(count).prepare().await;
    let list: Vec<_> = cluster
        .nodes()
        .iter()
        .map(|node| format!("http://{}", node.http_address()))
        .collect();
    for node in cluster.nodes_mut() {
        node.add_args(["-cluster".to_owned(), list.join(",")]);
    }
    cluster
}

#[tokio::test]
async fn a_list_forms_one_cluster_whatever_the_order() {
    for order in ORDERS {
        for _ in 0..settings::rounds(1, 7) {
            let mut cluster = listed(3).await;
            start(&mut cluster, order).await;
        }
    }
}

#[tokio::test]
async fn nodes_killed_while_they_form_become_one_cluster() {
    let seed = settings::seed();
    let mut random = Random::new(seed);
    for _ in 0..settings::rounds(2, 20) {
        let mut cluster = listed(3).await;
        for node in cluster.nodes_mut() {
            node.spawn();
        }
        for _ in 0..6 {
            let index = random.below(3);
            // Pick a random moment during formation, which takes a few hundred milliseconds.
            let look = random.below(20);
            for _ in 0..look {
                drop(cluster[index].here().await);
                conclave_tests::wait::before_retry().await;
            }
            cluster[index].kill();
            cluster[index].spawn();
        }
        assert_one_cluster(&cluster).await;
    }
}

#[tokio::test]
async fn a_wiped_member_of_a_list_joins_again_by_itself() {
    let mut cluster = listed(3).await;
    start(&mut cluster, StartOrder::AtOnce).await;
    let wiped = cluster.leader().await;
    let old = cluster[wiped].status_number("id").await;
    cluster[wiped].kill();
    fs::remove_dir_all(cluster[wiped].data_dir()).expect("wipe");
    cluster[wiped].spawn();
    // The cluster may still consider the node's old identity alive.
    cluster[wiped].wait_says(&["cannot join yet"]).await;
    assert_one_cluster(&cluster).await;
    assert!(cluster[wiped].status_number("id").await > old);
}

/// Resets a member's directory to its state just before cluster formation completed.
fn back_to_its_pledge(node: &TestNode) {
    let path = node.data_dir();
    let text = fs::read_to_string(path.join("node.json")).expect("an identity");
    let identity: Value = serde_json::from_str(&text).expect("JSON");
    let founding = &identity["founding"];
    let leader = &founding["founders"][0];
    let kept = serde_json::json!({
        "format": identity["format"], "directory_id": identity["directory_id"],
        "pledged_to": leader["directory_id"], "attempt": founding["attempt"],
        "name": leader["member"]["name"], "raft": leader["member"]["raft"],
    });
    fs::remove_dir_all(&path).expect("removed");
    fs::create_dir_all(&path).expect("a directory");
    fs::write(path.join("formation.json"), kept.to_string()).expect("a written file");
}

#[tokio::test]
async fn a_founder_that_was_removed_before_it_knew_its_place_becomes_a_new_member() {
    let mut cluster = listed(3).await;
    start(&mut cluster, StartOrder::AtOnce).await;
    let leader = cluster.leader().await;
    // The first founder coordinated formation and will be queried, so remove a different node.
    let text = fs::read_to_string(cluster[0].data_dir().join("node.json")).expect("an identity");
    let identity: Value = serde_json::from_str(&text).expect("JSON");
    let first = &identity["founding"]["founders"][0]["member"]["name"];
    let mut others = (0..3).filter(|index| *index != leader && cluster[*index].name() != *first);
    let late = others.next().expect("a third node");
    let old = cluster[late].status_number("id").await;

    cluster[late].kill();
    back_to_its_pledge(&cluster[late]);
    let member = format!("/api/cluster/members/{}", cluster[late].name());
    cluster[leader].delete(&member).await.expect_status(200);
    cluster[late].spawn();
    assert_one_cluster(&cluster).await;
    assert!(cluster[late].status_number("id").await > old);
}

#[tokio::test]
async fn nodes_in_memory_form_from_a_list_and_replace_themselves() {
    let mut cluster = listed(3).await;
    for node in cluster.nodes_mut() {
        node.add_args(["-inmem"]);
    }
    start(&mut cluster, StartOrder::AtOnce).await;
    cluster[0].put("/a", "1").await.expect_status(201);
    let old = cluster[1].status_number("id").await;
    cluster[1].kill();
    cluster[1].spawn();
    assert_one_cluster(&cluster).await;
    assert!(cluster[1].status_number("id").await > old);
    for node in cluster.nodes() {
        let read = node.get("/a?level=consistent").await.expect_status(200);
        assert_eq!(read.text(), "1");
        assert!(!node.data_dir().join("node.json").exists());
    }
}

#[tokio::test]
async fn two_of_three_wiped_disks_never_make_another_cluster() {
    let mut cluster = listed(3).await;
    let formed = start(&mut cluster, StartOrder::AtOnce).await;
    for node in cluster.nodes_mut() {
        node.kill();
    }
    // Move the directories aside instead of wiping them, to restore them later.
    let aside = |node: &TestNode| node.data_dir().with_extension("aside");
    for index in [0, 1] {
        let node = &cluster[index];
        fs::rename(node.data_dir(), aside(node)).expect("a renamed directory");
        cluster[index].spawn();
    }
    // The node with the data is down. The empty nodes wait for it and report why.
    let third = cluster[2].http_address();
    cluster[0].wait_says(&[&third, "is unreachable"]).await;
    cluster[1].wait_says(&[&third, "is unreachable"]).await;

    cluster[2].spawn();
    cluster[2].wait_says(&["node0", "node1", "empty"]).await;
    let ready = cluster[2].get("/readyz?verbose").await.expect_status(503);
    assert!(ready.text().contains("waiting for"), "{}", ready.text());
    for index in [0, 1] {
        cluster[index].wait_says(&["cannot join yet"]).await;
        let here = cluster[index].here().await.expect("an answer");
        assert!(here["cluster_id"].is_null(), "{here}");
    }
    // Restoring one old directory restores the majority, so the remaining empty node can join.
    cluster[0].kill();
    fs::remove_dir_all(cluster[0].data_dir()).expect("wipe");
    fs::rename(aside(&cluster[0]), cluster[0].data_dir()).expect("a restored directory");
    cluster[0].spawn();
    assert_eq!(assert_one_cluster(&cluster).await, formed);
}

#[tokio::test]
async fn nodes_with_other_lists_wait_and_name_the_difference() {
    let mut cluster = Cluster::builder().nodes(2).prepare().await;
    let (first, second) = (cluster[0].http_address(), cluster[1].http_address());
    let nobody = format!("localhost:{}", Ports::reserve().http);
    cluster[0].add_args(["-cluster", &format!("{first},{second}")]);
    cluster[1].add_args(["-cluster", &format!("{first},{nobody}")]);
    cluster[0].spawn();
    cluster[1].spawn();
    cluster[0]
        .wait_says(&["node1", "a different -cluster list", &nobody])
        .await;
    cluster[1]
        .wait_says(&["node0", "a different -cluster list", &nobody])
        .await;
}

#[tokio::test]
async fn a_list_of_only_itself_is_a_cluster_of_one() {
    let mut cluster = listed(1).await;
    start(&mut cluster, StartOrder::AtOnce).await;
}

#[tokio::test]
async fn a_later_node_joins_a_listed_cluster() {
    let mut cluster = listed(2).await;
    start(&mut cluster, StartOrder::AtOnce).await;
    let index = cluster.add_node();
    // The list may be incomplete, and an unreachable entry does not block the join.
    let nobody = format!("localhost:{}", Ports::reserve().http);
    let list = format!("{},{nobody}", cluster[0].http_address());
    cluster[index].add_args(["-cluster", &list]);
    cluster[index].spawn();
    assert_one_cluster(&cluster).await;
}

/// Sets the environment variables from consens' documentation, with each node's own ports.
fn as_consens(cluster: &mut Cluster) {
    let urls: Vec<_> = cluster
        .nodes()
        .iter()
        .map(|node| format!("http://{}", node.http_address()))
        .collect();
    for (index, node) in cluster.nodes_mut().iter_mut().enumerate() {
        let mut others = urls.clone();
        others.remove(index);
        let port = node.ports().http.to_string();
        node.set_args(Vec::<String>::new());
        node.set_env(&[("CLUSTER", &others.join(",")), ("PORT", &port)]);
    }
}

async fn play_consens(cluster: &Cluster) {
    let names = ["node0", "node1", "node2"];
    let nodes = cluster.nodes().iter().map(TestNode::http_address);
    let places: Vec<_> = names.into_iter().zip(nodes).collect();
    let transcript = Transcript::parse(CONSENS);
    for engine in Engine::available() {
        transcript.play("three nodes", &places, engine).await;
    }
}

#[tokio::test]
async fn consens_own_environment_forms_a_cluster_and_join_catches_up() {
    for round in 0..settings::rounds(1, 20) {
        let mut cluster = Cluster::builder().nodes(3).prepare().await;
        as_consens(&mut cluster);
        start(&mut cluster, ORDERS[round % 3]).await;
        play_consens(&cluster).await;

        // Stop the third node, write while it is down, then restart it with JOIN.
        cluster[2].stop().await;
        cluster[0]
            .put("/mykey", "meanwhile")
            .await
            .expect_status(201);
        let others = [0, 1].map(|index| format!("http://{}", cluster[index].http_address()));
        let port = cluster[2].ports().http.to_string();
        let env = [
            ("CLUSTER", &*others.join(",")),
            ("PORT", &port),
            ("JOIN", "true"),
        ];
        cluster[2].set_env(&env);
        cluster[2].start().await;
        wait_for("node2 has caught up", READ_WITHIN, async || {
            let read = cluster[2].get("/mykey").await.text();
            if read == "meanwhile" {
                Ok(())
            } else {
                Err(read)
            }
        })
        .await;
        assert_one_cluster(&cluster).await;
    }
}

#[tokio::test]
async fn consens_document_as_it_is_written() {
    let ports = Ports::CONSENS;
    for port in ports.iter().flat_map(|it| [it.http, it.raft]) {
        if TcpListener::bind(("127.0.0.1", port)).is_err() {
            return conclave_tests::report::skipped(&format!("consens' port {port} is taken"));
        }
    }
    let mut cluster = Cluster::builder().nodes(3).prepare().await;
    for (index, ports) in ports.into_iter().enumerate() {
        cluster[index] = TestNode::new(&format!("node{index}"), cluster.folder(), ports);
        cluster[index].set_args(Vec::<String>::new());
    }
    let url = |port: &str| format!("http://localhost:{port}");
    let (first, second, third) = (url("3000"), url("4000"), url("5000"));
    cluster[0].set_env(&[("CLUSTER", &format!("{second},{third}"))]);
    cluster[1].set_env(&[("CLUSTER", &format!("{first},{third}")), ("PORT", "4000")]);
    cluster[2].set_env(&[("CLUSTER", &format!("{first},{second}")), ("PORT", "5000")]);
    start(&mut cluster, StartOrder::AtOnce).await;
    play_consens(&cluster).await;
}

#[tokio::test]
async fn consens_join_fails_when_the_first_node_does_not_answer() {
    let cluster = Cluster::single().await;
    let nobody = Ports::reserve();
    let others = format!(
        "http://localhost:{},http://{}",
        nobody.http,
        cluster[0].http_address()
    );
    let port = Ports::reserve().http.to_string();
    let env = [
        ("CLUSTER", &*others),
        ("PORT", &port),
        ("JOIN", "true"),
        ("CONCLAVE_JOIN_TIMEOUT", "2s"),
    ];
    let exit = run_node::<&str>(&[], &env, REFUSED_WITHIN).await;
    exit.assert_refused(&[&nobody.http.to_string()]);
    assert_eq!(
        cluster[0].status().await["members"]
            .as_array()
            .map(Vec::len),
        Some(1)
    );
}

#[tokio::test]
async fn flags_that_exclude_each_other_are_refused() {
    let folder = TempDir::new().expect("a temporary folder");
    let data = folder.path().join("data").display().to_string();
    for (flags, words) in [
        (vec!["-cluster", ":1", "-join", ":2"], ["-join", "-cluster"]),
        (
            vec!["-cluster", ":1", "-discover", "mdns"],
            ["-cluster", "-discover"],
        ),
        (vec!["-cluster", "ftp://a:1"], ["-cluster", "ftp://a:1"]),
        (vec!["-discover", "mdns", "-expect", "8"], ["expect", "8"]),
    ] {
        let mut args = flags;
        args.push(&data);
        run_node(&args, &[], REFUSED_WITHIN)
            .await
            .assert_refused(&words);
    }
    assert!(
        !folder.path().join("data").exists(),
        "a directory was created"
    );
}

#[tokio::test]
async fn a_pledged_directory_does_not_start_alone() {
    let mut cluster = Cluster::builder().nodes(1).prepare().await;
    let data = cluster[0].data_dir();
    fs::create_dir_all(&data).expect("a directory");
    let id = |digit: &str| digit.repeat(32);
    let kept = serde_json::json!({
        "format": format_of(&mut cluster).await, "directory_id": id("1"), "pledged_to": id("2"),
        "attempt": 7, "name": "elsewhere", "raft": "localhost:1",
    });
    fs::write(data.join("formation.json"), kept.to_string()).expect("a written file");
    cluster[0].spawn();
    let status = cluster[0].wait_exit(REFUSED_WITHIN).await;
    assert_eq!(status.code(), Some(1));
    assert!(cluster[0].stderr().contains("pledged to `elsewhere`"));
}

/// Returns the data directory format, read from a throwaway directory.
async fn format_of(cluster: &mut Cluster) -> Value {
    cluster[0].start().await;
    cluster[0].kill();
    let path = cluster[0].data_dir();
    let text = fs::read_to_string(path.join("node.json")).expect("an identity");
    fs::remove_dir_all(&path).expect("removed");
    fs::create_dir_all(&path).expect("a directory");
    let identity: Value = serde_json::from_str(&text).expect("JSON");
    identity["format"].clone()
}
