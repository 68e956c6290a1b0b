//! What `apply` verifies before it writes: the syntax of changed files, and the user's check.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use conclave_client::Conclave;
use conclave_shared::plan::{KeySet, Plan, PlanAction, join_by_key};
use conclave_shared::syntax::{self, SyntaxFault, ValueFormat};
use conclave_shared::text::decode;

use crate::cli::client::check::Check;
use crate::cli::client::connection::ClusterFlags;
use crate::cli::client::mirror::CandidateFiles;
use crate::cli::client::say;
use crate::cli::tool::{Status, ToolError};
use crate::platform::files;
use crate::util::text::escape_controls;

/// Further broken files, and further warnings, are only counted.
const SHOWN_FILES: usize = 10;

/// Fails if a file that the plan writes does not parse. Equal files are not judged, so that a template
/// that was stored on purpose stops no later change.
pub(super) fn check_syntax(plan: &Plan, folder: &str, directory: &Path) -> Result<(), ToolError> {
    let (mut faults, mut doubts) = (Vec::new(), Vec::new());
    for entry in &plan.entries {
        let (PlanAction::Write(_), Some(value)) = (entry.action, &entry.after) else {
            continue;
        };
        let name = entry.key.strip_prefix(folder.as_bytes());
        let name = String::from_utf8_lossy(name.unwrap_or(&entry.key));
        let about = |problem: String| {
            let file = directory.join(&*name);
            escape_controls(&format!("`{}`: {problem}", file.display()))
        };
        match judge(&name, &value.bytes) {
            Ok(None) => {}
            Ok(Some(doubt)) => doubts.push(about(doubt)),
            Err(fault) => faults.push(about(fault)),
        }
    }
    for doubt in doubts.iter().take(SHOWN_FILES) {
        say(&format!("warning: {doubt}"));
    }
    if doubts.len() > SHOWN_FILES {
        let further = doubts.len() - SHOWN_FILES;
        say(&format!("warning: further files with warnings: {further}"));
    }
    for fault in faults.iter().take(SHOWN_FILES) {
        say(fault);
    }
    let (problem, files) = match faults.len() {
        0 => return Ok(()),
        1 => ("1 file does not parse".to_owned(), "it"),
        count => (format!("{count} files do not parse"), "them"),
    };
    let text = format!(
        "nothing was changed: {problem}; correct {files}, or add --allow-invalid to store {files} anyway, as for templates"
    );
    Err(ToolError::new(Status::Data, text))
}

/// Returns a warning, or the reason for which the file is refused.
fn judge(name: &str, bytes: &[u8]) -> Result<Option<String>, String> {
    let text = decode(bytes);
    let Some(format) = ValueFormat::by_name(name) else {
        let conflict = text.ok().and_then(|text| syntax::merge_conflict(&text));
        return Ok(conflict.map(|it| format!("line {}: {}", it.line, it.reason())));
    };
    let describe = |fault: &SyntaxFault, verdict: &str| {
        let (line, column, word) = (fault.line, fault.column, format.word());
        format!(
            "line {line}, column {column}: {verdict} {word}: {}",
            fault.reason()
        )
    };
    let text = text.map_err(|error| error.to_string())?;
    let parsed = syntax::check(format, &text).map_err(|it| describe(&it, "not valid"))?;
    Ok(parsed
        .doubt
        .map(|it| describe(&it, "some programs refuse this")))
}

/// Returns the folder as the plan would leave it.
pub(super) fn candidate(current: &KeySet, wanted: &KeySet, prunes: bool) -> KeySet {
    let keys = join_by_key(current, wanted).filter_map(|(key, (before, after))| {
        let is_planned = prunes || after.is_some();
        let value = match PlanAction::of(key, before, after) {
            PlanAction::Write(_) if is_planned => after,
            _ => before,
        };
        Some((key.clone(), value?.clone()))
    });
    keys.collect()
}

pub(super) async fn run_check(
    check: &Check,
    connection: &ClusterFlags,
    cluster: &Conclave,
    folder: &str,
    candidate: KeySet,
) -> Result<(), ToolError> {
    let values = candidate.into_iter().filter_map(|(key, value)| {
        let name = key.strip_prefix(folder.as_bytes())?;
        Some((name.to_vec(), Bytes::from(value.bytes)))
    });
    let temporary = std::env::temp_dir();
    let directory = CandidateFiles::write(&temporary, &BTreeMap::from_iter(values), files::PRIVATE)
        .map_err(|error| ToolError::writing(&temporary, &error))?;
    let verdict = directory.check(check, connection, cluster, None).await;
    verdict.map_err(|failure| ToolError::new(Status::No, format!("nothing was changed: {failure}")))
}
