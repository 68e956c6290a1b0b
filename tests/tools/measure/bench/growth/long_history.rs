//! The rows of `--growth` that have a long history, on one node with the default settings.
//!
//! The node first gets a few changes of rare folders, and then many of other keys. It is measured
//! twice as its history grows. Each size has a rare folder of its own, since an undo changes it.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use conclave_tests::cluster::usage::peak_resident_bytes;
use conclave_tests::etcd::GrpcClient;
use conclave_tests::etcd::ServedCluster;
use conclave_tests::etcd::messages::{AnyResponse, RangeRequest};
use conclave_tests::{Cluster, TestNode};

use super::rare_folder::{RareFolder, TimedJob};

/// The size to compare with, unless the larger size is less than ten times that.
const USUAL_REVISIONS: u64 = 100_000;
const OVERWRITTEN_KEYS: u64 = 2_000;
const VALUE_BYTES: usize = 100;
const CONCURRENT_WRITES: u64 = 250;
const MAX_EXTRA_START_MS: f64 = 1_000.0;
const MAX_EXTRA_MEMORY_MIB: f64 = 64.0;

/// The writes that make the history long.
#[derive(Debug, Clone, Copy)]
pub(super) enum BusyKeys {
    Overwritten,
    /// Each key is put and deleted once.
    Unique,
}

struct HistoryFigures {
    history_mib: f64,
    memory_mib: f64,
    start_ms: f64,
    jobs: Vec<TimedJob>,
}

/// Prints a table, and returns the rows that are above their limits.
///
/// # Errors
///
/// An answer is wrong, or the history has been trimmed.
pub(super) async fn run(group: &str, keys: BusyKeys, revisions: u64) -> Result<Vec<String>> {
    let usual_revisions = USUAL_REVISIONS.min(revisions / 10);
    let usual_memory_mib = peak_with_short_history(keys, revisions, usual_revisions).await?;
    let mut served = ServedCluster::single().await;
    let (node, etcd) = (&mut served.cluster[0], &served.addresses[0]);
    let first = RareFolder::write(node, "prod/first/").await;
    let second = RareFolder::write(node, "prod/second/").await;
    write(etcd, keys, 0, usual_revisions).await;
    let usual = measure(node, etcd, &first).await?;
    write(etcd, keys, usual_revisions, revisions).await;
    let long = measure(node, etcd, &second).await?;

    println!("\n| {group} | {usual_revisions} revisions | {revisions} revisions | limit |");
    println!("|---|---:|---:|---:|");
    let sizes = [usual.history_mib, long.history_mib];
    println!(
        "| history on disk, MiB | {:.0} | {:.0} | |",
        sizes[0], sizes[1]
    );
    let mut failed = Vec::new();
    let mut row = |name: &str, usual: f64, long: f64, limit: f64| {
        println!("| {name} | {usual:.0} | {long:.0} | {limit:.0} |");
        if long > limit {
            failed.push(format!("{group}: {name}"));
        }
    };
    let limit = usual_memory_mib + MAX_EXTRA_MEMORY_MIB;
    row("peak memory, MiB", usual_memory_mib, long.memory_mib, limit);
    let limit = usual.start_ms + MAX_EXTRA_START_MS;
    row(
        "start after a kill, ms",
        usual.start_ms,
        long.start_ms,
        limit,
    );
    for (usual, long) in usual.jobs.iter().zip(&long.jobs) {
        let [usual_ms, long_ms, limit] = [usual.took, long.took, long.limit].map(milliseconds);
        row(&format!("{}, ms", long.name), usual_ms, long_ms, limit);
    }
    Ok(failed)
}

/// Returns the peak memory, in MiB, of a node that gets all writes and keeps only `kept` revisions.
/// Fewer writes would be no fair comparison, because a long load also fills the node's other caches.
async fn peak_with_short_history(keys: BusyKeys, revisions: u64, kept: u64) -> Result<f64> {
    let flags = ["-history-revisions", &kept.to_string()];
    let served = ServedCluster::start(Cluster::builder().nodes(1).args(&flags)).await;
    write(&served.addresses[0], keys, 0, revisions).await;
    let peak = peak_resident_bytes(served.cluster[0].process_id());
    Ok(mebibytes(peak.context("the node has ended")?))
}

/// Makes the busy revisions with the numbers `from..to`.
async fn write(etcd: &str, keys: BusyKeys, from: u64, to: u64) {
    let grpc = GrpcClient::connect(etcd).await;
    let (from, to) = match keys {
        BusyKeys::Overwritten => (from, to),
        BusyKeys::Unique => (from / 2, to / 2),
    };
    for first in (from..to).step_by(CONCURRENT_WRITES as usize) {
        let numbers = first..to.min(first + CONCURRENT_WRITES);
        let names = Vec::from_iter(numbers.map(|number| keys.name(number)));
        let put = |name: &String| grpc.put_one(name.clone(), VALUE_BYTES);
        for call in Vec::from_iter(names.iter().map(put)) {
            call.await;
        }
        if matches!(keys, BusyKeys::Overwritten) {
            continue;
        }
        let delete = |name: String| {
            let request = RangeRequest {
                key: name.into(),
                ..RangeRequest::default()
            };
            grpc.begin("KV/DeleteRange", &request)
        };
        for call in Vec::from_iter(names.into_iter().map(delete)) {
            call.only::<AnyResponse>().await;
        }
    }
}

impl BusyKeys {
    /// The names are scattered on both sides of the rare folders, so that no index can skip a part
    /// of the history by its lowest and highest name alone.
    fn name(self, number: u64) -> String {
        let number = match self {
            Self::Overwritten => number % OVERWRITTEN_KEYS,
            Self::Unique => number,
        };
        let folder = if number % 2 == 0 { "jobs" } else { "runs" };
        // An odd factor keeps different numbers apart.
        format!("{folder}/{:08x}", (number as u32).wrapping_mul(0x9e37_79b1))
    }
}

/// Kills the node first, so that the jobs find nothing in its caches.
async fn measure(node: &mut TestNode, etcd: &str, folder: &RareFolder) -> Result<HistoryFigures> {
    let peak =
        |node: &TestNode| peak_resident_bytes(node.process_id()).context("the node has ended");
    let peak_of_writes = peak(node)?;
    node.kill();
    let began = Instant::now();
    node.start().await;
    let start_ms = milliseconds(began.elapsed());
    tokio::time::sleep(2 * crate::SETTLE).await;
    let history_mib = mebibytes(bytes_below(&node.data_dir().join("history")));
    let jobs = folder.time_jobs(node, etcd).await;
    let jobs =
        jobs.with_context(|| format!("a job failed with {history_mib:.0} MiB of history"))?;
    Ok(HistoryFigures {
        history_mib,
        memory_mib: mebibytes(peak_of_writes.max(peak(node)?)),
        start_ms,
        jobs,
    })
}

/// Skips the files that the node deletes meanwhile.
fn bytes_below(folder: &Path) -> u64 {
    let bytes = |entry: fs::DirEntry| match entry.metadata() {
        Ok(found) if found.is_dir() => bytes_below(&entry.path()),
        found => found.map_or(0, |file| file.len()),
    };
    let entries = fs::read_dir(folder).expect("a folder");
    entries.flatten().map(bytes).sum()
}

fn milliseconds(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

fn mebibytes(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}
