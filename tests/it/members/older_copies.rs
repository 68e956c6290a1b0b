//! Copied data directories: an older copy replaces the original, as after a VM
//! rollback, or a copy runs alongside the original.

use std::fs;
use std::path::Path;
use std::process::Command;

use conclave_tests::Cluster;
use conclave_tests::cluster::RECOVERED_WITHIN;

pub(super) fn copy_directory(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-aT").args([from, to]).status();
    assert!(copied.is_ok_and(|status| status.success()));
}

#[tokio::test]
async fn a_copy_beside_its_original_waits_and_then_names_both_addresses() {
    let mut cluster = Cluster::builder().nodes(2).prepare().await;
    cluster[0].start().await;
    cluster[0].stop().await;
    copy_directory(&cluster[0].data_dir(), &cluster[1].data_dir());
    cluster[0].start().await;
    let name = cluster[0].name().to_owned();
    let mut args = cluster[1].usual_args();
    let place = args.iter().position(|arg| arg == "-id").expect("a name");
    args[place + 1] = name;
    args.extend(["-join-timeout", "3s"].map(str::to_owned));
    cluster[1].set_args(args);

    cluster[1].spawn();
    let status = cluster[1].wait_exit(RECOVERED_WITHIN).await;
    let said = cluster[1].stderr();
    assert_eq!(status.code(), Some(1), "{said}");
    let last = said.lines().last().unwrap_or_default();
    for node in cluster.nodes() {
        assert!(last.contains(&node.http_address()), "{said}");
    }

    // Once the original stops, the copy counts as the same node at a new address.
    cluster[0].stop().await;
    cluster[1].start().await;
}

#[tokio::test]
async fn a_member_that_was_set_back_joins_again_as_a_new_one() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let set_back = cluster.followers().await[0];
    let id = cluster[set_back].status_number("id").await;
    let directory = cluster[set_back].data_dir();
    let copy = cluster[set_back].working_dir().join("copy");

    cluster[set_back].stop().await;
    let copied = Command::new("cp")
        .arg("-a")
        .args([&directory, &copy])
        .status();
    assert!(copied.is_ok_and(|status| status.success()));
    cluster[set_back].start().await;
    let lagging = 3 - leader - set_back;
    cluster[lagging].kill();
    for number in 0..30 {
        let target = format!("/api/keys/later-{number}");
        cluster[leader].put(&target, "1").await.expect_status(201);
    }
    cluster.assert_converged().await;
    cluster[set_back].stop().await;
    fs::remove_dir_all(&directory).expect("removed files");
    fs::rename(&copy, &directory).expect("the older copy");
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
