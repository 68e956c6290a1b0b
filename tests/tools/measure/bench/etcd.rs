//! Requests to etcd outside the load: its version, its leader, and a read-back check.

use std::io;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use conclave_tests::etcd::messages::{RangeResponse, StatusResponse};

use crate::grpc::Grpc;
use crate::load::{BenchReply, BenchRequest, BenchSession};

/// Returns the name and version, such as `etcd 3.5.30`.
///
/// # Errors
///
/// The binary cannot be started or is not etcd.
pub(crate) fn version(binary: &Path) -> Result<String> {
    let output = Command::new(binary)
        .arg("--version")
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("start {}", binary.display()))?;
    let text = String::from_utf8_lossy(&output.stdout);
    let line = text.lines().next().unwrap_or_default();
    ensure!(
        line.starts_with("etcd Version"),
        "{} is not an etcd server: `{line}`",
        binary.display()
    );
    Ok(line.replace("Version: ", ""))
}

/// Returns whether the member is the leader.
///
/// # Errors
///
/// The member does not respond.
pub(crate) async fn leads(address: &str) -> io::Result<bool> {
    let mut session = Grpc::open(address).await?;
    let status: StatusResponse = session.ask("/etcdserverpb.Maintenance/Status").await?;
    Ok(status.leader != 0
        && status
            .header
            .is_some_and(|it| it.member_id == status.leader))
}

/// Checks before measuring that a written value can be read from every member.
///
/// # Errors
///
/// A member does not return the value.
pub(crate) async fn check(addresses: &[String], value_bytes: usize) -> Result<()> {
    let key = "bench-check";
    for (writer, letter) in addresses.iter().zip(b'a'..) {
        let value = vec![letter; value_bytes];
        let put = BenchRequest::Put { key, value: &value };
        let answer = Grpc::open(writer).await?.exchange(put).await?;
        ensure!(answer == BenchReply::Done, "put at {writer}: {answer:?}");
        for reader in addresses {
            // Order matters: a member that has served the consistent read has applied the put.
            for level in ["consistent", "stale"] {
                let mut session = Grpc::open(reader).await?;
                let answer = session.exchange(BenchRequest::Get { key, level }).await?;
                ensure!(
                    answer == BenchReply::Done,
                    "get {level} at {reader}: {answer:?}"
                );
                let found: RangeResponse = session.answer()?;
                ensure!(
                    found.kvs[0].value == value,
                    "get {level} at {reader} returned the wrong value"
                );
            }
        }
    }
    Ok(())
}
