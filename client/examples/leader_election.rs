//! Leader election: of all copies of this program, one works at a time.
//!
//! `cargo run -p conclave-client --example leader_election -- localhost:11000 NAME`

#![expect(clippy::print_stdout, reason = "an example")]

use std::time::Duration;

use conclave_client::{Conclave, Error, Held, Result};

const TTL: Duration = Duration::from_secs(6);

#[tokio::main]
async fn main() -> Result<()> {
    let mut arguments = std::env::args().skip(1);
    let addresses = arguments.next().unwrap_or("localhost:11000".to_owned());
    let name = arguments
        .next()
        .unwrap_or(format!("process {}", std::process::id()));
    let cluster = Conclave::new(&addresses)?;
    loop {
        let request = cluster.lock("scheduler").ttl(TTL).owner(&name);
        let interrupted = async { drop(tokio::signal::ctrl_c().await) };
        let Some(held) = request
            .wait_for_cluster()
            .acquire_unless(interrupted)
            .await?
        else {
            return Ok(());
        };
        println!("{name} leads with token {}", held.token());
        tokio::select! {
            error = work(&held, &name) => println!("{name} steps down: {error}"),
            // The work stops before another copy can get the lock.
            () = held.expiring(TTL / 3) => println!("{name} steps down: renewals fail"),
            _ = tokio::signal::ctrl_c() => return held.release().await,
        }
    }
}

/// Works until a write fails. The cluster refuses the writes of a former leader.
async fn work(held: &Held, name: &str) -> Error {
    loop {
        if let Err(error) = held.put("scheduler/leader", name.to_owned()).send().await {
            return error;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}
