//! Directories that a released server has marked: as a copy, as reset, and as ahead of its cluster.
//! Only the mark keeps each of them from starting as a member.

use std::fs;
use std::path::Path;

use conclave_tests::api::leases::assert_format;
use conclave_tests::tools::{run, text};
use conclave_tests::{Cluster, TestNode, wait_for};
use serde_json::{Value, json};

use crate::commands::Shell;
use crate::directories::{
    SOON, assert_opened_format, copy, multi_master_keys, named, prepare_in, restored, save,
};
use crate::recording::{self, RecordedFacts};
use crate::shape::Shape;
use crate::turn::Turn;

const DIRECTORIES: &str = "marked";
/// A copy of `node0`, the sole voter.
const COPY: &str = "copy";
/// That copy after `conclave reset --id node1`.
const RESET: &str = "reset";
/// The voter, rolled back.
const BEHIND: &str = "behind";
/// Its read replica `node1`, which has the writes that the voter lost.
const AHEAD: &str = "ahead";
/// More writes than the voter's log gains after its rollback.
const LOST_WRITES: usize = 10;
const WAITING: [&str; 1] = ["waiting to heal"];

/// Returns what the tools do with each directory, and what its node has once it may run.
pub(crate) async fn facts(from: &Path) -> RecordedFacts {
    let _turn = Turn::Marked.take().await;
    let saved = from.join(DIRECTORIES);
    if recording::target().is_some() {
        record(&saved).await;
    }
    RecordedFacts::from_iter([
        (COPY.to_owned(), of_copy(&saved).await),
        (RESET.to_owned(), of_reset(&saved).await),
        (AHEAD.to_owned(), of_ahead(&saved).await),
    ])
}

async fn prepare() -> Cluster {
    prepare_in("127.83.19", 2).await
}

fn install(directory: &Path, node: &TestNode) {
    copy(directory, &node.data_dir()).expect("a recorded directory");
}

async fn keys(node: &TestNode) -> Value {
    let listing = node.get("/api/keys").await.expect_status(200);
    named(&listing.json()["keys"], "key")
}

/// The copy starts only when its mark is cleared, although its original does not run.
async fn of_copy(saved: &Path) -> Value {
    let mut cluster = prepare().await;
    let folder = cluster.folder().to_owned();
    let node = &mut cluster[0];
    install(&saved.join(COPY), node);
    node.assert_start_fails(&["--original-gone"]).await;
    let mut shell = Shell::new(&folder, node);
    let lines = [
        "recover --data-dir {data} --dry-run",
        "reset --data-dir {data}",
        "reset --data-dir {data} --id node0",
        "reset --data-dir {data} --original-gone --keep-data",
    ];
    shell.run_all(&lines).await;
    node.start().await;
    assert_opened_format(node).await;
    json!({"commands": shell.facts, "id": node.status().await["id"], "keys": keys(node).await})
}

/// The reset node founds no cluster, and brings its multi-master keys to the one that it joins.
async fn of_reset(saved: &Path) -> Value {
    let mut cluster = prepare().await;
    let (folder, join) = (cluster.folder().to_owned(), cluster[0].http_address());
    cluster[0].start().await;
    let node = &mut cluster[1];
    install(&saved.join(RESET), node);
    node.assert_start_fails(&["-join"]).await;
    let mut shell = Shell::new(&folder, node);
    let lines = [
        "reset --data-dir {data} --id node0",
        "backup --data-dir {data}/left-1 --out old",
    ];
    shell.run_all(&lines).await;
    node.add_args(["-join", &join]);
    node.start().await;
    cluster.wait_voters(2).await;
    let joined = cluster[0].status().await["format"].as_u64();
    assert_format(&cluster[1], joined.expect("a format")).await;
    wait_for("the reset node's multi-master key", SOON, async || {
        let read = cluster[0].get("/api/multi/keys/order").await;
        (read.status == 200).then_some(()).ok_or(read.text())
    })
    .await;
    shell
        .run_all(&["reset --data-dir {data} --delete left-1"])
        .await;
    json!({
        "commands": shell.facts,
        "multi-master keys": multi_master_keys(&cluster[0]).await,
        "old files": restored(&folder.join("old")).await,
    })
}

/// The replica waits while no leader can repeat the finding, and heals when the voter is back.
async fn of_ahead(saved: &Path) -> Value {
    let mut cluster = prepare().await;
    install(&saved.join(BEHIND), &cluster[0]);
    install(&saved.join(AHEAD), &cluster[1]);
    make_replica(&mut cluster);
    cluster[1].spawn();
    cluster[1].wait_logs(&WAITING).await;
    cluster[0].start().await;
    assert_opened_format(&cluster[0]).await;
    let replica = &mut cluster[1];
    let healed = wait_for("a healed replica", SOON * 2, async || {
        let status = replica.try_status().await?;
        let healed = &status["healed"];
        (healed.is_object().then(|| healed.clone())).ok_or(status.to_string())
    })
    .await;
    replica.wait_ready().await;
    assert_opened_format(replica).await;
    json!({
        "ahead": healed["ahead"],
        "healed": {"json": Shape::of(&healed).to_json()},
        "keys": keys(replica).await,
    })
}

fn make_replica(cluster: &mut Cluster) {
    let voter = cluster[0].http_address();
    cluster[1].add_args(["-non-voter", "-join", &voter]);
}

async fn record(saved: &Path) {
    if saved.exists() {
        fs::remove_dir_all(saved).expect("an old recording");
    }
    let keep = |node: &TestNode, name: &str| {
        save(&node.data_dir(), &saved.join(name)).expect("a saved directory");
    };
    let mut cluster = prepare().await;
    cluster[0].start().await;
    for target in ["/api/keys/kept", "/api/multi/keys/order"] {
        cluster[0].put(target, "1").await.expect_status(201);
    }
    cluster[0].stop().await;
    let mut clone = cluster.clone_of(0).await;
    cluster[0].start().await;
    clone.assert_start_fails(&["--original-gone"]).await;
    keep(&clone, COPY);
    let directory = text(&clone.data_dir());
    let reset = ["reset", "--data-dir", &directory, "--id", "node1"];
    run(cluster.folder(), &reset, 0).await;
    keep(&clone, RESET);

    make_replica(&mut cluster);
    cluster[1].start().await;
    let older = cluster.folder().join("older");
    cluster[0].save_directory(&older).await;
    for number in 0..LOST_WRITES {
        let key = format!("/api/keys/lost-{number}");
        cluster[0].put(&key, "1").await.expect_status(201);
    }
    cluster.assert_converged().await;
    cluster[1].stop().await;
    cluster[0].revert_to(&older);
    cluster[0].start().await;
    cluster[1].spawn();
    cluster[1].wait_logs(&WAITING).await;
    cluster[1].kill();
    cluster[0].stop().await;
    keep(&cluster[0], BEHIND);
    keep(&cluster[1], AHEAD);
}
