//! Comparisons, histories and previews end in logs, so they print no secret unless they are asked to.

use super::FolderShell;

#[tokio::test]
async fn a_secret_is_printed_only_on_request() {
    let shell = FolderShell::start(&[]).await;
    shell
        .put("a/db.ini", "pool=1\npass=hunter1\ntoken=hunter2\n")
        .await;
    shell.put("a/quoted.ini", "pass=hunter3\n").await;
    let from = shell.put("a/STRIPE_KEY", "hunter4").await;
    shell.file("d/db.ini", "pool=2\npass=hunter5\ntoken=hunter2\n");
    shell.file("d/quoted.ini", "pass=\"hunter3\"\n");
    shell.file("d/STRIPE_KEY", "hunter6");
    shell.file("d/url", "redis://:hunter7@db\n");
    shell.run("apply d b", 0).await;
    let preview = shell.run("apply d a --dry-run", 0).await;
    let with_source = shell.run("diff a --source d", 1).await;
    let with_folder = shell.run("diff a --with b", 1).await;
    let applied = shell.run("apply d a", 0).await;
    let with_history = shell.run(&format!("diff a --from {from}"), 1).await;

    for exit in [with_source, with_folder, with_history] {
        for part in [
            "-pool=1\n-pass=(hidden)\n+pool=2\n+pass=(hidden, new value)\n token=(hidden)\n",
            "--show-secrets shows them @@\n-(hidden)\n+(hidden, new value)\n",
            "only a hidden part differs",
            "+redis://:(hidden)@db\n",
        ] {
            assert!(exit.stdout.contains(part), "{part:?} in {exit:?}");
        }
        assert!(!format!("{exit:?}").contains("hunter"), "{exit:?}");
        assert!(!exit.stdout.contains("@@ -"), "`patch` would store a mask");
    }
    assert!(!format!("{preview:?}{applied:?}").contains("hunter"));
    for line in [
        "history a/STRIPE_KEY",
        "history --prefix a",
        &format!("rollback a --to {from} --dry-run"),
        "cp -r a c --dry-run",
        "mv -r a c --dry-run",
    ] {
        let exit = shell.run(line, 0).await;
        assert!(!format!("{exit:?}").contains("hunter"), "{line}: {exit:?}");
    }
    for (line, status) in [
        (&*format!("diff a --from {from} --show-secrets"), 1),
        (&format!("diff a --from {from} --json"), 1),
        ("history a/STRIPE_KEY --json", 0),
        ("get a/STRIPE_KEY", 0),
    ] {
        let exit = shell.run(line, status).await;
        assert!(exit.stdout.contains("hunter6"), "{line}: {exit:?}");
    }
}

#[tokio::test]
async fn a_secret_name_on_one_side_hides_both() {
    let shell = FolderShell::start(&[]).await;
    shell.put("secrets/db", "hunter1").await;
    shell.put("copy/db", "hunter2").await;
    for line in ["diff secrets --with copy", "diff copy --with secrets"] {
        let diff = shell.run(line, 1).await.stdout;
        assert!(
            diff.ends_with("-(hidden)\n+(hidden, new value)\n"),
            "{diff}"
        );
    }
}
