//! What `apply` verifies before it writes: the lifetimes of its keys, the syntax of changed files,
//! and the user's check.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use conclave_base::platform::files;
use conclave_base::util::text::escape_controls;
use conclave_client::Conclave;
use conclave_shared::plan::{KeySet, Plan, PlanAction, PlanValue, join_by_key};
use conclave_shared::syntax::{self, SyntaxFault, ValueFormat};
use conclave_shared::text::{TextFault, decode};

use crate::check::Check;
use crate::connection::ClusterFlags;
use crate::mirror::CandidateFiles;
use crate::tool::{Status, ToolError};
use crate::{key_name, say};

/// Further broken files, and further warnings, are only counted.
const MAX_SHOWN_FILES: usize = 10;
/// Endings of documents, which may quote a merge conflict.
const DOCUMENTS: [&str; 7] = ["md", "markdown", "txt", "rst", "adoc", "patch", "diff"];

/// Returns true if a permanent value is wanted where a running program has its key.
pub(super) fn meets_expiring(current: Option<&PlanValue>, wanted: Option<&PlanValue>) -> bool {
    current.is_some_and(|it| it.is_temporary) && wanted.is_some_and(|it| !it.is_temporary)
}

/// Fails if the plan skips a permanent key of its source. That key would be missing after the expiry.
pub(super) fn refuse_expiring(plan: &Plan) -> Result<(), ToolError> {
    let entries = plan.entries.iter();
    let mut met = entries.filter(|it| meets_expiring(it.before.as_ref(), it.after.as_ref()));
    let Some(key) = met.next().map(|it| key_name::shown(&it.key)) else {
        return Ok(());
    };
    let (subject, pronoun) = match met.count() {
        0 => (format!("`{key}` has"), "it"),
        more => (format!("`{key}` and {more} more have"), "them"),
    };
    let text = format!(
        "nothing was changed: {subject} a TTL or a lease, but not in the source; delete {pronoun} with `conclave del`, wait for the expiry, or leave {pronoun} out of the source"
    );
    Err(ToolError::new(Status::No, escape_controls(&text)))
}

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
    for doubt in doubts.iter().take(MAX_SHOWN_FILES) {
        say(&format!("warning: {doubt}"));
    }
    if doubts.len() > MAX_SHOWN_FILES {
        let further = doubts.len() - MAX_SHOWN_FILES;
        say(&format!("warning: further files with warnings: {further}"));
    }
    for fault in faults.iter().take(MAX_SHOWN_FILES) {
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
    let Some(format) = ValueFormat::by_name(name) else {
        return judge_conflict(name, bytes);
    };
    let describe = |fault: &SyntaxFault, verdict: &str| {
        let (line, column, word) = (fault.line, fault.column, format.word());
        format!(
            "line {line}, column {column}: {verdict} {word}: {}",
            fault.reason()
        )
    };
    let text = decode(bytes).map_err(|error| error.to_string())?;
    let parsed = syntax::check(format, &text).map_err(|it| describe(&it, "not valid"))?;
    Ok(parsed
        .doubt
        .map(|it| describe(&it, "some programs refuse this")))
}

/// Judges a file of an unknown format. A single marker may be its content, and only gets a warning.
fn judge_conflict(name: &str, bytes: &[u8]) -> Result<Option<String>, String> {
    let text = match decode(bytes) {
        Ok(text) => text,
        // A `.properties` file is often in ISO 8859-1.
        Err(error) if error.fault == TextFault::NotUtf8 => String::from_utf8_lossy(bytes),
        Err(_) => return Ok(None),
    };
    let Some(marker) = syntax::merge_conflict(&text) else {
        return Ok(None);
    };
    let problem = format!("line {}: {}", marker.line, marker.reason());
    let mut lines = text.lines();
    let is_whole = lines.any(|it| it.starts_with("<<<<<<< "))
        && lines.any(|it| it == "=======")
        && lines.any(|it| it.starts_with(">>>>>>> "));
    let ending = name.rsplit_once('.').map_or("", |(_, ending)| ending);
    if is_whole && !DOCUMENTS.iter().any(|it| it.eq_ignore_ascii_case(ending)) {
        return Err(problem);
    }
    Ok(Some(problem))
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
    plan: &Plan,
    candidate: KeySet,
) -> Result<(), ToolError> {
    let values = candidate.into_iter().filter_map(|(key, value)| {
        let name = key.strip_prefix(folder.as_bytes())?;
        Some((name.to_vec(), Bytes::from(value.bytes)))
    });
    let temporary = std::env::temp_dir();
    let directory = CandidateFiles::write(
        &temporary,
        &BTreeMap::from_iter(values),
        files::PRIVATE_FILE_MODE,
    )
    .map_err(|error| ToolError::writing(&temporary, &error))?;
    for entry in &plan.entries {
        let is_written = matches!(entry.action, PlanAction::Write(_)) && entry.after.is_some();
        let name = entry.key.strip_prefix(folder.as_bytes());
        if is_written && !name.is_some_and(|name| directory.has(name)) {
            let key = escape_controls(&key_name::shown(&entry.key));
            let text = format!(
                "nothing was changed: `{key:.200}` cannot be a file, so the check would not see it; rename it, or delete the key that it clashes with"
            );
            return Err(ToolError::new(Status::No, text));
        }
    }
    let verdict = directory.check(check, connection, cluster, None).await;
    verdict.map_err(|failure| ToolError::new(Status::No, format!("nothing was changed: {failure}")))
}
