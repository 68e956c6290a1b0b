//! `conclave token list` shows every way in that the members know.

use conclave_tests::Cluster;
use conclave_tests::api::login::{GITHUB_RULES, write_rules};
use conclave_tests::api::tokens::TokenShell;
use conclave_tests::identity_provider::ImitatedProvider;
use conclave_tests::tools::text;

use super::row;

/// Returns the sorted names in the output of a command, without the harness's own token.
async fn names(shell: &TokenShell, line: &str) -> String {
    let table = shell.run(line, 0).await.stdout;
    let mut names = Vec::from_iter(table.lines().filter_map(|row| row.split('\t').next()));
    names.retain(|name| *name != "harness");
    names.sort_unstable();
    names.join(" ")
}

#[tokio::test]
async fn the_list_has_the_uses_of_every_member() {
    let shell = TokenShell::start(Cluster::builder().nodes(2)).await;
    shell.record("idle status").await;
    let busy = shell.record("busy write:").await;
    let offline = shell.offline("offline write:").await;
    shell.offline("unused write:").await;
    for token in [busy, offline] {
        shell.write(1, &token, "a").await;
    }
    assert_eq!(names(&shell, "token list").await, "busy idle offline ops");
    assert!(row(&shell, "recorded", "idle").await["last_used_ms"].is_null());
    let busy = row(&shell, "recorded", "busy").await;
    assert!(busy["last_used_ms"].is_u64(), "{busy}");
    assert_eq!(busy["created_by"], "ops");
    shell
        .says("token list", 0, "the secret can make further tokens")
        .await;
}

#[tokio::test]
async fn a_filter_keeps_the_tokens_and_rules_that_allow_a_part() {
    let provider = ImitatedProvider::start().await;
    let rules = text(&write_rules(&provider, GITHUB_RULES));
    let shell = TokenShell::start(Cluster::builder().nodes(1).args(&["-login", &rules])).await;
    for token in [
        "all write:",
        "part write:app/db/",
        "reader read:",
        "other write:web/",
        "gone write:",
    ] {
        shell.record(token).await;
    }
    shell.run("token revoke gone", 0).await;
    for (permission, expected) in [
        ("write:app/", "all deploy ops part"),
        ("write:web/a", "all ops other"),
        ("read:app/x", "all deploy ops reader"),
        ("admin", "ops"),
    ] {
        let line = format!("token list --can {permission}");
        assert_eq!(names(&shell, &line).await, expected, "{line}");
    }
}
