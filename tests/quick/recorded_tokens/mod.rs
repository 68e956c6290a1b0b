//! Tokens that the cluster has recorded. `tests/faults/network/cut_off_tokens.rs` has a member that
//! hears no leader.

mod commands;
mod limits;
mod listing;
mod records;
mod saved_data;
mod streams;

use conclave_tests::api::tokens::TokenShell;
use serde_json::Value;

/// Returns the row of a name in one part of the list, such as `recorded`.
async fn row(shell: &TokenShell, part: &str, name: &str) -> Value {
    let list = shell.list().await;
    let mut rows = list[part].as_array().expect("rows").iter();
    let found = rows.find(|it| it["name"] == name);
    found
        .unwrap_or_else(|| panic!("no `{name}` in {part} of {list}"))
        .clone()
}
