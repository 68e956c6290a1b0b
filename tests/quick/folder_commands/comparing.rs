//! `diff` and `history --prefix`.

use conclave_tests::tools::DONE_WITHIN;
use conclave_tests::wait_for;
use serde_json::Value;

use super::FolderShell;

#[tokio::test]
async fn a_folder_is_compared_with_its_history_and_with_files() {
    let shell = FolderShell::start(&[]).await;
    let from = shell.put("a/x", "one\ntwo\n").await;
    let to = shell.put("a/x", "one\n2\n").await;
    shell.put("a/x", "one\ntwo\n").await;
    shell.put("ab", "1").await;
    let hunk = "@@ -1,2 +1,2 @@\n one\n-two\n+2\n";
    let exit = shell
        .run(&format!("diff a --from {from} --to {to}"), 1)
        .await;
    assert_eq!(
        exit.stdout,
        format!("changed a/x\n--- a/x\t(revision {from})\n+++ a/x\t(revision {to})\n{hunk}")
    );
    assert_eq!(
        shell.run(&format!("diff a --from {from}"), 0).await.stdout,
        ""
    );
    shell.file("d/x", "one\n2\n");
    assert!(
        shell
            .run("diff a --source d", 1)
            .await
            .stdout
            .ends_with(hunk)
    );
    let json = shell.run("diff a --source d --json", 1).await.stdout;
    let json: Value = serde_json::from_str(&json).unwrap();
    assert_eq!(json["after"]["value"], "one\n2\n");
}

#[tokio::test]
async fn no_difference_is_hidden() {
    let shell = FolderShell::start(&[]).await;
    for (key, old, new) in [
        ("binary", &b"\xff"[..], &b"\xfe"[..]),
        ("crlf", b"x\n", b"x\r\n"),
        ("end", b"y\n", b"y"),
    ] {
        shell.put(&format!("a/{key}"), old).await;
        shell.put(&format!("b/{key}"), new).await;
    }
    for key in ["a/gone", "b/new", "a/type", "a/ttl", "b/ttl?ttl=1h"] {
        shell.put(key, "").await;
    }
    shell.run("put b/type  --type text/html", 0).await;
    let diff = shell.run("diff a --with b", 1).await.stdout;
    for part in [
        "changed a/binary\nbinary value: 1 -> 1 bytes\n",
        "changed a/crlf\nline ends: LF -> CRLF\n",
        "-x\n+x\r\n",
        "-y\n+y\n\\ No newline at end of file\n",
        "removed a/gone\nempty value\n",
        "added b/new\nempty value\n",
        "changed a/ttl\nTTL or lease: no -> yes",
        "changed a/type\ntype: text/plain -> text/html\n",
    ] {
        assert!(diff.contains(part), "{part:?} in {diff}");
    }
}

#[tokio::test]
async fn an_error_is_not_reported_as_a_difference() {
    let shell = FolderShell::start(&["-history-revisions", "1"]).await;
    shell.refuses("diff a", 64, "--from").await;
    shell.refuses("diff a --with b --to 1", 64, "--to").await;
    shell
        .refuses("diff a --with conclave", 64, "Conclave itself")
        .await;
    shell.refuses("diff a --source absent", 66, "absent").await;
    wait_for("dropped history", DONE_WITHIN, async || {
        shell.put("a/x", "1".repeat(1 << 20)).await;
        let oldest = shell.cluster[0].status_number("oldest_revision").await;
        (oldest > 3)
            .then_some(())
            .ok_or(format!("it begins at {oldest}"))
    })
    .await;
    shell.refuses("diff a --from 1", 65, "revision").await;
}

#[tokio::test]
async fn the_history_has_one_line_per_revision_also_across_pages() {
    let shell = FolderShell::start(&[]).await;
    let first = shell.put("a/k0000", "1").await;
    shell.many(1_100);
    shell.run("apply many.json a --client ann", 0).await;
    shell.run("mv a/k0001 ab --client bob", 0).await;
    let history = shell.run("history --prefix a", 0).await.stdout;
    let rows = Vec::from_iter(history.lines().map(|line| Vec::from_iter(line.split('\t'))));
    assert_eq!(rows.len(), 3, "{history}");
    assert_eq!(rows[0][2..], ["1 removed", "bob", "k0001"]);
    assert_eq!(
        rows[1][2..],
        [
            "1099 added, 1 changed",
            "ann",
            "k0000, k0001, k0002, k0003, k0004 and 1095 more"
        ]
    );
    assert_eq!(rows[2][0], first.to_string());
    assert_eq!(
        shell
            .run("history --prefix a --json", 0)
            .await
            .stdout
            .lines()
            .count(),
        1_102
    );
}

#[tokio::test]
async fn slips_are_pointed_out_and_skipped_keys_are_no_drift() {
    let shell = FolderShell::start(&[]).await;
    shell.file("source/key", "1");
    shell.run("apply source a", 0).await;
    shell.put("a/worker?ttl=1h", "up").await;
    assert!(
        shell
            .run("diff a --source source", 0)
            .await
            .stdout
            .contains("a/worker")
    );
    shell.run("diff a --from 0 --to now", 1).await;
    for line in ["history --prefix typo", "mirror typo live --once"] {
        shell.refuses(line, 0, "has no keys").await;
    }
    shell.refuses("rollback a/key --to 0", 65, "undo").await;
    shell.run("rollback typo --to 0 --allow-empty", 0).await;
    shell.refuses("apply - a", 65, "pipe").await;
}
