//! The command line of `cargo xtask`.

use std::{path::PathBuf, process::ExitCode};

use anyhow::Result;
use clap::Parser;

use crate::{
    browser, clients, containers, cross, dashboard, docs, fuzz, gates, long, package, process,
    tools, workspace::Workspace,
};

/// Development tasks.
#[derive(Debug, Parser)]
#[command(
    bin_name = "cargo xtask",
    after_help = "Also: bench, reliability, mutants, rolling and etcd. See `cargo xtask measure --help`."
)]
enum DevelopmentTask {
    /// Build and lint the dashboard, and copy it to server/dashboard.
    Dashboard,
    /// Run the tests and lints of CI.
    Test {
        #[arg(long, value_name = "STEP")]
        only: Vec<String>,
    },
    /// Run what CI leaves out or shortens. It installs and then purges the .deb.
    Long {
        #[arg(long, value_name = "STEP")]
        only: Vec<String>,
    },
    /// Build packages (default: all) in target/package.
    Package {
        packages: Vec<package::Package>,
        /// A Rust target; by default this machine's. The zip is always for Windows.
        #[arg(long)]
        target: Option<String>,
        /// Try the packages. Needs Debian and root, and installs and then purges the .deb.
        #[arg(long)]
        check: bool,
    },
    /// Build the manual's site in target/site/html, and check its links.
    Site,
    /// Build the server for other systems (default: Linux and macOS on Arm).
    Cross {
        /// Rust targets, and --check to run three Arm nodes under qemu-user.
        #[arg(allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Install real etcd clients (default: all), and run them against nodes.
    Clients {
        names: Vec<String>,
        /// Also run them against this etcd.
        #[arg(long, value_name = "PATH")]
        etcd: Option<PathBuf>,
    },
    /// Run the commands of the container guides in an engine or a cluster that you name.
    #[command(disable_help_flag = true)]
    Containers {
        /// See `cargo xtask containers --help`.
        #[arg(allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Check the dependencies for known vulnerabilities. Needs internet access.
    Advisories,
    /// Fuzz the parsers (default: all) of disk, peer and client input.
    Fuzz {
        targets: Vec<String>,
        #[arg(long, default_value_t = fuzz::SECONDS, value_parser = clap::value_parser!(u64).range(1..))]
        seconds: u64,
    },
    /// Run the browser tests whose file names contain one of the names (default: all).
    Browser { names: Vec<String> },
    /// Save screenshots of the dashboard.
    Shots {
        /// A folder (default: target/shots) and --only=WORD, or --readme for assets/screenshots.
        #[arg(allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    #[command(external_subcommand)]
    Other(Vec<String>),
}

/// Runs the task that the command line names.
#[must_use]
pub fn main() -> ExitCode {
    match DevelopmentTask::parse().run() {
        Ok(has_passed) => ExitCode::from(u8::from(!has_passed)),
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}

impl DevelopmentTask {
    fn run(self) -> Result<bool> {
        let workspace = &Workspace::here()?;
        match self {
            Self::Test { only } => return Ok(gates::run(workspace, &only)?.is_green()),
            Self::Long { only } => return Ok(long::run(workspace, &only)?.is_green()),
            Self::Clients { names, etcd } => {
                return Ok(clients::run_named(workspace, &names, etcd.as_deref())?.is_green());
            }
            Self::Dashboard => {
                dashboard::build(workspace).and_then(|()| dashboard::keep(workspace))
            }
            Self::Package {
                packages,
                target,
                check,
            } => package::make(workspace, packages, target.as_deref(), check),
            Self::Site => docs::site::build(workspace),
            Self::Cross { arguments } => cross::build_all(workspace, &arguments),
            Self::Containers { arguments } => Err(containers::run(workspace, &arguments)),
            Self::Advisories => tools::cargo_deny(workspace, &["advisories"]),
            Self::Fuzz { targets, seconds } => fuzz::run_targets(workspace, &targets, seconds),
            Self::Browser { names } => browser::test_files_named(workspace, &names),
            Self::Shots { arguments } => browser::shots(workspace, &arguments),
            Self::Other(words) => {
                // The manual of 0.4.0 starts a node with `cargo xtask run`.
                let (program, rest) = match &Vec::from_iter(words.iter().map(String::as_str))[..] {
                    ["run", "--", rest @ ..] | ["run", rest @ ..] => ("conclave", rest.to_vec()),
                    ["measure", rest @ ..] | rest => ("conclave-measure", rest.to_vec()),
                };
                // `--package` would select other features, and so compile the dependencies again.
                process::run(workspace.cargo(&[
                    "build",
                    "--locked",
                    "--workspace",
                    "--bin",
                    program,
                ]))?;
                let mut command = workspace.command(workspace.target().join("debug").join(program));
                Err(process::become_it(command.args(rest)))
            }
        }
        .map(|()| true)
    }
}
