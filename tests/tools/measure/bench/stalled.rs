//! Measures how stalled watchers, which never read, affect their node and other clients.
//!
//! The same load runs without, with, and again without stalled watchers. A watcher that the node
//! closes is replaced at once, so their number stays constant.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use conclave_tests::cluster::usage;
use conclave_tests::load::stalled::StalledClient;
use tokio::runtime::Runtime;

use crate::load::Protocol;
use crate::options::Options;
use crate::stamped::{TimedWriters, WriteLoad};
use crate::stamps::WriteTimes;
use crate::table::milliseconds;
use crate::target::Target;
use crate::watch::{DeliveryStats, Watchers, locally, target as events};

/// Number of watchers that keep reading.
const HEALTHY: usize = 20;
const CLIENTS: usize = 64;
/// Number of keys written. It is small so that the store does not grow during a measurement.
const KEYS: usize = 10_000;
/// Maximum number of writes per run.
const MOST: usize = 8_000_000;
/// Initial backlog of a stalled watcher, in changes: more than the socket buffers hold.
const BEHIND: u64 = 8_000;
/// Idle time before memory is sampled.
const SETTLE: Duration = Duration::from_secs(3);
/// Duration of the unreported warm-up, which fills the keys, the ring buffer and the allocator.
const WARM_UP: Duration = Duration::from_secs(10);
/// Sampling interval for memory and connections.
const LOOK: Duration = Duration::from_millis(250);
/// Number of final samples that count as memory use under load.
const LAST: usize = 40;
/// Number of stalled watchers inspected to see how their stream ended.
const LOOKED_AT: usize = 10;
const PATIENCE: Duration = Duration::from_secs(60);

struct StallRun<'a> {
    options: &'a Options,
    address: &'a str,
    process: u32,
    stamps: Arc<WriteTimes>,
    watchers: Watchers,
}

/// The results of one load phase.
struct LoadPhase {
    seen: DeliveryStats,
    written: u64,
    took: Duration,
    /// Samples of the serving node's resident memory, in bytes.
    resident: VecDeque<u64>,
    /// Connection lifetimes of the watchers that the node closed.
    closed: Vec<Duration>,
    ends: Vec<String>,
}

/// Measures without, with and again without `count` stalled watchers, and prints a table.
///
/// # Errors
///
/// The bench did not start the nodes, a stream cannot be opened, or a write fails.
pub(crate) fn measure(
    runtime: &Runtime,
    options: &Options,
    target: &Target,
    count: usize,
) -> Result<()> {
    let address = target.addresses[0].as_str();
    let process = target.process_at(address);
    let process = process.context("--stalled needs nodes that this program has started")?;
    println!(
        "\n{HEALTHY} watchers that read and {CLIENTS} writers, all at the leader; latency from the \
         moment that the writer has read the acknowledgement, and since it sent the write\n"
    );
    println!(
        "| stalled | writes/s | deliveries/s | p50 ms | p99 ms | p50 ms since sent | p99 ms since sent \
         | RSS MiB before, median of last 10 s, most | closed |"
    );
    println!("|---:|---:|---:|---:|---:|---:|---:|---:|---:|");
    locally(runtime, async {
        let stamps = Arc::new(WriteTimes::new(MOST));
        let watchers = Watchers::open(Protocol::Http, address, HEALTHY, &stamps).await?;
        let run = StallRun {
            options,
            address,
            process,
            stamps,
            watchers,
        };
        run.all(count).await
    })
}

impl StallRun<'_> {
    async fn all(&self, count: usize) -> Result<()> {
        self.load(&mut [], WARM_UP).await?;
        let mut before = self.resident();
        let without = self.load(&mut [], self.options.seconds).await?;
        print(0, before, &without);
        // No writes are running, so any memory growth is due to the stalled watchers.
        tokio::time::sleep(SETTLE).await;
        before = self.resident();
        let since = without.seen.revision.saturating_sub(BEHIND);
        let mut crowd = Vec::new();
        for _ in 0..count {
            let target = format!("{}&since={since}", events());
            crowd.push(StalledClient::open(self.address, &target).await?);
        }
        tokio::time::sleep(SETTLE).await;
        let cost = self.resident().saturating_sub(before);
        let least = before;
        before += cost;
        let with = self.load(&mut crowd, self.options.seconds).await?;
        print(count, before, &with);
        drop(crowd);
        let again = self.load(&mut [], self.options.seconds).await?;
        print(0, with.median(), &again);
        let missing = self
            .watchers
            .complete(self.stamps.acknowledged(), PATIENCE)
            .await;
        println!("\nlost to the watchers that read: {missing}");
        println!(
            "memory for {count} stalled ones: {} MiB without load, at most {} MiB under load; the load \
             alone took {} MiB more in the time after them",
            mib(cost),
            mib(with.most().saturating_sub(least)),
            mib(again.most().saturating_sub(with.most())),
        );
        let p99 = |phase: &LoadPhase| phase.seen.since_sent.percentile(99).as_secs_f64();
        let slowdown = p99(&with) / f64::midpoint(p99(&without), p99(&again));
        println!("with stalled ones, p99 since sent rose {slowdown:.2} times");
        println!("how the first of them ended: {}", with.ends.join(", "));
        if conclave_tests::settings::is_full() {
            ensure!(missing == 0, "watchers that read have lost changes");
            ensure!(cost <= 8 << 20, "the stalled watchers take more than 8 MiB");
            ensure!(
                with.closed.len() >= count
                    && with.closed.iter().all(|it| *it <= Duration::from_secs(35)),
                "not all were closed within 35 s"
            );
            ensure!(slowdown <= 2.0, "the latency has more than doubled");
        }
        Ok(())
    }

    fn resident(&self) -> u64 {
        usage::resident_bytes(self.process).unwrap_or(0)
    }

    async fn load(&self, crowd: &mut [StalledClient], duration: Duration) -> Result<LoadPhase> {
        self.watchers.take();
        let before = self.stamps.acknowledged();
        let started = Instant::now();
        let writing = WriteLoad {
            protocol: Protocol::Http,
            addresses: vec![self.address.to_owned()],
            clients: CLIENTS,
            rate: None,
            keys: KEYS,
            value_bytes: self.options.value_bytes,
            duration,
        };
        let writers = TimedWriters::start(writing, Arc::clone(&self.stamps));
        let mut phase = LoadPhase {
            seen: DeliveryStats::default(),
            written: 0,
            took: duration,
            resident: VecDeque::new(),
            closed: Vec::new(),
            ends: Vec::new(),
        };
        while !writers.is_finished() {
            tokio::time::sleep(LOOK).await;
            phase.resident.push_back(self.resident());
            self.replace(crowd, &mut phase).await?;
        }
        let failures = writers.stop()?;
        if let Some(failure) = failures.first() {
            bail!("{} writes failed, such as: {failure}", failures.len());
        }
        phase.took = started.elapsed();
        phase.written = self.stamps.acknowledged() - before;
        phase.seen = self.watchers.take();
        Ok(phase)
    }

    /// Replaces the stalled watchers that the node has closed.
    async fn replace(&self, crowd: &mut [StalledClient], phase: &mut LoadPhase) -> Result<()> {
        let open = usage::open_connections(crowd.first().map_or(0, StalledClient::server));
        for stalled in crowd {
            if !open.contains(&stalled.client()) {
                phase.closed.push(stalled.opened().elapsed());
                let new = StalledClient::open(self.address, &events()).await?;
                let old = std::mem::replace(stalled, new);
                if phase.ends.len() < LOOKED_AT {
                    phase.ends.push(old.read_end().await);
                }
            }
        }
        Ok(())
    }
}

impl LoadPhase {
    fn median(&self) -> u64 {
        let mut last: Vec<_> = self.resident.iter().rev().take(LAST).copied().collect();
        last.sort_unstable();
        last.get(last.len() / 2).copied().unwrap_or(0)
    }

    fn most(&self) -> u64 {
        self.resident.iter().copied().max().unwrap_or(0)
    }
}

fn print(stalled: usize, before: u64, phase: &LoadPhase) {
    let per_second = |count: u64| count * 1_000 / (phase.took.as_millis() as u64).max(1);
    let seen = &phase.seen;
    let mut ages = phase.closed.clone();
    ages.sort_unstable();
    let closed = match ages[..] {
        [] => "0".to_owned(),
        [first, ..] => format!(
            "{} after {:.1} to {:.1} s",
            ages.len(),
            first.as_secs_f64(),
            ages[ages.len() - 1].as_secs_f64()
        ),
    };
    println!(
        "| {stalled} | {} | {} | {} | {} | {} | {} | {}, {}, {} | {closed} |",
        per_second(phase.written),
        per_second(seen.deliveries),
        milliseconds(seen.since_acknowledged.percentile(50)),
        milliseconds(seen.since_acknowledged.percentile(99)),
        milliseconds(seen.since_sent.percentile(50)),
        milliseconds(seen.since_sent.percentile(99)),
        mib(before),
        mib(phase.median()),
        mib(phase.most()),
    );
    if let Some(line) = &seen.example {
        println!(
            "|   {} wrong, such as: {line} | | | | | | | | |",
            seen.wrong
        );
    }
}

fn mib(bytes: u64) -> String {
    let tenths = bytes * 10 / (1 << 20);
    format!("{}.{}", tenths / 10, tenths % 10)
}
