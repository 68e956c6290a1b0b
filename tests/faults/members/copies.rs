//! A copy of a data directory ends once it has seen its original run, and never replaces that member.

use std::fs;

use conclave_tests::tools::{run, text};
use conclave_tests::{Cluster, TestNode};

use super::member_list::{ids, outdate_snapshots, wait_listed, wait_long_silence};

async fn wait_ends_as_copy(copy: &mut TestNode, original: &TestNode) {
    let words = ["is a copy", &original.http_address(), "conclave reset"];
    copy.wait_fails(&words).await;
}

async fn assert_is_copy(copy: &mut TestNode, original: &TestNode) {
    copy.spawn();
    wait_ends_as_copy(copy, original).await;
}

fn directory_flag(node: &TestNode) -> String {
    format!("--data-dir={}", text(&node.data_dir()))
}

#[tokio::test]
async fn a_copy_stays_down_and_readable_until_its_original_is_declared_gone() {
    let mut cluster = Cluster::single().await;
    cluster[0].put("/api/keys/a", "1").await.expect_status(201);
    cluster[0].stop().await;
    let mut copy = cluster.clone_of(0).await;
    cluster[0].start().await;
    let id = cluster[0].status_number("id").await;
    assert_is_copy(&mut copy, &cluster[0]).await;
    cluster[0].stop().await;
    assert_is_copy(&mut copy, &cluster[0]).await;

    let source = directory_flag(&copy);
    for [command, flag] in [["recover", "--dry-run"], ["backup", "--out=saved"]] {
        let read = run(cluster.folder(), &[command, flag, &source], 0).await;
        assert!(read.stdout.contains("keys 1,"), "{read:?}");
    }
    assert_is_copy(&mut copy, &cluster[0]).await;

    let reset = ["reset", &source, "--original-gone", "--keep-data"];
    run(cluster.folder(), &reset, 0).await;
    copy.start().await;
    assert_eq!(copy.status_number("id").await, id);
    assert_eq!(copy.get("/api/keys/a").await.text(), "1");
}

#[tokio::test]
async fn a_retired_machine_of_a_secured_cluster_returns_only_under_a_new_name() {
    let mut cluster = Cluster::builder().secured().start().await;
    let mut ids = ids(&cluster).await;
    let moved = cluster.leader().await;
    let mut retired = cluster.move_to_new_machine(moved).await;
    cluster[moved].start().await;
    wait_listed(&cluster, &ids).await;

    // The retired machine has its own address on record, so only the leader has that of the original.
    assert_is_copy(&mut retired, &cluster[moved]).await;
    cluster[moved].kill();
    assert_is_copy(&mut retired, &cluster[moved]).await;
    cluster[moved].start().await;
    wait_listed(&cluster, &ids).await;

    let added = cluster.add_node();
    let source = directory_flag(&retired);
    let reset = ["reset", &source, "--id", cluster[added].name()];
    run(cluster.folder(), &reset, 0).await;
    let join = ["-join".to_owned(), cluster[moved].http_address()];
    retired.set_args(retired.usual_args().into_iter().chain(join.clone()));
    retired.assert_start_fails(&[cluster[added].name()]).await;
    cluster[added].revert_to(&retired.data_dir());
    cluster[added].add_args(join);
    cluster[added].start().await;
    ids.push(cluster[added].status_number("id").await);
    wait_listed(&cluster, &ids).await;
    cluster.assert_converged().await;
}

#[tokio::test]
async fn older_and_damaged_directories_do_not_heal_at_another_address() {
    let mut cluster = Cluster::start().await;
    let ids = ids(&cluster).await;
    let members = wait_listed(&cluster, &ids).await;
    let original = cluster.followers().await[0];
    cluster[original].stop().await;
    let mut older = cluster.clone_of(original).await;
    let mut damaged = cluster.clone_of(original).await;
    let mut impatient = cluster.clone_of(original).await;
    for node in [&damaged, &impatient] {
        fs::remove_dir_all(node.data_dir().join("raft")).expect("a log");
    }
    cluster[original].start().await;
    outdate_snapshots(&cluster, original).await;
    cluster[original].kill();

    for (node, timeout) in [
        (&mut older, "1s"),
        (&mut damaged, "300s"),
        (&mut impatient, "1s"),
    ] {
        node.add_args(["-join-timeout", timeout]);
        node.spawn();
    }
    older.wait_logs(&["waiting to heal"]).await;
    damaged.wait_logs(&["waiting to heal"]).await;
    wait_long_silence(&cluster, original, &members).await;
    impatient.wait_fails(&["cannot heal"]).await;
    for node in [&mut older, &mut damaged] {
        assert_eq!(node.exited(), None, "{}", node.log_tail());
    }

    cluster[original].start().await;
    for node in [&mut older, &mut damaged] {
        wait_ends_as_copy(node, &cluster[original]).await;
    }
    wait_listed(&cluster, &ids).await;
    cluster.assert_converged().await;
    cluster[original].kill();
    for node in [&mut older, &mut damaged] {
        assert_is_copy(node, &cluster[original]).await;
        assert!(!node.data_dir().join("left-1").exists());
    }
}
