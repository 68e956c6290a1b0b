//! `backup`, `restore` and `recover` keep the multi-master keys.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use conclave_tests::http::assert_problem;
use conclave_tests::tools::{contents, run, text};
use conclave_tests::{Cluster, Request, TestNode};
use serde_json::Value;

const KEYS: &str = "/api/multi/keys";
const LOG: &str = "multi/00000000000000000001.wal";

/// Starts a node with a conflict, a deleted key, and more values than fit into one record of a
/// state file.
async fn filled() -> Cluster {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    node.put("/api/keys/agreed", "1").await.expect_status(201);
    for key in ["a", "b", "cart", "deleted"] {
        let written = node
            .put(&format!("{KEYS}/{key}"), &"v".repeat(600_000))
            .await;
        written.expect_status(201);
    }
    let second = Request::put(&format!("{KEYS}/cart"), "pears").header("Conclave-Context", "none");
    assert_eq!(node.send(&second).await.expect_number("conclave-values"), 2);
    node.delete(&format!("{KEYS}/deleted"))
        .await
        .expect_status(200);
    cluster
}

async fn listing(node: &TestNode) -> Value {
    node.get(KEYS).await.expect_status(200).json()
}

/// Starts a stopped node on another data directory.
async fn start_on(node: &mut TestNode, directory: &Path) {
    fs::remove_dir_all(node.data_dir()).expect("the old directory");
    fs::rename(directory, node.data_dir()).expect("the new directory");
    node.start().await;
    assert_eq!(node.get("/api/keys/agreed").await.text(), "1");
}

/// Returns the backup that the command writes to standard output.
fn piped(folder: &Path, source: &[&str]) -> Vec<u8> {
    let mut command = std::process::Command::new(conclave_tests::cluster::conclave());
    command
        .current_dir(folder)
        .args(["backup", "--out", "-"])
        .args(source);
    let output = command.output().expect("the program starts");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    output.stdout
}

/// Saves both key spaces as `NAME` and `NAME.multi`, with the requests of an earlier release's command.
async fn download_pair(cluster: &Cluster, name: &str) {
    for (ending, target) in [
        ("", "/api/cluster/snapshot?level=consistent"),
        (".multi", "/api/multi/snapshot"),
    ] {
        let request = Request::get(target).header("User-Agent", "conclave/0.9.0");
        let download = cluster[0].send(&request).await;
        let file = cluster.folder().join(format!("{name}{ending}"));
        fs::write(file, &download.body).expect("a written file");
    }
}

fn flip_a_bit(file: &Path) {
    let mut bytes = fs::read(file).expect("a file");
    bytes[100] ^= 1;
    fs::write(file, bytes).expect("a writable file");
}

async fn assert_route_sends(node: &TestNode, stream: &[u8]) {
    for (query, agent) in [
        ("?level=stale", "curl/8.5.0"),
        ("?level=stale", "conclave/0.10.0"),
        ("", "conclave/0.9.0"),
    ] {
        let request = Request::get(&format!("/api/cluster/snapshot{query}"));
        let download = node.send(&request.header("User-Agent", agent)).await;
        assert!(download.body == stream, "{agent} got another backup");
    }
}

#[tokio::test]
async fn every_tool_keeps_all_keys_and_both_values_of_a_conflict() {
    let mut cluster = filled().await;
    let before = listing(&cluster[0]).await;
    let folder = cluster.folder().to_owned();
    let (data, http) = (text(&cluster[0].data_dir()), cluster[0].http_address());
    let saved = run(&folder, &["backup", "--from", &http, "--out", "live"], 0).await;
    assert!(saved.stdout.contains("multi-master keys 3"), "{saved:?}");
    let stream = piped(&folder, &["--from", &http]);
    // A stream that ends after its first part is no backup either.
    assert!(stream == fs::read(folder.join("live")).unwrap());
    assert!(!folder.join("live.multi").exists());
    assert_route_sends(&cluster[0], &stream).await;
    download_pair(&cluster, "pair").await;
    let snapshot = fs::read(folder.join("pair")).unwrap();
    fs::write(
        folder.join("cut"),
        stream.strip_suffix(&snapshot[..]).unwrap(),
    )
    .unwrap();
    run(&folder, &["restore", "--in", "cut", "--out", "new"], 65).await;
    std::os::unix::fs::symlink("pair", folder.join("latest")).unwrap();
    cluster[0].kill();
    // Append a torn record. The tools must not truncate it in the source directory.
    let log = cluster[0].data_dir().join(LOG);
    fs::write(&log, [fs::read(&log).unwrap(), vec![7; 5]].concat()).unwrap();
    let files = contents(&cluster[0].data_dir());
    run(
        &folder,
        &["backup", "--data-dir", &data, "--out", "stopped"],
        0,
    )
    .await;
    run(
        &folder,
        &["recover", "--data-dir", &data, "--out", "new0"],
        0,
    )
    .await;
    assert!(
        files == contents(&cluster[0].data_dir()),
        "the original has changed"
    );
    for (backup, out) in [("latest", "new1"), ("stopped", "new2"), ("live", "new3")] {
        run(
            &folder,
            &["restore", "--in", backup, "--out", out, "--id", "node0"],
            0,
        )
        .await;
    }
    for directory in ["new0", "new1", "new2", "new3"] {
        start_on(&mut cluster[0], &folder.join(directory)).await;
        assert!(
            listing(&cluster[0]).await == before,
            "{directory} has other keys"
        );
        cluster[0]
            .put(&format!("{KEYS}/cart"), "later")
            .await
            .expect_status(200);
        cluster[0].kill();
    }
    cluster[0].start().await;
    assert_eq!(
        cluster[0].get(&format!("{KEYS}/cart")).await.text(),
        "later"
    );
}

#[tokio::test]
async fn a_file_is_private_and_takes_no_keys_from_an_older_second_file() {
    let cluster = Cluster::single().await;
    let (folder, http) = (cluster.folder(), cluster[0].http_address());
    let key = format!("{KEYS}/deleted");
    cluster[0].put(&key, "old").await.expect_status(201);
    download_pair(&cluster, "a").await;
    fs::remove_file(folder.join("a")).unwrap();
    cluster[0].delete(&key).await.expect_status(200);

    run(folder, &["backup", "--from", &http, "--out", "a"], 0).await;
    let mode = fs::metadata(folder.join("a")).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    assert_eq!(
        piped(folder, &["--from", &http]),
        fs::read(folder.join("a")).unwrap()
    );
    let restored = run(folder, &["restore", "--in", "a", "--out", "new"], 0).await;
    assert!(!restored.stderr.contains("multi-master"), "{restored:?}");
    assert!(!folder.join("new/multi").exists());
    let foreign = Request::get("/api/multi/snapshot").header("Sec-Fetch-Site", "cross-site");
    assert_problem(&cluster[0].send(&foreign).await, 403, "cross_site");
}

#[tokio::test]
async fn damage_is_named_and_costs_no_other_keys() {
    let mut cluster = filled().await;
    let folder = cluster.folder().to_owned();
    let (data, http) = (text(&cluster[0].data_dir()), cluster[0].http_address());
    download_pair(&cluster, "a").await;
    let file = folder.join("a.multi");
    let whole = fs::read(&file).unwrap();
    flip_a_bit(&file);
    let flipped = fs::read(&file).unwrap();
    for damaged in [
        &flipped[..],
        &whole[..whole.len() - 1],
        &whole.repeat(2),
        b"",
    ] {
        fs::write(&file, damaged).unwrap();
        let refused = run(&folder, &["restore", "--in", "a", "--out", "new"], 65).await;
        refused.assert_refused(&["a.multi", "damaged"]);
        assert!(!folder.join("new").exists());
        let refused = run(&folder, &["restore", "--in", "a", "--dry-run"], 65).await;
        refused.assert_refused(&["a.multi", "damaged"]);
    }

    cluster[0].stop().await;
    flip_a_bit(&cluster[0].data_dir().join(LOG));
    let recovered = run(
        &folder,
        &["recover", "--data-dir", &data, "--out", "new"],
        0,
    )
    .await;
    assert!(
        recovered.stdout.contains(&format!("{data}/{LOG}")),
        "{recovered:?}"
    );
    start_on(&mut cluster[0], &folder.join("new")).await;
    assert_problem(&cluster[0].get(KEYS).await, 503, "multi_closed");
    let download = cluster[0].get("/api/cluster/snapshot").await;
    assert_problem(&download, 503, "multi_closed");
    let partial = run(&folder, &["backup", "--from", &http, "--out", "b"], 69).await;
    partial.assert_refused(&["multi-master keys were not saved", LOG]);
    assert!(folder.join("b").exists() && !folder.join("b.multi").exists());
    let verified = run(&folder, &["restore", "--in", "b", "--dry-run"], 0).await;
    assert!(verified.stderr.contains("no multi-master part"));

    // A restore would complete such a backup with an older second file.
    fs::write(folder.join("c.multi"), whole).unwrap();
    let refused = run(&folder, &["backup", "--from", &http, "--out", "c"], 73).await;
    refused.assert_refused(&["c.multi"]);
    assert!(!folder.join("c").exists());
}

#[tokio::test]
async fn an_output_that_would_damage_the_backup_is_refused() {
    let cluster = Cluster::single().await;
    for (out, status, said) in [
        ("-", 64, "leave out -t"),
        ("/dev/stdout", 64, "leave out -t"),
        ("/dev/tty >/dev/null", 64, "leave out -t"),
        ("/dev/fd/3 3>&1 >/dev/null", 64, "leave out -t"),
        ("- >mixed 2>&1", 64, ""),
        ("- 2>&1 | cat", 0, "2>backup.log"),
        ("- >/dev/null 2>&1", 0, ""),
        ("- >saved", 0, "saved the backup"),
    ] {
        let backup = format!(
            "\"$PROGRAM\" backup --from {} --out {out}",
            cluster[0].http_address()
        );
        let output = std::process::Command::new("script")
            .args(["--quiet", "--return", "--command", &backup, "/dev/null"])
            .env("PROGRAM", conclave_tests::cluster::conclave())
            .current_dir(cluster.folder())
            .output()
            .expect("script starts");
        let shown = String::from_utf8_lossy(&output.stdout);
        assert_eq!(output.status.code(), Some(status), "{out}: {shown}");
        assert!(shown.contains(said), "{out}: {shown}");
    }
    run(
        cluster.folder(),
        &["restore", "--in", "saved", "--out", "new"],
        0,
    )
    .await;
}

#[tokio::test]
async fn a_dry_run_finds_the_keys_in_a_stream_and_in_a_download() {
    let cluster = filled().await;
    let (folder, http) = (cluster.folder(), cluster[0].http_address());
    fs::write(folder.join("stream"), piped(folder, &["--from", &http])).unwrap();
    download_pair(&cluster, "both").await;
    fs::copy(folder.join("both"), folder.join("alone")).unwrap();
    for (name, has_keys) in [("stream", true), ("both", true), ("alone", false)] {
        let exit = run(folder, &["restore", "--in", name, "--dry-run"], 0).await;
        assert_eq!(exit.stdout.contains("multi-master keys 3"), has_keys);
        assert_eq!(exit.stderr.contains("no multi-master part"), !has_keys);
    }
}
