//! Plans of several transactions, and imports, below quotas.

use conclave_tests::secured::secret_at;
use conclave_tests::tools::{run, text};
use conclave_tests::{Cluster, Request};
use serde_json::{Value, json};

use super::FolderShell;

/// JSON escapes each of these bytes as six, so thirteen values fill one part of `apply`.
const VALUE_BYTES: usize = 100_000;
/// What a key such as `p/a00` counts with such a value.
const KEY_BYTES: usize = 5 + VALUE_BYTES + 320;

/// Writes an export. Each group has the start of its names, their number and their values' size.
fn export(shell: &FolderShell, groups: &[(&str, usize, usize)]) {
    export_of(shell, "\u{1}", groups);
}

fn export_of(shell: &FolderShell, letter: &str, groups: &[(&str, usize, usize)]) {
    let lines = groups.iter().flat_map(|&(start, keys, bytes)| {
        (0..keys).map(move |n| {
            let (key, value) = (format!("{start}{n:02}"), letter.repeat(bytes));
            json!({"key": key, "value": value}).to_string() + "\n"
        })
    });
    shell.file("keys", &String::from_iter(lines));
}

async fn set_quota(shell: &FolderShell, prefix: &str, bytes: usize) {
    shell.run(&format!("quota set {prefix} {bytes}"), 0).await;
}

async fn refuses_whole(shell: &FolderShell, line: &str, prefix: &str) {
    for flag in [" --dry-run", ""] {
        let cause = format!("would take the prefix `{prefix}` to");
        shell.refuses(&format!("{line}{flag}"), 74, &cause).await;
    }
}

/// Returns the fewest keys that `p/` has had since a revision.
async fn fewest_keys(shell: &FolderShell, since: u64) -> usize {
    let mut fewest = usize::MAX;
    for revision in since..=shell.revision().await {
        let query = format!("prefix=p/&keys=true&revision={revision}");
        let keys = &shell.listing(&query).await["keys"];
        fewest = fewest.min(keys.as_array().expect("keys").len());
    }
    fewest
}

#[tokio::test]
async fn a_plan_above_a_quota_writes_nothing() {
    let shell = FolderShell::start(&[]).await;
    export(&shell, &[("p/a", 14, VALUE_BYTES)]);
    set_quota(&shell, "p/a", 14 * KEY_BYTES - 1).await;
    refuses_whole(&shell, "apply keys p --parts", "p/a").await;
    set_quota(&shell, "p/a", 14 * KEY_BYTES).await;
    shell.run("apply keys p --parts", 0).await;
    set_quota(&shell, "q", 14 * KEY_BYTES - 1).await;
    refuses_whole(&shell, "mv -r p q --parts", "q").await;
}

#[tokio::test]
async fn keys_are_replaced_in_a_full_or_exceeded_quota_and_none_is_deleted_early() {
    let shell = FolderShell::start(&[]).await;
    export(&shell, &[("p/b", 14, VALUE_BYTES)]);
    shell.run("import keys", 0).await;
    for (start, limit) in [("p/a", 14 * KEY_BYTES), ("p/c", 1)] {
        set_quota(&shell, "p/", limit).await;
        export(&shell, &[(start, 14, VALUE_BYTES)]);
        let before = shell.revision().await;
        assert_eq!(shell.json("apply keys p --parts --prune").await["parts"], 2);
        assert_eq!(fewest_keys(&shell, before).await, 14);
    }
}

#[tokio::test]
async fn a_rollback_is_judged_as_a_whole_and_its_parts_can_be_retried() {
    let shell = FolderShell::start(&[]).await;
    let all_bytes = 9 * (5 + 1_000_000 + 320);
    export_of(&shell, "v", &[("p/a", 9, 1_000_000)]);
    shell.run("import keys", 0).await;
    let good = shell.revision().await;
    shell.run("mv -r p q --parts", 0).await;
    shell.run("mv -r q p/b --parts", 0).await;
    set_quota(&shell, "p/a", all_bytes - 1).await;
    let line = format!("rollback p --to {good} --parts");
    refuses_whole(&shell, &line, "p/a").await;
    shell.run("quota rm p/a", 0).await;
    set_quota(&shell, "p/", 1).await;

    let before = shell.revision().await;
    let body = json!({"prefix": "p/", "to": good, "parts": true}).to_string();
    let part = Request::post("/api/rollback", body).header("idempotency-key", "first");
    for is_retry in [false, true] {
        let result = shell.cluster[0].send(&part).await.expect_status(200).json();
        let fields = ["replayed", "more", "next"].map(|name| result[name].clone());
        assert_eq!(fields, [json!(is_retry), json!(true), Value::Null]);
    }
    shell.run(&line, 0).await;
    shell.run(&format!("diff p --from {good}"), 0).await;
    assert_eq!(fewest_keys(&shell, before).await, 9);
}

#[tokio::test]
async fn an_import_counts_what_it_replaces_also_with_a_limited_token() {
    let shell = FolderShell::of(Cluster::builder().nodes(1).secured().start().await);
    let secret = secret_at(&shell.cluster[0].http_address()).expect("a secret");
    let authority = ["secret", "certificate", &text(&secret.file)];
    shell.file(
        "ca",
        &run(shell.directory.path(), &authority, 0).await.stdout,
    );
    shell.file("token", &secret.token("create job write:p/a write:p/b"));
    let line = "import keys --token token --cacert ca";
    export_of(&shell, "v", &[("p/a", 300, 0), ("p/b", 300, 10)]);
    shell.run(line, 0).await;
    let admin = format!("--secret {}", text(&secret.file));
    let usage = shell.json(&format!("usage p/ {admin}")).await;
    let used = usage["bytes"].as_u64().expect("a size") as usize + 600 * 320;
    shell.run(&format!("quota set p/ {used} {admin}"), 0).await;
    export_of(&shell, "v", &[("p/a", 300, 10), ("p/b", 300, 1)]);
    refuses_whole(&shell, line, "p/").await;
    export_of(&shell, "v", &[("p/a", 300, 10), ("p/b", 300, 0)]);
    shell.run(&format!("{line} --dry-run"), 0).await;
    shell.run(line, 0).await;
    shell.run(&format!("diff p --source keys {admin}"), 0).await;
}
