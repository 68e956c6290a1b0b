//! `conclave mirror`. `tests/scripts/commands/mirror.sh` has the faults that need a namespace.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use conclave_tests::api::key_history::put;
use conclave_tests::cluster::{RECOVERED_WITHIN as SOON, conclave};
use conclave_tests::etcd::json::encode;
use conclave_tests::secured::secret_at;
use conclave_tests::tools::{contents, executable, run, text};
use conclave_tests::{Cluster, Request, wait_closely_for, wait_for};
use serde_json::json;
use tokio::process::{Child, Command};

/// Mirrors `app/` into `out` once, and returns the messages.
async fn once(cluster: &Cluster, more: &[&str], code: i32) -> String {
    let line = [
        "mirror",
        "app",
        "out",
        "--once",
        "-a",
        &cluster[0].http_address(),
    ];
    run(cluster.folder(), &[&line, more].concat(), code)
        .await
        .stderr
}

fn start(cluster: &Cluster, more: &[&str]) -> Child {
    let messages = File::create(cluster.folder().join("messages")).expect("a new file");
    let mut command = Command::new(conclave());
    command
        .args(["mirror", "app", "out", "-a", &cluster.addresses().join(",")])
        .args(more);
    command
        .current_dir(cluster.folder())
        .stderr(messages)
        .kill_on_drop(true)
        .spawn()
        .expect("a mirror")
}

fn current(cluster: &Cluster) -> PathBuf {
    cluster
        .folder()
        .join("out/current")
        .canonicalize()
        .expect("a link to a directory")
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

async fn until_file_has(cluster: &Cluster, name: &str, expected: &str) {
    wait_for(name, SOON, async || {
        let found = read(&cluster.folder().join(name));
        (found == expected).then_some(()).ok_or(found)
    })
    .await;
}

async fn until_said(cluster: &Cluster, words: &str) {
    wait_for(words, SOON, async || {
        let messages = read(&cluster.folder().join("messages"));
        messages.contains(words).then_some(()).ok_or(messages)
    })
    .await;
}

fn put_all(names: impl IntoIterator<Item = impl AsRef<[u8]>>, value: &str) -> Request {
    let keys = names
        .into_iter()
        .map(|name| encode(&[b"app/", name.as_ref()].concat()));
    let puts: Vec<_> = keys
        .map(|key| json!({"op": "put", "key_base64": key, "value": value}))
        .collect();
    Request::post("/api/txn", json!({"then": puts}).to_string())
}

#[tokio::test]
async fn only_changes_are_written_and_only_own_files_are_removed() {
    let cluster = Cluster::single().await;
    for key in ["app/a", "app/sub/b", "app/gone", "apple/c"] {
        put(&cluster[0], key, "1").await;
    }
    once(&cluster, &[], 0).await;
    let first = current(&cluster);
    let make_old = |tree: &Path| {
        File::open(tree.with_extension("files"))
            .unwrap()
            .set_modified(UNIX_EPOCH)
            .unwrap()
    };
    make_old(&first);
    put(&cluster[0], "app/a", "1").await;
    assert!(once(&cluster, &[], 0).await.contains("up to date"));
    assert_eq!(current(&cluster), first);

    put(&cluster[0], "app/a", "2").await;
    cluster[0].delete("/api/keys/app/gone").await;
    once(&cluster, &[], 0).await;
    let second = current(&cluster);
    assert_eq!(
        Vec::from_iter(contents(&second).into_values()),
        [b"2", b"1"]
    );
    let inode = |tree: &Path| tree.join("sub/b").metadata().unwrap().ino();
    assert_eq!(inode(&first), inode(&second));

    fs::write(second.join("a"), "edited").unwrap();
    once(&cluster, &[], 0).await;
    assert_eq!(read(&current(&cluster).join("a")), "2");
    assert_eq!(contents(&first).len(), 3, "a reader can finish");

    fs::write(first.join("sub/mine"), "kept").unwrap();
    make_old(&first);
    make_old(&second);
    assert!(once(&cluster, &[], 0).await.contains("was not removed"));
    assert_eq!(Vec::from_iter(contents(&first).into_values()), [b"kept"]);
    assert!(!second.exists());
}

#[tokio::test]
async fn a_folder_with_a_key_that_cannot_be_a_file_is_not_published() {
    let cluster = Cluster::single().await;
    let (absolute, long, deep) = (
        text(&cluster.folder().join("escaped")),
        "x".repeat(256),
        "d/".repeat(600) + "x",
    );
    let bad = [
        "../../../escaped",
        &absolute,
        "",
        ".",
        "b/",
        "b//c",
        "b/../c",
        "a",
        "\0\x1b",
        &long,
        &deep,
    ];
    let good = ["a/b", "b", "..c", "line\nbreak", &long[1..]];
    let markers = ["", "a/", "b/", "empty/"];
    for request in [put_all(good, "1"), put_all(markers, "")] {
        cluster[0].send(&request).await.expect_status(200);
    }
    assert!(!once(&cluster, &[], 0).await.contains("cannot"));
    for name in bad {
        cluster[0]
            .send(&put_all([name], "1"))
            .await
            .expect_status(200);
        let messages = once(&cluster, &["--allow-empty", "--", "./absent"], 1).await;
        assert!(
            messages.contains("cannot be files") && !messages.contains('\x1b'),
            "{messages}"
        );
        let delete = json!({"then": [{"op": "delete", "key": format!("app/{name}")}]});
        let delete = Request::post("/api/txn", delete.to_string());
        cluster[0].send(&delete).await.expect_status(200);
    }
    assert!(!Path::new(&absolute).exists());
    let tree = current(&cluster);
    assert_eq!(
        BTreeSet::from_iter(contents(&tree).into_keys()),
        good.map(|it| tree.join(it)).into()
    );
}

#[tokio::test]
async fn a_name_that_only_the_file_system_refuses_is_not_left_out() {
    let cluster = Cluster::single().await;
    let part = "x".repeat(99) + "/";
    put(&cluster[0], &format!("app/{}a", part.repeat(10)), "1").await;
    // The directory leaves less than the key's length of the longest path.
    let directory = part.repeat(if cfg!(target_os = "linux") { 35 } else { 5 });
    let address = cluster[0].http_address();
    let line = ["mirror", "app", &directory, "--once", "-a", &address];
    let exit = run(cluster.folder(), &line, 1).await;
    assert!(exit.stderr.contains("cannot be files"), "{exit:?}");
    assert!(!cluster.folder().join(directory).join("current").exists());
}

#[tokio::test]
async fn a_running_mirror_keeps_its_last_complete_folder_and_goes_on() {
    let cluster = Cluster::single().await;
    put(&cluster[0], "app/db", "1").await;
    let _mirror = start(&cluster, &[]);
    until_file_has(&cluster, "out/current/db", "1").await;
    put(&cluster[0], "app/db/host", "2").await;
    until_said(&cluster, "cannot be files: `db`").await;
    assert_eq!(read(&current(&cluster).join("db")), "1");
    cluster[0].delete("/api/keys/app/db").await;
    until_file_has(&cluster, "out/current/db/host", "2").await;
}

#[tokio::test]
async fn a_foreign_link_and_a_second_mirror_are_refused() {
    let cluster = Cluster::single().await;
    let link = cluster.folder().join("out/current");
    fs::create_dir_all(&link).unwrap();
    assert!(
        once(&cluster, &[], 73)
            .await
            .contains("no mirror has made it")
    );
    fs::remove_dir(&link).unwrap();
    symlink("releases/7", &link).unwrap();
    once(&cluster, &[], 73).await;
    fs::remove_file(&link).unwrap();

    put(&cluster[0], "app/a", "1").await;
    let mut mirror = start(&cluster, &[]);
    until_file_has(&cluster, "out/current/a", "1").await;
    assert!(once(&cluster, &[], 75).await.contains("another mirror"));
    fs::remove_file(&link).unwrap();
    fs::write(&link, "mine").unwrap();
    put(&cluster[0], "app/a", "2").await;
    assert_eq!(
        tokio::time::timeout(SOON, mirror.wait())
            .await
            .unwrap()
            .unwrap()
            .code(),
        Some(73)
    );
    assert_eq!(read(&link), "mine");
}

#[tokio::test]
async fn files_from_a_secured_cluster_are_private() {
    let cluster = Cluster::builder().nodes(1).secured().start().await;
    let secret = text(&secret_at(&cluster[0].http_address()).unwrap().file);
    put(&cluster[0], "app/sub/a", "1").await;
    let modes = || {
        ["", "sub", "sub/a"].map(|it| current(&cluster).join(it).metadata().unwrap().mode() & 0o777)
    };
    once(&cluster, &[], 77).await;
    once(&cluster, &["--secret", &secret], 0).await;
    assert_eq!(modes(), [0o700, 0o700, 0o600]);
    once(&cluster, &["--secret", &secret, "--mode", "0660"], 0).await;
    assert_eq!(modes(), [0o750, 0o750, 0o660]);
    once(&cluster, &["--mode", "4755"], 64).await;
}

#[tokio::test]
async fn the_command_runs_until_it_has_succeeded_for_the_files() {
    let cluster = Cluster::single().await;
    let failing = ["--", "sh", "-c", "exit 3"];
    put(&cluster[0], "app/a", "1").await;
    for _ in 0..2 {
        assert!(once(&cluster, &failing, 3).await.contains("exit code 3"));
    }
    once(&cluster, &["--", "true"], 0).await;
    once(&cluster, &failing, 0).await;

    put(&cluster[0], "app/a", "2").await;
    let stopped =
        tokio::time::timeout(SOON, start(&cluster, &["--stop", "--", "false"]).wait()).await;
    assert_eq!(stopped.unwrap().unwrap().code(), Some(1));
    let script = "cat out/current/a >>runs; grep -q 222 runs";
    let _mirror = start(&cluster, &["--retry", "20ms", "--", "sh", "-c", script]);
    until_file_has(&cluster, "runs", "222").await;
    put(&cluster[0], "app/a", "3").await;
    until_file_has(&cluster, "runs", "2223").await;
}

#[tokio::test]
async fn changes_during_a_failing_run_cause_one_further_run() {
    let cluster = Cluster::single().await;
    put(&cluster[0], "app/a", "1").await;
    let script = "printf $CONCLAVE_REVISION >revision; cat out/current/a >>runs
        until [ -e go ]; do sleep 0.02; done; cat out/current/a >>runs; false";
    let _mirror = start(&cluster, &["--retry", "1h", "--", "sh", "-c", script]);
    until_file_has(&cluster, "runs", "1").await;
    put(&cluster[0], "app/a", "2").await;
    let revision = put(&cluster[0], "app/a", "3").await;
    fs::write(cluster.folder().join("go"), "").unwrap();
    until_file_has(&cluster, "runs", "1133").await;
    assert_eq!(
        read(&cluster.folder().join("revision")),
        revision.to_string()
    );
}

#[tokio::test]
async fn files_that_the_check_rejects_never_become_current() {
    let cluster = Cluster::single().await;
    let script = r#"cat "$1/sub/b" >>runs; echo edited >>"$1/sub/b"; grep -q good "$1/a""#;
    executable(&cluster.folder().join("check"), script);
    let flags = ["--check", "./check", "--", "sh", "-c", "printf c >>runs"];
    put(&cluster[0], "app/sub/b", "b").await;
    put(&cluster[0], "app/a", "bad").await;
    let messages = once(&cluster, &flags, 1).await;
    assert!(messages.contains("does not exist yet"), "{messages}");

    put(&cluster[0], "app/a", "good").await;
    once(&cluster, &flags, 0).await;
    once(&cluster, &flags, 0).await;
    put(&cluster[0], "app/a", "bad").await;
    let messages = once(&cluster, &flags, 1).await;
    assert!(messages.contains("stays as it is"), "{messages}");
    let files = Vec::from_iter(contents(&current(&cluster)).into_values());
    assert_eq!(files, [&b"good"[..], b"b"]);
    assert_eq!(read(&cluster.folder().join("runs")), "bbcb");
    let all = contents(&cluster.folder().join("out"));
    assert!(!all.values().any(|it| it == b"bad"), "{all:?}");
}

#[tokio::test]
async fn a_failed_check_runs_again_for_the_newest_revision_with_growing_pauses() {
    let cluster = Cluster::single().await;
    executable(&cluster.folder().join("check"), "test -e go");
    put(&cluster[0], "app/a", "1").await;
    let _mirror = start(&cluster, &["--check", "./check"]);
    until_said(&cluster, "again in 2s").await;
    let revision = put(&cluster[0], "app/a", "2").await;
    until_said(&cluster, &format!("revision {revision} is not published")).await;
    assert!(!cluster.folder().join("out/current").exists());
    fs::write(cluster.folder().join("go"), "").unwrap();
    until_file_has(&cluster, "out/current/a", "2").await;
}

#[tokio::test]
async fn no_reader_sees_half_a_transaction_or_an_earlier_one() {
    const KEYS: usize = 100;
    let cluster = Cluster::single().await;
    let write = async |writer: &str, round: u64| {
        let names = (0..KEYS).map(|index| format!("{writer}/{index}"));
        cluster[0]
            .send(&put_all(names, &format!("{round:0200}")))
            .await
            .expect_status(200);
    };
    tokio::join!(write("a", 0), write("b", 0));
    once(&cluster, &[], 0).await;
    let keep_writing = async |writer| {
        for round in 1..u64::MAX {
            write(writer, round).await;
        }
    };
    let (mut mirror, mut trees) = (start(&cluster, &[]), BTreeSet::new());
    let mut newest = [("a", Vec::new()), ("b", Vec::new())];
    let reading = wait_closely_for("three trees", SOON, async || {
        let tree = current(&cluster);
        for (writer, newest) in &mut newest {
            let values = Vec::from_iter(contents(&tree.join(writer)).into_values());
            assert!(
                values.len() == KEYS && values.iter().all(|it| *it == values[0]),
                "{tree:?} is not whole"
            );
            assert!(values[0] >= *newest, "{tree:?} goes back");
            newest.clone_from(&values[0]);
        }
        if trees.insert(tree) && trees.len() == 2 {
            mirror.kill().await.unwrap();
            mirror = start(&cluster, &[]);
        }
        (trees.len() == 3).then_some(()).ok_or(format!("{trees:?}"))
    });
    tokio::select! {
        () = reading => {}
        _ = async { tokio::join!(keep_writing("a"), keep_writing("b")) } => {}
    }
}

#[tokio::test]
async fn only_the_folder_that_the_files_are_from_may_empty_them() {
    let (cluster, other) = tokio::join!(Cluster::single(), Cluster::single());
    let files = || contents(&current(&cluster)).len();
    assert!(once(&cluster, &[], 0).await.contains("0 files"));
    put(&cluster[0], "app/a", "1").await;
    put(&cluster[0], "marker/", "").await;
    once(&cluster, &[], 0).await;
    for (folder, node) in [
        ("typo", &cluster[0]),
        ("marker", &cluster[0]),
        ("app", &other[0]),
    ] {
        let line = [
            "mirror",
            folder,
            "out",
            "--once",
            "-a",
            &node.http_address(),
            "--",
            "./absent",
        ];
        let exit = run(cluster.folder(), &line, 1).await;
        assert!(exit.stderr.contains("--allow-empty"), "{exit:?}");
        assert_eq!(files(), 1);
    }
    cluster[0].delete("/api/keys/app/a").await;
    once(&cluster, &[], 0).await;
    assert_eq!(files(), 0);
}

#[tokio::test]
async fn files_without_a_record_stay_until_the_mirror_has_seen_keys() {
    let cluster = Cluster::single().await;
    let record = cluster.folder().join("out/.conclave-mirror/origin");
    for sees_keys in [false, true] {
        put(&cluster[0], "app/a", "1").await;
        once(&cluster, &[], 0).await;
        fs::remove_file(&record).unwrap();
        if sees_keys {
            assert!(once(&cluster, &[], 0).await.contains("up to date"));
        }
        cluster[0].delete("/api/keys/app/a").await;
        once(&cluster, &["--mode", "400"], i32::from(!sees_keys)).await;
        assert_eq!(contents(&current(&cluster)).is_empty(), sees_keys);
        once(&cluster, &["--allow-empty"], 0).await;
        assert!(contents(&current(&cluster)).is_empty());
    }
}

#[tokio::test]
async fn only_a_new_directory_gets_a_stale_copy_in_an_outage() {
    let mut cluster = Cluster::start().await;
    let revision = put(&cluster[0], "app/a", "1").await;
    cluster.wait_applied(revision).await;
    cluster[1].kill();
    cluster[2].kill();
    once(&cluster, &["--timeout", "300ms"], 69).await;
    let stale = ["--timeout", "300ms", "--level", "stale"];
    assert!(once(&cluster, &stale, 0).await.contains("may be old"));
    assert_eq!(read(&current(&cluster).join("a")), "1");
    once(&cluster, &stale, 69).await;

    fs::remove_dir_all(cluster.folder().join("out")).unwrap();
    let _mirror = start(&cluster, &["--timeout", "300ms"]);
    until_file_has(&cluster, "out/current/a", "1").await;
}
