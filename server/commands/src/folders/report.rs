//! Prints what a plan has changed, or would change.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use conclave_shared::api::folders::PlannedKey;
use conclave_shared::plan::{Difference, PlanSummary};
use serde::Serialize;
use serde_json::json;

use crate::terminal::{Table, print_line};
use crate::tool::ToolError;
use crate::{key_name, say};

/// The fields are the output of `--json`. They are named as in the result of `POST /api/rollback`.
#[derive(Debug, Default, Serialize)]
pub(super) struct PlanReport {
    pub(super) revision: u64,
    #[serde(flatten)]
    pub(super) summary: PlanSummary,
    pub(super) keys: Vec<PlannedKey>,
    pub(super) bytes: u64,
    pub(super) parts: u64,
    /// The revision that a rollback has gone back to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) to: Option<u64>,
    /// The command that takes the change back.
    pub(super) undo: Option<String>,
    pub(super) dry_run: bool,
    /// An earlier run had the same `--id`. Only its revision is known.
    pub(super) replayed: bool,
}

impl PlanReport {
    pub(super) fn print(&self, is_json: bool) -> Result<(), ToolError> {
        if is_json {
            return print_line(&json!(self).to_string());
        }
        let printed = self
            .print_keys()
            .and_then(|()| print_line(&self.last_line()));
        if self.summary.skipped > 0 {
            say(match self.to {
                Some(_) => {
                    "a rollback skips keys with a lease, and keys whose earlier TTL has ended"
                }
                None => "keys with a TTL or a lease belong to running programs, and are skipped",
            });
        }
        self.say_undo();
        printed
    }

    pub(super) fn say_undo(&self) {
        if let Some(command) = &self.undo {
            say(&format!("to take this back: {command}"));
        }
    }

    fn print_keys(&self) -> Result<(), ToolError> {
        let Self { keys, summary, .. } = self;
        let written = keys.iter().map(|it| (word(it.change), &it.key));
        let skipped = summary.skipped_keys.iter().map(|key| ("skipped", key));
        let rows = written
            .chain(skipped)
            .map(|(change, key)| [change.to_owned(), key.clone()]);
        Table::new(["CHANGE", "KEY"]).print(rows)?;
        let (listed, all) = (
            keys.len() + summary.skipped_keys.len(),
            summary.writes() + summary.skipped,
        );
        if (listed as u64) < all {
            say(&format!("only {listed} of the {all} keys are listed"));
        }
        Ok(())
    }

    fn last_line(&self) -> String {
        let (revision, mut counts) = (self.revision, counts(&self.summary));
        if self.parts > 1 {
            counts += &format!(", in {} parts", self.parts);
        }
        if self.replayed {
            format!("revision {revision}: already done under this --id")
        } else if self.dry_run {
            format!("dry run: {counts}")
        } else if self.summary.writes() == 0 {
            counts
        } else {
            format!("revision {revision}: {counts}")
        }
    }
}

/// Returns a text such as `2 added, 1 removed`.
pub(super) fn counts(summary: &PlanSummary) -> String {
    let all = [
        (summary.added, "added"),
        (summary.changed, "changed"),
        (summary.removed, "removed"),
        (summary.skipped, "skipped"),
    ];
    let present = all
        .iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, word)| format!("{count} {word}"));
    let nothing = (summary.writes() == 0).then(|| "no changes".to_owned());
    Vec::from_iter(nothing.into_iter().chain(present)).join(", ")
}

pub(super) const fn word(change: Difference) -> &'static str {
    match change {
        Difference::Added => "added",
        Difference::Changed => "changed",
        Difference::Removed => "removed",
    }
}

pub(super) fn planned_key(key: &[u8], change: Difference) -> PlannedKey {
    let key_base64 = str::from_utf8(key)
        .is_err()
        .then(|| BASE64_STANDARD.encode(key));
    PlannedKey {
        key: key_name::shown(key),
        key_base64,
        change,
    }
}

/// Says how to go on. That is done before the first part, because the command may be killed.
pub(super) fn announce_parts(report: &PlanReport, continuation: &str, undo: Option<&str>) {
    say(&format!(
        "writing {} keys in {} parts; if interrupted, {continuation}",
        report.summary.writes(),
        report.parts
    ));
    if let Some(command) = undo {
        say(&format!(
            "to return to the state before the first part: {command}"
        ));
    }
}
