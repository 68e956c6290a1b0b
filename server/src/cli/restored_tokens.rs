//! What `restore` and `recover` do with recorded tokens.
//!
//! Saved data can have tokens that were narrowed or replaced later. Keeping them could give access
//! back, and suspending them stops every client, so neither is a default.

use clap::ValueEnum;
use conclave_base::util::text::escape_controls;
use conclave_commands::tool::{Status, ToolError};
use conclave_core::storage::FullState;
use conclave_security::security::{TokenRecord, token_records};
use conclave_shared::api::access::RECORD_KEYS;

const CHOICES: &str = "--tokens keep leaves them valid, even those that were narrowed or replaced \
    since. With --tokens suspend, a name works again after conclave token create NAME --replace";

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(super) enum TokenChoice {
    /// They are valid as saved, even those that were narrowed or replaced since.
    Keep,
    /// A name works again only after conclave token create NAME --replace.
    Suspend,
}

/// Applies the choice to the state. Returns the report's lines, each with its line end.
pub(super) fn apply(
    choice: Option<TokenChoice>,
    state: &mut FullState,
) -> Result<String, ToolError> {
    let Some(names) = listed_names(state) else {
        return Ok(String::new());
    };
    match choice {
        Some(TokenChoice::Keep) => Ok(format!(
            "kept the recorded tokens: {names}\n  \
             repeat the changes that were made to them later, such as token set and --replace\n"
        )),
        Some(TokenChoice::Suspend) => {
            suspend(state);
            Ok(format!(
                "suspended the recorded tokens: {names}\n  \
                 renew each with conclave token create NAME --replace -secret FILE --addr HOST:PORT\n"
            ))
        }
        None => Err(ToolError::new(
            Status::Usage,
            format!(
                "nothing was created, because these recorded tokens need a choice: {names}. {CHOICES}"
            ),
        )),
    }
}

/// Makes each recorded token invalid until it is replaced.
fn suspend(state: &mut FullState) {
    let before = state.state().clone();
    for (key, stored) in before.with_prefix(RECORD_KEYS) {
        let Some(mut record) = TokenRecord::of(stored) else {
            continue;
        };
        record.suspended = true;
        let mut suspended = stored.without_value();
        suspended.value = record.to_json().into();
        state.amend_key(key, suspended);
    }
}

/// Returns the lines of a dry run's report, each with its line end.
pub(super) fn describe(state: &FullState) -> String {
    let lines = |names| format!("recorded tokens: {names}\n  {CHOICES}\n");
    listed_names(state).map(lines).unwrap_or_default()
}

fn listed_names(state: &FullState) -> Option<String> {
    let names = Vec::from_iter(token_records(state.state()).map(|(name, _)| name));
    (!names.is_empty()).then(|| escape_controls(&names.join(", ")))
}
