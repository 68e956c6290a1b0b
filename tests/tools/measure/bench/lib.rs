//! `conclave-bench`: benchmarks three nodes on this machine, alone or against etcd, Consul or
//! another build.
//!
//! A row with errors shows their count and one example.
#![cfg(target_os = "linux")]
#![expect(clippy::print_stdout, reason = "prints the results")]

mod beside;
mod commands;
mod consul;
mod distance;
mod etcd;
mod everyday;
mod growth;
mod grpc;
mod histogram;
mod http;
mod http2;
mod load;
mod median;
mod mix;
mod options;
mod profile;
mod read_replicas;
mod restart;
mod rows;
mod sharing;
mod stalled;
mod stamped;
mod stamps;
mod table;
mod target;
mod watch;
mod watching;

use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::runtime::Runtime;

use load::{BenchLoad, BenchOp};
use options::Options;
use rows::{BenchRow, LOAD, MIX, MULTI_MASTER, rows};
use table::{Pairs, RowResult};
use target::Target;

/// Pause before each measurement against a peer, so that the previous system can finish writing.
const SETTLE: Duration = Duration::from_millis(500);
/// Sampling period for idle CPU usage.
const IDLE: Duration = Duration::from_secs(5);

/// Runs the benchmarks that the command line selects.
///
/// # Errors
///
/// An option is wrong, a server does not start, or a comparison fails.
pub fn main() -> Result<()> {
    let options = Options::checked()?;
    // Node management and load generation alternate on this thread.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    if let Some(milliseconds) = options.rtt {
        return runtime.block_on(distance::run(&options, Duration::from_millis(milliseconds)));
    }
    if let Some(other) = &options.beside {
        if options.everyday {
            let other = other.canonicalize();
            let other = other.context("the build of --beside cannot be found")?;
            return runtime.block_on(everyday::run(&options, &other));
        }
        return beside::run(&runtime, &options, other);
    }
    if let Some(binary) = &options.binary {
        use_binary(binary)?;
    }
    if options.commands {
        return runtime.block_on(commands::run(&options));
    }
    if options.read_replicas {
        return read_replicas::run(&runtime, &options);
    }
    if let Some(etcd) = options.etcd.as_ref().filter(|_| options.sharing) {
        return sharing::run(&runtime, &options, etcd);
    }
    if options.growth {
        return runtime.block_on(growth::run(&options));
    }
    if let Some(etcd) = options.etcd.as_ref().filter(|_| options.everyday) {
        return runtime.block_on(everyday::run(&options, etcd));
    }
    let target = runtime.block_on(Target::open(&options))?;
    let device = target::measure_device(options.value_bytes)?;
    println!(
        "device: append + fdatasync of {} bytes: p50 {} ms, p99 {} ms",
        options.value_bytes,
        table::milliseconds(device.percentile(50)),
        table::milliseconds(device.percentile(99)),
    );
    println!(
        "{} nodes, {} keys, values of {} bytes, {} s per row",
        target.addresses.len(),
        options.keys,
        options.value_bytes,
        options.seconds.as_secs()
    );
    match (options.streams.stalled, options.streams.watchers) {
        (Some(count), _) => return stalled::measure(&runtime, &options, &target, count),
        (_, Some(count)) => return watching::measure(&runtime, &options, &target, &[0, count]),
        _ if options.streams.watch => {
            return watching::measure(&runtime, &options, &target, &[0, 1, 100, 1_000]);
        }
        _ => {}
    }
    let (version, peer) = match (&options.etcd, &options.consul) {
        (Some(binary), _) => (
            etcd::version(binary)?,
            runtime.block_on(Target::open_etcd(binary, options.value_bytes))?,
        ),
        (_, Some(binary)) => (
            consul::version(binary)?,
            runtime.block_on(Target::open_consul(binary))?,
        ),
        _ => return alone(&runtime, &options, target),
    };
    println!("beside {version}, {} of each row, in turns", options.repeat);
    beside_peer(&runtime, &options, [target, peer])
}

/// Re-executes the bench with `CONCLAVE_BIN` set to `binary`. The harness reads that variable, and
/// a running process must not modify its own environment.
fn use_binary(binary: &Path) -> Result<()> {
    use std::os::unix::process::CommandExt as _;
    let binary = binary
        .canonicalize()
        .with_context(|| binary.display().to_string())?;
    let position = |arg: &String| Path::new(arg).canonicalize().ok() != Some(binary.clone());
    let args = std::env::args().skip(1).filter(position);
    let own = std::env::current_exe()?;
    let error = std::process::Command::new(own)
        .args(args)
        .env("CONCLAVE_BIN", &binary)
        .exec();
    Err(error).context("cannot re-execute the bench")
}

fn alone(runtime: &Runtime, options: &Options, mut target: Target) -> Result<()> {
    println!();
    table::header();
    table::row(LOAD, &measure(runtime, &mut target, options, LOAD)?);
    let loaded = target.resident_bytes();
    if options.restart {
        runtime.block_on(restart::print(&mut target))?;
    }
    for row in chosen(options) {
        table::row(row, &measure(runtime, &mut target, options, row)?);
        std::io::stdout().flush()?;
    }
    println!();
    table::memory(target.name, "after loading", &loaded);
    table::memory(target.name, "at the end", &target.resident_bytes());
    if options.restart {
        runtime.block_on(restart::print(&mut target))?;
    }
    profile_puts(runtime, options, &mut target)
}

/// Compares Conclave with etcd or Consul.
fn beside_peer(runtime: &Runtime, options: &Options, mut targets: [Target; 2]) -> Result<()> {
    println!();
    let peer = targets[1].name;
    table::header_beside(peer);
    let mut all = Vec::new();
    let empty: Vec<_> = targets.iter().map(Target::resident_bytes).collect();
    let mut loaded: Vec<Vec<(String, u64)>> = Vec::new();
    for row in std::iter::once(LOAD).chain(chosen(options)) {
        let pairs = measure_both(runtime, options, &mut targets, row)?;
        table::row_beside(peer, &pairs);
        std::io::stdout().flush()?;
        all.push(pairs);
        if row.operation == BenchOp::Load {
            loaded = targets.iter().map(Target::resident_bytes).collect();
        }
    }
    table::cpu_beside(peer, &all);
    println!();
    let before: Vec<_> = targets.iter().map(Target::cpu_time).collect();
    runtime.block_on(async { tokio::time::sleep(IDLE).await });
    for (target, before) in targets.iter().zip(before) {
        table::idle(target.name, used_since(before, target), IDLE);
    }
    for ((target, empty), loaded) in targets.iter().zip(&empty).zip(&loaded) {
        table::memory(target.name, "before loading", empty);
        table::memory(target.name, "after loading", loaded);
        table::memory(target.name, "at the end", &target.resident_bytes());
    }
    let [conclave, _peer] = &mut targets;
    profile_puts(runtime, options, conclave)
}

fn profile_puts(runtime: &Runtime, options: &Options, target: &mut Target) -> Result<()> {
    let mut clients = [1, 64].into_iter().filter(|_| options.profile);
    clients.try_for_each(|clients| profile::print(runtime, options, target, clients))
}

fn chosen(options: &Options) -> impl Iterator<Item = BenchRow> {
    let is_alone = options.etcd.is_none() && options.consul.is_none();
    rows()
        .into_iter()
        .chain(is_alone.then_some(MULTI_MASTER))
        .chain(options.etcd_api.then_some(MIX))
        .filter(|row| options.wants(*row))
}

/// Measures both systems in alternating order, so that drift in machine speed favours neither.
fn measure_both(
    runtime: &Runtime,
    options: &Options,
    [conclave, other]: &mut [Target; 2],
    row: BenchRow,
) -> Result<Pairs> {
    let one = |target: &mut Target| {
        runtime.block_on(async { tokio::time::sleep(SETTLE).await });
        measure(runtime, target, options, row)
    };
    let turns = match row.operation {
        // A second load would overwrite keys instead of creating them.
        BenchOp::Load => 1,
        BenchOp::Put | BenchOp::MultiPut | BenchOp::Get(_) | BenchOp::Mix => options.repeat,
    };
    let mut pairs = Vec::new();
    for turn in 0..turns {
        if turn % 2 == 0 {
            let ours = one(conclave)?;
            pairs.push([ours, one(other)?]);
        } else {
            let theirs = one(other)?;
            pairs.push([one(conclave)?, theirs]);
        }
    }
    Ok(Pairs { row, pairs })
}

fn measure(
    runtime: &Runtime,
    target: &mut Target,
    options: &Options,
    row: BenchRow,
) -> Result<RowResult> {
    runtime.block_on(target.leader_first())?;
    let duration = match row.operation {
        BenchOp::Load => Duration::from_secs(600),
        BenchOp::Put | BenchOp::MultiPut | BenchOp::Get(_) | BenchOp::Mix => options.seconds,
    };
    let load = BenchLoad {
        protocol: target.protocol,
        operation: row.operation,
        clients: row.clients,
        addresses: row.through.addresses(&target.addresses),
        keys: options.keys,
        value_bytes: options.value_bytes,
        duration,
    };
    let mut before = None;
    let outcome = load::run(&load, || before = target.cpu_time())?;
    Ok(RowResult {
        outcome,
        servers_cpu: used_since(before, target),
    })
}

fn used_since(before: Option<Duration>, target: &Target) -> Option<Duration> {
    Some(target.cpu_time()?.saturating_sub(before?))
}
