//! `conclave reset`, and what the other commands do with its `left-N` folders.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use conclave_tests::Cluster;
use conclave_tests::cluster::run::{Exit, run_in};
use conclave_tests::tools::{DONE_WITHIN, contents, run, text};
use serde_json::{Value, json};
use tempfile::TempDir;

async fn reset(data: &Path, flags: &[&str], status: i32) -> Exit {
    let path = text(data);
    let args = [&["reset", "--data-dir", &path], flags].concat();
    run(data.parent().expect("a parent"), &args, status).await
}

fn write(path: &Path, content: &str) {
    fs::write(path, content).expect("a written file");
}

fn name_in(data: &Path) -> Value {
    let record = fs::read(data.join("reset.json")).expect("the record");
    serde_json::from_slice::<Value>(&record).expect("JSON")["name"].take()
}

/// Writes a key of each kind, and stops the node.
async fn stopped(mut cluster: Cluster) -> Cluster {
    cluster[0].put("/api/keys/a", "1").await.expect_status(201);
    let multi = cluster[0].put("/api/multi/keys/order", "2").await;
    multi.expect_status(201);
    assert_eq!(cluster[0].stop().await.code(), Some(0));
    cluster
}

/// Marks a directory as a start does when the original answers.
fn mark_as_copy(data: &Path) {
    let file = data.join("lower-bound");
    let line = fs::read_to_string(&file).expect("the bound");
    let (_, bound) = line.split_once(' ').expect("a checksum");
    let mut bound: Value = serde_json::from_str(bound).expect("JSON");
    bound["original_at"] = json!("localhost:1");
    let bound = bound.to_string();
    let bits = |sum: u32| (0..8).fold(sum, |it, _| (it >> 1) ^ ((it & 1) * 0xedb8_8320));
    let crc32 = !bound
        .bytes()
        .fold(!0, |it, byte| bits(it ^ u32::from(byte)));
    write(&file, &format!("{crc32:08x} {bound}\n"));
}

#[tokio::test]
async fn a_reset_node_brings_its_multi_master_keys_to_another_cluster() {
    let (mut old, new) = (
        stopped(Cluster::single().await).await,
        Cluster::single().await,
    );
    let data = old[0].data_dir();
    write(&data.join("suspended.json"), "{}");
    let done = reset(&data, &["--id", "other"], 0).await;
    for words in ["left-1", "`multi` is kept", "--without-multi", "-id other"] {
        assert!(done.stdout.contains(words), "{done:#?}");
    }
    assert!(done.stderr.contains("the only voter"), "{done:#?}");
    assert!(!done.stdout.contains("replaces"), "{done:#?}");
    for gone in ["node.json", "raft", "suspended.json", "moving.json"] {
        assert!(!data.join(gone).exists(), "{gone}");
    }
    let address = fs::read_to_string(data.join("LOCK")).expect("the lock");
    assert_eq!(address.trim(), "");

    let mut args = old[0].usual_args();
    args[1] = "other".to_owned();
    args.extend(["-join".to_owned(), new[0].http_address()]);
    old[0].set_args(args);
    old[0].start().await;
    old[0].get("/api/keys/a").await.expect_status(404);
    old[0].get("/api/multi/keys/order").await.expect_status(200);

    // The old files are readable beside the running node.
    reset(&data, &[], 75)
        .await
        .assert_refused(&["stop the node"]);
    let left = text(&data.join("left-1"));
    let recover = ["recover", "--data-dir", &left, "--out", "again"];
    let found = run(old.folder(), &recover, 0).await;
    assert!(found.stdout.contains("keys 1"), "{found:#?}");
    assert!(found.stderr.contains("are left out"), "{found:#?}");
    let backup = ["backup", "--data-dir", &left, "--out", "saved"];
    run(old.folder(), &backup, 0).await;
    reset(&data, &["--delete", &left], 0).await;
    assert!(!data.join("left-1").exists() && data.join("node.json").exists());
}

#[tokio::test]
async fn the_old_files_of_a_secured_node_are_recovered_with_its_secret() {
    let cluster = stopped(Cluster::builder().nodes(1).secured().start().await).await;
    let data = cluster[0].data_dir();
    let done = reset(&data, &[], 0).await;
    // The directory could be that of a clone which has never started.
    for words in ["secret is kept", "member named `node0`", "--id NEW-NAME"] {
        assert!(done.stdout.contains(words), "{done:#?}");
    }
    let (whole, left) = (text(&data), text(&data.join("left-1")));
    let wrong = ["recover", "--data-dir", &whole, "--dry-run"];
    let refused = run(cluster.folder(), &wrong, 65).await;
    refused.assert_refused(&["was reset", "left-N"]);
    let recover = ["recover", "--data-dir", &left, "--out", "My Data"];
    let found = run(cluster.folder(), &recover, 0).await;
    for words in ["multi-master keys 1", " 'My Data'\n", "conclave reset"] {
        assert!(found.stdout.contains(words), "{found:#?}");
    }
    assert!(cluster.folder().join("My Data/secret").exists());
}

#[tokio::test]
async fn the_old_cluster_is_disabled_first_and_only_if_the_new_one_replaces_it() {
    let cluster = stopped(Cluster::single().await).await;
    let (folder, data) = (cluster.folder(), text(&cluster[0].data_dir()));
    run(folder, &["backup", "--data-dir", &data, "--out", "b"], 0).await;
    let recover = ["recover", "--data-dir", &data, "--out", "recovered"];
    let restore = ["restore", "--in", "b", "--out", "restored"];
    for (line, in_image) in [(recover, "false"), (restore, "true")] {
        let env = [("CONCLAVE_IN_IMAGE", in_image)];
        let done = run_in(folder, &line, &env, DONE_WITHIN).await;
        let (first, then) = done.stdout.split_once("start it:").expect("a command");
        let condition = "if this replaces the old cluster, ";
        let disable = format!("{condition}first stop and disable");
        assert!(first.contains(&disable), "{done:#?}");
        let resetting = then.lines().find(|it| it.contains("conclave reset"));
        let is_conditional = resetting.is_some_and(|it| it.starts_with(condition));
        assert!(is_conditional, "{done:#?}");
    }
}

#[tokio::test]
async fn a_second_reset_changes_only_what_it_is_asked_to() {
    let cluster = stopped(Cluster::single().await).await;
    let data = cluster[0].data_dir();
    // The name is still in the lower bound.
    fs::remove_file(data.join("node.json")).expect("a removed file");
    reset(&data, &[], 0).await;
    assert_eq!(name_in(&data), "node0");
    let renamed = reset(&data, &["--id", "a b"], 0).await;
    assert!(renamed.stdout.contains("-id 'a b'"), "{renamed:#?}");
    assert!(!data.join("left-2").exists() && data.join("multi").exists());
    reset(&data, &["--without-multi"], 0).await;
    assert!(data.join("left-2/multi").exists() && !data.join("multi").exists());
    assert_eq!(name_in(&data), "a b");
}

#[tokio::test]
async fn a_copy_needs_a_new_name_or_an_original_that_is_gone() {
    let cluster = stopped(Cluster::single().await).await;
    let (data, folder) = (cluster[0].data_dir(), cluster.folder());
    mark_as_copy(&data);
    let (before, path) = (contents(&data), text(&data));
    for flags in [&[][..], &["--id", "node0"], &["--without-multi"]] {
        let refused = reset(&data, flags, 65).await;
        refused.assert_refused(&["copy", "--id", "--original-gone", "disabled"]);
    }
    reset(&data, &["--keep-data"], 64).await;
    run(folder, &["recover", "--data-dir", &path, "--dry-run"], 0).await;
    run(folder, &["backup", "--data-dir", &path, "--out", "b"], 0).await;
    assert_eq!(contents(&data), before);

    let cleared = reset(&data, &["--original-gone", "--keep-data"], 0).await;
    assert!(cleared.stdout.contains("stop and disable"), "{cleared:#?}");
    let bound = fs::read_to_string(data.join("lower-bound")).expect("the bound");
    assert!(!bound.contains("original_at") && !data.join("reset.json").exists());

    mark_as_copy(&data);
    reset(&data, &["--id", "staging"], 0).await;
    reset(&data, &[], 0).await;
    reset(&data, &["--id", "node0"], 65).await;
    assert_eq!(name_in(&data), "staging");
    write(&data.join("reset.json"), "{");
    reset(&data, &["--id", "node0"], 65).await;
    let done = reset(&data, &["--id", "node0", "--original-gone"], 0).await;
    assert!(done.stdout.contains("stop and disable"), "{done:#?}");
    assert_eq!(name_in(&data), "node0");
}

#[tokio::test]
async fn an_interrupted_healing_is_undone_first() {
    let cluster = stopped(Cluster::single().await).await;
    let data = cluster[0].data_dir();
    fs::create_dir(data.join("left-1")).expect("a folder");
    fs::rename(data.join("raft"), data.join("left-1/raft")).expect("a moved log");
    write(&data.join("moving.json"), r#"{"left": "left-1"}"#);
    let refused = reset(&data, &["--delete", "left-1"], 75).await;
    refused.assert_refused(&["may still be needed"]);
    reset(&data, &[], 0).await;
    assert!(data.join("left-1/raft").exists() && data.join("left-1/node.json").exists());
}

#[tokio::test]
async fn only_a_left_folder_of_the_directory_is_deleted() {
    let root = TempDir::new().expect("a temporary folder");
    let data = root.path().join("data");
    for folder in ["data/left-1", "data/left-2", "data/raft", "other/left-1"] {
        fs::create_dir_all(root.path().join(folder)).expect("a folder");
        write(&root.path().join(folder).join("file"), "precious");
    }
    write(&data.join("left-4"), "a file");
    let before = contents(root.path());
    for wrong in "raft . .. left- left-x left-4 left-1/.. other/left-1".split(' ') {
        let refused = reset(&data, &["--delete", wrong], 64).await;
        refused.assert_refused(&["not a `left-N` folder"]);
    }
    reset(&data, &["--delete", "left-9"], 66).await;
    reset(&data, &["--delete", "left-1", "--id", "n"], 64).await;
    assert_eq!(contents(root.path()), before);
    reset(&data, &["--delete", "left-1"], 0).await;
    reset(&data, &["--delete", "./data/left-2"], 0).await;
    assert_eq!(contents(root.path()).len(), before.len() - 2);
}

#[tokio::test]
async fn a_link_named_like_a_left_folder_is_not_deleted() {
    let root = TempDir::new().expect("a temporary folder");
    let (data, other) = (root.path().join("data"), root.path().join("other"));
    for folder in [data.join("left-1"), data.join("raft"), other.join("left-1")] {
        fs::create_dir_all(&folder).expect("a folder");
        write(&folder.join("file"), "precious");
    }
    symlink(&other, data.join("left-3")).expect("a link");
    let before = contents(root.path());
    for wrong in ["left-3", "left-3/", "left-3/left-1"] {
        let refused = reset(&data, &["--delete", wrong], 64).await;
        refused.assert_refused(&["not a `left-N` folder"]);
    }
    assert_eq!(contents(root.path()), before);
}

#[tokio::test]
async fn what_is_no_data_directory_of_this_version_is_not_touched() {
    let root = TempDir::new().expect("a temporary folder");
    let data = root.path().join("data");
    reset(&data, &[], 66).await;
    fs::create_dir(&data).expect("a folder");
    reset(&data, &[], 65).await;
    for (file, content, words) in [
        ("notes.txt", "mine", "notes.txt"),
        ("node.json", r#"{"name": "web"}"#, "not a data directory"),
        ("node.json", r#"{"format": 200}"#, "another version"),
    ] {
        write(&data.join(file), content);
        let before = contents(&data);
        reset(&data, &[], 65).await.assert_refused(&[words]);
        assert_eq!(contents(&data), before);
    }
}

#[tokio::test]
async fn only_the_image_has_a_default_directory() {
    let root = TempDir::new().expect("a temporary folder");
    let data = root.path().join("data");
    fs::create_dir(&data).expect("a folder");
    write(&data.join("formation.json"), "a damaged pledge");
    let env = [("CONCLAVE_DATA_DIR", "data"), ("CONCLAVE_IN_IMAGE", "true")];
    let outside = run_in(root.path(), &["reset"], &env[..1], DONE_WITHIN).await;
    assert_eq!(outside.status.code(), Some(64), "{outside:#?}");
    let inside = run_in(root.path(), &["reset"], &env, DONE_WITHIN).await;
    assert_eq!(inside.status.code(), Some(0), "{inside:#?}");
    assert_eq!(name_in(&data), Value::Null);
    assert!(!data.join("formation.json").exists() && !data.join("left-1").exists());
}

#[tokio::test]
async fn a_data_directory_named_reset_can_be_given_to_the_command() {
    let root = TempDir::new().expect("a temporary folder");
    let data = root.path().join("reset");
    fs::create_dir(&data).expect("a folder");
    write(&data.join("node.json"), r#"{"format": 200}"#);
    write(&data.join("LOCK"), "");
    let ambiguous = run(root.path(), &["reset"], 64).await;
    ambiguous.assert_refused(&["./reset"]);
    run(root.path(), &["reset", "--data-dir", "reset"], 65).await;
}
