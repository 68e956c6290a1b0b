//! What only the Python client has. `clients` tests it under faults, beside the other clients.

use std::path::Path;

use conclave_tests::{Cluster, python};

async fn run(script: &str) {
    let cluster = Cluster::builder().nodes(1).secured().start().await;
    let script = format!("faults/python/{script}");
    python::run(Path::new("python3"), &script, &cluster).await;
}

#[tokio::test]
async fn a_mirror_shows_whole_revisions_and_can_be_closed() {
    run("check_mirror.py").await;
}

#[tokio::test]
async fn a_forked_child_has_current_values_and_leaves_its_parents_locks_alone() {
    run("check_forks.py").await;
}

#[tokio::test]
async fn a_wait_for_a_lock_has_a_limit_and_surrounding_locks_fence_writes() {
    run("check_locks.py").await;
}

#[tokio::test]
async fn counters_limits_and_quotas_work_also_across_lost_responses() {
    run("check_sharing.py").await;
}

#[tokio::test]
async fn connections_are_reused_and_credentials_stay_secret() {
    run("check_connections.py").await;
}

#[tokio::test]
async fn a_silent_node_is_passed_over_and_a_listing_is_one_request() {
    run("check_links.py").await;
}

#[tokio::test]
async fn a_registration_follows_its_check_and_ends_before_a_signal_is_handled() {
    run("check_register.py").await;
}
