//! Plans of several transactions. Their megabytes take too long for `tests/quick`.

use conclave_tests::folder_shell::FolderShell;

/// Starts a node, and writes a source of which eight keys fill one part.
async fn with_large_source(keys: usize) -> FolderShell {
    let shell = FolderShell::start(&[]).await;
    shell.many_large(keys);
    shell
}

/// Returns the names of all keys, one per line. Their values would not fit on one page.
async fn names(shell: &FolderShell) -> String {
    shell.run("ls -r", 0).await.stdout
}

#[tokio::test]
async fn parts_need_their_flag_and_a_finished_run_is_not_repeated() {
    let shell = with_large_source(9).await;
    shell.refuses("apply many.json a", 65, "9 keys").await;
    let line = format!("apply many.json a --parts --id {}", "i".repeat(64));
    assert_eq!(shell.json(&format!("{line} --dry-run")).await["parts"], 2);
    let applied = shell.run(&line, 0).await;
    shell.run("diff a --source many.json", 0).await;
    let last = shell.revision().await;
    let newer = shell.put("a/k0000", "newer").await;
    assert_eq!(shell.json(&line).await["revision"], last);
    assert_eq!(shell.revision().await, newer);
    shell.paste(&applied, "before the first part: ").await;
    assert_eq!(shell.keys().await, "");
    let applied = shell.run("apply many.json a --parts", 0).await;
    shell.put("a/other", "newer").await;
    shell.take_back(&applied).await;
    assert_eq!(shell.keys().await, "a/other=newer");
}

#[tokio::test]
async fn a_half_done_copy_or_move_continues_without_force() {
    let shell = with_large_source(10).await;
    shell.run("apply many.json a --parts", 0).await;
    shell.run("cp a/k0000 b/", 0).await;
    assert_eq!(shell.json("cp -r a b --parts").await["added"], 9);
    shell.run("mv a/k0000 c/", 0).await;
    let before = names(&shell).await;
    let moved = shell.run("mv -r a c --parts", 0).await;
    shell.run("diff b --with c", 0).await;
    assert!(names(&shell).await.starts_with("b/"));
    shell.take_back(&moved).await;
    assert_eq!(names(&shell).await, before);
    shell.run("mv c/k0000 a/", 0).await;
    shell.run("diff a --with b", 0).await;
}

#[tokio::test]
async fn a_rollback_in_parts_says_how_to_continue_and_how_to_take_it_back() {
    let shell = with_large_source(9).await;
    let full = &shell.json("apply many.json a --parts").await["revision"];
    let deletion = &shell.json("del --prefix a/").await["revision"];
    for line in [
        format!("rollback --revision {deletion}"),
        format!("rollback a --to {full}"),
    ] {
        shell.refuses(&line, 65, "--parts").await;
        let done = shell.run(&format!("{line} --parts"), 0).await;
        assert_eq!(done.stdout.matches("added\ta/").count(), 9);
        shell.run("diff a --source many.json", 0).await;
        shell.take_back(&done).await;
        assert_eq!(shell.keys().await, "");
    }
    let named = shell
        .run(&format!("rollback a --to {full} --parts --id back"), 0)
        .await;
    let newer = shell.put("a/k0000", "newer").await;
    shell.paste(&named, "continue with: ").await;
    assert_eq!(shell.revision().await, newer);
}

#[tokio::test]
async fn an_interrupted_rollback_of_a_revision_continues() {
    let shell = with_large_source(17).await;
    shell.run("apply many.json a --parts", 0).await;
    for finished_parts in 1..=2 {
        let deletion = &shell.json("del --prefix a/").await["revision"];
        for _ in 0..finished_parts {
            let part = format!(r#"{{"revision":{deletion},"parts":true}}"#);
            shell.cluster[0]
                .post("/api/rollback", &part)
                .await
                .expect_status(200);
        }
        shell
            .run(&format!("rollback --revision {deletion} --parts"), 0)
            .await;
        shell.run("diff a --source many.json", 0).await;
    }
}

#[tokio::test]
async fn outer_locks_take_room_in_a_transaction() {
    let shell = FolderShell::start(&[]).await;
    // Each moved key takes two operations, so this move fills a transaction.
    shell.many(10_000);
    shell.run("apply many.json a", 0).await;
    let mut line = "mv -r a b --parts".to_owned();
    assert_eq!(shell.json(&format!("{line} --dry-run")).await["parts"], 1);
    for flag in ["outer-guards", "guard"] {
        let granted = shell.cluster[0]
            .post(
                &format!("/api/locks/{flag}"),
                r#"{"owner": "test", "ttl_ms": 600000}"#,
            )
            .await;
        line += &format!(" --{flag} {flag};token={}", granted.json()["token"]);
    }
    assert_eq!(shell.json(&line).await["parts"], 2);
}

#[tokio::test]
async fn printed_commands_quote_the_folder() {
    let shell = with_large_source(9).await;
    for (folder, quoted) in [
        ("", "rollback '' --all --to"),
        ("it's$(x)", r"rollback 'it'\''s$(x)/' --to"),
        ("a\x1b1'", r"rollback $'a\0331\047/' --to"),
        ("-a", " -- -a/\n"),
    ] {
        let exit = shell
            .run(&format!("apply --parts --all -- many.json {folder}"), 0)
            .await;
        assert!(exit.stderr.contains(quoted), "{}", exit.stderr);
    }
}
