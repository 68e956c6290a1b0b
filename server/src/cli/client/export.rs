//! `conclave export`.

use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};

use clap::Args;
use indicatif::ProgressBar;

use super::connection::ClusterFlags;
use super::keys::open_input;
use super::list::{ListingPointFlags, PrintedListing};
use super::terminal::{print, progress};
use super::{CommandResult, say};
use crate::cli::restore;
use crate::cli::token::make_output_private;
use crate::cli::tool::ToolError;
use crate::http::envelope;

/// Size at which collected lines are printed.
const PRINT_BYTES: usize = 64 << 10;

#[derive(Debug, Args)]
pub(in crate::cli) struct ExportFlags {
    /// Export the keys that start with this [default: all keys].
    #[arg(default_value = "", hide_default_value = true)]
    prefix: String,
    #[command(flatten)]
    point: ListingPointFlags,
    /// Read this backup, or - for standard input, and contact no cluster.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["revision", "at"])]
    backup: Option<PathBuf>,
    #[command(flatten)]
    connection: ClusterFlags,
}

/// Holds back the end of the last line until the export is complete. The output of a failed export
/// is then not valid JSON, so `apply --prune` cannot take it for a whole folder.
#[derive(Default)]
struct ExportPrinter {
    pending: Vec<u8>,
}

impl ExportPrinter {
    fn add(&mut self, json: &str) -> Result<(), ToolError> {
        self.pending.extend_from_slice(json.as_bytes());
        self.pending.push(b'\n');
        if self.pending.len() < PRINT_BYTES {
            return Ok(());
        }
        print(
            self.pending
                .drain(..self.pending.len() - "}\n".len())
                .as_slice(),
        )
    }

    fn finish(self) -> CommandResult {
        print(&self.pending).map(|()| 0)
    }
}

pub(super) async fn run(flags: ExportFlags) -> CommandResult {
    if let Some(path) = &flags.backup {
        return export_backup(path, &flags.prefix);
    }
    let cluster = flags.connection.open()?;
    if flags.connection.credentials.logs_in() {
        make_output_private();
    }
    let bar = if io::stderr().is_terminal() && !io::stdout().is_terminal() && flags.point.is_now() {
        progress(cluster.count(&flags.prefix).await?)
    } else {
        ProgressBar::hidden()
    };
    let mut listing = PrintedListing::start(|| flags.point.list(&cluster, &flags.prefix)).await?;
    let mut printer = ExportPrinter::default();
    while let Some(page) = listing.next_page(|text| bar.suspend(|| say(text))).await? {
        for record in &page.records {
            printer.add(&record.json)?;
        }
        bar.inc(page.records.len() as u64);
    }
    printer.finish()
}

fn export_backup(path: &Path, prefix: &str) -> CommandResult {
    let backup = restore::read_replicated_state(open_input(path)?, path)?;
    if backup.is_secured {
        make_output_private();
    }
    let (state, mut printer) = (backup.state(), ExportPrinter::default());
    if state.with_prefix(prefix).next().is_none() {
        say(&format!(
            "warning: the backup has no keys that start with `{prefix}`"
        ));
    }
    for (key, record) in state.with_prefix(prefix) {
        let json = serde_json::to_string(&envelope(key, record, state.log_time_ms()));
        printer.add(&json.map_err(|error| ToolError::system(error.into()))?)?;
    }
    printer.finish()
}
