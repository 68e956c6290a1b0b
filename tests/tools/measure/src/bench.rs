//! Runs the benchmarks, including the comparisons with etcd and Consul, and writes their report.

use std::{
    ffi::OsString,
    fmt::Write as _,
    fs, io,
    num::NonZeroU64,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, bail};
use xtask::{
    debian,
    process::{run, run_reading, which},
    workspace::Workspace,
};

use crate::machine;

const PUT: &str = "put, 64 clients, leader";
const STALE: &str = "get stale, 64 clients, all nodes";
const DEFAULT: &str = "get default, 64 clients, all nodes";
const CONSISTENT: &str = "get consistent, 64 clients, all nodes";
const MIX: &str = "mix, 64 clients, all nodes";
/// The rows that are compared with the first `--etcd`.
const ROWS: [&str; 6] = [
    "put, 1 client, leader",
    PUT,
    "put, 256 clients, leader",
    "put, 64 clients, followers",
    STALE,
    CONSISTENT,
];
/// Duration of the puts that compare two sizes of the state: long enough to include snapshots.
const SIZE_SECONDS: &str = "60";

/// One `conclave-bench` run: its report heading and arguments.
struct BenchSection {
    heading: &'static str,
    arguments: Vec<OsString>,
}

impl BenchSection {
    fn new(heading: &'static str, arguments: &[&str], rows: &[&str]) -> Self {
        let rows = rows.iter().flat_map(|row| ["--only", row]);
        let arguments = arguments.iter().copied().chain(rows);
        Self {
            heading,
            arguments: arguments.map(OsString::from).collect(),
        }
    }

    fn with(mut self, flag: &str, program: &Path) -> Self {
        self.arguments.extend([flag.into(), program.into()]);
        self
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct BenchFlags {
    /// Write the results to this file.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    /// The etcd server [default: from PATH or Debian]. Each further --etcd gets three of the rows.
    #[arg(long, value_name = "PATH", value_parser = existing)]
    etcd: Vec<PathBuf>,
    /// Also compare with this Consul.
    #[arg(long, value_name = "PATH", value_parser = existing)]
    consul: Option<PathBuf>,
    /// Duration of each measurement beside a peer, and with watchers.
    #[arg(long, default_value = "10")]
    seconds: NonZeroU64,
    /// Repetitions of each comparison.
    #[arg(long, default_value = "5")]
    repeat: NonZeroU64,
}

/// Makes a path absolute, because the bench runs in the repository's root.
fn existing(path: &str) -> io::Result<PathBuf> {
    fs::canonicalize(path)
}

/// Builds server and bench in release, measures everything and writes the report.
///
/// # Errors
///
/// When a build, install or measurement fails, or the report cannot be written.
pub(crate) fn measure(workspace: &Workspace, flags: &BenchFlags) -> Result<()> {
    let mut build = workspace.cargo(&["build", "--locked", "--release", "--workspace"]);
    build.args(["--bin", "conclave", "--bin", "conclave-bench"]);
    run(build)?;
    let mut text = format!(
        "# Benchmarks\n\nWritten by `cargo xtask bench --report FILE`. Three nodes, three nodes of \
         the peer and the load share one machine; only one system works at a time. Each syncs its \
         log. Beside a peer: medians of {} rounds, in brackets the lowest and the highest ratio of a \
         round. The rest: one run each.\n\n{}",
        flags.repeat,
        machine::describe(workspace)
    );
    for section in sections(workspace, flags)? {
        println!("\n==> {}", section.heading);
        let mut bench = bench(workspace);
        bench.args(section.arguments);
        write!(text, "\n## {}\n\n", section.heading).context("a heading")?;
        run_reading(bench, |line| {
            text.push_str(line);
            // Keep Markdown from joining lines outside tables.
            text.push_str(if line.is_empty() || line.starts_with('|') {
                "\n"
            } else {
                "  \n"
            });
        })?;
        // Save now, in case the next section is interrupted.
        if let Some(report) = &flags.report {
            fs::write(report, &text).with_context(|| report.display().to_string())?;
        }
    }
    Ok(())
}

fn sections(workspace: &Workspace, flags: &BenchFlags) -> Result<Vec<BenchSection>> {
    let (seconds, repeat) = (flags.seconds.to_string(), flags.repeat.to_string());
    let rounds = ["--seconds", &seconds, "--repeat", &repeat];
    let native = |rows: &[&str]| BenchSection::new("HTTP API", &rounds, rows);
    let etcd = match flags.etcd.first() {
        Some(path) => path.clone(),
        None => etcd(workspace)?,
    };
    let etcd_api = [&rounds[..], &["--etcd-api"]].concat();
    let secured = [&etcd_api[..], &["--secure"]].concat();
    let mut sections = vec![
        native(&ROWS).with("--etcd", &etcd),
        BenchSection::new("etcd API", &etcd_api, &[PUT, CONSISTENT, MIX]).with("--etcd", &etcd),
        BenchSection::new("etcd API with TLS", &secured, &[PUT, CONSISTENT, MIX])
            .with("--etcd", &etcd),
    ];
    for other in flags.etcd.iter().skip(1) {
        sections.push(native(&[PUT, STALE, CONSISTENT]).with("--etcd", other));
    }
    if let Some(consul) = &flags.consul {
        sections.push(native(&[PUT, STALE, DEFAULT, CONSISTENT]).with("--consul", consul));
    }
    let million = ["--seconds", SIZE_SECONDS, "--keys", "1000000", "--restart"];
    let watch = |heading, more: &[&str]| {
        let flags = [&["--seconds", &seconds, "--watch", "--value", "64"], more].concat();
        BenchSection::new(heading, &flags, &[]).with("--etcd", &etcd)
    };
    sections.extend([
        BenchSection::new("Everyday jobs", &["--everyday"], &[]).with("--etcd", &etcd),
        BenchSection::new("100,000 keys", &["--seconds", SIZE_SECONDS], &[PUT]),
        BenchSection::new("1,000,000 keys", &million, &[PUT]),
        watch("Change streams", &[]),
        watch("Watches of the etcd API", &["--etcd-api"]),
    ]);
    Ok(sections)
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
