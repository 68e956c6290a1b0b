//! The client commands: those of `conclave_commands`, and three that need parts of the server.

use std::process::ExitCode;

use clap::Parser;
use conclave_commands::{ClusterCommand, EXIT_CODES, block_on};

use super::{completion, demo, export};

#[derive(Debug, Parser)]
#[command(
    name = "conclave",
    bin_name = "conclave",
    max_term_width = 100,
    disable_help_subcommand = true
)]
pub(super) enum ClientCommand {
    #[command(flatten)]
    Cluster(ClusterCommand),
    /// Prints keys with their values, as one JSON object per line.
    #[command(after_help = EXIT_CODES)]
    Export(export::ExportFlags),
    /// Starts three nodes with sample keys in a temporary folder, until Ctrl-C.
    Demo(demo::DemoFlags),
    /// Prints the completion script for a shell.
    #[command(after_help = completion::HELP)]
    Completion(completion::CompletionFlags),
}

impl ClientCommand {
    pub(super) fn run(self) -> ExitCode {
        block_on(Box::pin(async move {
            match self {
                Self::Cluster(command) => command.run().await,
                Self::Export(flags) => export::run(flags).await,
                Self::Demo(flags) => demo::run(flags).await,
                Self::Completion(flags) => completion::run(&flags),
            }
        }))
    }
}
