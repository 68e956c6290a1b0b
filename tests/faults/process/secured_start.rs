//! Runs the scripts in `tests/scripts/security/`, which use the program, curl and openssl as an operator does.

use super::script::{run, run_with};

#[tokio::test]
async fn only_nodes_with_the_secret_form_a_cluster_at_any_date() {
    run("security/nodes.sh").await;
}

#[tokio::test]
async fn clients_and_tools_need_https_and_a_token() {
    run("security/clients.sh").await;
}

#[tokio::test]
async fn flags_and_the_directory_decide_whether_a_node_is_secured() {
    run("security/flags.sh").await;
}

#[tokio::test]
async fn public_addresses_need_credentials_or_insecure() {
    run("security/public.sh").await;
}

#[tokio::test]
async fn browsers_reach_an_open_cluster_only_under_its_names() {
    run("security/host-names.sh").await;
}

#[tokio::test]
async fn an_open_cluster_is_secured_without_a_failed_write() {
    run("security/securing.sh").await;
}

#[tokio::test]
async fn the_secret_changes_without_a_failed_write() {
    run("security/new-secret.sh").await;
}

#[tokio::test]
async fn clients_see_a_company_certificate_and_its_renewal() {
    run("security/certificate.sh").await;
}

#[tokio::test]
async fn existing_client_certificates_work_only_on_the_etcd_port() {
    run("security/client-authority.sh").await;
}

#[tokio::test]
async fn containers_that_lose_all_volumes_come_back_as_the_manual_says() {
    run_with("-mn", "security/drill.sh").await;
}

#[tokio::test]
async fn the_etcd_port_takes_certificates_and_reports_a_restore() {
    run("security/etcd.sh").await;
}

#[tokio::test]
async fn slips_with_secrets_and_addresses_are_reported() {
    run("security/mistakes.sh").await;
}
