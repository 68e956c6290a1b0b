//! Runs the scripts in `tests/security/`, which use the program, curl and openssl as an operator does.
//!
//! Each script gets its own network namespace with a second address, which a node sees as another machine.

use conclave_tests::Cluster;
use conclave_tests::cluster::conclave;
use conclave_tests::report::skipped;
use tokio::process::Command;

/// Time limit of one script, in seconds.
const LIMIT: &str = "180";

async fn run(script: &str) {
    run_with("-rn", script).await;
}

async fn run_with(namespaces: &str, script: &str) {
    let probe = "ip link set lo up && type curl openssl && ls /usr/lib/*/faketime";
    let probed = Command::new("unshare")
        .args([namespaces, "bash", "-c", probe])
        .output()
        .await;
    if !probed.is_ok_and(|output| output.status.success()) {
        return skipped(&format!(
            "needs `unshare {namespaces}`, ip, curl, openssl and libfaketime"
        ));
    }
    // Nothing is started here. The cluster reserves the machine's capacity for the script's nodes.
    let reserved = Cluster::builder().prepare().await;
    let script = format!("{}/security/{script}", env!("CARGO_MANIFEST_DIR"));
    let mut command = Command::new("timeout");
    command
        .args([LIMIT, "unshare", namespaces, "bash", &script])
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

#[tokio::test]
async fn only_nodes_with_the_secret_form_a_cluster_at_any_date() {
    run("nodes.sh").await;
}

#[tokio::test]
async fn clients_and_tools_need_https_and_a_token() {
    run("clients.sh").await;
}

#[tokio::test]
async fn flags_and_the_directory_decide_whether_a_node_is_secured() {
    run("flags.sh").await;
}

#[tokio::test]
async fn clients_see_a_company_certificate_and_its_renewal() {
    run("certificate.sh").await;
}

#[tokio::test]
async fn containers_that_lose_all_volumes_come_back_as_the_manual_says() {
    run_with("-mn", "drill.sh").await;
}
