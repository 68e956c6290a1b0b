//! `conclave watch` and `conclave mirror` with a command that fails.

use std::fs;

use conclave_tests::api::key_history::put;
use conclave_tests::cluster::RECOVERED_WITHIN as SOON;
use conclave_tests::{Cluster, wait_for};

use super::{RunningCommand, command};

/// Fails until the file `go` exists. Then it keeps its input, and the last revision.
const HOOK: &str = "test -e go && cat >>events && echo $CONCLAVE_REVISION >handled";

fn start(cluster: &Cluster, line: &str) -> RunningCommand {
    fs::write(cluster.folder().join("hook"), HOOK).expect("a new file");
    let line = format!("{line} -a {} -- sh hook", cluster[0].http_address());
    RunningCommand::start(cluster.folder(), &line)
}

fn read(cluster: &Cluster, name: &str) -> String {
    fs::read_to_string(cluster.folder().join(name)).unwrap_or_default()
}

async fn mend_hook(cluster: &Cluster, revision: u64) {
    fs::write(cluster.folder().join("go"), "").expect("a new file");
    wait_for("a successful run", SOON, async || {
        let found = read(cluster, "handled");
        (found.trim().parse() == Ok(revision))
            .then_some(())
            .ok_or(found)
    })
    .await;
}

#[tokio::test]
async fn a_watch_repeats_a_failed_run_and_loses_no_change_in_a_restart() {
    let cluster = Cluster::single().await;
    put(&cluster[0], "app/a", "1").await;
    let line = "watch app/ --since 0 --state state";
    for flag in ["--first", "--stop"] {
        command(&cluster, &format!("{line} {flag} -- false"), 1).await;
    }
    let mut watch = start(&cluster, line);
    watch.says("again in 2s").await;
    watch.child.kill().await.unwrap();

    let watch = start(&cluster, line);
    watch.says("again in 2s").await;
    mend_hook(&cluster, put(&cluster[0], "app/b", "2").await).await;
    let events = read(&cluster, "events");
    let lines = Vec::from_iter(events.lines());
    assert!(
        matches!(lines[..], [a, b] if a.contains("app/a") && b.contains("app/b")),
        "{events}"
    );
}

#[tokio::test]
async fn a_failed_command_runs_again_without_a_further_change() {
    for line in ["watch app/ --since 0", "mirror app out"] {
        let cluster = Cluster::single().await;
        let revision = put(&cluster[0], "app/a", "1").await;
        let running = start(&cluster, line);
        running.says("again in 2s").await;
        mend_hook(&cluster, revision).await;
    }
}
