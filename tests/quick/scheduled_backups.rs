//! `-backup-dir`: when a node saves a backup, which files it removes, and what it reports.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use conclave_tests::Cluster;
use conclave_tests::api::backups::{names, number, wait_backup, wait_failing, wait_saved};
use conclave_tests::api::metrics::scrape;
use conclave_tests::tools::{run, text};
use tempfile::TempDir;

const KEYS: [&str; 2] = ["/api/keys/a", "/api/multi/keys/b"];

async fn single(target: &Path, flag: &str) -> Cluster {
    let builder = Cluster::builder().nodes(1);
    builder
        .args(&["-backup-dir", &text(target), flag])
        .start()
        .await
}

/// Returns a backup's name with one part replaced: the node, time, cluster or number.
fn with_part(name: &str, index: usize, part: &str) -> String {
    let mut parts: Vec<_> = name.split('-').collect();
    parts[index] = part;
    parts.join("-")
}

#[tokio::test]
async fn one_private_file_restores_both_key_spaces_and_outlives_the_new_cluster() {
    let (mut cluster, folder) = (Cluster::single().await, TempDir::new().unwrap());
    let (node, target) = (&mut cluster[0], folder.path());
    assert!(node.status().await["backup"].is_null());
    for key in KEYS {
        node.put(key, "saved").await.expect_status(201);
    }
    node.kill();
    node.add_args(["-backup-dir", &text(target), "-backup-keep=1"]);
    node.start().await;
    let name = wait_saved(node, 1).await;
    assert_eq!(names(target, ""), [&*name]);
    let file = fs::metadata(target.join(&name)).unwrap();
    assert_eq!(file.permissions().mode() & 0o777, 0o600);
    let metrics = scrape(node).await;
    assert_eq!(
        metrics.value("conclave_backup_size_bytes"),
        file.len() as f64
    );
    assert_eq!(metrics.value("conclave_backup_interval_seconds"), 3_600.0);
    assert!(metrics.value("conclave_backup_age_seconds") < 60.0);
    let status = run(target, &["status", "-a", &node.http_address()], 0).await;
    assert!(status.stdout.ends_with("s ago, by node0.\n"), "{status:?}");

    node.kill();
    fs::remove_dir_all(node.data_dir()).unwrap();
    let out = text(&node.data_dir());
    run(
        target,
        &["restore", "--in", &name, "--out", &out, "--id=node0"],
        0,
    )
    .await;
    node.start().await;
    for key in KEYS {
        assert_eq!(node.get(key).await.text(), "saved");
    }
    assert_ne!(wait_saved(node, 1).await, name);
    node.stop().await;
    assert!(target.join(name).exists());
}

#[tokio::test]
async fn a_restart_makes_a_backup_only_if_one_is_due_and_removes_only_own_files() {
    let folder = TempDir::new().unwrap();
    let target = folder.path();
    let mut cluster = single(target, "-backup-keep=1").await;
    let node = &mut cluster[0];
    let mut name = wait_saved(node, 1).await;
    node.kill();
    node.start().await;
    assert_eq!(wait_saved(node, 1).await, name);

    let id = name.split('-').nth(2).unwrap();
    let leftover = format!(".node0-{id}.unfinished-abc");
    let foreign = [
        with_part(&name, 0, "node1"),
        with_part(&name, 0, "node0-node0"),
        with_part(&name, 2, "0123456789ab"),
        with_part(&name, 3, "01.backup"),
        format!("{name}.gz"),
        leftover.replace("node0", "node1"),
    ];
    for name in foreign.iter().chain([&leftover]) {
        fs::write(target.join(name), "text").unwrap();
    }
    // The last backup is old, and then it is from a clock that was ahead.
    for (next, time) in [(2, "20200101T000000Z"), (3, "29990101T000000Z")] {
        node.kill();
        fs::rename(target.join(&name), target.join(with_part(&name, 1, time))).unwrap();
        node.start().await;
        name = wait_saved(node, next).await;
        let mut expected = [&foreign[..], &[name.clone()]].concat();
        expected.sort();
        assert_eq!(names(target, ""), expected);
    }
}

#[tokio::test]
async fn a_second_writer_is_reported_and_spared_until_its_mark_is_deleted() {
    let folder = TempDir::new().unwrap();
    let target = folder.path();
    let path = text(target);
    let flags = ["-backup-dir", &path, "-backup-every=1s", "-backup-keep=all"];
    let mut cluster = Cluster::builder().nodes(1).args(&flags).start().await;
    let node = &mut cluster[0];
    let first = wait_saved(node, 1).await;
    fs::write(target.join(with_part(&first, 3, "100.backup")), "text").unwrap();
    wait_failing(node, "another node writes backups").await;
    wait_backup(node, "a further backup", |it| number(it) > 100).await;

    node.kill();
    let id = first.split('-').nth(2).unwrap();
    let unfinished = target.join(format!(".node0-{id}.unfinished-abc"));
    fs::write(&unfinished, "text").unwrap();
    node.start().await;
    wait_backup(node, "a backup after the restart", |it| number(it) > 100).await;
    wait_failing(node, "another node writes backups").await;
    assert!(unfinished.exists());

    for mark in names(target, ".second-writer") {
        fs::remove_file(target.join(mark)).unwrap();
    }
    let last = number(&node.status().await["backup"]);
    wait_saved(node, last + 2).await;
    assert!(!unfinished.exists());
}

#[tokio::test]
async fn a_backup_lacks_no_part_and_takes_no_second_file_under_any_name() {
    let folder = TempDir::new().unwrap();
    let target = folder.path();
    let cluster = single(target, "-backup-keep=1").await;
    let name = wait_saved(&cluster[0], 1).await;
    std::os::unix::fs::symlink(&name, target.join("latest")).unwrap();
    fs::copy(target.join(&name), target.join("copy")).unwrap();
    for file in [name.as_str(), "latest", "copy"] {
        fs::write(target.join(format!("{file}.multi")), "older").unwrap();
        let verified = run(target, &["restore", "--dry-run", "--in", file], 0).await;
        let has_hint = verified.stderr.contains("no multi-master part");
        assert!(!has_hint, "{verified:?}");
    }
}

#[tokio::test]
async fn a_missing_directory_is_reported_and_used_once_it_exists() {
    let folder = TempDir::new().unwrap();
    let target = folder.path().join("mount");
    let cluster = single(&target, "-backup-every=1s").await;
    let (node, address) = (&cluster[0], cluster[0].http_address());
    assert_eq!(wait_failing(node, "does not exist").await["overdue"], true);
    assert_eq!(scrape(node).await.value("conclave_backup_failing"), 1.0);
    node.put(KEYS[0], "1").await.expect_status(201);
    let status = run(folder.path(), &["status", "-a", &address], 0).await;
    assert!(status.stdout.contains("of node0 are failing"), "{status:?}");
    let doctor = run(folder.path(), &["doctor", "-inmem", "-haddr", &address], 1).await;
    assert!(doctor.stdout.contains("FAIL  backups of"), "{doctor:?}");

    fs::create_dir(&target).expect("the node has not created the directory");
    wait_saved(node, 1).await;
    assert_eq!(node.status().await["backup"]["overdue"], false);
}

#[tokio::test]
async fn settings_that_would_keep_no_backup_are_refused() {
    let folder = TempDir::new().unwrap();
    for (line, reason) in [
        ("config -backup-every 5m", "needs -backup-dir"),
        ("config -backup-keep 3", "needs -backup-dir"),
        ("config -backup-dir b -backup-keep 0", "backup-keep"),
        ("config -backup-dir b -backup-every 0", "shorter than 1s"),
        ("config -backup-dir s3://b", "use -backup-url"),
        ("config -backup-url s3://b -backup-keep any", "or `all`"),
        ("config -backup-dir ./d/b d", "outside the data directory"),
        ("config -backup-dir b -backup-url s3://b/p/", "exclude each"),
        ("config -backup-url https://b/p/", "s3://BUCKET/PREFIX/"),
        ("config -backup-url s3://key:secret@b/p/", "credentials"),
    ] {
        let arguments: Vec<_> = line.split(' ').collect();
        run(folder.path(), &arguments, 64)
            .await
            .assert_refused(&[reason]);
    }
}

#[tokio::test]
async fn the_url_of_a_bucket_is_never_taken_for_a_local_path() {
    let folder = TempDir::new().unwrap();
    fs::write(folder.path().join("file"), "a backup").unwrap();
    let node = format!("localhost:{}", conclave_tests::Ports::reserve().http);
    for line in [
        &format!("backup --addr {node} --out s3://acme/prod"),
        "restore --in file --out s3://acme/prod",
    ] {
        let arguments: Vec<_> = line.split(' ').collect();
        let refused = run(folder.path(), &arguments, 73).await;
        refused.assert_refused(&["in a bucket"]);
    }
    assert!(!folder.path().join("s3:").exists());
}

#[tokio::test]
async fn a_file_sets_the_retention_as_a_number_or_as_all() {
    let folder = TempDir::new().unwrap();
    for line in ["backup-keep = 3", "backup-keep = \"all\""] {
        let settings = format!("backup-url = 's3://b/prod'\n{line}\n");
        fs::write(folder.path().join("node.toml"), settings).unwrap();
        let shown = run(folder.path(), &["config", "-c", "node.toml"], 0).await;
        assert!(shown.stdout.contains(line), "{shown:?}");
    }
}

#[tokio::test]
async fn the_backup_command_takes_address_and_secret_from_a_configuration_file() {
    let cluster = Cluster::builder().nodes(1).secured().start().await;
    let (address, data) = (cluster[0].http_address(), text(&cluster[0].data_dir()));
    let settings = format!("haddr = '{address}'\ndata-dir = '{data}'\n");
    fs::write(cluster.folder().join("node.toml"), settings).unwrap();
    run(
        cluster.folder(),
        &["backup", "-c", "node.toml", "--out=a"],
        0,
    )
    .await;
    run(cluster.folder(), &["restore", "--in=a", "--out=new"], 0).await;
}
