//! What signals do to a node, with a terminal and without one.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use conclave_tests::cluster::conclave;
use conclave_tests::cluster::node::STOP_WITHIN;
use conclave_tests::settings::PORTABLE;
use conclave_tests::{Cluster, wait_for};
use rustix::process::{Pid, Signal, kill_process};

const SAID_WITHIN: Duration = Duration::from_secs(20);
/// Runs a command in a new terminal. SIGHUP is reset, in case the tests run under `nohup`.
const IN_TERMINAL: &str = "env --default-signal=HUP script --quiet --command";

/// Starts a node through a shell script that receives the node's arguments.
async fn started_by(script: &str) -> Cluster {
    let mut cluster = Cluster::builder().nodes(1).prepare().await;
    let path = cluster[0].working_dir().join("start.sh");
    let program = conclave().display();
    fs::write(&path, format!("#!/bin/sh\nCONCLAVE={program}\n{script}\n")).expect("a script");
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).expect("a program");
    cluster[0].set_binary(Some(&path));
    cluster[0].start().await;
    cluster
}

#[tokio::test]
async fn a_service_continues_after_the_signals_that_logrotate_sends() {
    let cluster = started_by("exec setsid $CONCLAVE \"$@\"").await;
    for signal in [Signal::HUP, Signal::USR1, Signal::USR2] {
        cluster[0].signal(signal);
    }
    wait_for("a line about SIGHUP", SAID_WITHIN, async || {
        let said = cluster[0].stderr();
        said.contains("SIGHUP").then_some(()).ok_or(said)
    })
    .await;
    cluster[0].put("/api/keys/a", "1").await.expect_status(201);
}

#[tokio::test]
async fn a_node_stops_cleanly_when_its_terminal_is_closed() {
    // Without `exec`, the shell that `script` starts would also get SIGHUP and exit before the
    // node.
    let script = format!("exec {IN_TERMINAL} \"exec $CONCLAVE $* 2>log\" /dev/null");
    let mut cluster = started_by(&script).await;
    let log = cluster[0].working_dir().join("log");
    cluster[0].kill();
    wait_for("a clean stop", STOP_WITHIN, async || {
        let said = fs::read_to_string(&log).expect("a log");
        let is_clean = said.contains("SIGHUP: stopping") && said.contains("INFO stopped");
        is_clean.then_some(()).ok_or(said)
    })
    .await;
}

#[tokio::test]
async fn nohup_is_recognised_on_linux_and_by_the_fallback() {
    for portable in [0, 1] {
        for (start, reaction) in [("nohup", "SIGHUP: ignored"), ("", "SIGHUP: stopping")] {
            let node = format!("echo \\$\\$ >pid; exec {start} $CONCLAVE $* >/dev/null 2>log");
            let script = format!("{PORTABLE}={portable} exec {IN_TERMINAL} \"{node}\" /dev/null");
            let mut cluster = started_by(&script).await;
            let folder = cluster[0].working_dir();
            let read = |name: &str| fs::read_to_string(folder.join(name)).expect("a file");
            let id = read("pid").trim().parse().ok().and_then(Pid::from_raw);
            cluster[0].kill();
            let said = wait_for("a line about SIGHUP", SAID_WITHIN, async || {
                let said = read("log");
                said.contains("SIGHUP").then(|| said.clone()).ok_or(said)
            })
            .await;
            if said.contains("SIGHUP: ignored") {
                kill_process(id.expect("the node's id"), Signal::KILL).expect("a running node");
            }
            assert!(said.contains(reaction), "{script}: {said}");
        }
    }
}

#[tokio::test]
async fn sigquit_stops_a_node_cleanly() {
    let mut cluster = Cluster::single().await;
    cluster[0].signal(Signal::QUIT);
    let status = cluster[0].wait_exit(STOP_WITHIN).await;
    assert_eq!(status.code(), Some(0), "{}", cluster[0].log_tail());
}
