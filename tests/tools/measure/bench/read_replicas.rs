//! What read replicas cost the voters: the leader's processor time, and the effect of a distant and a
//! frozen replica on puts and on failovers.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use conclave_tests::cluster::{RECOVERED_WITHIN, usage};
use conclave_tests::faults::links::measure_round_trip;
use conclave_tests::spread::Spread;
use conclave_tests::{Cluster, TestNode, Writers};
use tokio::runtime::Runtime;

use crate::load::{self, BenchLoad, BenchOp, LoadResult, Protocol};
use crate::options::Options;
use crate::table::milliseconds;

const VOTERS: [usize; 3] = [0, 1, 2];
const COUNTS: [usize; 3] = [0, 4, 16];
const KEYS: usize = 1_000;
const MANY_CLIENTS: usize = 64;
const DISTANCE: Duration = Duration::from_millis(300);
/// Kills of the leader in each round.
const KILLS: usize = 3;

/// Prints the tables.
///
/// # Errors
///
/// A request fails, or a node has ended.
pub(crate) fn run(runtime: &Runtime, options: &Options) -> Result<()> {
    let bench = ReplicaBench { runtime, options };
    bench.processor_time()?;
    bench.distant_and_frozen()
}

struct ReplicaBench<'a> {
    runtime: &'a Runtime,
    options: &'a Options,
}

impl ReplicaBench<'_> {
    fn load(&self, address: &str, operation: BenchOp, clients: usize) -> Result<LoadResult> {
        let load = BenchLoad {
            protocol: Protocol::Http,
            operation,
            clients,
            addresses: vec![address.to_owned()],
            keys: KEYS,
            value_bytes: self.options.value_bytes,
            duration: self.options.seconds,
        };
        let result = load::run(&load, || ())?;
        ensure!(result.errors == 0, "{operation:?}: {:?}", result.example);
        Ok(result)
    }

    fn leader<'a>(&self, cluster: &'a Cluster) -> &'a TestNode {
        &cluster[self.runtime.block_on(cluster.leader())]
    }

    fn processor_time(&self) -> Result<()> {
        println!("The leader's processor time\n");
        println!(
            "| read replicas | idle, ms per s | µs per put, 1 client | µs per put, {MANY_CLIENTS} clients \
             | during `stale` reads on a replica, ms per s | those reads per s |"
        );
        println!("|---:|---:|---:|---:|---:|---:|");
        let mut cluster = self.runtime.block_on(Cluster::start());
        self.load(&cluster[0].http_address(), BenchOp::Load, MANY_CLIENTS)?;
        for count in COUNTS {
            while cluster.nodes().len() < VOTERS.len() + count {
                self.runtime.block_on(cluster.start_read_replica(&[]));
            }
            let (leader, seconds) = (self.leader(&cluster), self.options.seconds);
            let per_second =
                |used: Duration| format!("{:.0}", 1e3 * used.div_duration_f64(seconds));
            let pause = async { tokio::time::sleep(seconds).await };
            let (idle, ()) = with_cpu_time(leader, || self.runtime.block_on(pause))?;
            let mut cells = vec![count.to_string(), per_second(idle)];
            for clients in [1, MANY_CLIENTS] {
                let (used, puts) = with_cpu_time(leader, || {
                    self.load(&leader.http_address(), BenchOp::Put, clients)
                })?;
                cells.push((used.as_micros() / u128::from(puts?.puts.max(1))).to_string());
            }
            self.runtime.block_on(cluster.assert_converged());
            if let Some(replica) = cluster.nodes().get(VOTERS.len()) {
                let reads =
                    || self.load(&replica.http_address(), BenchOp::Get("stale"), MANY_CLIENTS);
                let (used, reads) = with_cpu_time(leader, reads)?;
                let rate = reads?.latencies.total() / seconds.as_secs();
                cells.extend([per_second(used), rate.to_string()]);
            }
            cells.resize(6, String::new());
            println!("| {} |", cells.join(" | "));
        }
        Ok(())
    }

    /// Returns the median time of a get on the node `reader`, while one client puts without a pause.
    fn read_beside_puts(
        &self,
        cluster: &Cluster,
        reader: usize,
        level: &'static str,
    ) -> Result<Duration> {
        let [voter, reader] = [0, reader].map(|index| cluster[index].http_address());
        std::thread::scope(|scope| {
            let puts = scope.spawn(|| self.load(&voter, BenchOp::Put, 1));
            let reads = self.load(&reader, BenchOp::Get(level), 4)?;
            puts.join().expect("the load does not panic")?;
            Ok(reads.latencies.percentile(50))
        })
    }

    /// Alternates between rounds without replicas and with them, each on a new cluster.
    fn distant_and_frozen(&self) -> Result<()> {
        let round_trip = self.runtime.block_on(measure_round_trip(DISTANCE))?;
        let (mut puts, mut pauses) = ([vec![], vec![]], [vec![], vec![]]);
        let mut reads = [
            ("stale", vec![]),
            ("default", vec![]),
            ("consistent", vec![]),
        ];
        for with_replicas in (0..self.options.repeat).flat_map(|_| [0, 1]) {
            let mut cluster = self.runtime.block_on(Cluster::builder().links().start());
            self.load(&cluster[0].http_address(), BenchOp::Load, MANY_CLIENTS)?;
            if with_replicas == 1 {
                let distant = self.runtime.block_on(add_distant_and_frozen(&mut cluster));
                for (level, times) in &mut reads {
                    times.push(self.read_beside_puts(&cluster, distant, level)?);
                }
            }
            let leader = self.runtime.block_on(leading_voter(&cluster));
            let written = self.load(&cluster[leader].http_address(), BenchOp::Put, 1)?;
            puts[with_replicas].push(written.latencies.percentile(50));
            for _ in 0..KILLS {
                pauses[with_replicas].push(self.runtime.block_on(failover_pause(&mut cluster)));
            }
        }
        println!(
            "\nOne replica is {} ms away, and one is frozen\n",
            milliseconds(round_trip)
        );
        println!("| median, ms | without them | with them | ratio |\n|---|---:|---:|---:|");
        for (name, times) in [
            ("put, 1 client", puts),
            ("pause after a leader's kill", pauses),
        ] {
            let [without, with] = times.map(|times| Spread::of(times).percentile(50));
            let ratio = with.div_duration_f64(without);
            println!(
                "| {name} | {} | {} | {ratio:.2} |",
                milliseconds(without),
                milliseconds(with)
            );
        }
        println!("\n| get on the distant replica | median, ms | round trips |\n|---|---:|---:|");
        for (level, times) in reads {
            let median = Spread::of(times).percentile(50);
            let round_trips = median.div_duration_f64(round_trip);
            println!(
                "| `{level}` | {} | {round_trips:.2} |",
                milliseconds(median)
            );
        }
        Ok(())
    }
}

fn with_cpu_time<T>(node: &TestNode, work: impl FnOnce() -> T) -> Result<(Duration, T)> {
    let used = || usage::cpu_time(node.process_id()).context("the leader has ended");
    let (before, result) = (used()?, work());
    Ok((used()?.saturating_sub(before), result))
}

/// Returns the index of the distant replica.
async fn add_distant_and_frozen(cluster: &mut Cluster) -> usize {
    let distant = cluster.start_read_replica(&["-round-trip", "400ms"]).await;
    let frozen = cluster.start_read_replica(&[]).await;
    cluster.assert_converged().await;
    for other in VOTERS.into_iter().chain([frozen]) {
        cluster.links().detour(distant, other, DISTANCE);
    }
    cluster[frozen].pause();
    distant
}

async fn start_writer(cluster: &Cluster) -> Writers {
    let writers = Writers::start(&cluster.addresses_of(&VOTERS), 1);
    writers.wait_acknowledged(20, RECOVERED_WITHIN).await;
    writers
}

/// Asks only the voters, because a frozen replica does not answer.
async fn leading_voter(cluster: &Cluster) -> usize {
    conclave_tests::wait_for("a leader", RECOVERED_WITHIN, async || {
        for voter in VOTERS {
            if cluster[voter].try_status().await?["role"] == "leader" {
                return Ok(voter);
            }
        }
        Err("no voter leads".to_owned())
    })
    .await
}

/// Kills the leader and starts it again. Returns the longest pause between writes.
async fn failover_pause(cluster: &mut Cluster) -> Duration {
    let writers = start_writer(cluster).await;
    let leader = leading_voter(cluster).await;
    cluster[leader].kill();
    writers.wait_acknowledged(20, RECOVERED_WITHIN).await;
    let pause = writers.stop().await.longest_pause();
    cluster[leader].start().await;
    pause
}
