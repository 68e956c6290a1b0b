//! A directory whose id is no longer a member heals only in the place of a silent member with its name
//! and address.

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::{Cluster, wait_for};

use super::member_list::{ids, outdate_snapshots, wait_healed, wait_listed, wait_long_silence};

#[tokio::test]
async fn a_second_revert_to_the_same_snapshot_heals() {
    let mut cluster = Cluster::start().await;
    let mut ids = ids(&cluster).await;
    let reverted = cluster.followers().await[0];
    let snapshot = cluster.folder().join("snapshot");
    cluster[reverted].save_directory(&snapshot).await;
    for _ in 0..2 {
        outdate_snapshots(&cluster, reverted).await;
        cluster[reverted].revert_to(&snapshot);
        cluster[reverted].spawn();
        wait_healed(&mut cluster[reverted], ids[reverted]).await;
        ids[reverted] = cluster[reverted].status_number("id").await;
        wait_listed(&cluster, &ids).await;
    }
    cluster.assert_converged_after_damage(Some(reverted)).await;
}

#[tokio::test]
async fn a_removed_directory_replaces_only_a_silent_successor_at_its_address() {
    let mut cluster = Cluster::start().await;
    let (leader, index) = (cluster.leader().await, cluster.followers().await[0]);
    let mut unmarked = cluster.clone_of(index).await;
    let member = format!("/api/cluster/members/{}", cluster[index].name());
    cluster[leader].delete(&member).await.expect_status(200);
    wait_for("the mark in node.json", RECOVERED_WITHIN, async || {
        let identity = std::fs::read_to_string(cluster[index].data_dir().join("node.json"));
        let identity = identity.map_err(|error| error.to_string())?;
        let is_marked = identity.contains("\"removed\"");
        is_marked.then_some(()).ok_or(identity)
    })
    .await;
    cluster[index].stop().await;
    let removed = ["removed", "conclave reset"];
    cluster[index].assert_start_fails(&removed).await;
    let mut marked = cluster.clone_of(index).await;
    let snapshot = cluster.folder().join("snapshot");
    cluster[index].save_directory(&snapshot).await;

    cluster.wipe(index, &cluster.addresses_of(&[leader]));
    cluster[index].start().await;
    let mut ids = ids(&cluster).await;
    let members = wait_listed(&cluster, &ids).await;
    cluster[index].kill();
    unmarked.spawn();
    wait_long_silence(&cluster, index, &members).await;
    if unmarked.exited().is_none() {
        assert_eq!(unmarked.status().await["role"], "removed");
    }
    unmarked.wait_logs(&["removed"]).await;
    marked.assert_start_fails(&removed).await;
    wait_long_silence(&cluster, index, &members).await;

    cluster[index].revert_to(&snapshot);
    cluster[index].spawn();
    wait_healed(&mut cluster[index], ids[index]).await;
    ids[index] = cluster[index].status_number("id").await;
    wait_listed(&cluster, &ids).await;
    cluster.assert_converged_after_damage(Some(index)).await;
}
