//! Plans that fit into one transaction.

use conclave_tests::api::leases::{HOUR_MS, grant};
use conclave_tests::cluster::run::run_in;
use conclave_tests::secured::secret_at;
use conclave_tests::tools::{DONE_WITHIN, run, text};
use conclave_tests::{Cluster, wait_for};

use super::FolderShell;

#[tokio::test]
async fn apply_is_one_revision_and_its_printed_command_takes_it_back() {
    let shell = FolderShell::start(&[]).await;
    for key in ["app/a", "app/same", "app/old", "app/live?ttl=1h", "apple/x"] {
        shell.put(key, "1").await;
    }
    for (name, content) in [("d/a", "2"), ("d/same", "1"), ("d/sub/new", "3")] {
        shell.file(name, content);
    }
    let before = shell.keys().await;
    let tried = shell.run("apply d app --dry-run", 0).await;
    assert_eq!(
        tried.stdout,
        "changed\tapp/a\nadded\tapp/sub/new\ndry run: 1 added, 1 changed\n"
    );
    let applied = shell.run("apply d app --prune", 0).await;
    let next = shell.revision().await;
    let keys = "changed\tapp/a\nremoved\tapp/old\nadded\tapp/sub/new\nskipped\tapp/live";
    assert_eq!(
        applied.stdout,
        format!("{keys}\nrevision {next}: 1 added, 1 changed, 1 removed, 1 skipped\n")
    );
    assert_eq!(
        shell.keys().await,
        "app/a=2 app/live=1 app/same=1 app/sub/new=3 apple/x=1"
    );
    let again = shell.run("apply d app", 0).await;
    assert_eq!((&*again.stdout, &*again.stderr), ("no changes\n", ""));
    assert_eq!(shell.revision().await, next);
    shell.take_back(&applied).await;
    assert_eq!(shell.keys().await, before);
}

#[tokio::test]
async fn a_rollback_can_be_tried_and_taken_back() {
    let shell = FolderShell::start(&[]).await;
    let good = shell.put("app/a", "1").await;
    let live = format!("app/live?lease={}", grant(&shell.cluster[0], HOUR_MS).await);
    for key in ["app/a", "app/b", &live, "apple"] {
        shell.put(key, "2").await;
    }
    let (before, line) = (shell.keys().await, format!("rollback app --to {good}"));
    shell
        .refuses(&format!("rollback --revision {good}"), 1, "app/a")
        .await;
    assert_eq!(shell.json(&format!("{line} --dry-run")).await["removed"], 1);
    let done = shell.run(&line, 0).await;
    assert!(
        done.stdout
            .starts_with("changed\tapp/a\nremoved\tapp/b\nskipped\tapp/live\n"),
        "{done:?}"
    );
    assert_eq!(shell.keys().await, "app/a=1 app/live=2 apple=2");
    assert!(shell.json(&line).await["undo"].is_null());
    shell.take_back(&done).await;
    assert_eq!(shell.keys().await, before);
    shell.run(&format!("rollback  --all --to {good}"), 0).await;
    assert_eq!(shell.keys().await, "app/a=1 app/live=2");
}

#[tokio::test]
async fn a_rollback_that_would_empty_a_folder_needs_its_flag() {
    let shell = FolderShell::start(&[]).await;
    let lease = grant(&shell.cluster[0], HOUR_MS).await;
    let early = shell.put(&format!("app/live?lease={lease}"), "1").await;
    let good = shell.put("app/a", "1").await;
    shell.put("app/b", "1").await;
    for to in [&early.to_string(), "1h", "1h --dry-run", "0 --parts"] {
        shell
            .refuses(&format!("rollback app --to {to}"), 65, "--allow-empty")
            .await;
    }
    shell.run(&format!("rollback app --to {good}"), 0).await;
    shell.run("rollback app --to 1h --allow-empty", 0).await;
    assert_eq!(shell.keys().await, "app/live=1");
}

#[tokio::test]
async fn a_rollback_of_a_key_fails_and_names_undo() {
    let shell = FolderShell::start(&[]).await;
    let good = shell.put("app/pool", "20").await;
    shell.put("app/pool", "1").await;
    let undo = format!("`conclave undo app/pool --to {good}`");
    for flags in ["", " --dry-run", " --allow-empty"] {
        let line = format!("rollback app/pool --to {good}{flags}");
        shell.refuses(&line, 65, &undo).await;
    }
    let of_folder = format!("rollback app/pool/ --to {good} --allow-empty");
    shell.run(&of_folder, 0).await;
    assert_eq!(shell.keys().await, "app/pool=1");
}

#[tokio::test]
async fn keys_and_folders_are_copied_and_moved() {
    let shell = FolderShell::start(&[]).await;
    shell.run("put a/x 1 --type application/json", 0).await;
    shell.put("a/live?ttl=1h", "1").await;
    shell.put("ab/x", "2").await;
    shell.run("cp a/x c/", 0).await;
    shell.run("mv c/x c/y", 0).await;
    assert_eq!(
        shell.json("get c/y").await["content_type"],
        "application/json"
    );
    shell.refuses("cp a/x ab/", 1, "--force").await;
    for line in ["mv a/live b", "cp -f a/x a/live"] {
        shell.refuses(line, 1, "`a/live` has a TTL").await;
    }
    shell.refuses("mv -r a ab", 1, "`ab/x`").await;
    let moved = shell.run("mv -rf a ab", 0).await;
    assert!(moved.stdout.contains("skipped\ta/live"), "{moved:?}");
    assert_eq!(shell.keys().await, "a/live=1 ab/x=1 c/y=1");
    shell.take_back(&moved).await;
    assert_eq!(shell.keys().await, "a/live=1 a/x=1 ab/x=2 c/y=1");
}

#[tokio::test]
async fn a_permanent_key_that_meets_an_expiring_one_fails_the_command() {
    let shell = FolderShell::start(&[]).await;
    let lease = grant(&shell.cluster[0], HOUR_MS).await;
    shell.file("s.env", "new=1\npool=1");
    shell.run("apply s.env a", 0).await;
    shell.put("b/new", "1").await;
    for (lifetime, value) in [("ttl=1h", "1"), (&format!("lease={lease}"), "2")] {
        shell.put(&format!("b/pool?{lifetime}"), value).await;
        for line in [
            "apply s.env b",
            "apply s.env b --prune --dry-run",
            "cp -r a b",
            "mv -rf a b",
        ] {
            shell.refuses(line, 1, "`b/pool` has a TTL").await;
        }
        shell.run("diff b --source s.env", 1).await;
    }
    let copied = shell.run("cp -r b a", 0).await;
    assert!(copied.stdout.contains("skipped\tb/pool"), "{copied:?}");
    shell.run("del b/pool", 0).await;
    shell.run("apply s.env b", 0).await;
}

#[tokio::test]
async fn slips_are_refused_with_their_cause() {
    let shell = FolderShell::start(&[]).await;
    shell.put("a/x", "1").await;
    shell.file("d/conclave/x", "1");
    shell.file("empty.json", "{}");
    for (line, status, cause) in [
        ("apply d  --prune", 64, "--all"),
        ("apply d  --all", 64, "conclave/x"),
        ("apply d conclave", 64, "Conclave itself"),
        ("apply empty.json a --prune", 65, "no keys"),
        ("apply absent a", 66, "absent"),
        ("apply d a --guard gone;token=1", 1, "lock"),
        ("rollback  --to 1", 64, "--all"),
        ("rollback a", 64, "--to"),
        ("rollback a --revision 1", 64, "--revision"),
        ("rollback a --to soon", 64, "soon"),
        ("rollback conclave --to 1", 64, "Conclave itself"),
        ("mv a/x b --id=", 64, "--id is empty"),
        ("mv a b", 1, "-r"),
        ("mv -r b c", 1, "`b/`"),
        ("mv a/x a/", 64, "both"),
        ("mv -r a a/b", 64, "overlap"),
        ("mv -r a/b a", 64, "overlap"),
        ("mv -r  b", 64, "empty"),
        ("mv a/x conclave/", 64, "conclave/x"),
    ] {
        shell.refuses(line, status, cause).await;
    }
}

#[tokio::test]
async fn a_repeated_id_gets_its_first_revision_and_keeps_newer_writes() {
    let shell = FolderShell::start(&[]).await;
    let first = shell.put("a/x", "1").await;
    shell.file("d/x", "1");
    for (line, value) in [
        ("apply d a --id empty-plan", "1"),
        ("apply d a --id apply", "2"),
        (&format!("rollback a --to {first} --id empty-rollback"), "1"),
        (&format!("rollback a --to {first} --id rollback"), "2"),
        ("mv a/x b --id move", "2"),
    ] {
        shell.put("a/x", value).await;
        let done = shell.json(line).await;
        let newer = shell.put("a/x", "newer").await;
        let repeated = shell.json(line).await;
        assert_eq!(repeated["revision"], done["revision"], "{line}");
        assert_eq!(repeated["replayed"], true, "{line}");
        assert_eq!(shell.revision().await, newer, "{line}");
    }
}

#[tokio::test]
async fn a_concurrent_change_is_named() {
    let shell = FolderShell::start(&[]).await;
    shell.file("d/busy", "mine");
    let (address, mut round) = (shell.cluster[0].http_address(), 0);
    let conflict = wait_for("a conflict", DONE_WITHIN, async || {
        round += 1;
        for name in ["d/a", "d/z"] {
            shell.file(name, &round.to_string());
        }
        let exit = run_in(
            shell.directory.path(),
            &["apply", "d", "app", "-a", &address],
            &[],
            DONE_WITHIN,
        )
        .await;
        if exit.status.success() {
            Err(exit.stdout)
        } else {
            Ok(exit)
        }
    });
    let writer = async {
        loop {
            shell.put("app/busy", "theirs").await;
        }
    };
    let exit = tokio::select! { exit = conflict => exit, exit = writer => exit };
    assert_eq!(exit.status.code(), Some(1));
    assert!(
        exit.stderr.contains("has just changed `app/busy`"),
        "{exit:?}"
    );
}

#[tokio::test]
async fn a_limited_token_works_in_its_folders_and_is_never_printed() {
    let builder = Cluster::builder().nodes(1);
    let shell = FolderShell::of(builder.secured().start().await);
    let secret = secret_at(&shell.cluster[0].http_address()).expect("a secret");
    let token = secret.token("create deploy write:app/ read:other/ write:other/k000");
    let authority = run(
        shell.directory.path(),
        &["secret", "certificate", &text(&secret.file)],
        0,
    )
    .await;
    shell.file("token", &token);
    shell.file("ca", &authority.stdout);
    shell.many_large(11);
    let before = shell.put("other/x", "1").await;
    let limited = |line: &str| format!("{line} --token token --cacert ca");
    // The token allows the whole first part.
    shell
        .refuses(&limited("apply many.json other --parts"), 77, "other/k0010")
        .await;
    shell
        .refuses(&limited("mv -r other app --dry-run"), 77, "other/x")
        .await;
    shell.run(&limited("diff app --with hidden"), 77).await;
    for line in ["apply many.json app --parts --id one", "cp -r other app"] {
        let done = shell.run(&limited(line), 0).await;
        assert!(!format!("{done:?}").contains(&token));
        shell
            .run(&limited(&format!("diff app --from {before}")), 1)
            .await;
        shell.take_back(&done).await;
        assert_eq!(shell.keys().await, "other/x=1");
    }
    let history = shell.run(&limited("history --prefix app"), 0).await;
    assert!(history.stdout.contains("deploy"), "{history:?}");
}
