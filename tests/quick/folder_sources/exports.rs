//! Exports of the present, of the history and of backups, and what `apply` makes of them.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use conclave_tests::api::leases::{attach, grant};
use conclave_tests::api::watch::put;
use conclave_tests::tools::run;
use conclave_tests::{Cluster, cluster};
use serde_json::Value;
use tokio::process::Command;

use super::{assert_folder, conclave, save};

/// Returns a client command whose streams the test connects.
fn piped(cluster: &Cluster, line: &str) -> Command {
    let mut command = Command::new(cluster::conclave());
    command
        .args(line.split(' '))
        .env("CONCLAVE_ADDR", cluster[0].http_address());
    command
        .current_dir(cluster.folder())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true);
    command
}

#[tokio::test]
async fn a_deleted_folder_comes_back_from_a_backup_and_no_other_key_changes() {
    let cluster = Cluster::single().await;
    save(&cluster, "binary", b"\xff\0");
    for line in [
        "put app/a 1 --type text/csv",
        "put app/b/c --file binary",
        "put apple old",
        "put m 1 --multi",
    ] {
        conclave(&cluster, line, 0).await;
    }
    let before = conclave(&cluster, "export app/", 0).await.stdout;
    // One stream, with the multi-master keys first.
    let backup = piped(&cluster, "backup --out -").output().await.unwrap();
    assert!(backup.stdout.starts_with(b"conclave backup"), "{backup:?}");
    save(&cluster, "backup", &backup.stdout);
    for line in ["del app/a", "del app/b/c", "put apple new"] {
        conclave(&cluster, line, 0).await;
    }
    let other = conclave(&cluster, "export", 0).await.stdout;
    assert_eq!(
        conclave(&cluster, "export app/ --backup backup", 0)
            .await
            .stdout,
        before
    );

    let mut export = piped(&cluster, "export app/ --backup backup")
        .spawn()
        .unwrap();
    let pipe: Stdio = export.stdout.take().unwrap().try_into().unwrap();
    let applied = piped(&cluster, "apply - app/ --prune")
        .stdin(pipe)
        .output()
        .await
        .unwrap();
    assert!(applied.status.success(), "{applied:?}");
    assert_folder(&cluster, "app/a", "value", &[("", "1")]).await;
    assert_folder(&cluster, "app/a", "content_type", &[("", "text/csv")]).await;
    assert_folder(&cluster, "app/b/", "value_base64", &[("c", "/wA=")]).await;
    assert_eq!(conclave(&cluster, "export apple", 0).await.stdout, other);
}

#[tokio::test]
async fn released_backups_are_exported_without_a_cluster_unless_they_are_damaged() {
    let folder = tempfile::tempdir().unwrap();
    let export = async |bytes: &[u8], status| {
        fs::write(folder.path().join("copy"), bytes).unwrap();
        run(folder.path(), &["export", "--backup", "copy"], status).await
    };
    for release in ["0.1.0", "0.2.0", "0.3.0", "format4", "format5"] {
        let path = format!("released/{release}/backup.snap");
        let bytes = fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap();
        let lines = export(&bytes, 0).await.stdout;
        let keys = lines
            .lines()
            .flat_map(serde_json::from_str::<Value>)
            .count();
        let restored = run(
            folder.path(),
            &["restore", "--in", "copy", "--out", release, "--id", "n"],
            0,
        )
        .await;
        assert!(
            keys > 0 && restored.stdout.contains(&format!("keys {keys},")),
            "{keys}: {restored:?}"
        );
        let (mut flipped, last) = (bytes.clone(), bytes.len() - 1);
        flipped[last] ^= 1;
        for damaged in [&flipped[..], &bytes[..last]] {
            let exit = export(damaged, 65).await;
            exit.assert_refused(&["copy", "damaged"]);
            assert_eq!(exit.stdout, "");
        }
    }
}

#[tokio::test]
async fn ls_and_export_show_an_earlier_revision_or_time() {
    let cluster = Cluster::single().await;
    put(&cluster[0], "app/a", "1").await;
    let revision = put(&cluster[0], "app/db/host", "2").await;
    let (time, mut outputs) = (jiff::Timestamp::now(), Vec::new());
    for line in ["export app/", "ls app/ -l", "ls app/ -r --count"] {
        outputs.push((line, conclave(&cluster, line, 0).await.stdout));
    }
    conclave(&cluster, "del app/db/host", 0).await;
    put(&cluster[0], "app/a", "new").await;
    for (line, then) in outputs {
        for point in [format!("--revision {revision}"), format!("--at {time}")] {
            assert_eq!(
                conclave(&cluster, &format!("{line} {point}"), 0)
                    .await
                    .stdout,
                then
            );
        }
    }
    for line in [
        "ls --multi --revision 1",
        "export --backup b --revision 1",
        "ls --at soon",
    ] {
        conclave(&cluster, line, 64).await;
    }
}

#[tokio::test]
async fn keys_of_another_folder_need_its_name_and_temporary_keys_are_skipped() {
    let cluster = Cluster::single().await;
    for line in [
        "put staging/a 1",
        "put staging/timed 1 --ttl 1h",
        "put staging2/b 2",
        "put prod/old 3",
    ] {
        conclave(&cluster, line, 0).await;
    }
    attach(
        &cluster[0],
        &grant(&cluster[0], 600_000).await,
        &["staging/leased"],
    )
    .await;
    save(
        &cluster,
        "all",
        conclave(&cluster, "export", 0).await.stdout,
    );
    conclave(&cluster, "apply all prod --prune", 65)
        .await
        .assert_refused(&["staging/a", "outside", "--source-folder"]);
    conclave(&cluster, "apply all prod --prune --source-folder stage", 65)
        .await
        .assert_refused(&["no keys", "stage/"]);
    assert_folder(&cluster, "prod/", "value", &[("old", "3")]).await;
    conclave(
        &cluster,
        "apply all prod --prune --source-folder staging",
        0,
    )
    .await;
    assert_folder(&cluster, "prod/", "value", &[("a", "1")]).await;
}

#[tokio::test]
async fn exports_of_etcd_and_consul_are_applied_only_if_they_are_complete() {
    let cluster = Cluster::single().await;
    let etcd = include_str!("../transcripts/import/etcd.json");
    save(&cluster, "etcd.json", etcd);
    save(
        &cluster,
        "consul",
        include_str!("../transcripts/import/consul.json"),
    );
    conclave(&cluster, "apply etcd.json app --source-folder /app", 0).await;
    for (content, cause) in [
        (&*etcd.replace("\"count\":3", "\"count\":4"), "incomplete"),
        (&etcd[..200], "cut off"),
        (r#"{"kvs":[{"key":"L2FwcC9h"}]}"#, "--keys-only"),
        (r#"{"header":{"revision":4}}"#, "no keys"),
    ] {
        save(&cluster, "part", content);
        conclave(&cluster, "apply part app --prune --source-folder /app", 65)
            .await
            .assert_refused(&[cause]);
    }
    conclave(&cluster, "apply - app --prune", 65)
        .await
        .assert_refused(&["no keys"]);
    conclave(&cluster, "diff app --source consul", 0).await;
    assert_folder(&cluster, "app/st", "value", &[("ädte", "Zürich\n")]).await;
}

#[tokio::test]
async fn import_skips_leased_keys_and_refuses_what_a_failed_export_leaves() {
    let cluster = Cluster::single().await;
    put(&cluster[0], "app/a", "1").await;
    let lease = grant(&cluster[0], 600_000).await;
    attach(&cluster[0], &lease, &["app/leader"]).await;
    let export = conclave(&cluster, "export", 0).await.stdout;
    save(&cluster, "all", export);
    let imported = conclave(&cluster, "import all --under copy/", 0).await;
    assert!(imported.stderr.contains("`app/leader`"), "{imported:?}");
    assert_eq!(imported.stdout, "1\n");
    assert_folder(&cluster, "copy/app/", "value", &[("a", "1")]).await;

    let keys_only = r#"{"kvs":[{"key":"YXBwL2E="}]}"#;
    for content in ["", "[]", r#"{"header":{}}"#, keys_only] {
        save(&cluster, "part", content);
        let refused = conclave(&cluster, "import part", 65).await;
        refused.assert_refused(&["--allow-empty"]);
        conclave(&cluster, "import part --allow-empty --dry-run", 0).await;
    }
    assert_folder(&cluster, "app/a", "value", &[("", "1")]).await;
}
