//! Tokens and secrets in the wrong place never reach a message.

use std::fs;

use conclave_tests::cluster::run::run_in;
use conclave_tests::tools::{DONE_WITHIN, run};
use tempfile::TempDir;

#[tokio::test]
async fn a_misplaced_token_or_secret_is_refused_and_not_printed() {
    let temporary = TempDir::new().unwrap();
    let folder = temporary.path();
    run(folder, &["secret", "create", "secret"], 0).await;
    let create = ["token", "create", "web", "read:", "-secret", "secret"];
    let line = run(folder, &create, 0).await.stdout;
    let (token, secret) = (
        line.trim(),
        fs::read_to_string(folder.join("secret")).unwrap(),
    );
    for (name, content) in [
        ("token", line.clone()),
        ("two", line.repeat(2)),
        ("empty", String::new()),
    ] {
        fs::write(folder.join(name), content).unwrap();
    }
    let (user, path) = (
        format!("https://me:{token}@localhost:1"),
        format!("localhost:1/{token}"),
    );
    let hidden: Vec<_> = secret
        .lines()
        .filter(|it| it.len() > 40)
        .chain(token.split('.'))
        .collect();
    for command in [
        "get a",
        "watch",
        "lock l",
        "status",
        "ready",
        "backup --out copy",
    ] {
        for (flags, variable) in [
            (["--token", "secret"], None),
            (["--token", "two"], None),
            (["--token", "empty"], None),
            (["--token", token], None),
            (["--secret", "token"], None),
            (["--cacert", token], None),
            (["--config", token], None),
            (["--timeout", "1s"], Some(("CONCLAVE_ADDR", &*user))),
            (["--timeout", "1s"], Some(("CONCLAVE_ADDR", &*path))),
            (["--timeout", "1s"], Some(("CONCLAVE_CACERT", &*secret))),
        ] {
            let words: Vec<_> = command.split(' ').chain(flags).collect();
            let variables: Vec<_> = [("CONCLAVE_ADDR", "localhost:1")]
                .into_iter()
                .chain(variable)
                .collect();
            let exit = run_in(folder, &words, &variables, DONE_WITHIN).await;
            let is_refused = matches!(exit.status.code(), Some(64 | 65));
            let is_printed = hidden
                .iter()
                .any(|it| exit.stderr.contains(it) || exit.stdout.contains(it));
            assert!(
                is_refused && !is_printed,
                "{words:?} {variable:?}: {exit:#?}"
            );
        }
    }
}
