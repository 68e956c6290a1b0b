//! Runs a shell script in its own network namespace.
//!
//! The namespace has a second address, which a node sees as another machine.

use conclave_tests::Cluster;
use conclave_tests::cluster::conclave;
use conclave_tests::report::skipped;
use tokio::process::Command;

/// Time limit of one script, in seconds.
const LIMIT: &str = "180";

/// Runs a script, given by its path below `tests/` and its arguments.
pub(super) async fn run(script: &str) {
    run_with("-rn", script).await;
}

pub(super) async fn run_with(namespaces: &str, script: &str) {
    let probe = "ip link set lo up && type curl openssl jq pgrep script /usr/sbin/nginx && ls /usr/lib/*/faketime";
    let probed = Command::new("unshare")
        .args([namespaces, "bash", "-c", probe])
        .output()
        .await;
    if !probed.is_ok_and(|output| output.status.success()) {
        return skipped(&format!(
            "needs `unshare {namespaces}`, ip, curl, openssl, jq, pgrep, script, nginx and libfaketime"
        ));
    }
    // Nothing is started here. The cluster reserves the machine's capacity for the script's nodes.
    let reserved = Cluster::builder().prepare().await;
    let (script, argument) = script.split_once(' ').unwrap_or((script, ""));
    let script = format!("{}/{script}", env!("CARGO_MANIFEST_DIR"));
    let mut command = Command::new("timeout");
    command
        .args([LIMIT, "unshare", namespaces, "bash", &script, argument])
        .env("CONCLAVE", conclave());
    let output = command
        .current_dir(reserved.folder())
        .kill_on_drop(true)
        .output()
        .await
        .expect("timeout starts");
    assert!(
        output.status.success(),
        "{}:\n{}",
        output.status,
        String::from_utf8_lossy(&output.stderr)
    );
}
