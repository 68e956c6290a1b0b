//! Compares two builds of the server to detect a performance regression.
//!
//! A machine's speed drifts by far more than builds differ. So each benchmark row is measured in
//! many short pairs of runs, one run per build, in alternating order. Slow drift cancels out in
//! each pair's ratio, and [`median`](crate::median) summarises the ratios. One cluster is idle
//! while the other is measured.

use std::io::Write as _;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use tokio::runtime::Runtime;

use crate::load::BenchOp;
use crate::measure;
use crate::median::Estimate;
use crate::options::Options;
use crate::rows::{BenchRow, ClientRouting, LOAD};
use crate::table::RowResult;
use crate::target::Target;

/// A build counts as slower when the whole confidence interval is below this ratio.
const SLOWER_BELOW: f64 = 0.98;
/// Minimum throughput of a secured cluster, as a share of an unsecured cluster's throughput.
const SECURED_GETS: f64 = 0.75;
const SECURED_PUTS: f64 = 0.9;
/// A cluster is idle when its nodes use at most `REST` of CPU time during `REST_OF`. The kernel
/// counts in steps of 10 ms.
const REST: Duration = Duration::from_millis(10);
const REST_OF: Duration = Duration::from_millis(100);
/// Timeout for the nodes to become idle.
const REST_WITHIN: Duration = Duration::from_secs(60);

/// The rows that are checked for a regression.
fn rows() -> [BenchRow; 6] {
    let put = |clients| BenchRow {
        operation: BenchOp::Put,
        through: ClientRouting::Leader,
        clients,
    };
    let get = |level| BenchRow {
        operation: BenchOp::Get(level),
        through: ClientRouting::AllNodes,
        clients: 64,
    };
    [
        put(1),
        put(64),
        get("stale"),
        get("default"),
        get("consistent"),
        get(""),
    ]
}

/// Compares clusters of the binary under test and of `other`, and prints the ratios.
///
/// # Errors
///
/// A row is slower, or cannot be measured.
pub(crate) fn run(runtime: &Runtime, options: &Options, other: &Path) -> Result<()> {
    let find = |path: &Path| {
        let found = path.canonicalize();
        found.with_context(|| path.display().to_string())
    };
    let other = find(other)?;
    let own = options.binary.as_deref().map(find).transpose()?;
    println!(
        "beside {}: {} pairs of {} s for each row, in turns",
        other.display(),
        options.repeat,
        options.seconds.as_secs()
    );
    let open = Options {
        secure: false,
        ..options.clone()
    };
    let mut targets = [
        runtime.block_on(Target::open_binary(options, own.as_deref()))?,
        runtime.block_on(Target::open_binary(&open, Some(&other)))?,
    ];
    for target in &mut targets {
        let loaded = measure(runtime, target, options, LOAD)?;
        ensure!(loaded.outcome.errors == 0, "the load failed: {loaded:?}");
    }
    println!("\n| row | ops/s | ops/s beside | median ratio | 95 % interval | errors | |");
    println!("|---|---:|---:|---:|---:|---:|---|");
    let mut slower = Vec::new();
    for row in rows() {
        if !options.wants(row) {
            continue;
        }
        let pairs = in_turns(runtime, options, &mut targets, row)?;
        let mut compared = BuildComparison::of(&pairs).with_context(|| row.name())?;
        if options.secure {
            compared.slower_below = if matches!(row.operation, BenchOp::Get(_)) {
                SECURED_GETS
            } else {
                SECURED_PUTS
            };
        }
        println!("| {} | {} |", row.name(), compared.cells());
        std::io::stdout().flush()?;
        if compared.is_slower() {
            slower.push(row.name());
        }
    }
    if !slower.is_empty() {
        bail!("slower than {}: {}", other.display(), slower.join("; "));
    }
    Ok(())
}

/// Measures both systems in pairs, alternating which runs first.
pub(crate) fn in_turns(
    runtime: &Runtime,
    options: &Options,
    targets: &mut [Target; 2],
    row: BenchRow,
) -> Result<Vec<[RowResult; 2]>> {
    let mut pairs = Vec::new();
    for turn in 0..options.repeat {
        let mut one = |system: usize| {
            for target in &*targets {
                wait_at_rest(target)?;
            }
            measure(runtime, &mut targets[system], options, row)
        };
        pairs.push(if turn % 2 == 0 {
            let ours = one(0)?;
            [ours, one(1)?]
        } else {
            let theirs = one(1)?;
            [one(0)?, theirs]
        });
    }
    Ok(pairs)
}

/// Waits until the nodes have finished the background work of the last measurement.
fn wait_at_rest(target: &Target) -> Result<()> {
    let end = Instant::now() + REST_WITHIN;
    let cpu_time = || {
        target
            .cpu_time()
            .context("a node exited during the benchmark")
    };
    let mut before = cpu_time()?;
    loop {
        std::thread::sleep(REST_OF);
        let now = cpu_time()?;
        if now.saturating_sub(before) <= REST {
            return Ok(());
        }
        ensure!(
            Instant::now() < end,
            "the nodes at {:?} are still busy {REST_WITHIN:?} after the last request",
            target.addresses
        );
        before = now;
    }
}

/// The comparison of two builds for one row.
#[derive(Debug)]
struct BuildComparison {
    estimate: Estimate,
    slower_below: f64,
    /// Median operations per second of each build.
    rates: [f64; 2],
    errors: [u64; 2],
}

impl BuildComparison {
    /// # Errors
    ///
    /// A measurement has no successful operation, or there are too few pairs.
    fn of(pairs: &[[RowResult; 2]]) -> Result<Self> {
        let mut ratios = Vec::new();
        let mut rates = [Vec::new(), Vec::new()];
        for pair in pairs {
            let [ours, theirs] = pair.each_ref().map(rate);
            ensure!(
                ours > 0.0 && theirs > 0.0,
                "no operation succeeded: {:?}",
                pair.each_ref().map(|one| &one.outcome.example)
            );
            ratios.push(ours / theirs);
            rates[0].push(ours);
            rates[1].push(theirs);
        }
        let estimate = |values| Estimate::of(values).context("too few pairs");
        let [ours, theirs] = rates;
        let errors = |system: usize| pairs.iter().map(|pair| pair[system].outcome.errors).sum();
        Ok(Self {
            estimate: estimate(ratios)?,
            slower_below: SLOWER_BELOW,
            rates: [estimate(ours)?.median, estimate(theirs)?.median],
            errors: [errors(0), errors(1)],
        })
    }

    /// Returns whether the whole confidence interval is below the regression threshold.
    fn is_slower(&self) -> bool {
        self.estimate.high < self.slower_below
    }

    fn cells(&self) -> String {
        let [ours, theirs] = self.rates;
        let [own_errors, their_errors] = self.errors;
        let verdict = if self.is_slower() { "**slower**" } else { "" };
        format!(
            "{ours:.0} | {theirs:.0} | {} | {own_errors}, {their_errors} | {verdict}",
            self.estimate
        )
    }
}

/// Returns operations per second.
pub(crate) fn rate(measured: &RowResult) -> f64 {
    let total = u32::try_from(measured.outcome.latencies.total()).unwrap_or(u32::MAX);
    f64::from(total) / measured.outcome.took.as_secs_f64().max(1e-9)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::tests::measured;

    /// Builds a comparison from pairs of rates, in operations per second.
    fn compared(pairs: &[(u64, u64)]) -> BuildComparison {
        let pairs = pairs
            .iter()
            .map(|&(ours, theirs)| [measured(ours), measured(theirs)]);
        BuildComparison::of(&pairs.collect::<Vec<_>>()).unwrap()
    }

    #[test]
    fn a_row_fails_only_when_the_whole_interval_is_below_the_bar() {
        // The machine halves its speed in between, which changes no ratio.
        let slower = compared(&[
            (950, 1_000),
            (940, 1_000),
            (960, 1_000),
            (470, 500),
            (480, 500),
            (475, 500),
            (955, 1_000),
        ]);
        assert!(slower.is_slower(), "{slower:?}");
        assert_eq!(
            slower.cells(),
            "940 | 1000 | 0.950 | 0.940 to 0.960 | 0, 0 | **slower**"
        );
        for unsure in [
            // One of the seven pairs is not slower, so the slowdown may be chance.
            [950, 940, 960, 941, 955, 950, 990],
            [980; 7],
            [1_000; 7],
            [1_200; 7],
        ] {
            let row = compared(&unsure.map(|ours| (ours, 1_000)));
            assert!(!row.is_slower(), "{row:?}");
        }
    }

    #[test]
    fn what_never_succeeds_is_not_compared() {
        let pairs = [[measured(0), measured(100)], [measured(100), measured(0)]];
        for pair in pairs {
            assert!(BuildComparison::of(&vec![pair; 10]).is_err());
        }
        let too_few = vec![[measured(100), measured(100)]; 5];
        assert!(BuildComparison::of(&too_few).is_err());
    }
}
