//! Runs the scripts in `tests/scripts/manual/`, which follow the manual's lessons as a reader does.

use conclave_tests::cluster::conclave;
use conclave_tests::report::skipped;
use conclave_tests::{Cluster, settings};
use tokio::process::Command;

/// Time limit of one script, in seconds.
const LIMIT: &str = "400";
/// The system's own Python, which has the modules that its packages install.
const PYTHON: &str = "/usr/bin/python3";

/// Runs a script as process 1 of new namespaces, so that no node outlives it. The test is skipped
/// if the shell command `probe` fails there.
pub(crate) async fn follow(script: &str, namespaces: &str, probe: &str) {
    let isolated = || {
        let mut command = Command::new("timeout");
        command.args([
            "--signal=KILL",
            LIMIT,
            "unshare",
            namespaces,
            "--kill-child",
            "--mount-proc",
        ]);
        command
    };
    let probe = format!("ip link set lo up && type curl {PYTHON} && {probe}");
    let probed = isolated().args(["bash", "-c", &probe]).output().await;
    if !probed.is_ok_and(|output| output.status.success()) {
        return skipped(&format!("needs `unshare {namespaces}`, and `{probe}`"));
    }
    // Nothing is started here. The cluster reserves the machine's capacity for the script's nodes.
    let reserved = Cluster::builder().prepare().await;
    let mut words = script.split(' ');
    let script = words.next().expect("a script");
    let script = format!("{}/scripts/manual/{script}", env!("CARGO_MANIFEST_DIR"));
    let mut command = isolated();
    command
        .args([PYTHON, "-B", &script])
        .args(words)
        .env("CONCLAVE", conclave())
        .current_dir(reserved.folder());
    let output = command.output().await.expect("timeout starts");
    let [out, errors] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    assert!(
        output.status.success(),
        "{}:\n{out}\n{errors}",
        output.status
    );
}

/// Runs the `sh run` blocks of each page against new nodes.
async fn run_examples(pages: &str) {
    for page in pages.split(' ') {
        follow(&format!("examples.py {page}.md"), "-rnp", "type jq").await;
    }
}

#[tokio::test]
async fn examples_for_keys_and_locks() {
    run_examples(
        "http-api concepts limits cli folders reads transactions locks leases multi-master faq",
    )
    .await;
}

#[tokio::test]
async fn examples_for_operators() {
    run_examples("cluster backup monitoring compatibility upgrading security etcd quotas teams")
        .await;
}

#[tokio::test]
#[ignore = "runs in `cargo xtask test --only faults`"]
async fn every_example_of_python_and_javascript_runs() {
    settings::web_python().expect("a Python in CONCLAVE_TEST_WEB_PYTHON");
    let probe = "node --experimental-eventsource --experimental-websocket --eval 0";
    follow("programs.py", "-rnp", probe).await;
}

#[tokio::test]
async fn the_tutorial_shows_what_its_commands_print() {
    follow("tutorial.py", "-rnp", "true").await;
}

#[tokio::test]
async fn the_compose_file_forms_a_secured_cluster_that_backs_itself_up() {
    let probe = format!("type docker-compose && {PYTHON} -c 'import yaml'");
    follow("compose.py", "-np", &probe).await;
}

async fn check_addresses(scenarios: &[&str]) {
    for scenario in scenarios {
        follow(
            &format!("addresses.py {scenario}"),
            "-rnp",
            "ip link add type veth && ip link add type bridge",
        )
        .await;
    }
}

#[tokio::test]
async fn equal_containers_form_one_cluster_and_find_it_at_new_addresses() {
    check_addresses(&["discovery", "listed"]).await;
}

#[tokio::test]
async fn a_returning_member_gives_its_address_to_an_unknown_leader() {
    check_addresses(&["returning", "plain_first"]).await;
}

#[tokio::test]
async fn ports_and_addresses_leave_loopback_only_where_the_manual_says() {
    check_addresses(&["loopback", "ports"]).await;
}
