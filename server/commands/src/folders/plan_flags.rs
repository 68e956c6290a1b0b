//! The flags of all commands that carry out a plan, and the rules for `--id` and `--parts`.
//!
//! The id of `--id` goes to the transaction that completes the plan. A recorded id therefore means
//! that nothing is left to do. Parts have random ids, because a continued run has other parts.

use bytesize::ByteSize;
use clap::Args;
use conclave_client::{Conclave, ReadLevel};

use super::command_line::RepeatedFlags;
use super::known_id::IdVerdict;
use super::report::PlanReport;
use crate::connection::WriteFlags;
use crate::history::first_revision;
use crate::tool::{Status, ToolError};
use crate::{CommandResult, key_name, say};

#[derive(Debug, Args)]
pub(super) struct PlanFlags {
    /// Change nothing, and print what would change.
    #[arg(long)]
    pub(super) dry_run: bool,
    /// If one transaction is too small, write in several. Readers then see the steps in between.
    #[arg(long)]
    pub(super) parts: bool,
    // This must stand before `write`, which removes its values from clap's matches.
    #[command(flatten)]
    pub(super) repeated: RepeatedFlags,
    #[command(flatten)]
    pub(super) write: WriteFlags,
}

impl PlanFlags {
    pub(super) fn open(&mut self) -> Result<Conclave, ToolError> {
        if self.write.id.as_deref() == Some("") {
            return Err(ToolError::new(Status::Usage, "--id is empty"));
        }
        // A key that only seems equal on a lagging node would be left out of the plan.
        if self.write.connection.level == ReadLevel::Stale {
            self.write.connection.level = ReadLevel::Consistent;
        }
        self.write.open()
    }

    /// Runs `work` unless `--id` was applied before, and prints the report. `judge` compares the
    /// revision of a known id with the command.
    pub(super) async fn run_once(
        &self,
        cluster: &Conclave,
        work: impl Future<Output = Result<PlanReport, ToolError>>,
        judge: impl AsyncFn(u64) -> Result<IdVerdict, ToolError>,
    ) -> CommandResult {
        let mut report = match self.known_revision(cluster).await? {
            Some(revision) => self.replay(revision, Box::pin(judge(revision)).await)?,
            None => match work.await {
                // The first attempt may have been applied in the meantime. That shows as a reused
                // id, a missing source or a changed key.
                Err(error) if matches!(error.status, Status::Usage | Status::No) => {
                    let Ok(Some(revision)) = self.known_revision(cluster).await else {
                        return Err(error);
                    };
                    let verdict = Box::pin(judge(revision)).await;
                    // This run may have recorded the id itself, and found a clash afterwards.
                    if error.status == Status::No && !matches!(verdict, Ok(IdVerdict::Fits)) {
                        return Err(error);
                    }
                    self.replay(revision, verdict)?
                }
                result => result?,
            },
        };
        report.dry_run = self.dry_run;
        report.print(self.write.json).map(|()| 0)
    }

    async fn known_revision(&self, cluster: &Conclave) -> Result<Option<u64>, ToolError> {
        let Some(id) = &self.write.id else {
            return Ok(None);
        };
        first_revision(cluster, id)
            .await
            .map_err(|error| self.with_id_advice(error))
    }

    fn replay(
        &self,
        revision: u64,
        verdict: Result<IdVerdict, ToolError>,
    ) -> Result<PlanReport, ToolError> {
        let id = self.write.id.as_deref().unwrap_or_default();
        let warn = |cause: &str| {
            say(&format!(
                "warning: the history cannot tell whether the id `{id}` was used for this command{cause}; if not, give a new --id"
            ))
        };
        match verdict {
            Ok(IdVerdict::Fits) => {}
            Ok(IdVerdict::Differs) => {
                let text = format!(
                    "nothing was changed: the id `{id}` was used for revision {revision}, which is not the result of this command; give a new --id"
                );
                return Err(ToolError::new(Status::Usage, text));
            }
            Ok(IdVerdict::Unclear) => warn(""),
            Err(error) if matches!(error.status, Status::Denied | Status::Usage) => {
                return Err(error);
            }
            Err(error) => warn(&format!(" ({error})")),
        }
        Ok(PlanReport {
            revision,
            replayed: true,
            ..PlanReport::default()
        })
    }

    /// Returns what to do after a clash. The cluster would answer the same id with its first outcome.
    pub(super) fn advice(&self) -> String {
        match &self.write.id {
            Some(id) => format!("run the command again with a new --id in place of `{id}`"),
            None => "run the command again".to_owned(),
        }
    }

    pub(super) fn with_id_advice(&self, error: ToolError) -> ToolError {
        if error.status == Status::No && self.write.id.is_some() {
            ToolError::new(Status::No, format!("{error}; {}", self.advice()))
        } else {
            error
        }
    }

    /// Fails if a plan that was made at revision `seen` has not left the whole folder as wanted.
    /// No condition can rule out new keys, so `differing_key` searches after the write.
    pub(super) async fn check_folder(
        &self,
        report: &PlanReport,
        seen: u64,
        differing_key: impl Future<Output = Result<Option<Vec<u8>>, ToolError>>,
    ) -> Result<(), ToolError> {
        let (revision, has_written) = (report.revision, report.summary.writes() > 0);
        let was_alone = revision <= seen + if has_written { report.parts } else { 0 };
        // An empty plan was right at `seen`, but an id is recorded with the later revision.
        if self.dry_run || was_alone || (!has_written && self.write.id.is_none()) {
            return Ok(());
        }
        let outcome = if has_written {
            format!("revision {revision} was written")
        } else {
            "nothing was changed".to_owned()
        };
        let (status, problem) = match differing_key.await {
            Ok(None) => return Ok(()),
            Ok(Some(key)) => (
                Status::No,
                format!(
                    "another client changed `{}` meanwhile, so the folder is not as requested; look at that key, and {}",
                    key_name::shown(&key),
                    self.advice()
                ),
            ),
            Err(error) if error.status == Status::No => {
                say(&format!(
                    "warning: the folder cannot be checked for other clients' changes: {error}"
                ));
                return Ok(());
            }
            Err(error) => (
                Status::Busy,
                format!("the folder cannot be checked for other clients' changes: {error}"),
            ),
        };
        report.say_undo();
        Err(ToolError::new(status, format!("{outcome}, but {problem}")))
    }

    /// Fails if the plan needs `--parts`.
    pub(super) fn check_size(&self, report: &PlanReport) -> Result<(), ToolError> {
        if report.parts <= 1 || self.parts {
            return Ok(());
        }
        let text = format!(
            "nothing was changed: {} keys with {} need {} transactions; add --parts to write them in several revisions",
            report.summary.writes(),
            ByteSize(report.bytes),
            report.parts
        );
        Err(ToolError::new(Status::Data, text))
    }

    /// Records `--id` with an empty part, after all other parts.
    pub(super) async fn finish_parts(
        &self,
        cluster: &Conclave,
        report: &mut PlanReport,
    ) -> Result<(), ToolError> {
        if let Some(id) = &self.write.id {
            let written = cluster.transaction("{}").id(id).send().await;
            let progress = "the command has written all keys but has not recorded its --id";
            let written = written.map_err(|error| {
                ToolError::after_parts(error, report.summary.writes(), progress)
            })?;
            report.revision = written.revision;
        }
        Ok(())
    }
}
