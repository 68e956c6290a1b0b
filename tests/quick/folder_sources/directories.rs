//! A directory gives one key per file, and nothing from outside.

use std::fs;
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixListener;
use std::process::Command;

use conclave_tests::Cluster;

use super::{assert_folder, conclave, save};

fn link(cluster: &Cluster, name: &str, target: &str) {
    symlink(target, cluster.folder().join(name)).expect("a new link");
}

fn git(cluster: &Cluster, line: &str) {
    let mut git = Command::new("git");
    git.args(line.split(' ')).current_dir(cluster.folder());
    // Under a hook, these would name the project's own repository.
    git.env_remove("GIT_DIR").env_remove("GIT_INDEX_FILE");
    let output = git.output().expect("git");
    assert!(output.status.success(), "{output:?}");
}

/// Starts a node beside the checkout `d`, which has these files and ignores `*.key` and `build/`.
async fn with_checkout(files: &[&str]) -> Cluster {
    let cluster = Cluster::single().await;
    git(&cluster, "init d");
    save(&cluster, "d/.git/info/exclude", "*.key\nbuild/\n");
    for name in files {
        save(&cluster, &format!("d/{name}"), "1");
    }
    cluster
}

#[tokio::test]
async fn files_that_git_ignores_are_left_out_and_named() {
    let files = ["a", "kept.key", "tls/a.key", "build/b", "inner/b"];
    let cluster = with_checkout(&files).await;
    git(&cluster, "-C d add -f kept.key");
    git(&cluster, "init d/inner");
    save(&cluster, "d/inner/.git/info/exclude", "b\n");
    link(&cluster, "d/linked", "tls");
    link(&cluster, "d/broken.key", "absent");
    link(&cluster, "d/build/outside", "/");
    let applied = conclave(&cluster, "apply d app", 0).await;
    for name in ["tls/a.key", "linked/a.key", "build", "inner/b"] {
        let notice = format!("`{name}` is left out");
        assert!(applied.stderr.contains(&notice), "{applied:?}");
    }
    assert_folder(&cluster, "app/", "value", &[("a", "1"), ("kept.key", "1")]).await;
    conclave(&cluster, "diff app --source d", 0).await;
    let nothing_left = conclave(&cluster, "apply d/tls tls", 65).await;
    assert!(
        nothing_left.stderr.contains("git ignores all"),
        "{nothing_left:?}"
    );
    assert_folder(&cluster, "tls/", "value", &[]).await;
}

#[tokio::test]
async fn an_ignored_directory_is_stored_if_it_is_the_source() {
    let cluster = with_checkout(&["build/sub/a.key"]).await;
    for line in [
        "apply d/build/sub app",
        "diff app --source d/build --source-folder sub",
        "diff app --source d --source-folder build/sub",
    ] {
        conclave(&cluster, line, 0).await;
    }
    assert_folder(&cluster, "app/", "value", &[("a.key", "1")]).await;
}

#[tokio::test]
async fn the_key_of_an_ignored_file_neither_stays_old_nor_is_pruned() {
    let cluster = with_checkout(&["a", "a.key", "build/b"]).await;
    for key in ["app/a.key", "app/build/b"] {
        conclave(&cluster, &format!("put {key} old"), 0).await;
        for line in ["apply d app", "apply d app --prune", "diff app --source d"] {
            let exit = conclave(&cluster, line, 65).await;
            exit.assert_refused(&[key, "git add -f", "conclave del"]);
        }
        assert_folder(&cluster, "app/", "value", &[(&key["app/".len()..], "old")]).await;
        conclave(&cluster, &format!("del {key}"), 0).await;
    }
    // These keys have no file.
    for key in ["app/a.keys", "app/build", "app/build/gone"] {
        conclave(&cluster, &format!("put {key} old"), 0).await;
    }
    conclave(&cluster, "apply d app --prune", 0).await;
    assert_folder(&cluster, "app/", "value", &[("a", "1")]).await;
}

#[tokio::test]
async fn a_checkout_that_git_cannot_read_is_stored_with_a_warning() {
    let cluster = Cluster::single().await;
    save(&cluster, "d/.git", "damaged");
    save(&cluster, "d/a.key", "1");
    let applied = conclave(&cluster, "apply d app", 0).await;
    assert!(applied.stderr.contains("git cannot tell"), "{applied:?}");
    assert_folder(&cluster, "app/", "value", &[("a.key", "1")]).await;
}

#[tokio::test]
async fn files_are_stored_byte_for_byte_without_git_and_system_files() {
    let cluster = Cluster::single().await;
    for name in [
        "d/text/.hidden",
        "d/text/sub/a b",
        "d/text/.git/config",
        "d/text/sub/.git",
        "d/text/.DS_Store",
        "d/text/sub/._a b",
        "d/text/sub/Thumbs.db",
        "d/text/Desktop.ini",
        "d/text/__MACOSX/a",
    ] {
        save(&cluster, name, "\u{feff}a\r\n");
    }
    save(&cluster, "d/binary/a", b"\xff\0\x01");
    link(&cluster, "d/text/linked", "sub");
    link(&cluster, "current", "d");
    conclave(&cluster, "apply current app", 0).await;
    let expected = [".hidden", "sub/a b", "linked/a b"].map(|name| (name, "\u{feff}a\r\n"));
    assert_folder(&cluster, "app/text/", "value", &expected).await;
    assert_folder(&cluster, "app/binary/", "value_base64", &[("a", "/wAB")]).await;
    conclave(&cluster, "diff app --source ./d/", 0).await;
}

#[tokio::test]
async fn env_files_are_left_out_and_their_keys_are_not_pruned() {
    let cluster = Cluster::single().await;
    for name in [".env", ".env.local", "sub/.env/bin", ".envoy", "prod.env"] {
        save(&cluster, &format!("d/{name}"), "secret");
    }
    for name in [".env", ".env.gone", "sub/.env/old"] {
        conclave(&cluster, &format!("put app/{name} stored"), 0).await;
    }
    let applied = conclave(&cluster, "apply d app --prune", 0).await;
    let notice = "`.env.local` is left out";
    assert!(applied.stderr.contains(notice), "{applied:?}");
    let expected = [
        (".env", "stored"),
        ("sub/.env/old", "stored"),
        (".envoy", "secret"),
        ("prod.env", "secret"),
    ];
    assert_folder(&cluster, "app/", "value", &expected).await;
    conclave(&cluster, "diff app --source d", 0).await;
}

#[tokio::test]
async fn a_kubernetes_volume_gives_each_file_once() {
    let cluster = Cluster::single().await;
    save(&cluster, "d/..2026_01_31/a", "1");
    save(&cluster, "d/..2026_01_31/sub/b", "2");
    link(&cluster, "d/..data", "..2026_01_31");
    link(&cluster, "d/a", "..data/a");
    link(&cluster, "d/sub", "..data/sub");
    conclave(&cluster, "apply d app", 0).await;
    assert_folder(&cluster, "app/", "value", &[("a", "1"), ("sub/b", "2")]).await;
}

#[tokio::test]
async fn an_entry_that_cannot_be_a_key_is_an_error() {
    let cluster = Cluster::single().await;
    for name in ["d/a", "d/.git/config", "d2/private"] {
        save(&cluster, name, "1");
    }
    let bad = cluster.folder().join("d/bad");
    let assert_refused = async |cause: &str| {
        conclave(&cluster, "apply d app", 65)
            .await
            .assert_refused(&["d/bad", cause]);
        fs::remove_file(&bad).unwrap();
    };
    for (target, cause) in [
        ("../d2/private", "leaves"),
        ("../d2", "leaves"),
        (".git/config", "into .git"),
        (".", "loop"),
        ("bad", "cannot be followed"),
        ("absent", "cannot be followed"),
    ] {
        link(&cluster, "d/bad", target);
        assert_refused(cause).await;
    }
    drop(UnixListener::bind(&bad).unwrap());
    assert_refused("socket").await;
    save(&cluster, "d/bad", vec![0; (1 << 20) + 1]);
    assert_refused("1 MiB").await;
    assert_folder(&cluster, "app/", "value", &[]).await;
}
