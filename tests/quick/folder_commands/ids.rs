//! An `--id` that the cluster knows already.

use conclave_tests::tools::DONE_WITHIN;
use conclave_tests::wait_for;

use super::FolderShell;

#[tokio::test]
async fn an_id_of_another_command_or_target_is_refused() {
    let shell = FolderShell::start(&[]).await;
    let first = shell.put("prod/a", "0").await;
    let second = shell.put("prod/a", "1").await;
    shell.file("s/a", "2");
    shell.file("newer/a", "3");
    shell.run("apply s test --id x", 0).await;
    for line in [
        "apply s prod",
        "apply s absent --prune",
        "apply newer test",
        "cp -rf test prod",
        "cp -f prod/a test/a",
        "mv -r test other",
        "mv absent test/a",
        "rollback prod --to 1h",
        "rollback test --to 1h",
        &format!("rollback prod --to {first}"),
        &format!("rollback --revision {first}"),
        &format!("rollback --revision {second}"),
    ] {
        shell
            .refuses(&format!("{line} --id x"), 64, "the id `x` was used")
            .await;
    }
}

#[tokio::test]
async fn an_exact_repetition_has_no_warning() {
    let shell = FolderShell::start(&[]).await;
    shell.file("s/a", "2");
    let undo = format!("rollback --revision {}", shell.put("p/a", "1").await);
    let lines = [
        &undo,
        "apply s p --prune",
        "cp -r p q",
        "mv -r p r",
        "rollback p --to 1h --allow-empty",
    ];
    for (id, line) in lines.iter().enumerate() {
        let line = format!("{line} --id {id}");
        let revision = &shell.json(&line).await["revision"];
        shell.put("p/a", format!("newer {id}")).await;
        let again = shell.run(&line, 0).await;
        let done = format!("revision {revision}: already done under this --id\n");
        assert_eq!((again.stdout, &*again.stderr), (done, ""), "{line}");
    }
}

#[tokio::test]
async fn without_its_history_an_id_is_accepted_with_a_warning() {
    let shell = FolderShell::start(&["-history-revisions", "1"]).await;
    shell.file("s/a", "1");
    shell.run("apply s test --id x", 0).await;
    // Each of these values fills a page, so that the history keeps only the last.
    let later = shell.put("other", "1".repeat(1 << 20)).await;
    shell.put("other", "2".repeat(1 << 20)).await;
    wait_for("dropped history", DONE_WITHIN, async || {
        let oldest = shell.cluster[0].status_number("oldest_revision").await;
        (oldest > later)
            .then_some(())
            .ok_or(format!("it begins at {oldest}"))
    })
    .await;
    shell
        .refuses("apply s prod --id x", 0, "warning: the history cannot tell")
        .await;
    let oldest = shell.cluster[0].status_number("oldest_revision").await;
    let cause = format!("that time; the oldest available revision is {oldest}");
    shell.refuses("rollback test --to 1h", 1, &cause).await;
}
