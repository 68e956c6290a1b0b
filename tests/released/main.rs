//! Backward compatibility: with the previous release's responses, output, exit codes, client
//! libraries, and names of flags, variables, settings, metrics and error codes; and with the data
//! directories and backups of every release.
//!
//! Each release has a folder, named after its version, with its stored data and what that contains.
//! Only the newest folder also has answers. The server under test gets the same requests and must
//! preserve statuses, exit codes, error codes, JSON field names and types, and significant headers.
//! Additions are allowed, and human-readable text is not compared. `changes.toml` lists the intended
//! differences.
//!
//! After a release, add its commit to `releases.txt` and record its server. Then delete the answers
//! of the release before it, which `ANSWERS` in `recording.rs` lists. Record the newest release
//! again after adding a request:
//!
//! ```text
//! CONCLAVE_BIN=path/of/conclave CONCLAVE_RELEASED_COMMIT=5822dde3 \
//!     CONCLAVE_RELEASED_RECORD=$PWD/tests/released/0.9.0 cargo test --test released
//! ```

#![cfg(target_os = "linux")]

mod answers;
mod client_commands;
mod client_crate;
mod commands;
mod conditions;
mod difference;
mod directories;
mod etcd;
mod etcd_streams;
mod folder_commands;
mod folder_routes;
mod format4;
mod format5;
mod format6;
mod healed;
mod histories;
mod killed;
mod marked;
mod members;
mod metrics;
mod names;
mod padded;
mod python;
mod recording;
mod routes;
mod secured;
mod secured_backup;
mod shape;
mod sharing_routes;
mod sources;
mod turn;

#[tokio::test]
async fn every_route_of_a_node_answers_as_released() {
    recording::check("routes", &routes::facts().await);
}

#[tokio::test]
async fn members_come_and_go_as_released() {
    recording::check("members", &members::facts().await);
}

#[tokio::test]
async fn every_command_ends_as_released() {
    recording::check("commands", &commands::facts().await);
}

#[tokio::test]
async fn every_client_command_prints_and_ends_as_released() {
    recording::check("client-commands", &client_commands::facts().await);
}

#[tokio::test]
async fn every_folder_command_prints_and_ends_as_released() {
    recording::check("folder-commands", &folder_commands::facts().await);
}

#[tokio::test]
async fn every_kind_of_source_gives_its_released_keys() {
    recording::check("sources", &sources::facts().await);
}

#[tokio::test]
async fn the_etcd_api_answers_as_released() {
    recording::check("etcd", &etcd::facts().await);
}

#[tokio::test]
async fn flags_variables_settings_and_error_codes_have_their_released_names() {
    recording::check("names", &names::facts().await);
}

#[tokio::test]
async fn released_directories_and_backups_are_opened_whole() {
    let mut opened = Vec::new();
    for (release, folder) in recording::folders("directories") {
        opened.push((release, directories::facts(&folder, &[]).await));
    }
    recording::check_each("directories", &opened);

    // Only this release can keep a cluster in format 5.
    let mut folders = recording::folders("keep-format");
    folders.retain(|(release, _)| release == "5822dde3");
    for (release, folder) in folders {
        let facts = directories::facts(&folder.join("keep-format"), &["-keep-format"]).await;
        recording::check_each("keep-format", &[(release, facts)]);
    }
}

#[tokio::test]
async fn the_directory_of_a_killed_release_is_opened_whole() {
    let mut opened = Vec::new();
    for (release, folder) in recording::folders("killed") {
        opened.push((release, killed::facts(&folder).await));
    }
    recording::check_each("killed", &opened);
}

#[tokio::test]
async fn a_healed_member_and_a_read_replica_of_a_release_are_opened_whole() {
    let mut opened = Vec::new();
    for (release, folder) in recording::folders("healed") {
        opened.push((release, healed::facts(&folder).await));
    }
    recording::check_each("healed", &opened);
}

#[tokio::test]
async fn the_marks_in_a_released_directory_are_obeyed() {
    let mut opened = Vec::new();
    for (release, folder) in recording::folders("marked") {
        opened.push((release, marked::facts(&folder).await));
    }
    recording::check_each("marked", &opened);
}

#[tokio::test]
async fn a_secured_node_and_its_commands_answer_as_released() {
    recording::check("secured", &secured::facts().await);
}
