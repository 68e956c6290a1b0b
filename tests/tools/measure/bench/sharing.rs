//! `--sharing`: what counters, semaphores and quotas cost. Each row compares two things in turns, and
//! has a bar for the median of their ratios.

use std::io::Write as _;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use conclave_tests::{Client, Request, Response};
use serde_json::json;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

use crate::load::BenchOp;
use crate::options::Options;
use crate::rows::{BenchRow, ClientRouting, LOAD};
use crate::target::Target;
use crate::{SETTLE, beside, etcd, everyday, measure, median};

const CLIENTS: usize = 64;
const SEMAPHORE_LIMIT: u64 = 8;
const QUOTAS: usize = 1_000;
/// A difference of a few percent shows only in many short pairs.
const QUOTA_PAIRS: u64 = 60;
const QUOTA_PAIR_TIME: Duration = Duration::from_secs(1);

/// The calls a second of both sides, in each turn.
type RatePairs = Vec<[f64; 2]>;
type SharingRow = fn(&Runtime, &Options, &Path) -> Result<RatePairs>;

/// Each row's name, its lowest acceptable ratio, and its measurement.
const ROWS: [(&str, f64, SharingRow); 3] = [
    ("increments, beside etcd's compare-and-swap", 10.0, counters),
    ("grants of a semaphore of 8, beside a mutex", 1.0, locks),
    ("puts with 1,000 quotas, beside none", 0.95, quotas),
];

/// Prints the rows that `--only` selects.
///
/// # Errors
///
/// No row is selected, a cluster does not start, or a row is below its bar.
pub(crate) fn run(runtime: &Runtime, options: &Options, etcd: &Path) -> Result<()> {
    let mut rows = ROWS.to_vec();
    rows.retain(|(name, ..)| options.only.iter().any(|it| name.contains(it)));
    ensure!(
        !rows.is_empty(),
        "--only selects no row; with --sharing, it takes `increments`, `semaphore` or `quotas`"
    );
    println!(
        "{CLIENTS} clients, medians of turns; {}\n",
        etcd::version(etcd)?
    );
    println!("| row | turns | calls a second | beside | median ratio | bar |");
    println!("|---|---:|---:|---:|---:|---:|");
    let mut slower = Vec::new();
    for (name, bar, measure) in rows {
        let pairs = measure(runtime, options, etcd)?;
        let [ours, theirs, ratio] = median::of_pairs(&pairs);
        let turns = pairs.len();
        println!("| {name} | {turns} | {ours:.0} | {theirs:.0} | {ratio:.3} | {bar} |");
        std::io::stdout().flush()?;
        if ratio < bar {
            slower.push(name);
        }
    }
    ensure!(slower.is_empty(), "below the bar: {}", slower.join("; "));
    Ok(())
}

/// Measures side 0 and side 1 in alternating order, so that drift in machine speed favours neither.
async fn in_turns(turns: u64, rate: impl AsyncFn(usize) -> Result<f64>) -> Result<RatePairs> {
    let mut pairs = Vec::new();
    for turn in 0..turns {
        let mut pair = [0.0; 2];
        for side in if turn % 2 == 0 { [0, 1] } else { [1, 0] } {
            pair[side] = rate(side).await?;
        }
        pairs.push(pair);
    }
    Ok(pairs)
}

fn counters(runtime: &Runtime, options: &Options, etcd: &Path) -> Result<RatePairs> {
    runtime.block_on(async {
        let ours = Target::open(options).await?;
        let theirs = Target::open_etcd(etcd, options.value_bytes).await?;
        let rate = async |side| match side {
            0 => Ok(SharedCall::Increment.rate(&ours, options.seconds).await),
            _ => everyday::swaps_per_second(&theirs, CLIENTS, options.seconds).await,
        };
        in_turns(options.repeat, rate).await
    })
}

fn locks(runtime: &Runtime, options: &Options, _etcd: &Path) -> Result<RatePairs> {
    runtime.block_on(async {
        let target = Target::open(options).await?;
        let calls = [SEMAPHORE_LIMIT, 1].map(|limit| SharedCall::LockAndUnlock { limit });
        let rate = async |side: usize| Ok(calls[side].rate(&target, options.seconds).await);
        in_turns(options.repeat, rate).await
    })
}

/// Every key of the load has a quota, which it shares with 99 others.
fn quotas(runtime: &Runtime, options: &Options, _etcd: &Path) -> Result<RatePairs> {
    let open = || runtime.block_on(Target::open(options));
    let mut targets = [open()?, open()?];
    let mut client = Client::new(&targets[0].addresses[0]);
    let body = json!({"limit_bytes": 1_u64 << 30}).to_string();
    for number in 0..QUOTAS {
        let quota = Request::put(&format!("/api/quotas?prefix=bench/{number:06}"), &*body);
        runtime.block_on(succeed(&mut client, &quota));
    }
    for target in &mut targets {
        let loaded = measure(runtime, target, options, LOAD)?;
        ensure!(loaded.outcome.errors == 0, "the load failed: {loaded:?}");
    }
    let puts = BenchRow {
        operation: BenchOp::Put,
        through: ClientRouting::Leader,
        clients: CLIENTS,
    };
    let options = Options {
        repeat: QUOTA_PAIRS,
        seconds: QUOTA_PAIR_TIME,
        ..options.clone()
    };
    let pairs = beside::in_turns(runtime, &options, &mut targets, puts)?;
    let failure = pairs
        .iter()
        .flatten()
        .find_map(|it| it.outcome.example.as_ref());
    ensure!(failure.is_none(), "a put failed: {failure:?}");
    Ok(Vec::from_iter(
        pairs.iter().map(|it| it.each_ref().map(beside::rate)),
    ))
}

/// What all clients do to one key or lock, over HTTP. A call that fails panics.
#[derive(Debug, Clone, Copy)]
enum SharedCall {
    Increment,
    LockAndUnlock { limit: u64 },
}

impl SharedCall {
    /// Returns the calls a second. The clients are spread over the nodes.
    async fn rate(self, target: &Target, length: Duration) -> f64 {
        tokio::time::sleep(SETTLE).await;
        let began = Instant::now();
        let clients = target.addresses.iter().cycle().take(CLIENTS);
        let running: JoinSet<_> = clients
            .map(|address| self.repeat(Client::new(address), began + length))
            .collect();
        let calls: u32 = running.join_all().await.into_iter().sum();
        f64::from(calls) / began.elapsed().as_secs_f64()
    }

    async fn repeat(self, mut client: Client, end: Instant) -> u32 {
        let mut calls = 0;
        while Instant::now() < end {
            self.call(&mut client).await;
            calls += 1;
        }
        calls
    }

    async fn call(self, client: &mut Client) {
        let Self::LockAndUnlock { limit } = self else {
            succeed(client, &Request::post("/api/keys/counter?add=1", "")).await;
            return;
        };
        let claim = json!({"limit": limit, "wait_ms": 5_000}).to_string();
        let grant = succeed(client, &Request::post("/api/locks/pool", claim)).await;
        let release = format!("/api/locks/pool?token={}", grant.json()["token"]);
        succeed(client, &Request::delete(&release)).await;
    }
}

async fn succeed(client: &mut Client, request: &Request) -> Response {
    match client.send(request).await {
        Ok(answer) if answer.status < 300 => answer,
        failure => panic!("{request}: {failure:?}"),
    }
}
