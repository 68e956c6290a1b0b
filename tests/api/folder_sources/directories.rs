//! A directory gives one key per file, and nothing from outside.

use std::fs;
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixListener;

use conclave_tests::Cluster;

use super::{assert_folder, conclave, save};

fn link(cluster: &Cluster, name: &str, target: &str) {
    symlink(target, cluster.folder().join(name)).expect("a new link");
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
