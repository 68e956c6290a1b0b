//! Tests the Lock and Election services through the crate `etcd-client`. The arguments are the
//! addresses of two nodes.

mod elections;
mod locks;
mod session;

use std::{env, time::Duration};

use anyhow::{Result, bail, ensure};
use tokio::time::timeout;

/// Runs one test, prints its result, and returns whether it passed.
async fn passes(name: &str, test: impl Future<Output = Result<()>>) -> bool {
    let result = timeout(Duration::from_secs(60), test).await;
    let result = result.unwrap_or_else(|late| Err(late.into()));
    match &result {
        Ok(()) => println!("ok: {name}"),
        Err(error) => println!("FAIL: {name}: {error:#}"),
    }
    result.is_ok()
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let [_, a, b] = &env::args().collect::<Vec<_>>()[..] else {
        bail!("usage: rust-locks HOST:PORT HOST:PORT");
    };
    let results = [
        passes("waiters lock in order", locks::order(a, b)).await,
        passes("a lock protects a counter", locks::counter(a, b)).await,
        passes("a lock ends with its lease", locks::expiry(a, b)).await,
        passes("a waiter gives up", locks::cancelled_waiter(a, b)).await,
        passes("a waiter loses its lease", locks::revoked_waiter(a, b)).await,
        passes("a lock without a lease", locks::without_lease(a)).await,
        passes("locks exclude `etcdctl lock`", locks::etcdctl(a, b)).await,
        passes("proclaim, observe, resign", elections::succession(a, b)).await,
        passes("`etcdctl elect` takes part", elections::etcdctl(a, b)).await,
    ];
    let passed = results.iter().filter(|passed| **passed).count();
    println!("measured: {passed} of {} tests passed", results.len());
    ensure!(passed == results.len(), "a test failed");
    Ok(())
}
