//! `--commands`: the time of whole commands, from the start of their process to its end.

use std::net::{Ipv4Addr, TcpListener};
use std::time::Instant;

use anyhow::{Context, Result};
use conclave_tests::spread::Spread;
use conclave_tests::{Cluster, random_letters, tools};
use serde_json::json;

use crate::options::Options;
use crate::table::milliseconds;
use crate::target::Target;

const LISTED_KEYS: usize = 50_000;
const KEYS_PER_TRANSACTION: usize = 500;
const COMMANDS: [&str; 5] = [
    "put one value",
    "get one",
    "lock job -- true",
    "ls -r many/",
    "export many/",
];

/// Prints each command's median time with healthy addresses, and with a silent one before them.
///
/// # Errors
///
/// The cluster does not start.
pub(crate) async fn run(options: &Options) -> Result<()> {
    let mut target = Target::open(options).await?;
    let healthy = target.addresses.join(",");
    let cluster = &*target.cluster().context("no nodes were started")?;
    load(cluster, options.value_bytes).await;

    // The kernel accepts its connections, and nothing answers, as with a frozen node.
    let silent = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let silent_first = format!("{},{healthy}", silent.local_addr()?);
    println!(
        "Medians of {} runs. The folder has {LISTED_KEYS} keys.\n",
        options.repeat
    );
    println!("| command | all up, ms | first address silent, ms |\n|---|---:|---:|");
    for command in COMMANDS {
        let usual = median_time(cluster, command, &healthy, options.repeat).await;
        let delayed = median_time(cluster, command, &silent_first, options.repeat).await;
        println!("| `{command}` | {usual} | {delayed} |");
    }
    Ok(())
}

async fn load(cluster: &Cluster, value_bytes: usize) {
    let value = || random_letters(value_bytes);
    let put = |number| json!({"op": "put", "key": format!("many/{number}"), "value": value()});
    for first in (0..LISTED_KEYS).step_by(KEYS_PER_TRANSACTION) {
        let puts = Vec::from_iter((first..first + KEYS_PER_TRANSACTION).map(put));
        let body = json!({"then": puts}).to_string();
        cluster[0].post("/api/txn", &body).await.expect_status(200);
    }
}

async fn median_time(cluster: &Cluster, command: &str, addresses: &str, runs: u64) -> String {
    let mut args = Vec::from_iter(command.split(' '));
    args.insert(1, "--addr");
    args.insert(2, addresses);
    let mut times = Vec::new();
    for _ in 0..runs {
        let began = Instant::now();
        tools::run(cluster.folder(), &args, 0).await;
        times.push(began.elapsed());
    }
    milliseconds(Spread::of(times).percentile(50))
}
