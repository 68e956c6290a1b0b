//! Checks the other members: reachability, secret, cluster id, version, round-trip time and clock
//! skew.

use std::collections::BTreeSet;
use std::time::Duration;

use conclave_base::runtime::clock;
use conclave_shared::NodeStatus;
use tokio::net::TcpStream;

use super::directory::DirectoryInfo;
use super::network::targets_flag;
use super::probe::{MemberProbe, ProbeFailure};
use super::{Finding, paths};
use crate::config::{Config, FormationMode, HostPort};

/// Longest wait for a connection to a member. A request gets as much again.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Tolerated clock skew. Wall clocks only affect displayed times and the age of history.
const MAX_SKEW_MS: i128 = 1_000;

/// A member's status and its wall-clock offset, with the uncertainty of the measurement.
struct MemberSample {
    status: NodeStatus,
    ahead_ms: i128,
    uncertain_ms: i128,
    /// The round-trip time, if it could be measured.
    distance: Option<Duration>,
}

/// Number of connections timed. The fastest has the least queueing delay.
const TIMED_CONNECTIONS: usize = 3;

/// Measures the round-trip time to a node by timing TCP connects.
async fn distance(node: &HostPort) -> Option<Duration> {
    let address = *node.resolve().await.ok()?.first()?;
    let mut shortest = None;
    for _ in 0..TIMED_CONNECTIONS {
        let began = clock::now();
        let connect = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address));
        if let Ok(Ok(_)) = connect.await {
            let took = clock::since(began);
            shortest = Some(shortest.map_or(took, |least: Duration| least.min(took)));
        }
    }
    shortest
}

/// Suggests a `-round-trip` value: the measured time plus 25%, rounded up to the next 50 ms.
fn fitting(distance: Duration) -> Duration {
    const STEP_MS: u64 = 50;
    let ms = clock::millis(distance) * 5 / 4;
    Duration::from_millis((ms / STEP_MS + 1) * STEP_MS)
}

async fn ask(client: &MemberProbe, node: &HostPort) -> Result<MemberSample, ProbeFailure> {
    let (before, began) = (clock::wall_ms(), clock::now());
    let status = status(client, node).await?;
    let round = clock::millis(clock::since(began));
    Ok(MemberSample {
        ahead_ms: i128::from(status.now_ms) - i128::from(before + round / 2),
        uncertain_ms: i128::from(round / 2 + 1),
        distance: distance(node).await,
        status,
    })
}

pub(super) async fn status(
    client: &MemberProbe,
    node: &HostPort,
) -> Result<NodeStatus, ProbeFailure> {
    let answer = client.get(node, "/api/status", 2 * CONNECT_TIMEOUT).await?;
    answer.json().map_err(|_other| {
        ProbeFailure::BadResponse("not a Conclave node, or an incompatible version".to_owned())
    })
}

/// Takes the settings by which distances are judged from the running node.
pub(super) fn adopt_distance(config: &mut Config, node: &NodeStatus) {
    config.raft_options.round_trip = Duration::from_millis(node.round_trip_ms);
    config.non_voter = node.non_voter;
}

/// Checks every member listed in the flags, the running node's status or the last snapshot.
pub(super) async fn examine(
    client: &MemberProbe,
    config: &Config,
    running: Option<&NodeStatus>,
    dir_info: &DirectoryInfo,
) -> Vec<Finding> {
    let mut known = BTreeSet::new();
    known.extend(config.listed_nodes().iter().map(ToString::to_string));
    known.extend(
        running
            .iter()
            .flat_map(|node| node.members.iter().map(|one| one.http.clone())),
    );
    known.extend(dir_info.members.iter().map(|member| member.http.clone()));
    known.remove(&config.http.to_string());

    let needs_one = dir_info.identity.is_none() && !config.listed_nodes().is_empty();
    let own = match (&dir_info.identity, running) {
        (Some(identity), _) => Some(identity.cluster.to_string()),
        (None, Some(node)) if node.node == config.name => Some(node.cluster_id.clone()),
        (None, _) => None,
    };
    let mut findings = Vec::new();
    let mut answered = false;
    for address in known {
        let what = format!("member {address}");
        let Ok(node) = address.parse() else {
            findings.push(Finding::warn(what, "the address is not host:port"));
            continue;
        };
        match ask(client, &node).await {
            Ok(asked) => {
                answered = true;
                findings.push(judge(what, &asked, own.as_deref(), config));
                findings.extend(of_status(client, &asked.status));
                findings.extend(paths::examine(client, &node, &asked.status).await);
            }
            Err(ProbeFailure::Secret(reason)) => {
                answered = true;
                findings.push(Finding::fail(what, reason));
            }
            Err(ProbeFailure::RaftPort(reason)) => {
                answered = true;
                findings.push(match config.forming {
                    FormationMode::List(_) => {
                        Finding::fail(what, format!("-cluster needs HTTP addresses: {reason}"))
                    }
                    _ => Finding::ok(
                        what,
                        "a Raft port; pass the HTTP address to compare clocks and versions",
                    ),
                });
            }
            Err(reason) => findings.push(Finding::warn(
                what,
                format!("cannot read its status: {reason}"),
            )),
        }
    }
    if needs_one && !answered {
        let flag = targets_flag(config);
        let text =
            format!("no {flag} address responds over HTTP; this node needs at least one to start");
        findings.push(Finding::warn("members", text));
    }
    findings
}

fn of_status(client: &MemberProbe, status: &NodeStatus) -> impl Iterator<Item = Finding> {
    let findings = [
        super::disk::of_node(status),
        super::memory::of_node(status),
        super::replicas::of_node(status),
        super::backups::of_node(status),
        super::security::of_node(client, status),
    ];
    findings.into_iter().flatten()
}

fn judge(what: String, asked: &MemberSample, own: Option<&str>, config: &Config) -> Finding {
    let MemberSample {
        status,
        ahead_ms,
        uncertain_ms,
        distance,
    } = asked;
    let mut text = format!(
        "node `{}`, version {}, clock {ahead_ms:+} ms (give or take {uncertain_ms} ms)",
        status.node, status.version
    );
    if let Some(distance) = distance {
        text.push_str(&format!(", round trip {distance:.1?}"));
    }
    if own.is_some_and(|own| own != status.cluster_id) {
        let cluster = &status.cluster_id;
        return Finding::fail(
            what,
            format!("{text}: it belongs to another cluster, {cluster}"),
        );
    }
    if status.version != env!("CARGO_PKG_VERSION") {
        let own = env!("CARGO_PKG_VERSION");
        return Finding::warn(what, format!("{text}: this binary is version {own}"));
    }
    let theirs = Duration::from_millis(status.round_trip_ms);
    let round_trip = config.raft_options.round_trip;
    // A read replica's distance concerns only its own setting.
    let distance = distance.filter(|it| *it > round_trip && !status.is_read_replica());
    if let Some(distance) = distance {
        let fits = fitting(distance);
        let nodes = if config.non_voter {
            "this node"
        } else {
            "all nodes"
        };
        let text = format!(
            "{text}: latency exceeds -round-trip {round_trip:?}, start {nodes} with {fits:?}"
        );
        return Finding::warn(what, text);
    }
    if theirs != round_trip && !status.is_read_replica() && !config.non_voter {
        let text = format!(
            "{text}: it runs with -round-trip {theirs:?}, and this node has {round_trip:?}"
        );
        return Finding::warn(what, text);
    }
    if ahead_ms.abs() > MAX_SKEW_MS + uncertain_ms {
        return Finding::warn(
            what,
            format!("{text}: synchronise the clocks; times shown and the age of history are wrong"),
        );
    }
    Finding::ok(what, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_value_that_is_advised_is_larger_than_the_distance() {
        let fits = |ms| fitting(Duration::from_millis(ms)).as_millis();
        assert_eq!([10, 60, 120, 250].map(fits), [50, 100, 200, 350]);
    }
}
