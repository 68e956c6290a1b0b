//! The network path to a member: its name, its Raft port, and whether large packets arrive.

use std::time::Duration;

use conclave_base::runtime::clock;
use conclave_shared::NodeStatus;
use tokio::net::TcpStream;

use super::Finding;
use super::probe::{MemberProbe, ProbeFailure};
use crate::config::HostPort;

const TIMEOUT: Duration = Duration::from_secs(3);
const SLOW_LOOKUP_TIME: Duration = Duration::from_secs(1);
/// Large enough to fill several packets, even with jumbo frames.
const LARGE_REQUEST_BYTES: usize = 32 << 10;

/// Returns the problems on the path to a member that has just answered a small request at `http`.
pub(super) async fn examine(
    client: &MemberProbe,
    http: &HostPort,
    status: &NodeStatus,
) -> Vec<Finding> {
    let mut problems = Vec::new();
    let member = status.members.iter().find(|member| member.id == status.id);
    if let Some(raft) = member.and_then(|member| member.raft.parse().ok()) {
        problems = raft_port(&raft).await;
    }
    let large = format!("/livez?padding={}", "x".repeat(LARGE_REQUEST_BYTES));
    if let Err(ProbeFailure::NoResponse(error)) = client.get(http, &large, TIMEOUT).await {
        problems.push(format!(
            "small requests arrive, but a large one failed ({error}); check the MTU of the path"
        ));
    }
    if let Some(ms) = status.commit_stalled_ms {
        problems.push(format!("this leader has committed nothing for {ms} ms; check the disks and the MTU between the members"));
    }
    let what = format!("path to `{}`", status.node);
    problems
        .into_iter()
        .map(|problem| Finding::warn(&what, problem))
        .collect()
}

async fn raft_port(raft: &HostPort) -> Vec<String> {
    let began = clock::now();
    let addresses = match raft.resolve().await {
        Ok(addresses) => addresses,
        Err(error) => {
            return vec![format!(
                "the Raft address {raft} cannot be resolved: {error}"
            )];
        }
    };
    let (mut problems, mut is_reachable) = (Vec::new(), false);
    let took = clock::since(began);
    if took > SLOW_LOOKUP_TIME {
        problems.push(format!(
            "resolving {raft} took {took:.1?}; check the DNS servers"
        ));
    }
    for address in addresses {
        match tokio::time::timeout(TIMEOUT, TcpStream::connect(address)).await {
            Ok(connected) => is_reachable |= connected.is_ok(),
            Err(_elapsed) => problems.push(format!(
                "connecting to {address} timed out; check routes and firewalls"
            )),
        }
    }
    if !is_reachable {
        problems.push(format!(
            "the Raft port {raft} is unreachable; open it between all members"
        ));
    }
    problems
}
