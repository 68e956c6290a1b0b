//! Measures how long a killed follower takes to return, and its memory afterwards.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use conclave_tests::cluster::usage;
use conclave_tests::wait_for;

use crate::target::Target;

const BACK_WITHIN: Duration = Duration::from_secs(300);
/// Delay before measuring memory, so that the allocator can release the memory freed at startup.
const SETTLE: Duration = Duration::from_secs(2);

/// Kills a follower, starts it, and prints the time until it has applied the leader's log.
///
/// # Errors
///
/// The bench did not start the nodes.
pub(crate) async fn print(target: &mut Target) -> Result<()> {
    let cluster = target.cluster().context("only own nodes are restarted")?;
    let (leader, follower) = (cluster.leader().await, cluster.followers().await[0]);
    let wanted = cluster[leader].status_number("applied_index").await;
    let node = &mut cluster[follower];
    let replayed = wanted - node.status_number("snapshot_index").await;
    node.kill();
    let began = Instant::now();
    node.spawn();
    wait_for("the restarted follower", BACK_WITHIN, async || {
        let status = node.try_status().await?;
        let is_back = status["applied_index"].as_u64() >= Some(wanted);
        is_back.then_some(()).ok_or_else(|| status.to_string())
    })
    .await;
    let took = began.elapsed().as_secs_f64();
    let busy = usage::cpu_time(node.process_id()).context("the node has ended")?;
    tokio::time::sleep(SETTLE).await;
    println!(
        "restart of a follower with {replayed} log entries after its snapshot: {took:.2} s, {:.2} s of processor time, then {} MB",
        busy.as_secs_f64(),
        node.resident_bytes() / 1_000_000
    );
    Ok(())
}
