//! `conclave apply`.

use std::path::PathBuf;

use clap::Args;
use conclave_client::Conclave;
use conclave_shared::plan::{Plan, PlanEntry};

use super::expected::ExpectedFolder;
use super::plan_flags::PlanFlags;
use super::{folder_to_write, read_folder, refuse_reserved, validation, writing};
use crate::check::CheckFlags;
use crate::child::{Signals, code_of};
use crate::source::{self, SourceFlags, SourceKeys};
use crate::tool::{Status, ToolError};
use crate::{CommandResult, say};

pub(crate) const HELP: &str = "\
All changes are one revision. Equal keys are not written. Keys with a TTL or a lease are skipped,
but the command fails if the source has a permanent key of that name.
One transaction holds 10,000 keys or 8 MiB.
With --prune, the command fails if another client's change leaves the folder unlike the source.
A directory is refused if one of its changed JSON, YAML or TOML files does not parse, or if
a changed file has a merge conflict.

Examples:
  conclave apply ./nginx config/nginx --check ./test-nginx
  conclave apply ./nginx config/nginx --prune --dry-run
  conclave apply settings.toml config/app

Exit codes: 0 done, 1 the check has failed, a key expires or has just changed, or a lock is lost,
64 invalid command line, 65 invalid source or --parts is needed, 66 no such file,
69 no node or no leader (nothing was changed), 74 no space,
75 interrupted or the outcome is unknown, 77 refused, 78 invalid -c file.";

const CHECK_HELP: &str = "Write only if this program succeeds. Its argument is a private directory with the whole folder as it would be";

#[derive(Debug, Args)]
#[command(mut_arg("check", |check| check.help(CHECK_HELP)))]
pub struct ApplyFlags {
    /// A directory, an export, a JSON (also with comments), YAML, TOML, INI, .properties or .env file, or - for standard input.
    source: PathBuf,
    /// The folder that gets the keys.
    folder: String,
    /// Delete the folder's keys that the source lacks. An empty source is refused.
    #[arg(long)]
    prune: bool,
    /// Allow an empty FOLDER, which means all keys.
    #[arg(long)]
    all: bool,
    /// Store a directory's files even if they do not parse or have a merge conflict, as with Helm's templates.
    #[arg(long)]
    allow_invalid: bool,
    #[command(flatten)]
    checking: CheckFlags,
    #[command(flatten)]
    reading: SourceFlags,
    #[command(flatten)]
    plan: PlanFlags,
}

pub(crate) async fn run(mut flags: ApplyFlags) -> CommandResult {
    let folder = folder_to_write(&flags.folder, flags.all)?;
    let keys = source::read(&flags.source, &flags.reading, &folder)?;
    if keys.is_empty() {
        let problem = format!("the source `{}` has no keys", flags.source.display());
        if flags.prune {
            let text = format!(
                "nothing was changed: {problem}, so --prune would delete the whole folder; use `conclave del --prefix` for that"
            );
            return Err(ToolError::new(Status::Data, text));
        }
        if !flags.source.is_file() && !flags.source.is_dir() {
            let text = format!(
                "nothing was changed: {problem}; check the program that writes to the pipe"
            );
            return Err(ToolError::new(Status::Data, text));
        }
        say(&format!("warning: {problem}"));
    }
    if flags.checking.check().is_none() {
        let cluster = flags.plan.open()?;
        return Box::pin(apply(&flags, &cluster, &folder, keys)).await;
    }
    let _copies = flags.plan.write.connection.credentials.copy_pipes()?;
    let cluster = flags.plan.open()?;
    // A signal must not leave the check's directory behind, because values may be secrets.
    let mut signals = Signals::listen()?;
    tokio::select! {
        biased;
        signal = signals.next() => Ok(code_of(signal)),
        result = Box::pin(apply(&flags, &cluster, &folder, keys)) => result,
    }
}

async fn apply(
    flags: &ApplyFlags,
    cluster: &Conclave,
    folder: &str,
    mut keys: SourceKeys,
) -> CommandResult {
    let directory = keys.directory.take().filter(|_| !flags.allow_invalid);
    let (seen, current) = read_folder(cluster, folder).await?;
    let wanted = keys.into_wanted(&current)?;
    wanted.keys().try_for_each(|key| refuse_reserved(key))?;
    let expected = ExpectedFolder::new(folder, &current, &wanted, flags.prune);
    let check = flags.checking.check();
    let checked = check.map(|it| (it, validation::candidate(&current, &wanted, flags.prune)));
    let guards = match &checked {
        // The check's verdict also depends on the keys that are not written.
        Some((_, candidate)) => PlanEntry::guards(&current, candidate),
        None if flags.prune => PlanEntry::guards(&current, &wanted),
        None => Vec::new(),
    };
    let work = Box::pin(async {
        let plan = Plan::between(current, wanted, flags.prune);
        validation::refuse_expiring(&plan)?;
        if let Some(directory) = &directory {
            validation::check_syntax(&plan, folder, directory)?;
        }
        if let Some((check, candidate)) = checked {
            let connection = &flags.plan.write.connection;
            let checking =
                validation::run_check(&check, connection, cluster, folder, &plan, candidate);
            Box::pin(checking).await?;
        }
        let report = writing::carry_out(&flags.plan, cluster, &plan, &guards, &[folder]).await?;
        drop(plan);
        if flags.prune {
            let search = Box::pin(expected.differing_key(cluster, report.revision));
            flags.plan.check_folder(&report, seen, search).await?;
        }
        Ok(report)
    });
    let judge = async |revision| expected.judge_id(cluster, revision).await;
    flags.plan.run_once(cluster, work, judge).await
}
