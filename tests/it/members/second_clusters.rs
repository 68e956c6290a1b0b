//! A first node that has lost its directory, or runs on an early copy, does not serve beside its cluster.

use conclave_tests::Cluster;

use super::restored_twice::assert_serves_nothing;

#[tokio::test]
async fn an_empty_first_node_is_suspended_until_its_cluster_drops_the_claim() {
    let mut cluster = Cluster::start().await;
    cluster[0].stop().await;
    cluster.wipe(0, &[]);
    cluster[0].spawn();
    cluster[0]
        .wait_logs(&["serves no keys or locks", "name and address", "-join"])
        .await;
    assert_serves_nothing(&cluster[0]).await;

    cluster[1]
        .delete("/api/cluster/members/node0")
        .await
        .expect_status(200);
    cluster[0].wait_ready().await;
}

#[tokio::test]
async fn a_first_node_from_before_the_joins_expels_nobody_and_heals() {
    let mut cluster = Cluster::builder().prepare().await;
    let copy = cluster.folder().join("copy");
    cluster[0].start().await;
    assert_eq!(cluster[0].status_number("term").await, 1, "one election");
    cluster[0].stop().await;
    cluster[0].save_directory(&copy).await;
    cluster.form().await;
    cluster[0].put("/api/keys/a", "1").await.expect_status(201);
    cluster.assert_converged().await;
    for node in cluster.nodes_mut() {
        node.kill();
    }
    cluster[0].revert_to(&copy);

    cluster[0].start().await;
    cluster[1].spawn();
    cluster[0].wait_says(&["waiting to heal"]).await;
    cluster[2].spawn();
    cluster[0].wait_ready().await;
    cluster.wait_voters(3).await;
    cluster.assert_converged_after_damage(Some(0)).await;
    assert_eq!(cluster[0].get("/api/keys/a").await.text(), "1");
}
