//! The Python client in web applications, and the speed of its locks.

use std::path::Path;

use conclave_tests::{Cluster, python, settings};

#[tokio::test]
#[ignore = "runs in `cargo xtask test --only faults`"]
async fn every_worker_of_the_web_examples_sees_a_change_within_a_second() {
    let interpreter = settings::web_python().expect("a Python in CONCLAVE_TEST_WEB_PYTHON");
    let cluster = Cluster::builder().secured().start().await;
    python::run(
        &interpreter,
        "faults/python/check_web_examples.py",
        &cluster,
    )
    .await;
}

#[tokio::test]
async fn a_python_waiter_learns_of_its_turn_without_sleeping() {
    let cluster = Cluster::builder().nodes(1).secured().start().await;
    let script = "faults/python/check_handover.py";
    python::run(Path::new("python3"), script, &cluster).await;
}
