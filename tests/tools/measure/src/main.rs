//! Benchmarks and long test campaigns, and their reports: `cargo xtask measure`.

#![expect(clippy::print_stdout, reason = "a command-line tool")]

mod bench;
mod chart;
mod etcd;
mod machine;
mod mutants;
mod reliability;
mod rolling;

use std::{path::PathBuf, process::ExitCode};

use anyhow::Result;
use clap::Parser;
use xtask::workspace::Workspace;

/// Benchmarks and long tests.
#[derive(Debug, Parser)]
#[command(bin_name = "cargo xtask measure")]
enum Measurement {
    /// Benchmark the server beside etcd and Consul, with a million keys, and with watchers.
    Bench(bench::BenchFlags),
    /// Draw the manual's chart from the recorded benchmark report.
    Chart,
    /// Run the campaigns of docs/reliability.md at full length.
    Reliability(reliability::RunOptions),
    /// Check that the tests catch each defect in tests/tools/mutants.
    ///
    /// An interrupted run resumes, as long as the code is unchanged.
    Mutants {
        /// Mutants such as M1 [default: all].
        ids: Vec<String>,
        /// Write the result table to this file.
        #[arg(long, value_name = "FILE")]
        report: Option<PathBuf>,
    },
    /// Test rolling upgrades from the server at COMMIT to this checkout.
    Rolling { commit: String },
    /// Check the test harness by running its fault tests against etcd.
    ///
    /// Installs Debian's etcd if none is on PATH.
    Etcd,
}

fn main() -> Result<ExitCode> {
    let (measurement, workspace) = (Measurement::parse(), Workspace::here()?);
    let has_passed = match measurement {
        Measurement::Bench(flags) => bench::measure(&workspace, &flags).map(|()| true),
        Measurement::Chart => chart::write(&workspace).map(|()| true),
        Measurement::Reliability(options) => reliability::measure(&workspace, &options),
        Measurement::Mutants { ids, report } => mutants::check(&workspace, &ids, report.as_deref()),
        Measurement::Rolling { commit } => rolling::from_commit(&workspace, &commit).map(|()| true),
        Measurement::Etcd => etcd::judge(&workspace).map(|()| true),
    }?;
    Ok(ExitCode::from(u8::from(!has_passed)))
}
