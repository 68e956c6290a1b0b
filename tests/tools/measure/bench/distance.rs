//! The latency of single calls while the nodes are far apart, in milliseconds and in round trips.
//!
//! Proxies delay the traffic between the nodes. Clients reach their node without a delay.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use conclave_tests::Cluster;
use conclave_tests::campaign::System;
use conclave_tests::etcd::{EtcdCluster, ServedCluster};
use conclave_tests::faults::links::measure_round_trip;
use conclave_tests::load::latency::{ApiAddresses, BUSY_CLIENTS, LatencyLoad, TimedCall};
use conclave_tests::spread::Spread;

use crate::etcd;
use crate::options::Options;
use crate::table::milliseconds;

/// The default and minimum of the server's `-round-trip`.
const DEFAULT_ROUND_TRIP: Duration = Duration::from_millis(50);

const CALLS: [(&str, TimedCall); 8] = [
    ("native put", TimedCall::NativePut),
    ("native get consistent", TimedCall::NativeGet("consistent")),
    ("native get default", TimedCall::NativeGet("default")),
    ("etcd put", TimedCall::EtcdPut),
    ("etcd get", TimedCall::EtcdGet),
    ("etcd get beside puts", TimedCall::EtcdGetBesidePuts),
    ("etcd renewal", TimedCall::EtcdRenewal),
    ("etcd lock and unlock", TimedCall::EtcdLockAndUnlock),
];

struct DistanceRow {
    name: String,
    load: LatencyLoad,
    /// The timed node, counted from the leader.
    node: usize,
}

enum DistantCluster {
    Conclave(ServedCluster),
    Etcd(EtcdCluster),
}

/// Prints the table for three nodes with a round trip of `distance`.
///
/// # Errors
///
/// No row is selected, a server is missing, or the leader changes during a measurement.
pub(crate) async fn run(options: &Options, distance: Duration) -> Result<()> {
    let rows = rows(options, distance);
    ensure!(
        !rows.is_empty(),
        "--only selects no row; with --rtt, rows have names such as `etcd put, leader, busy`"
    );
    let round_trip = measure_round_trip(distance).await?;
    println!(
        "3 nodes, measured round trip {} ms, {} x {} s per row",
        milliseconds(round_trip),
        options.repeat,
        options.seconds.as_secs()
    );
    let mut clusters =
        vec![DistantCluster::conclave(options, options.binary.as_deref(), distance).await?];
    if let Some(binary) = &options.beside {
        println!("beside {}, in turns", binary.display());
        clusters.push(DistantCluster::conclave(options, Some(binary), distance).await?);
    } else if let Some(binary) = &options.etcd {
        println!("beside {}, in turns", etcd::version(binary)?);
        let members = EtcdCluster::with_links(binary).await;
        members.links().set_distance(distance);
        clusters.push(DistantCluster::Etcd(members));
    }
    let mut columns = vec!["p50 ms", "round trips"];
    if clusters.len() > 1 {
        columns.extend(["p50 ms beside", "round trips beside", "ratio of times"]);
    }
    println!("\n| row | {} |", columns.join(" | "));
    println!("|---|{}", "---:|".repeat(columns.len()));
    for row in rows {
        let medians = in_turns(&clusters, &row, options.repeat).await?;
        let mut cells = cells(&medians, round_trip);
        cells.resize(columns.len(), String::new());
        println!("| {} | {} |", row.name, cells.join(" | "));
    }
    Ok(())
}

fn rows(options: &Options, distance: Duration) -> Vec<DistanceRow> {
    let mut rows = Vec::new();
    for (name, call) in CALLS {
        for (node, role) in ["leader", "follower"].into_iter().enumerate() {
            for (clients, case) in [(1, "alone"), (BUSY_CLIENTS, "busy")] {
                if clients == 1 && call == TimedCall::EtcdGetBesidePuts {
                    continue;
                }
                let name = format!("{name}, {role}, {case}");
                let load = LatencyLoad {
                    call,
                    clients,
                    mean_pause: distance,
                    length: options.seconds,
                };
                rows.push(DistanceRow { name, load, node });
            }
        }
    }
    rows.retain(|row| options.only.iter().any(|text| row.name.contains(text)));
    rows
}

/// Returns the median latency of each cluster that has the row's API. The order alternates, so that
/// drift in machine speed favours neither cluster.
async fn in_turns(
    clusters: &[DistantCluster],
    row: &DistanceRow,
    turns: u64,
) -> Result<Vec<Duration>> {
    let serving = clusters.iter().filter(|it| it.serves(row.load.call));
    let mut order: Vec<_> = serving.enumerate().collect();
    let mut medians = vec![Vec::new(); order.len()];
    for _ in 0..turns {
        for (index, cluster) in &order {
            medians[*index].push(cluster.measure(row).await?);
        }
        order.reverse();
    }
    Ok(medians.into_iter().map(median).collect())
}

fn median(times: Vec<Duration>) -> Duration {
    Spread::of(times).percentile(50)
}

fn cells(medians: &[Duration], round_trip: Duration) -> Vec<String> {
    let ratio = |time: Duration, unit| format!("{:.2}", time.div_duration_f64(unit));
    let mut cells = Vec::new();
    for &time in medians {
        cells.extend([milliseconds(time), ratio(time, round_trip)]);
    }
    if let [ours, theirs] = *medians {
        cells.push(ratio(ours, theirs));
    }
    cells
}

impl DistantCluster {
    async fn conclave(
        options: &Options,
        binary: Option<&Path>,
        distance: Duration,
    ) -> Result<Self> {
        let find = |path: &Path| {
            path.canonicalize()
                .with_context(|| path.display().to_string())
        };
        let binary = binary.map(find).transpose()?;
        let setting = format!("{}ms", distance.max(DEFAULT_ROUND_TRIP).as_millis());
        let mut args = vec!["-round-trip", &setting];
        args.extend(options.inmem.then_some("-inmem"));
        let nodes = Cluster::builder().args(&args).binary(binary.as_deref());
        let served = ServedCluster::start(nodes.links()).await;
        served.links().set_distance(distance);
        Ok(Self::Conclave(served))
    }

    fn serves(&self, call: TimedCall) -> bool {
        !matches!(
            (self, call),
            (
                Self::Etcd(_),
                TimedCall::NativePut | TimedCall::NativeGet(_)
            )
        )
    }

    async fn leader(&self) -> usize {
        match self {
            Self::Conclave(served) => served.leader().await,
            Self::Etcd(members) => members.leader().await,
        }
    }

    async fn measure(&self, row: &DistanceRow) -> Result<Duration> {
        let nodes = match self {
            Self::Conclave(served) => served.apis(),
            Self::Etcd(members) => {
                let addresses = members.all_addresses().into_iter();
                addresses
                    .map(|etcd| ApiAddresses { etcd, native: None })
                    .collect()
            }
        };
        let leader = self.leader().await;
        let times = row
            .load
            .run(&nodes, (leader + row.node) % nodes.len())
            .await;
        ensure!(
            self.leader().await == leader,
            "the leader changed during `{}`; run it again",
            row.name
        );
        Ok(median(times))
    }
}
