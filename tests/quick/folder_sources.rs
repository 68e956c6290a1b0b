//! The sources of `conclave apply` and `diff --source`, and the exports that feed them.

mod checks;
mod directories;
mod exports;
mod files;
mod ini;
mod properties;
mod sizes;
mod yaml;

use std::collections::BTreeMap;
use std::fs;

use conclave_tests::Cluster;
use conclave_tests::cluster::run::Exit;
use conclave_tests::tools::run;
use serde_json::Value;

/// Runs a client command in the cluster's folder, and checks its exit code.
async fn conclave(cluster: &Cluster, line: &str, status: i32) -> Exit {
    let line = format!("{line} --addr {}", cluster[0].http_address());
    run(cluster.folder(), &Vec::from_iter(line.split(' ')), status).await
}

/// Applies a file to a folder of the same name, checks its keys, and returns the warnings.
async fn assert_keys(
    cluster: &Cluster,
    name: &str,
    content: impl AsRef<[u8]>,
    expected: &[(&str, &str)],
) -> String {
    save(cluster, name, content);
    let exit = conclave(cluster, &format!("apply {name} {name} --prune"), 0).await;
    assert_folder(cluster, &format!("{name}/"), "value", expected).await;
    exit.stderr
}

/// Checks that each content is refused for its cause in line 2.
async fn assert_refusals(name: &str, cases: &[(&str, &str)]) {
    let cluster = Cluster::single().await;
    for (content, cause) in cases {
        save(&cluster, name, content);
        let exit = conclave(&cluster, &format!("apply {name} app"), 65).await;
        exit.assert_refused(&[name, "line 2", cause]);
    }
    assert_folder(&cluster, "app/", "value", &[]).await;
}

fn save(cluster: &Cluster, name: &str, content: impl AsRef<[u8]>) {
    let path = cluster.folder().join(name);
    fs::create_dir_all(path.parent().expect("a folder")).expect("a new folder");
    fs::write(path, content).expect("a new file");
}

/// Checks one field of all keys of a folder. The names are relative to the folder.
async fn assert_folder(cluster: &Cluster, folder: &str, field: &str, expected: &[(&str, &str)]) {
    fn text(json: &Value) -> &str {
        json.as_str().unwrap_or("(absent)")
    }
    let page = cluster[0]
        .get(&format!("/api/keys?prefix={folder}"))
        .await
        .json();
    let records = page["keys"].as_array().expect("a listing").iter();
    let found: BTreeMap<_, _> = records
        .map(|it| (&text(&it["key"])[folder.len()..], text(&it[field])))
        .collect();
    assert_eq!(found, expected.iter().copied().collect(), "{folder}");
}
