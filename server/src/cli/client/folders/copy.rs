//! `conclave cp` and `mv`.

use clap::Args;
use conclave_client::Conclave;
use conclave_shared::plan::{Difference, KeySet, Plan, PlanAction};

use super::plan_flags::PlanFlags;
use super::reading::read_key;
use super::report::PlanReport;
use super::{folder_name, read_folder, refuse_reserved, writing};
use crate::cli::client::{CommandResult, key_name};
use crate::cli::tool::{Status, ToolError};

pub(in crate::cli::client) const HELP: &str = "\
All changes are one revision. Values keep their types, and keys with a TTL or a lease are skipped.
With -r, SOURCE/a becomes TARGET/a, and the other keys of TARGET stay.

Examples:
  conclave cp staging/color prod/
  conclave cp -r staging prod --force --dry-run
  conclave mv -r app apps/web

Exit codes: 0 done, 1 no source, a target exists, a key has just changed or a lock is lost,
64 invalid command line, 65 too large, 69 no node or no leader (nothing was changed), 74 no space,
75 interrupted or the outcome is unknown, 77 refused.";

#[derive(Debug, Args)]
pub(in crate::cli) struct CopyFlags {
    /// The key, or with -r the folder.
    source: String,
    /// The new name. A key goes into a folder if this ends with /.
    target: String,
    /// SOURCE and TARGET are folders.
    #[arg(short, long)]
    recursive: bool,
    /// Replace targets that have another value or type.
    #[arg(short, long)]
    force: bool,
    #[command(flatten)]
    plan: PlanFlags,
}

impl CopyFlags {
    /// Gives the source and the target their whole names, and checks them.
    fn resolve_names(&mut self) -> Result<(), ToolError> {
        let wrong = |text: &str| Err(ToolError::new(Status::Usage, text));
        if self.source.is_empty() || self.target.is_empty() {
            return wrong("the name of the source or of the target is empty");
        }
        if self.recursive {
            (self.source, self.target) = (folder_name(&self.source), folder_name(&self.target));
        } else if self.target.ends_with('/') {
            self.target += self.source.rsplit('/').next().unwrap_or_default();
        }
        let (source, target) = (&self.source, &self.target);
        if source == target {
            return wrong(&format!("`{source}` is both the source and the target"));
        }
        if self.recursive && (source.starts_with(target) || target.starts_with(source)) {
            return wrong(&format!(
                "the folders `{source}` and `{target}` overlap; go through a third folder"
            ));
        }
        refuse_reserved(source.as_bytes())?;
        refuse_reserved(target.as_bytes())
    }

    async fn read(&self, cluster: &Conclave, name: &str) -> Result<KeySet, ToolError> {
        if self.recursive {
            Ok(read_folder(cluster, name).await?.1)
        } else {
            read_key(cluster, name).await
        }
    }
}

pub(in crate::cli::client) async fn run(mut flags: CopyFlags, moves: bool) -> CommandResult {
    flags.resolve_names()?;
    let cluster = flags.plan.open()?;
    let work = Box::pin(copy(&flags, &cluster, moves));
    flags.plan.run_once(&cluster, work).await
}

async fn copy(flags: &CopyFlags, cluster: &Conclave, moves: bool) -> Result<PlanReport, ToolError> {
    let (source, target) = (flags.source.as_str(), flags.target.as_str());
    let sources = flags.read(cluster, source).await?;
    if sources.is_empty() {
        let text = if flags.recursive {
            format!("the folder `{source}` has no keys")
        } else {
            format!("no key `{source}`; a folder needs -r")
        };
        return Err(ToolError::new(Status::No, text));
    }
    let target_of = |key: &[u8]| [target.as_bytes(), &key[source.len()..]].concat();
    let plan = Plan::copy(
        sources,
        flags.read(cluster, target).await?,
        target_of,
        moves,
    );
    if !flags.force {
        refuse_replacing(&plan)?;
    }
    // Taking a move back restores the source before it deletes the target.
    let folders: &[&str] = if moves { &[source, target] } else { &[target] };
    writing::carry_out(&flags.plan, cluster, &plan, folders).await
}

/// Equal targets are allowed, so that an interrupted run can continue.
fn refuse_replacing(plan: &Plan) -> Result<(), ToolError> {
    let mut replaced = plan
        .entries
        .iter()
        .filter(|it| it.action == PlanAction::Write(Difference::Changed));
    let Some(key) = replaced.next().map(|it| key_name::shown(&it.key)) else {
        return Ok(());
    };
    let problem = match replaced.count() {
        0 => format!("`{key}` exists with another value or type; add --force to replace it"),
        more => format!(
            "`{key}` and {more} more exist with other values or types; add --force to replace them"
        ),
    };
    Err(ToolError::new(
        Status::No,
        format!("nothing was changed: {problem}"),
    ))
}
