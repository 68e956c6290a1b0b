//! A member with damaged or missing Raft files heals from its peers, or ends with the next step.

use std::fs;
use std::path::Path;

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::cluster::node::READY_WITHIN;
use conclave_tests::tools::{contents, run, text};
use conclave_tests::{Cluster, TestNode, wait_closely_for, wait_for};

fn delete_log(node: &TestNode) {
    fs::remove_dir_all(node.data_dir().join("raft")).expect("a log");
}

/// Flips a bit of `value` in the file below `folder` that has it.
fn flip(folder: &Path, value: &str) {
    let found = contents(folder).into_iter().find_map(|(path, bytes)| {
        let at = bytes
            .windows(value.len())
            .position(|it| it == value.as_bytes())?;
        Some((path, bytes, at))
    });
    let (path, mut bytes, at) = found.expect("the value in a file");
    bytes[at] ^= 1;
    fs::write(path, bytes).expect("a written file");
}

async fn put_values(node: &TestNode, numbers: std::ops::Range<usize>) {
    for number in numbers {
        let key = format!("/api/keys/k{number}");
        node.put(&key, &format!("value {number}."))
            .await
            .expect_status(201);
    }
}

/// Starts a node that must end with all `words` in its error, and with unchanged Raft files.
async fn assert_ends(node: &mut TestNode, words: &[&str]) {
    let raft_files = |node: &TestNode| {
        let mut files = contents(&node.data_dir());
        files.retain(|path, _| {
            path.extension()
                .is_some_and(|it| it == "wal" || it == "snap")
        });
        files.retain(|path, _| !path.starts_with(node.data_dir().join("multi")));
        files
    };
    let before = raft_files(node);
    node.spawn();
    assert_eq!(node.wait_exit(RECOVERED_WITHIN).await.code(), Some(1));
    let log = node.stderr();
    for word in words {
        assert!(
            log.lines().last().unwrap_or_default().contains(word),
            "{word}: {}",
            node.log_tail()
        );
    }
    assert!(raft_files(node) == before, "the Raft files have changed");
}

#[tokio::test]
async fn a_secured_founder_without_its_log_heals_once() {
    let mut cluster = Cluster::builder().secured().start().await;
    put_values(&cluster[0], 0..1).await;
    cluster[1].kill();
    cluster[2].kill();
    cluster[0].kill();
    cluster[0].spawn();
    wait_for(
        "a multi-master key that no peer has",
        RECOVERED_WITHIN,
        async || {
            cluster[0].try_status().await?;
            let answer = cluster[0].put("/api/multi/keys/own", "1").await;
            (answer.status < 300).then_some(()).ok_or(answer.text())
        },
    )
    .await;
    cluster[0].stop().await;
    delete_log(&cluster[0]);
    // The leftovers of a move block no healing.
    fs::create_dir(cluster[0].data_dir().join("left-1")).unwrap();
    cluster[0].spawn();
    cluster[0]
        .wait_says(&["waiting to heal", "no leader"])
        .await;

    cluster[1].spawn();
    cluster[2].spawn();
    wait_closely_for("a ready node", READY_WITHIN, async || {
        let ready = cluster[0].get("/readyz").await;
        (ready.status == 200).then_some(()).ok_or(ready.text())
    })
    .await;
    let status = cluster[0].status().await;
    assert_eq!(status["role"], "follower", "ready before it votes");
    assert_eq!(status["members"].as_array().unwrap().len(), 3, "{status}");
    let left = cluster[0].data_dir().join("left-2");
    assert_eq!(status["healed"]["folder"], text(&left));
    assert!(left.join("node.json").exists());
    cluster[0].get("/api/keys/k0").await.expect_status(200);
    cluster[0]
        .get("/api/multi/keys/own")
        .await
        .expect_status(200);
    assert!(
        cluster[0]
            .get("/metrics")
            .await
            .text()
            .contains("\nconclave_healed 1\n")
    );

    cluster[0].stop().await;
    delete_log(&cluster[0]);
    assert_ends(
        &mut cluster[0],
        &[
            "healed from damage before",
            "left-2",
            "-join",
            "conclave reset",
        ],
    )
    .await;
    fs::remove_dir_all(left).unwrap();
    cluster[1]
        .delete("/api/cluster/members/node0")
        .await
        .expect_status(200);
    assert_ends(&mut cluster[0], &["no longer a member"]).await;
}

#[tokio::test]
async fn the_best_of_three_damaged_directories_is_recovered() {
    let mut cluster = Cluster::start().await;
    put_values(&cluster[0], 0..9).await;
    cluster.assert_converged().await;
    cluster
        .nodes_mut()
        .iter_mut()
        .for_each(|node| node.terminate());
    let folder = cluster.folder().to_owned();
    for (node, readable) in cluster.nodes_mut().iter_mut().zip([7, 2, 5]) {
        node.wait_exit(RECOVERED_WITHIN).await;
        flip(&node.data_dir().join("raft"), &format!("value {readable}."));
        node.add_args(["-join-timeout", "1s"]);
        assert_ends(
            node,
            &[
                ".wal` is damaged",
                "no leader",
                "recover --dry-run",
                "-join",
            ],
        )
        .await;
        let args = [
            "recover",
            "--dry-run",
            "--data-dir",
            &text(&node.data_dir()),
        ];
        let ranked = run(&folder, &args, 65).await;
        assert!(
            ranked.stdout.contains(&format!("keys {readable},")),
            "{ranked:?}"
        );
        assert!(ranked.stderr.contains("--accept-damage"), "{ranked:?}");
    }
    let best = text(&cluster[0].data_dir());
    fs::rename(&best, folder.join("old")).unwrap();
    let args = [
        "recover",
        "--data-dir=old",
        "--out",
        &best,
        "--accept-damage",
    ];
    run(&folder, &args[..4], 65).await;
    assert!(run(&folder, &args, 0).await.stderr.contains("left out"));
    cluster[0].start().await;
    assert_eq!(cluster[0].status_number("keys").await, 7);
    // The recovered node has another cluster id.
    assert_ends(&mut cluster[1], &["no leader"]).await;
}

#[tokio::test]
async fn one_of_two_voters_names_the_intact_node() {
    let mut cluster = Cluster::builder().nodes(2).start().await;
    cluster[1].stop().await;
    delete_log(&cluster[1]);
    cluster[1].add_args(["-join-timeout", "1s"]);
    assert_ends(
        &mut cluster[1],
        &["`node0` has no majority", "conclave recover"],
    )
    .await;
}

#[tokio::test]
async fn a_sole_member_ends_at_once_and_its_data_can_be_saved() {
    let mut cluster = Cluster::single().await;
    let folder = cluster.folder().to_owned();
    let node = &mut cluster[0];
    let data = node.data_dir();
    put_values(node, 0..3).await;
    node.post("/api/cluster/snapshot", "")
        .await
        .expect_status(200);
    put_values(node, 3..5).await;
    node.stop().await;
    let intact = contents(&data);
    let source = format!("--data-dir={}", text(&data));
    for (part, value) in [
        ("raft", "value 1."),
        ("snapshots", "value 1."),
        ("", "\"formation\""),
    ] {
        flip(&data.join(part), value);
        assert_ends(node, &["only voter", "--accept-damage"]).await;
        let out = format!("--out=backup-{part}");
        for [command, flag] in [["recover", "--dry-run"], ["backup", &out]] {
            let saved = run(&folder, &[command, flag, &source, "--accept-damage"], 0).await;
            assert!(saved.stdout.contains("keys 5,"), "{saved:?}");
        }
        intact
            .iter()
            .for_each(|(path, bytes)| fs::write(path, bytes).unwrap());
    }

    fs::rename(data.join("raft"), folder.join("away")).unwrap();
    assert_ends(node, &["is incomplete"]).await;
    for [command, flag] in [["recover", "--out=new"], ["backup", "--out=incomplete"]] {
        let saved = run(&folder, &[command, flag, &source], 0).await;
        assert!(
            saved
                .stderr
                .contains("warning: the directory is incomplete"),
            "{saved:?}"
        );
    }
    delete_log(node);
    fs::rename(folder.join("away"), data.join("raft")).unwrap();
    // A bound that can be neither read nor written stops nothing.
    fs::remove_file(data.join("lower-bound")).unwrap();
    fs::create_dir(data.join("lower-bound")).unwrap();
    node.start().await;
    node.wait_logs(&["cannot write the file `lower-bound`"])
        .await;
    put_values(node, 5..6).await;
    assert_eq!(node.status_number("keys").await, 6);
}
