//! `--everyday`: the jobs of a cluster that is not saturated by puts and gets, beside etcd or
//! another build.
//!
//! One gRPC client drives both systems. Each job gets new clusters, which work in turns.

mod client;
mod files;
mod jobs;

use std::io::Write as _;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use conclave_tests::spread::Spread;
use tokio::task::JoinSet;

use crate::options::Options;
use crate::target::Target;
use crate::{SETTLE, etcd, median};
use client::JobClient;
use jobs::{EverydayCall, EverydayJob, JOBS, VALUE_BYTES};

/// The columns of the table, in the order of [`measure`]'s figures.
const FIGURES: [&str; 10] = [
    "calls a second",
    "p50 ms",
    "p99.9 ms",
    "longest ms",
    "processor ms a call",
    "disk kB a call",
    "of that, log",
    "history",
    "snapshots",
    "largest node MB",
];

type RoundFigures = [f64; FIGURES.len()];

/// Prints one row for each job that `--only` selects. `other` is the program of `--etcd` or `--beside`.
///
/// # Errors
///
/// No job is selected, or a cluster does not start.
pub(crate) async fn run(options: &Options, other: &Path) -> Result<()> {
    let is_wanted = |job: &EverydayJob| options.only.iter().any(|it| job.name.contains(it));
    let jobs: Vec<_> = JOBS.into_iter().filter(is_wanted).collect();
    ensure!(
        !jobs.is_empty(),
        "--only selects no row; with --everyday, rows have names such as `{}`",
        JOBS[0].name
    );
    let name = match options.beside {
        Some(_) => other.display().to_string(),
        None => etcd::version(other)?,
    };
    println!(
        "Conclave / {name} (ratio): medians of {} rounds, in turns. Processor time and disk bytes are \
         the sum of three nodes. The log's bytes include the rounding of all files to pages.\n",
        options.repeat
    );
    println!("| job | {} |", FIGURES.join(" | "));
    println!("|---|{}", "---:|".repeat(FIGURES.len()));
    for job in jobs {
        let rounds = in_turns(options, other, job).await?;
        let cells = Vec::from_iter((0..FIGURES.len()).map(|figure| cell(&rounds, figure)));
        println!("| {} | {} |", job.name, cells.join(" | "));
        std::io::stdout().flush()?;
    }
    Ok(())
}

/// Returns Conclave's and the other system's figures of each round.
async fn in_turns(
    options: &Options,
    other: &Path,
    job: EverydayJob,
) -> Result<Vec<[RoundFigures; 2]>> {
    let options = Options {
        etcd_api: true,
        ..options.clone()
    };
    let own = options.binary.as_deref().map(Path::canonicalize);
    let own = own.transpose().context("the server cannot be found")?;
    let mut targets = [
        Target::open_binary(&options, own.as_deref()).await?,
        match options.beside {
            Some(_) => Target::open_binary(&options, Some(other)).await?,
            None => Target::open_etcd(other, VALUE_BYTES).await?,
        },
    ];
    for target in &targets {
        job.prepare(&target.addresses[0]).await;
    }
    let mut rounds = Vec::new();
    for round in 0..options.repeat {
        let mut figures = [RoundFigures::default(); 2];
        // The order alternates, so that drift in machine speed favours neither system.
        for system in if round % 2 == 0 { [0, 1] } else { [1, 0] } {
            targets[system].leader_first().await?;
            let length = job.length(options.seconds);
            figures[system] = measure(&targets[system], job, length).await?;
        }
        rounds.push(figures);
    }
    Ok(rounds)
}

/// Returns the increments a second that clients achieve on one key by compare-and-swap, over gRPC.
///
/// # Errors
///
/// A node has ended.
pub(crate) async fn swaps_per_second(
    target: &Target,
    clients: usize,
    length: Duration,
) -> Result<f64> {
    let job = jobs::job("", EverydayCall::Increment, clients, 0);
    job.prepare(&target.addresses[0]).await;
    let [rate, ..] = measure(target, job, length).await?;
    Ok(rate)
}

async fn measure(target: &Target, job: EverydayJob, length: Duration) -> Result<RoundFigures> {
    let mut clients = Vec::new();
    for number in 0..job.clients {
        clients.push(JobClient::open(job, number, &target.addresses).await);
    }
    tokio::time::sleep(SETTLE).await;
    let usage = || target.cpu_time().zip(target.written_bytes());
    let (cpu_before, disk_before) = usage().context("a node has ended")?;
    let began = Instant::now();
    let running: JoinSet<_> = clients
        .into_iter()
        .map(|client| client.run(began, length))
        .collect();
    let directories = target.data_directories();
    let (times, [history, snapshots]) = files::with_growth(&directories, running.join_all()).await;
    let mut times = times.concat();
    let elapsed = began.elapsed().max(length);
    let (cpu, disk) = usage().context("a node has ended")?;
    times.sort_unstable();
    let rare = *times.get(times.len() * 999 / 1_000).context("no call")?;
    let (calls, spread) = (times.len() as f64, Spread::of(times));
    let milliseconds = |time: Duration| time.as_secs_f64() * 1e3;
    let memory = target.resident_bytes().into_iter().map(|(_, bytes)| bytes);
    let written = disk.saturating_sub(disk_before);
    let per_call = |bytes: u64| bytes as f64 / 1e3 / calls;
    // Only Conclave's files are told apart.
    let part = |bytes| {
        if directories.is_empty() {
            f64::NAN
        } else {
            per_call(bytes)
        }
    };
    Ok([
        calls / elapsed.as_secs_f64(),
        milliseconds(spread.percentile(50)),
        milliseconds(rare),
        milliseconds(spread.longest()),
        milliseconds(cpu.saturating_sub(cpu_before)) / calls,
        per_call(written),
        part(written.saturating_sub(history + snapshots)),
        part(history),
        part(snapshots),
        memory.max().unwrap_or(0) as f64 / 1e6,
    ])
}

/// Shows both systems' medians of a figure, and the median of the rounds' ratios.
fn cell(rounds: &[[RoundFigures; 2]], figure: usize) -> String {
    let pairs = Vec::from_iter(rounds.iter().map(|round| round.map(|it| it[figure])));
    let [ours, theirs, ratio] = median::of_pairs(&pairs);
    let shown = |number: f64| format!("{number:.*}", if number < 10.0 { 2 } else { 0 });
    if theirs.is_nan() {
        return shown(ours);
    }
    let both = format!("{} / {}", shown(ours), shown(theirs));
    if ratio.is_finite() {
        format!("{both} ({ratio:.2})")
    } else {
        both
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_has_both_medians_and_the_median_of_the_ratios() {
        let rounds = |pairs: [[f64; 2]; 3]| pairs.map(|it| it.map(|it| [it; FIGURES.len()]));
        let usual = rounds([[1.0, 4.0], [2.0, 20.0], [30.0, 15.0]]);
        assert_eq!(cell(&usual, 0), "2.00 / 15 (0.25)");
        assert_eq!(cell(&rounds([[3.0, 0.0]; 3]), 0), "3.00 / 0.00");
        assert_eq!(cell(&rounds([[3.0, f64::NAN]; 3]), 0), "3.00");
    }
}
