//! `conclave rollback`. The node makes the plan, because it has the history.

use clap::Args;
use conclave_base::util::shell::quoted;
use conclave_client::{Conclave, RevisionOrTime, Rollback};
use conclave_shared::plan::is_reserved;

use super::plan_flags::PlanFlags;
use super::report::{PlanReport, announce_parts};
use super::{folder_to_write, rollback_id};
use crate::CommandResult;
use crate::terminal::progress;
use crate::tool::{Status, ToolError};

pub(crate) const HELP: &str = "\
A rollback is one new revision, so it can be taken back too. A TTL keeps its original deadline,
and keys with a lease are skipped. conclave history --prefix FOLDER lists the revisions.

Examples:
  conclave rollback config/app --to 10m --dry-run
  conclave rollback config/app --to 41
  conclave rollback --revision 42

Exit codes: 0 done, 1 a key has changed since, the history is missing or a lock is lost,
64 invalid command line, 65 --parts or --allow-empty is needed,
69 no node or no leader (nothing was changed), 74 no space,
75 interrupted or the outcome is unknown, 77 refused, 78 invalid -c file.";

#[derive(Debug, Args)]
#[command(
    override_usage = "conclave rollback [OPTIONS] <FOLDER> --to <WHEN>\n       conclave rollback [OPTIONS] --revision <N>"
)]
pub struct RollbackFlags {
    /// The folder. Its keys that were created after --to are deleted.
    #[arg(required_unless_present = "revision")]
    folder: Option<String>,
    /// A revision, a time such as 2026-01-31T12:00:00Z, or an age such as 10m.
    #[arg(long, value_name = "WHEN", required_unless_present = "revision")]
    to: Option<String>,
    /// Take back this whole revision, unless one of its keys has changed since.
    #[arg(long, value_name = "N", conflicts_with_all = ["folder", "to", "all", "allow_empty"])]
    revision: Option<u64>,
    /// Allow an empty FOLDER, which means all keys.
    #[arg(long)]
    all: bool,
    /// Allow a --to at which the folder had no keys, and delete all of them.
    #[arg(long)]
    allow_empty: bool,
    /// FOLDER as it was given, if that could be the name of a key.
    #[arg(skip)]
    key: Option<String>,
    #[command(flatten)]
    plan: PlanFlags,
}

impl RollbackFlags {
    fn request(&self, cluster: &Conclave, to: impl Into<RevisionOrTime>) -> Rollback {
        let mut request = match (self.revision, self.folder.as_deref().unwrap_or_default()) {
            (Some(revision), _) => cluster.rollback_revision(revision),
            (None, "") => cluster.rollback("", to).all(),
            (None, folder) => cluster.rollback(folder, to),
        };
        if self.allow_empty {
            request = request.allow_empty();
        }
        // Only then does the node accept the keys that an interrupted run has written.
        if self.plan.parts {
            request.part(None)
        } else {
            request
        }
    }

    /// Returns the command that continues this one. An age would mean a later revision by then.
    fn continuation(&self, to: u64) -> String {
        let mut flags = self.plan.repeated.clone();
        if let Some(id) = &self.plan.write.id {
            flags.add("id", id.as_bytes());
        }
        match self.revision {
            Some(revision) => flags.rollback_revision(revision, true),
            None => flags.rollback_folder(self.folder.as_deref().unwrap_or_default(), to),
        }
    }
}

pub(crate) async fn run(mut flags: RollbackFlags) -> CommandResult {
    if let Some(folder) = &mut flags.folder {
        flags.key = Some(folder.clone()).filter(|it| !it.is_empty() && !it.ends_with('/'));
        *folder = folder_to_write(folder, flags.all)?;
    }
    let cluster = flags.plan.open()?;
    let work = Box::pin(roll_back(&flags, &cluster));
    let target = (
        flags.folder.as_deref().unwrap_or_default(),
        flags.to.as_deref().unwrap_or_default(),
    );
    let judge = async |revision| match flags.revision {
        Some(undone) => rollback_id::of_revision(&cluster, undone, revision).await,
        None => rollback_id::of_folder(&flags.plan, &cluster, target, revision).await,
    };
    flags.plan.run_once(&cluster, work, judge).await
}

async fn roll_back(flags: &RollbackFlags, cluster: &Conclave) -> Result<PlanReport, ToolError> {
    let (plan, when) = (&flags.plan, flags.to.as_deref().unwrap_or_default());
    let preview = match flags.request(cluster, when).preview().await {
        Err(error) if error.code() == Some("would_empty_folder") => return Err(emptying(flags)),
        preview => preview?,
    };
    let (Some(to), Some(seen)) = (preview.to, preview.seen) else {
        let text = "nothing was changed: the node's preview lacks its revisions";
        return Err(ToolError::new(Status::Unavailable, text));
    };
    // `seen` keeps the preview true, and the result of a repeated request has no counts.
    let mut report = PlanReport {
        revision: preview.revision,
        summary: preview.summary,
        keys: preview.keys,
        bytes: preview.bytes,
        parts: preview.parts,
        to: Some(to),
        ..PlanReport::default()
    };
    if let Some(folder) = &flags.folder
        && report.parts == 0
    {
        check_empty_plan(flags, cluster, (folder, to)).await?;
    }
    plan.check_size(&report)?;
    if plan.dry_run {
        return Ok(report);
    }
    let request = flags.request(cluster, to).seen(seen);
    let written = Box::pin(write(flags, cluster, request, (to, seen), &mut report)).await;
    written.map_err(|error| plan.with_id_advice(error))?;
    Ok(report)
}

fn emptying(flags: &RollbackFlags) -> ToolError {
    let [folder, when] = [&flags.folder, &flags.to].map(|it| it.as_deref().unwrap_or_default());
    let text = format!(
        "nothing was changed: the folder `{folder}` had no keys to restore at --to {when}, so the rollback would empty it; check --to, or add --allow-empty"
    );
    ToolError::new(Status::Data, text)
}

/// Refuses a plan without writes if the folder had no keys either, because its name may be wrong.
async fn check_empty_plan(
    flags: &RollbackFlags,
    cluster: &Conclave,
    (folder, to): (&str, u64),
) -> Result<(), ToolError> {
    if had_keys(cluster, folder, to).await? {
        return Ok(());
    }
    // An error only costs the advice: a token may be limited to the folder.
    if let Some(key) = &flags.key
        && cluster.get(key).await.is_ok_and(|it| it.is_some())
    {
        let text = format!(
            "nothing was changed: `{key}` is a key, and rollback is for folders; use `conclave undo {} --to {to}`",
            quoted(key.as_bytes())
        );
        return Err(ToolError::new(Status::Data, text));
    }
    if flags.allow_empty {
        return Ok(());
    }
    let text = format!(
        "nothing was changed: the folder `{folder}` has no keys to roll back; check its name, use `conclave undo` for one key, or add --allow-empty"
    );
    Err(ToolError::new(Status::Data, text))
}

/// Keys that a rollback never writes do not count.
async fn had_keys(cluster: &Conclave, folder: &str, revision: u64) -> Result<bool, ToolError> {
    let mut listing = cluster.list(folder).without_values().revision(revision);
    while revision > 0
        && let Some(page) = listing.next_page().await?
    {
        let mut records = page.records.iter();
        if records.any(|it| it.lease.is_none() && !is_reserved(it.key_bytes())) {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn write(
    flags: &RollbackFlags,
    cluster: &Conclave,
    mut request: Rollback,
    (to, seen): (u64, u64),
    report: &mut PlanReport,
) -> Result<(), ToolError> {
    let plan = &flags.plan;
    if report.parts <= 1 {
        if let Some(id) = &plan.write.id {
            request = request.id(id);
        }
        let result = request.send().await?;
        report.revision = result.revision;
        report.undo = result
            .written
            .then(|| plan.repeated.rollback_revision(result.revision, false));
        return Ok(());
    }
    let undo = flags
        .folder
        .as_ref()
        .map(|folder| plan.repeated.rollback_folder(folder, seen));
    announce_parts(
        report,
        &format!("continue with: {}", flags.continuation(to)),
        undo.as_deref(),
    );
    let revisions = send_parts(&request, report).await?;
    report.undo = plan.repeated.rollback_parts(&revisions, undo);
    plan.finish_parts(cluster, report).await
}

/// Returns the revisions that the parts have made.
async fn send_parts(request: &Rollback, report: &mut PlanReport) -> Result<Vec<u64>, ToolError> {
    let (all, mut cursor, mut revisions) = (report.summary.writes(), None, Vec::new());
    let bar = progress(all);
    loop {
        let result = request
            .clone()
            .part(cursor.clone())
            .send()
            .await
            .map_err(|error| {
                let done = revisions.len() as u64;
                let ended = format!("the rollback ended after {done} of {} parts", report.parts);
                ToolError::after_parts(error, done, &ended)
            })?;
        if result.written {
            bar.inc(if result.replayed {
                all / report.parts
            } else {
                result.summary.writes()
            });
            // The preview has listed the keys of the first part.
            if !revisions.is_empty() {
                report.keys.extend(result.keys);
            }
            report.revision = result.revision;
            revisions.push(result.revision);
        }
        if !result.more {
            return Ok(revisions);
        }
        cursor = result.next.or(cursor);
    }
}
