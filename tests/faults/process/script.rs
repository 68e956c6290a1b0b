//! Runs a shell script in its own network, mount and process namespaces.
//!
//! The network has a second address, which a node sees as another machine.

use std::time::Duration;

use conclave_tests::Cluster;
use conclave_tests::cluster::conclave;
use conclave_tests::report::skipped;
use tokio::process::Command;

/// Time limit of one script, in seconds.
const LIMIT: &str = "180";

/// Returns a `bash` that runs for at most `seconds`. The kernel ends all its descendants with it, so
/// none can keep the output open.
fn isolated_bash(namespaces: &str, seconds: &str) -> Command {
    // `exit` keeps the outer shell as process 1, which collects orphans.
    let init = r#"timeout --kill-after=5 "$@"; exit"#;
    let mut command = Command::new("unshare");
    command
        .args([namespaces, "--pid", "--kill-child", "--mount-proc"])
        .args(["bash", "-c", init, "init", seconds, "bash"])
        .kill_on_drop(true);
    command
}

async fn succeeds(namespaces: &str, probe: &str) -> bool {
    let probed = isolated_bash(namespaces, LIMIT)
        .args(["-c", probe])
        .output()
        .await;
    probed.is_ok_and(|output| output.status.success())
}

/// Runs a script, given by its path below `tests/scripts/` and its arguments.
pub(crate) async fn run(script: &str) {
    run_with("-rn", script).await;
}

pub(crate) async fn run_with(namespaces: &str, script: &str) {
    let probe = "ip link set lo up && type curl openssl jq pgrep script /usr/sbin/nginx && ls /usr/lib/*/faketime";
    if !succeeds(namespaces, probe).await {
        return skipped(&format!(
            "needs `unshare {namespaces} --pid`, ip, curl, openssl, jq, pgrep, script, nginx and libfaketime"
        ));
    }
    // Nothing is started here. The cluster reserves the machine's capacity for the script's nodes.
    let reserved = Cluster::builder().prepare().await;
    let (script, argument) = script.split_once(' ').unwrap_or((script, ""));
    let script = format!("{}/scripts/{script}", env!("CARGO_MANIFEST_DIR"));
    let output = isolated_bash(namespaces, LIMIT)
        .args([&script, argument])
        .env("CONCLAVE", conclave())
        .current_dir(reserved.folder())
        .output()
        .await
        .expect("unshare starts");
    assert!(
        output.status.success(),
        "{}:\n{}",
        output.status,
        String::from_utf8_lossy(&output.stderr)
    );
}

#[tokio::test]
async fn a_failed_or_hung_script_ends_although_it_has_started_a_daemon() {
    if !succeeds("-rn", "true").await {
        return skipped("needs `unshare -rnp`");
    }
    for (last_command, seconds, code) in [("exit 3", LIMIT, 3), ("sleep 300", "1", 124)] {
        let script = format!("setsid -f sleep 300; {last_command}");
        let output = isolated_bash("-rn", seconds).args(["-c", &script]).output();
        let output = tokio::time::timeout(Duration::from_secs(30), output).await;
        let output = output.expect("the output ends with the script");
        assert_eq!(output.unwrap().status.code(), Some(code));
    }
}
