//! The output of `conclave export`.

use std::io::{self, IsTerminal as _};

use indicatif::ProgressBar;

use super::connection::ClusterFlags;
use super::list::{ListingPointFlags, PrintedListing};
use super::terminal::{print, progress};
use super::{CommandResult, say};
use crate::terminal::make_output_private;
use crate::tool::ToolError;

/// Size at which collected lines are printed.
const PRINT_BYTES: usize = 64 << 10;

/// Holds back the end of the last line until the export is complete. The output of a failed export
/// is then not valid JSON, so `apply --prune` cannot take it for a whole folder.
#[derive(Debug, Default)]
pub struct ExportPrinter {
    pending: Vec<u8>,
}

impl ExportPrinter {
    pub fn add(&mut self, json: &str) -> Result<(), ToolError> {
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

    pub fn finish(self) -> CommandResult {
        print(&self.pending).map(|()| 0)
    }
}

/// Prints the keys of a running cluster that start with `prefix`.
pub async fn export_cluster(
    prefix: &str,
    point: &ListingPointFlags,
    connection: &ClusterFlags,
) -> CommandResult {
    let cluster = connection.open()?;
    if connection.credentials.logs_in() {
        make_output_private();
    }
    let bar = if io::stderr().is_terminal() && !io::stdout().is_terminal() && point.is_now() {
        progress(cluster.count(prefix).await?)
    } else {
        ProgressBar::hidden()
    };
    let mut listing = PrintedListing::start(|| point.list(&cluster, prefix)).await?;
    let mut printer = ExportPrinter::default();
    while let Some(page) = listing.next_page(|text| bar.suspend(|| say(text))).await? {
        for record in &page.records {
            printer.add(&record.json)?;
        }
        bar.inc(page.records.len() as u64);
    }
    printer.finish()
}
