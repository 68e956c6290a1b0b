//! The flags of all commands that carry out a plan, and the rules for `--id` and `--parts`.
//!
//! The id of `--id` goes to the transaction that completes the plan. A recorded id therefore means
//! that nothing is left to do. Parts have random ids, because a continued run has other parts.

use bytesize::ByteSize;
use clap::Args;
use conclave_client::{Conclave, ReadLevel};

use super::command_line::RepeatedFlags;
use super::report::PlanReport;
use crate::cli::client::CommandResult;
use crate::cli::client::connection::WriteFlags;
use crate::cli::client::history::first_revision;
use crate::cli::tool::{Status, ToolError};

#[derive(Debug, Args)]
pub(super) struct PlanFlags {
    /// Change nothing, and print what would change.
    #[arg(long)]
    pub(super) dry_run: bool,
    /// If one transaction is too small, write in several. Readers then see the steps in between.
    #[arg(long, alias = "in-parts")]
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
            self.write.connection.level = ReadLevel::Default;
        }
        self.write.open()
    }

    /// Runs `work` unless `--id` was applied before, and prints the report.
    pub(super) async fn run_once(
        &self,
        cluster: &Conclave,
        work: impl Future<Output = Result<PlanReport, ToolError>>,
    ) -> CommandResult {
        let mut report = match self.earlier_run(cluster).await? {
            Some(report) => report,
            None => match work.await {
                // The first attempt may have been applied in the meantime. That shows as a reused
                // id, a missing source or a changed key.
                Err(error) if matches!(error.status, Status::Usage | Status::No) => self
                    .earlier_run(cluster)
                    .await
                    .ok()
                    .flatten()
                    .ok_or(error)?,
                result => result?,
            },
        };
        report.dry_run = self.dry_run;
        report.print(self.write.json).map(|()| 0)
    }

    async fn earlier_run(&self, cluster: &Conclave) -> Result<Option<PlanReport>, ToolError> {
        let Some(id) = &self.write.id else {
            return Ok(None);
        };
        let revision = first_revision(cluster, id).await?;
        Ok(revision.map(|revision| PlanReport {
            revision,
            replayed: true,
            ..PlanReport::default()
        }))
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
