//! Runs the benchmarks, including the comparison with etcd, and writes their report.

use std::{fmt::Write as _, fs, num::NonZeroU64, path::PathBuf, process::Command};

use anyhow::{Context, Result, bail};
use xtask::{
    debian,
    process::{run, run_reading, which},
    workspace::Workspace,
};

use crate::machine;

/// One `conclave-bench` run: its report heading and extra arguments.
struct BenchSection {
    heading: &'static str,
    arguments: &'static [&'static str],
    is_beside_etcd: bool,
}

const PARTS: [BenchSection; 3] = [
    BenchSection {
        heading: "Puts and gets beside etcd",
        arguments: &["--profile"],
        is_beside_etcd: true,
    },
    BenchSection {
        heading: "Change streams",
        arguments: &["--watch", "--value", "64"],
        is_beside_etcd: false,
    },
    BenchSection {
        heading: "Watchers that never read",
        arguments: &["--stalled", "200"],
        is_beside_etcd: false,
    },
];

#[derive(Debug, clap::Args)]
pub(crate) struct BenchFlags {
    /// Write the results to this file.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    /// Duration of each measurement. With 4, all take ten minutes.
    #[arg(long, default_value = "10")]
    seconds: NonZeroU64,
    /// Repetitions of each comparison with etcd.
    #[arg(long, default_value = "3")]
    repeat: NonZeroU64,
}

/// Builds server and bench in release, measures everything and writes the report.
///
/// # Errors
///
/// When a build, install or measurement fails, or the report cannot be written.
pub(crate) fn measure(workspace: &Workspace, flags: &BenchFlags) -> Result<()> {
    for arguments in [
        ["--package", "conclave-server", "--bin", "conclave"],
        ["--package", "conclave-measure", "--bin", "conclave-bench"],
    ] {
        let mut build = workspace.cargo(&["build", "--locked", "--release"]);
        build.args(arguments);
        run(build)?;
    }
    let etcd = etcd(workspace)?;
    let mut text = format!(
        "# Benchmarks\n\nWritten by `cargo xtask bench --report FILE`. Three nodes, three members of \
         etcd and the load share one machine; only one system works at a time. Everybody syncs its \
         log. Beside etcd: medians of {} rounds, in brackets the lowest and the highest ratio of a \
         round. The rest: one run of {} s each.\n\n{}\n",
        flags.repeat,
        flags.seconds,
        machine::describe(workspace)
    );
    for part in &PARTS {
        println!("\n==> {}", part.heading);
        let mut bench = bench(workspace);
        bench.args(["--seconds", &flags.seconds.to_string()]);
        bench.args(part.arguments);
        if part.is_beside_etcd {
            bench.args(["--repeat", &flags.repeat.to_string()]);
            bench.arg("--etcd").arg(&etcd);
        }
        write!(text, "\n## {}\n\n", part.heading).context("a heading")?;
        run_reading(bench, |line| {
            text.push_str(line);
            // Keep Markdown from joining lines outside tables.
            text.push_str(if line.is_empty() || line.starts_with('|') {
                "\n"
            } else {
                "  \n"
            });
        })?;
    }
    if let Some(report) = &flags.report {
        fs::write(report, text).with_context(|| report.display().to_string())?;
    }
    Ok(())
}

fn bench(workspace: &Workspace) -> Command {
    let release = workspace.target().join("release");
    let mut bench = workspace.command(release.join("conclave-bench"));
    bench.env("CONCLAVE_BIN", release.join("conclave"));
    bench
}

fn etcd(workspace: &Workspace) -> Result<PathBuf> {
    if let Some(path) = which("etcd") {
        return Ok(path);
    }
    debian::install(workspace, "etcd-server").context("no etcd on PATH")?;
    match which("etcd") {
        Some(path) => Ok(path),
        None => bail!("Debian's etcd-server is installed but etcd is not on PATH"),
    }
}
