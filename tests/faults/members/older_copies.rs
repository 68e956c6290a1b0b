//! A member's data directory is replaced by an older copy, as after the rollback of a virtual machine.

use conclave_tests::Cluster;

#[tokio::test]
async fn a_member_that_was_set_back_joins_again_as_a_new_one() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let set_back = cluster.followers().await[0];
    let id = cluster[set_back].status_number("id").await;
    let directory = cluster[set_back].data_dir();
    let copy = cluster[set_back].working_dir().join("copy");

    cluster[set_back].stop().await;
    cluster[set_back].save_directory(&copy).await;
    cluster[set_back].start().await;
    let lagging = 3 - leader - set_back;
    cluster[lagging].kill();
    for number in 0..30 {
        let target = format!("/api/keys/later-{number}");
        cluster[leader].put(&target, "1").await.expect_status(201);
    }
    cluster.assert_converged().await;
    cluster[set_back].stop().await;
    cluster[set_back].revert_to(&copy);
    cluster[set_back].add_args(["-join-timeout", "1s"]);
    cluster[set_back].spawn();
    cluster[set_back].wait_logs(&["an older copy"]).await;

    // After a restart it must not elect the lagging node, and must not give up.
    cluster[leader].kill();
    cluster[set_back].kill();
    cluster[set_back].spawn();
    cluster[lagging].spawn();
    cluster[set_back].wait_says(&["waiting to heal"]).await;
    cluster[set_back].wait_logs(&["keeps trying"]).await;
    assert!(!directory.join("left-1").exists());

    cluster[leader].spawn();
    cluster[set_back].wait_ready().await;
    assert_eq!(cluster[set_back].status().await["healed"]["old_id"], id);
    cluster[set_back]
        .get("/api/keys/later-29")
        .await
        .expect_status(200);
    cluster.wait_voters(3).await;
    cluster.assert_converged_after_damage(Some(set_back)).await;
    assert!(
        directory.join("left-1").is_dir(),
        "the older files are kept"
    );
    let said = cluster[set_back].stderr();
    assert!(said.contains("an older copy"), "{said}");
}
