//! Runs the scripts in `tests/scripts/commands/`, which use the client commands as a shell's user does.

use super::script::{run, run_with};

#[tokio::test]
async fn keys_and_members_are_managed_from_a_shell() {
    run("commands/keys.sh").await;
}

#[tokio::test]
async fn lock_watch_and_demo_leave_no_process_behind() {
    run("commands/processes.sh").await;
}

#[tokio::test]
async fn no_process_of_a_job_outlives_its_lock() {
    run("commands/jobs.sh").await;
}

#[tokio::test]
async fn commands_in_scripts_do_what_was_meant_or_say_why_not() {
    run("commands/scripts.sh").await;
}

#[tokio::test]
async fn commands_wait_for_the_cluster_and_notice_a_new_one() {
    run("commands/outages.sh").await;
}

#[tokio::test]
async fn leases_and_leading_slashes_work_from_a_shell() {
    run("commands/leases.sh").await;
}

#[tokio::test]
async fn erasing_asks_first_and_names_the_members_that_have_not_finished() {
    run("commands/erasing.sh").await;
}

#[tokio::test]
async fn a_registered_service_outlasts_an_outage_but_no_refusal() {
    run("commands/registry.sh").await;
}

#[tokio::test]
async fn a_service_is_registered_only_while_it_can_serve() {
    run("commands/service-checks.sh").await;
}

#[tokio::test]
async fn instances_behind_nginx_are_replaced_without_a_failed_request() {
    run("commands/nginx-services.sh").await;
}

#[tokio::test]
async fn the_history_and_the_audit_log_name_tokens_and_keys() {
    run("commands/authors.sh").await;
}

#[tokio::test]
async fn a_folder_configures_nginx_and_is_rolled_back_and_restored() {
    run("commands/nginx-folder.sh").await;
}

#[tokio::test]
async fn a_mirror_survives_a_full_disk_a_gap_and_a_new_cluster() {
    run_with("-rmn", "commands/mirror.sh").await;
}

#[tokio::test]
async fn binary_and_long_keys_work_from_a_shell() {
    run("commands/binary-keys.sh").await;
}

#[tokio::test]
async fn commands_work_with_a_token_while_a_node_restarts_all_the_time() {
    run("commands/restarts.sh secured").await;
}
