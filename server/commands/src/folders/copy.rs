//! `conclave cp` and `mv`.

use clap::Args;
use conclave_client::Conclave;
use conclave_shared::plan::{Difference, KeySet, Plan, PlanAction, PlanValue};

use super::known_id::{IdVerdict, MAX_TRACED_KEYS, changed_by, had_value};
use super::plan_flags::PlanFlags;
use super::reading::{read_folder_at, read_key};
use super::report::PlanReport;
use super::{folder_name, read_folder, refuse_reserved, validation, writing};
use crate::tool::{Status, ToolError};
use crate::{CommandResult, key_name};

pub(crate) const HELP: &str = "\
All changes are one revision. Values keep their types. A key with a TTL or a lease is refused.
With -r, such keys of SOURCE are skipped, SOURCE/a becomes TARGET/a, and the other keys of
TARGET stay.

Examples:
  conclave cp staging/color prod/
  conclave cp -r staging prod --force --dry-run
  conclave mv -r app apps/web

Exit codes: 0 done, 1 no source, a target exists, a key has just changed or a lock is lost,
64 invalid command line, 65 too large, 69 no node or no leader (nothing was changed), 74 no space,
75 interrupted or the outcome is unknown, 77 refused, 78 invalid -c file.";

#[derive(Debug, Args)]
pub struct CopyFlags {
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
            read_key(cluster.get(name)).await
        }
    }

    async fn read_at(
        &self,
        cluster: &Conclave,
        name: &str,
        revision: u64,
    ) -> Result<KeySet, ToolError> {
        if self.recursive || revision == 0 {
            read_folder_at(cluster, name, revision).await
        } else {
            read_key(cluster.get(name).revision(revision)).await
        }
    }

    fn target_of(&self, key: &[u8]) -> Vec<u8> {
        [self.target.as_bytes(), &key[self.source.len()..]].concat()
    }

    /// Returns what a copy does with the target of one source.
    fn action(&self, (key, value): (&Vec<u8>, &PlanValue), targets: &KeySet) -> PlanAction {
        PlanAction::of(key, targets.get(&self.target_of(key)), Some(value))
    }

    async fn judge_copy_id(
        &self,
        cluster: &Conclave,
        revision: u64,
    ) -> Result<IdVerdict, ToolError> {
        let sources = self.read_at(cluster, &self.source, revision).await?;
        let targets = self.read_at(cluster, &self.target, revision).await?;
        let differs = |source| matches!(self.action(source, &targets), PlanAction::Write(_));
        if !sources.iter().any(differs) {
            return Ok(IdVerdict::fits_if(!sources.is_empty()));
        }
        // A copy has no conditions on its sources, so they may have changed while it ran.
        let written = changed_by(cluster, &self.target, revision).await?;
        for key in written.iter().take(MAX_TRACED_KEYS) {
            let Some(copied) = targets.get(key) else {
                return Ok(IdVerdict::Differs);
            };
            let source = [self.source.as_bytes(), &key[self.target.len()..]].concat();
            if sources
                .get(&source)
                .is_none_or(|it| it.bytes != copied.bytes)
                && !had_value(cluster, &source, revision, |it| it == copied.bytes).await?
            {
                return Ok(IdVerdict::Differs);
            }
        }
        Ok(if written.is_empty() {
            IdVerdict::Differs
        } else {
            IdVerdict::Unclear
        })
    }

    async fn judge_move_id(
        &self,
        cluster: &Conclave,
        revision: u64,
    ) -> Result<IdVerdict, ToolError> {
        let left = self.read_at(cluster, &self.source, revision).await?;
        let targets = self.read_at(cluster, &self.target, revision).await?;
        let mut moved = self
            .read_at(cluster, &self.source, revision.saturating_sub(1))
            .await?;
        moved.retain(|key, value| !value.is_temporary && !left.contains_key(key));
        let is_complete = left.iter().all(|it| {
            it.1.is_temporary || matches!(self.action(it, &targets), PlanAction::Skip(_))
        });
        if moved
            .iter()
            .any(|it| self.action(it, &targets) != PlanAction::Keep)
        {
            return Ok(IdVerdict::Differs);
        }
        Ok(match (moved.is_empty(), is_complete) {
            (false, true) => IdVerdict::Fits,
            // The remaining sources may have been created during the move.
            (false, false) => IdVerdict::Unclear,
            // Another client may have written between the last part and the id.
            (true, true) if self.plan.parts && !targets.is_empty() => IdVerdict::Unclear,
            (true, _) => IdVerdict::fits_if(is_complete && !left.is_empty()),
        })
    }
}

pub(crate) async fn run(mut flags: CopyFlags, moves: bool) -> CommandResult {
    flags.resolve_names()?;
    let cluster = flags.plan.open()?;
    let work = Box::pin(copy(&flags, &cluster, moves));
    let judge = async |revision| {
        if moves {
            flags.judge_move_id(&cluster, revision).await
        } else {
            flags.judge_copy_id(&cluster, revision).await
        }
    };
    flags.plan.run_once(&cluster, work, judge).await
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
    let plan = Plan::copy(
        sources,
        flags.read(cluster, target).await?,
        |key| flags.target_of(key),
        moves,
    );
    if !flags.recursive {
        refuse_skipping(&plan)?;
    }
    validation::refuse_expiring(&plan)?;
    if !flags.force {
        refuse_replacing(&plan)?;
    }
    // Taking a move back restores the source before it deletes the target.
    let folders: &[&str] = if moves { &[source, target] } else { &[target] };
    writing::carry_out(&flags.plan, cluster, &plan, &[], folders).await
}

/// Success would tell a script that the one key has been copied or moved.
fn refuse_skipping(plan: &Plan) -> Result<(), ToolError> {
    let mut entries = plan.entries.iter();
    let Some(skipped) = entries.find(|it| matches!(it.action, PlanAction::Skip(_))) else {
        return Ok(());
    };
    let text = format!(
        "nothing was changed: `{}` has a TTL or a lease; to copy the value, use `conclave get` and `conclave put`",
        key_name::shown(&skipped.key)
    );
    Err(ToolError::new(Status::No, text))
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
