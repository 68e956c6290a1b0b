//! Carries out the plans of `apply`, `cp` and `mv`.

use conclave_client::{Conclave, Error};
use conclave_shared::limits;
use conclave_shared::plan::{PartRoom, Plan, PlanAction, PlanEntry, PlanPart, PlanValue};
use conclave_state::quota_plan::QuotaPlan;
use serde::Deserialize;

use super::plan_flags::PlanFlags;
use super::report::{PlanReport, announce_parts, planned_key};
use crate::connection::GuardFlags;
use crate::key_name;
use crate::terminal::progress;
use crate::tool::{Status, ToolError};

/// Enough for the condition on one lock, even if JSON escapes every byte of its name.
const LOCK_CONDITION_BYTES: usize = 8 * limits::LOCK_NAME_BYTES;

/// Applies a plan to the cluster. For a plan of several revisions, the printed undo commands roll
/// back each of `folders`, in that order.
pub(super) async fn carry_out(
    flags: &PlanFlags,
    cluster: &Conclave,
    plan: &Plan,
    guards: &[PlanEntry],
    folders: &[&str],
) -> Result<PlanReport, ToolError> {
    let mut report = describe(plan)?;
    let room = part_room(&flags.write.guard);
    let mut parts = plan.parts(room);
    if flags.parts && parts.len() > 1 {
        parts = (fit_quotas(cluster, plan, room, folders).await?).unwrap_or(parts);
    }
    report.parts = parts.len() as u64;
    flags.check_size(&report)?;
    if flags.dry_run {
        report.revision = try_parts(flags, cluster, &parts).await?;
    } else if let [part] = &mut parts[..] {
        if !part.entries.is_empty() {
            part.add_guards(guards, room);
        }
        let write = flags.write.named(cluster.transaction(part.json()));
        report.revision = write
            .send()
            .await
            .map_err(|error| refusal(flags, error, part))?
            .revision;
        let in_parts = report.keys.len() > limits::PLAN_KEYS;
        report.undo = (!report.keys.is_empty())
            .then(|| flags.repeated.rollback_revision(report.revision, in_parts));
    } else {
        // A missing permission or an invalid key must not leave half of the plan written.
        try_parts(flags, cluster, &parts).await?;
        let before = try_parts(flags, cluster, &[PlanPart::default()]).await?;
        let commands = folders
            .iter()
            .map(|folder| flags.repeated.rollback_folder(folder, before));
        report.undo = Some(Vec::from_iter(commands).join(" && "));
        announce_parts(
            &report,
            "run the same command again",
            report.undo.as_deref(),
        );
        let revisions = write_parts(flags, cluster, &parts, &mut report).await?;
        report.undo = flags
            .repeated
            .rollback_parts(&revisions, report.undo.take());
        flags.finish_parts(cluster, &mut report).await?;
    }
    Ok(report)
}

/// Fails if the plan exceeds a quota. Returns parts that pass, or `None` if any parts do.
async fn fit_quotas<'a>(
    cluster: &Conclave,
    plan: &'a Plan,
    mut room: PartRoom,
    folders: &[&str],
) -> Result<Option<Vec<PlanPart<'a>>>, ToolError> {
    let mut quotas = Vec::new();
    for folder in folders {
        // Whoever may list a folder also gets the quotas around it.
        quotas.extend(cluster.quotas(folder).await?);
    }
    let (mut sized, mut writes) = (QuotaPlan::new(quotas), Vec::new());
    let value = |side: &'a Option<PlanValue>| side.as_ref().map(|it| &it.bytes[..]);
    for (entries, bytes) in plan.writes() {
        let change = |it: &'a PlanEntry| (&it.key[..], value(&it.before), value(&it.after));
        sized.add(&Vec::from_iter(entries.iter().map(change)), bytes);
        writes.push(entries);
    }
    if !sized.grows() {
        return Ok(None);
    }
    room.bytes = room.bytes.saturating_sub(PlanPart::FRAME_BYTES);
    let parts = sized
        .parts(room, usize::MAX)
        .map_err(|excess| ToolError::new(Status::Disk, format!("nothing was changed: {excess}")))?;
    let part = |indexes: Vec<usize>| PlanPart {
        entries: indexes.into_iter().flat_map(|at| writes[at]).collect(),
    };
    Ok(Some(parts.into_iter().map(part).collect()))
}

fn describe(plan: &Plan) -> Result<PlanReport, ToolError> {
    let mut report = PlanReport {
        summary: plan.summary(key_name::shown),
        ..PlanReport::default()
    };
    for entry in &plan.entries {
        let PlanAction::Write(change) = entry.action else {
            continue;
        };
        let bytes = entry.after.as_ref().map_or(0, |value| value.bytes.len());
        if bytes > limits::VALUE_BYTES {
            let (key, limit) = (key_name::shown(&entry.key), limits::VALUE_BYTES);
            let text = format!(
                "nothing was changed: the value for `{key}` has {bytes} bytes, and the limit is {limit}"
            );
            return Err(ToolError::new(Status::Data, text));
        }
        report.bytes += (entry.key.len() + bytes) as u64;
        report.keys.push(planned_key(&entry.key, change));
    }
    Ok(report)
}

/// Returns the room of one transaction, less the conditions that the client adds for outer locks.
pub(crate) fn part_room(guard: &GuardFlags) -> PartRoom {
    let mut room = PartRoom::EMPTY;
    let outer_locks = guard.all().len().saturating_sub(1);
    room.operations = room.operations.saturating_sub(outer_locks);
    room.bytes = room
        .bytes
        .saturating_sub(outer_locks * LOCK_CONDITION_BYTES);
    room
}

/// Sends the parts as dry runs, and returns the revision of the last result.
async fn try_parts(
    flags: &PlanFlags,
    cluster: &Conclave,
    parts: &[PlanPart<'_>],
) -> Result<u64, ToolError> {
    let (bar, mut revision) = (progress(parts.iter().map(writes).sum()), 0);
    for (at, part) in parts.iter().enumerate() {
        match cluster.transaction(part.json()).dry_run().send().await {
            Ok(tried) => revision = tried.revision,
            // The trial of a later part lacks the space that earlier parts free.
            Err(error) if at > 0 && error.code() == Some("quota_exceeded") => {}
            Err(error) => return Err(refusal(flags, error, part)),
        }
        bar.inc(writes(part));
    }
    Ok(revision)
}

/// Returns the revisions that the parts have made.
async fn write_parts(
    flags: &PlanFlags,
    cluster: &Conclave,
    parts: &[PlanPart<'_>],
    report: &mut PlanReport,
) -> Result<Vec<u64>, ToolError> {
    let (all, mut revisions) = (report.summary.writes(), Vec::new());
    let bar = progress(all);
    for part in parts {
        let written = cluster
            .transaction(part.json())
            .send()
            .await
            .map_err(|error| {
                let ended = format!("the command ended after {} of {all} keys", bar.position());
                conflict(flags, &error, part, &ended)
                    .unwrap_or_else(|| ToolError::after_parts(error, bar.position(), &ended))
            })?;
        report.revision = written.revision;
        revisions.push(written.revision);
        bar.inc(writes(part));
    }
    Ok(revisions)
}

fn writes(part: &PlanPart<'_>) -> u64 {
    part.entries
        .iter()
        .filter(|it| it.action != PlanAction::Keep)
        .count() as u64
}

fn refusal(flags: &PlanFlags, error: Error, part: &PlanPart<'_>) -> ToolError {
    conflict(flags, &error, part, "nothing was changed").unwrap_or_else(|| error.into())
}

/// The part of the error `condition_failed` that [`conflict`] needs.
#[derive(Deserialize)]
struct FailedCondition {
    /// The index in the transaction's `if`.
    condition: usize,
}

/// Names the key of a failed condition. A part has one condition for each entry, in their order.
fn conflict(
    flags: &PlanFlags,
    error: &Error,
    part: &PlanPart<'_>,
    outcome: &str,
) -> Option<ToolError> {
    if error.code() != Some("condition_failed") {
        return None;
    }
    let failed: FailedCondition = serde_json::from_str(error.json()?).ok()?;
    let key = key_name::shown(&part.entries.get(failed.condition)?.key);
    let text = format!(
        "{outcome}: another client has just changed `{key}`; look at that key, and {}",
        flags.advice()
    );
    Some(ToolError::new(Status::No, text))
}
