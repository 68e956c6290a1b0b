//! Benchmark rows for watchers on one node, by watcher count and write rate.

use std::io::Write as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use conclave_tests::cluster::usage;
use tokio::runtime::Runtime;

use crate::options::Options;
use crate::stamped::{TimedWriters, WriteLoad};
use crate::stamps::WriteTimes;
use crate::table::milliseconds;
use crate::target::Target;
use crate::watch::{Watchers, locally};

/// Timeout for watchers to catch up after the last write.
const PATIENCE: Duration = Duration::from_secs(60);
const CLIENTS: usize = 256;
/// Maximum number of writes per run.
const MOST: usize = 4_000_000;

/// Prints a row for each watcher count, and with `--etcd` another for etcd. All
/// watchers connect to the leader.
///
/// # Errors
///
/// A stream cannot be opened.
pub(crate) fn measure(
    runtime: &Runtime,
    options: &Options,
    target: &Target,
    rows: &[usize],
) -> Result<()> {
    let open_etcd = |binary| runtime.block_on(Target::open_etcd(binary, options.value_bytes));
    let etcd = options.etcd.as_deref().map(open_etcd).transpose()?;
    println!(
        "\nEach watcher is a connection to the leader. Puts and deliveries are timed from the start of \
         the write. CPU: cores in use by the serving node, by all nodes and by this program.\n"
    );
    println!(
        "| watchers | writes/s | deliveries/s | lost | put p50 ms | put p99 ms | delivery p50 ms \
         | delivery p99 ms | last one after ms | CPU node, all, bench | errors | system |"
    );
    println!("|---:|---:|---:|---:|---:|---:|---:|---:|---:|---:|---:|---|");
    for &watchers in rows {
        for target in std::iter::once(target).chain(&etcd) {
            locally(runtime, row(options, target, watchers))?;
            std::io::stdout().flush()?;
        }
    }
    Ok(())
}

async fn row(options: &Options, target: &Target, count: usize) -> Result<()> {
    let address = &target.addresses[0];
    let seconds = options.seconds.as_secs();
    let most = usize::try_from(options.rate * (seconds + 1))?;
    ensure!(
        most <= MOST,
        "more than {MOST} writes: lower --rate or --seconds"
    );
    let stamps = Arc::new(WriteTimes::new(most));
    let watchers = Watchers::open(target.protocol, address, count, &stamps).await?;
    let node = target.process_at(address);
    let cpu = || {
        [
            node.and_then(usage::cpu_time),
            target.cpu_time(),
            Some(usage::own_cpu_time()),
        ]
    };
    let before = cpu();
    let started = Instant::now();
    let writing = WriteLoad {
        protocol: target.protocol,
        addresses: vec![address.clone()],
        clients: CLIENTS,
        rate: Some(options.rate),
        keys: options.keys,
        value_bytes: options.value_bytes,
        duration: options.seconds,
    };
    let writers = TimedWriters::start(writing, Arc::clone(&stamps));
    while !writers.is_finished() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let failures = writers.stop()?;
    let wrote = started.elapsed();
    let written = stamps.acknowledged();
    let lost = watchers.complete(written, PATIENCE).await;
    let took = started.elapsed();
    let used = cpu();
    let (seen, puts) = (watchers.take(), stamps.latencies());
    let cores = before.iter().zip(used).map(|(before, used)| {
        let used = used?.checked_sub((*before)?)?;
        Some(format!("{:.2}", used.as_secs_f64() / took.as_secs_f64()))
    });
    let cores: Vec<_> = cores
        .map(|used| used.unwrap_or_else(|| "?".into()))
        .collect();
    let per_second = |count: u64, time: Duration| count * 1_000 / (time.as_millis() as u64).max(1);
    println!(
        "| {count} | {} | {} | {lost} | {} | {} | {} | {} | {} | {} | {} | {} |",
        per_second(written, wrote),
        per_second(seen.deliveries, took),
        milliseconds(puts.percentile(50)),
        milliseconds(puts.percentile(99)),
        milliseconds(seen.since_sent.percentile(50)),
        milliseconds(seen.since_sent.percentile(99)),
        milliseconds(took.saturating_sub(wrote)),
        cores.join(", "),
        seen.wrong + failures.len() as u64,
        target.name,
    );
    if let Some(line) = seen.example.or_else(|| failures.first().cloned()) {
        let line: String = line.chars().filter(|c| !c.is_control()).take(300).collect();
        println!("|   such as: {line} | | | | | | | | | | | |");
    }
    Ok(())
}
