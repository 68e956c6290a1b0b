//! Backward compatibility with releases: responses, exit codes, data directories, backups, and the
//! names of flags, variables, settings, metrics and error codes.
//!
//! Each recording in this folder names the commit of the server that produced
//! it. The server under test gets the same requests and must preserve statuses,
//! exit codes, error codes, JSON field names and types, and significant
//! headers. Additions are allowed, and human-readable text is not compared.
//! `changes.toml` lists the intended differences.
//!
//! After a release, or after adding a request, record again with a released server:
//!
//! ```text
//! CONCLAVE_BIN=path/of/conclave CONCLAVE_RELEASED_COMMIT=f80cfe8 \
//!     CONCLAVE_RELEASED_RECORD=$PWD/tests/released cargo test -p conclave-tests --test released
//! ```

mod answers;
mod commands;
mod difference;
mod directories;
mod members;
mod metrics;
mod names;
mod recording;
mod routes;
mod shape;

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
async fn flags_variables_settings_and_error_codes_have_their_released_names() {
    recording::check("names", &names::facts().await);
}

#[tokio::test]
async fn released_directories_and_backups_are_opened_whole() {
    recording::check("directories", &directories::facts().await);
}
