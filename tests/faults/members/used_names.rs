//! A node with `-join` and a member's name waits for a stopped member, and ends beside a running one.

use conclave_tests::Cluster;
use conclave_tests::tools::{run, text};

use super::member_list::{ids, wait_listed};
use super::reset_nodes::reset;

/// A `-join-timeout` that no test waits for.
const LONG: &str = "10m";

#[tokio::test]
async fn a_join_waits_for_a_predecessor_that_has_just_stopped() {
    let mut cluster = Cluster::start().await;
    let mut ids = ids(&cluster).await;
    let [index, other] = cluster.followers().await[..] else {
        panic!("two followers")
    };
    let member = cluster[other].http_address();
    let node = &mut cluster[index];
    node.stop().await;
    reset(node).await;
    node.set_args(node.usual_args());
    node.add_args(["-join", &member]);
    node.start().await;
    node.wait_logs(&["waiting until the member", node.name()])
        .await;
    let id = node.status_number("id").await;
    assert!(id > ids[index], "{id} after {ids:?}");
    ids[index] = id;
    wait_listed(&cluster, &ids).await;
}

#[tokio::test]
async fn a_join_ends_beside_a_running_member_with_advice_that_its_directory_accepts() {
    let mut cluster = Cluster::builder().secured().start().await;
    let mut ids = ids(&cluster).await;
    let leader = cluster.leader().await;
    let [holder, other] = cluster.followers().await[..] else {
        panic!("two followers")
    };
    let mut empty = cluster.namesake_of(leader);
    let mut clone = cluster.clone_of(holder).await;
    reset(&clone).await;
    empty.add_args(["-join", &cluster[leader].http_address()]);
    clone.add_args(["-join", &cluster[other].raft_address()]);
    for node in [&mut empty, &mut clone] {
        node.add_args(["-join-timeout", LONG]);
        node.spawn();
    }
    let directory = text(&clone.data_dir());
    let command = format!("`conclave reset --data-dir {directory} --id NEW-NAME`");
    empty.wait_fails(&["refused the join", "another -id"]).await;
    clone.wait_fails(&["refused the join", &command]).await;
    assert!(
        !clone.stderr().contains("another -id"),
        "{}",
        clone.log_tail()
    );
    wait_listed(&cluster, &ids).await;

    let added = cluster.add_node();
    let name = cluster[added].name().to_owned();
    let rename = ["reset", "--data-dir", &directory, "--id", &name];
    run(cluster.folder(), &rename, 0).await;
    let member = cluster[other].http_address();
    cluster[added].revert_to(&clone.data_dir());
    cluster[added].add_args(["-join", &member]);
    cluster[added].start().await;
    ids.push(cluster[added].status_number("id").await);
    wait_listed(&cluster, &ids).await;

    // The wait for a stopped member ends at `-join-timeout`.
    cluster[added].kill();
    let mut impatient = cluster.namesake_of(added);
    impatient.move_to(cluster[added].ports());
    impatient.add_args(["-join", &member, "-join-timeout", "1s"]);
    impatient.assert_start_fails(&["join"]).await;

    // No wait lets a read replica replace a voter.
    let mut replica = cluster.namesake_of(added);
    replica.move_to(cluster[added].ports());
    replica.add_args(["-non-voter", "-join", &member, "-join-timeout", LONG]);
    replica.assert_start_fails(&["refused the join"]).await;
}
