//! Which objects the nodes save, keep and delete.

use std::collections::BTreeSet;
use std::time::Duration;

use conclave_tests::api::backups::{number, wait_backup, wait_failing, wait_saved};
use conclave_tests::buckets::{BucketCall, BucketFault, BucketServer, variables};
use conclave_tests::cluster::run::run_in;
use conclave_tests::tools::{DONE_WITHIN, text};
use conclave_tests::{Cluster, TestNode, Writers, wait_for};
use futures::{StreamExt as _, stream};

use super::{BucketRig, EVERY_SECOND, PREFIX, URL, with_part};

/// More than one page of a listing.
const FOREIGN_OBJECTS: usize = 1_100;
const KEEP: usize = 2;
const SETTLED_WITHIN: Duration = Duration::from_secs(60);

/// Starts three secured nodes that save a backup every two seconds.
pub(crate) async fn three_nodes(env: &[(&str, &str)]) -> Cluster {
    let keep = format!("-backup-keep={KEEP}");
    let flags = ["-backup-url", URL, "-backup-every=2s", &keep];
    let mut cluster = Cluster::builder().secured().args(&flags).prepare().await;
    for node in cluster.nodes_mut() {
        node.set_env(env);
    }
    cluster.form().await;
    cluster
}

/// Waits for a backup that was begun after this call.
async fn wait_new_backup(node: &TestNode) {
    let last = number(&node.status().await["backup"]);
    wait_saved(node, last + 1).await;
    wait_saved(node, last + 2).await;
}

/// Writes keys, deletes all data directories, and brings the cluster back with one `restore`.
pub(crate) async fn lose_all_and_restore(cluster: &mut Cluster, env: &[(&str, &str)]) {
    let writers = Writers::start(&cluster.addresses(), 3);
    writers.wait_acknowledged(200, SETTLED_WITHIN).await;
    let written = writers.stop().await;
    let multi = "/api/multi/keys/cart";
    cluster[1].put(multi, "apples").await.expect_status(201);
    for node in cluster.nodes() {
        wait_for("the multi-master key", SETTLED_WITHIN, async || {
            let response = node.get(multi).await;
            let seen = format!("{response:?}");
            (response.status == 200).then_some(()).ok_or(seen)
        })
        .await;
    }
    for node in cluster.nodes() {
        wait_new_backup(node).await;
    }
    for index in 0..3 {
        cluster.wipe(index, &[]);
    }

    let mut line = vec!["restore".to_owned(), format!("--in={URL}")];
    line.push(format!("--out={}", text(&cluster[0].data_dir())));
    line.push(format!("--id={}", cluster[0].name()));
    line.push(format!("--haddr={}", cluster[0].http_address()));
    line.push(format!("--raddr={}", cluster[0].raft_address()));
    let restored = run_in(cluster.folder(), &line, env, DONE_WITHIN).await;
    assert!(restored.status.success(), "{restored:#?}");
    cluster.form().await;
    for node in cluster.nodes() {
        written.assert_kept(node, "consistent").await;
    }
    assert_eq!(cluster[0].get(multi).await.text(), "apples");
}

/// Stores objects that are no node's backups, and returns their names. In a listing, most of them
/// come before the backups.
pub(crate) async fn add_foreign_objects(server: &BucketServer, own: &str) -> BTreeSet<String> {
    let many = (0..FOREIGN_OBJECTS).map(|index| format!("{PREFIX}node0-{index:04}.backup"));
    let mut names = BTreeSet::from_iter(many);
    names.extend([
        format!("{PREFIX}{own}.gz"),
        format!("{PREFIX}{}", with_part(own, 3, "01.backup")),
        format!("{PREFIX}old/{own}"),
        format!("prod-old/{own}"),
        format!("prod{own}"),
        own.to_owned(),
    ]);
    stream::iter(&names)
        .for_each_concurrent(8, |name| server.put(name, b"foreign"))
        .await;
    names
}

/// Waits until each node has only its newest backups. No foreign object may be missing.
pub(crate) async fn wait_pruned(
    server: &BucketServer,
    cluster: &Cluster,
    foreign: &BTreeSet<String>,
) {
    for node in cluster.nodes() {
        wait_new_backup(node).await;
    }
    for node in cluster.nodes() {
        let start = format!("{PREFIX}{}-", node.name());
        wait_for("only the newest backups", SETTLED_WITHIN, async || {
            // `20` begins the time in a backup's name, and keeps this listing short.
            let mut own = server.names(&format!("{start}20")).await;
            own.retain(|name| !foreign.contains(name));
            let last = number(&node.status().await["backup"]);
            let has = |number: u64| {
                own.iter()
                    .any(|it| it.ends_with(&format!("-{number}.backup")))
            };
            let is_pruned = own.len() == KEEP && (1..=last).rev().take(KEEP).all(has);
            let seen = format!("{own:?} after the backup {last}");
            is_pruned.then_some(()).ok_or(seen)
        })
        .await;
    }
    let names = BTreeSet::from_iter(server.names("").await);
    assert_eq!(foreign.difference(&names).next(), None, "was deleted");
}

#[tokio::test]
async fn three_secured_nodes_keep_their_newest_backups_and_return_after_losing_all_disks() {
    let Some(server) = BucketServer::minio().await else {
        return;
    };
    server.create_bucket().await;
    let env = variables(server.endpoint());
    let mut cluster = three_nodes(&env).await;
    let first = wait_saved(&cluster[0], 1).await;
    assert_eq!(cluster[0].status().await["backup"]["directory"], URL);
    let foreign = add_foreign_objects(&server, &first).await;
    wait_pruned(&server, &cluster, &foreign).await;
    lose_all_and_restore(&mut cluster, &env).await;
}

#[tokio::test]
async fn names_that_are_no_paths_hinder_neither_retention_nor_restore() {
    let Some(mut rig) = BucketRig::new().await else {
        return;
    };
    let stored = ["a\tb", "node0-a\tb", "old/a\tb", "a b%2F#?.backup"];
    for name in stored {
        rig.server.put(&format!("{PREFIX}{name}"), b"foreign").await;
    }
    let listed = &["prod//x", "prod/old//x", "prod/node0-//x", "prod/../x"];
    rig.proxy
        .inject(&[BucketCall::List], BucketFault::AddNames(listed));
    let first = rig.save_first(&EVERY_SECOND).await;
    wait_saved(rig.node(), 3).await;
    rig.cluster[0].kill();
    let names = rig.names().await;
    assert!(!names.contains(&first), "{names:?}");
    for name in stored {
        assert!(names.iter().any(|it| it == name), "{name:?} in {names:?}");
    }
    rig.run(&format!("restore --dry-run --in {URL}"), 0).await;
}

#[tokio::test]
async fn a_refused_deletion_is_reported_and_keep_all_attempts_none() {
    let Some(mut rig) = BucketRig::new().await else {
        return;
    };
    let refusal = BucketFault::Refuse(403, "AccessDenied");
    rig.proxy.inject(&[BucketCall::Delete], refusal);
    rig.schedule(&EVERY_SECOND).await;
    let backup = wait_failing(rig.node(), "-backup-keep all").await;
    assert!(number(&backup) >= 2, "the new backup counts: {backup}");

    rig.schedule(&["-backup-every=1s", "-backup-keep=all"])
        .await;
    let (deletions, last) = (rig.proxy.count(BucketCall::Delete), rig.names().await.len());
    wait_saved(rig.node(), last as u64 + 2).await;
    assert_eq!(rig.proxy.count(BucketCall::Delete), deletions);
}

#[tokio::test]
async fn after_a_start_the_newest_object_counts_only_if_it_is_intact() {
    let Some(mut rig) = BucketRig::new().await else {
        return;
    };
    let flags = ["-backup-keep=2"];
    let good = rig.save_first(&flags).await;
    rig.schedule(&flags).await;
    assert_eq!(wait_saved(rig.node(), 1).await, good);
    assert_eq!(rig.proxy.count(BucketCall::Begin), 1);

    // Backups of other nodes and clusters are not the node's to judge.
    let damaged = with_part(&good, 3, "5.backup");
    let others = [
        with_part(&damaged, 0, "node1"),
        with_part(&damaged, 2, "0123456789ab"),
    ];
    for name in others.iter().chain([&damaged]) {
        rig.put_damaged(&good, name).await;
    }
    rig.schedule(&flags).await;
    wait_backup(rig.node(), "a new backup", |backup| {
        assert_ne!(backup["file"], damaged.as_str());
        number(backup) > 5
    })
    .await;
    let new = wait_saved(rig.node(), 6).await;
    let mut expected = [&others[..], &[good, new]].concat();
    expected.sort();
    assert_eq!(rig.names().await, expected);
}
