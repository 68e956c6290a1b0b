//! Records after a restart, a restore, a recovery and a change of the secret.

use std::fs;

use conclave_tests::Cluster;
use conclave_tests::api::tokens::TokenShell;
use conclave_tests::api::tokens::WriteVerdict::{Allowed, Unauthenticated};
use conclave_tests::tools::{run, text};

use super::row;

/// Stops the node, and moves its data directory to `old`.
async fn retire(shell: &mut TokenShell) {
    let cluster = &mut shell.served.cluster;
    cluster[0].stop().await;
    fs::rename(cluster[0].data_dir(), cluster.folder().join("old")).expect("a moved directory");
}

/// Completes a `restore` or `recover` so that it makes the node's data directory.
fn for_node(shell: &TokenShell, command: &str) -> String {
    let node = shell.node(0);
    format!(
        "{command} --out {} --id {}",
        text(&node.data_dir()),
        node.name()
    )
}

/// Checks that a command lists the names and needs a choice, and then starts the node with `choice`.
async fn start_anew(shell: &mut TokenShell, command: &str, choice: &str) {
    retire(shell).await;
    shell
        .says(
            &format!("{command} --dry-run"),
            0,
            "recorded tokens: cron, jobs\n",
        )
        .await;
    let line = for_node(shell, command);
    let refused = shell.run(&line, 64).await;
    refused.assert_refused(&["cron, jobs", "--tokens keep", "--tokens suspend"]);
    assert!(!shell.node(0).data_dir().exists());
    shell
        .says(
            &format!("{line} --tokens {choice}"),
            0,
            "recorded tokens: cron, jobs\n",
        )
        .await;
    shell.served.cluster[0].start().await;
}

/// Records `cron` and `jobs`, writes the backup `saved`, and returns the token of `jobs`.
async fn backed_up() -> (TokenShell, String) {
    let shell = TokenShell::single().await;
    shell.record("cron status").await;
    let token = shell.record("jobs write:jobs/").await;
    shell.run("backup --out saved", 0).await;
    (shell, token)
}

async fn assert_suspends(command: &str) {
    let (mut shell, token) = backed_up().await;
    start_anew(&mut shell, command, "suspend").await;
    assert_eq!(row(&shell, "recorded", "jobs").await["state"], "suspended");
    let offline = shell.offline("jobs write:jobs/").await;
    shell
        .says("token reissue jobs -secret secret", 1, "suspended")
        .await;
    for refused in [&token, &offline] {
        assert_eq!(shell.write(0, refused, "jobs/1").await, Unauthenticated);
    }
    let renewed = shell.record("jobs --replace").await;
    assert_eq!(shell.write(0, &renewed, "jobs/1").await, Allowed);
    assert_eq!(shell.write(0, &token, "jobs/1").await, Unauthenticated);
    assert_eq!(row(&shell, "recorded", "cron").await["state"], "suspended");
}

#[tokio::test]
async fn a_restore_suspends_tokens_until_they_are_replaced() {
    assert_suspends("restore --in saved").await;
}

#[tokio::test]
async fn a_recovery_suspends_tokens_until_they_are_replaced() {
    assert_suspends("recover --data-dir old").await;
}

#[tokio::test]
async fn a_restore_keeps_tokens_as_they_were_saved() {
    let (mut shell, saved) = backed_up().await;
    let later = shell.record("jobs --replace").await;
    start_anew(&mut shell, "restore --in saved", "keep").await;
    assert_eq!(shell.write(0, &saved, "jobs/1").await, Allowed);
    assert_eq!(shell.write(0, &later, "jobs/1").await, Unauthenticated);
}

#[tokio::test]
async fn the_choice_is_accepted_without_records() {
    let mut shell = TokenShell::single().await;
    shell.run("backup --out saved", 0).await;
    retire(&mut shell).await;
    for line in [
        "restore --in saved --out a --tokens keep",
        "restore --in saved --out b --tokens suspend",
        "recover --data-dir old --out c --tokens suspend",
    ] {
        let report = shell.run(line, 0).await.stdout;
        assert!(!report.contains("recorded tokens"), "{report}");
    }
}

#[tokio::test]
async fn a_reissued_token_gets_through_a_change_of_the_secret() {
    // The harness does not know these secrets, so only commands call the node.
    let mut cluster = Cluster::builder().nodes(1).prepare().await;
    let (folder, address) = (cluster.folder().to_owned(), cluster[0].http_address());
    let command = async |line: &str, status| {
        let line = line.replace("NODE", &format!("--addr {address}"));
        run(&folder, &Vec::from_iter(line.split(' ')), status)
            .await
            .stdout
    };
    let save = |file: &str, content: String| fs::write(folder.join(file), content).unwrap();
    let mut start_with = async |secrets: &[&str]| {
        let read = |file: &&str| fs::read_to_string(folder.join(file)).unwrap();
        save("current", secrets.iter().map(read).collect());
        save("ca.pem", command("secret certificate current", 0).await);
        let node = &mut cluster[0];
        if node.is_started() {
            node.stop().await;
        } else {
            node.add_args(["-secret", &text(&folder.join("current"))]);
        }
        node.start().await;
    };
    command("secret create old", 0).await;
    command("secret create new", 0).await;

    start_with(&["old"]).await;
    save(
        "first",
        command("token create jobs write:jobs/ -secret old NODE", 0).await,
    );
    start_with(&["old", "new"]).await;
    save(
        "second",
        command("token reissue jobs -secret new -cacert ca.pem NODE", 0).await,
    );
    for file in ["first", "second"] {
        command(
            &format!("put jobs/1 1 --token {file} --cacert ca.pem NODE"),
            0,
        )
        .await;
    }
    start_with(&["new"]).await;
    command("put jobs/1 1 --token first --cacert ca.pem NODE", 77).await;
    command("put jobs/1 1 --token second --cacert ca.pem NODE", 0).await;
    command("put other 1 --token second --cacert ca.pem NODE", 77).await;
}
