//! `conclave export`.

use std::io::{self, IsTerminal as _};

use clap::Args;
use indicatif::ProgressBar;

use super::connection::ClusterFlags;
use super::terminal::{print, progress};
use super::{CommandResult, say};

#[derive(Debug, Args)]
pub(in crate::cli) struct ExportFlags {
    /// Export the keys that start with this [default: all keys].
    #[arg(default_value = "", hide_default_value = true)]
    prefix: String,
    #[command(flatten)]
    connection: ClusterFlags,
}

pub(super) async fn run(flags: ExportFlags) -> CommandResult {
    let cluster = flags.connection.open()?;
    let bar = match io::stderr().is_terminal() && !io::stdout().is_terminal() {
        true => progress(cluster.count(&flags.prefix).await?),
        false => ProgressBar::hidden(),
    };
    let (mut listing, mut revision) = (cluster.list(&flags.prefix), None);
    while let Some(page) = listing.next_page().await? {
        if let Some(earlier) = revision
            .replace(page.revision)
            .filter(|it| *it != page.revision)
        {
            let later = page.revision;
            bar.suspend(|| say(&format!("the listing at revision {earlier} was interrupted; the remaining keys are of revision {later}")));
        }
        let lines = page.records.iter().flat_map(|record| [&record.json, "\n"]);
        print(lines.collect::<String>().as_bytes())?;
        bar.inc(page.records.len() as u64);
    }
    Ok(0)
}
