//! Asks other nodes who they are and for their status, for a node that cannot rely on its own
//! membership. A secured node gets answers only from holders of its secret.

use std::collections::BTreeSet;
use std::io;
use std::ops::ControlFlow;
use std::time::Duration;

use conclave_core::formation::{FormRequest, Reply};
use conclave_core::raft::ClusterId;
use conclave_shared::api::cluster::NodeInfo;
use conclave_shared::{MemberAddress, NodeStatus, Role};
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};

use super::http_client::{self, GetFailure, HttpFailure};
use super::parts::NodeParts;
use crate::config::{Config, HostPort};
use crate::network::{LocalNode, PeerAddress, ask_forming, ask_status};
use crate::running::{RunningNode, member};

/// A leader that is not in the membership is sought for this long after its last heartbeat.
const MAX_CONTACT_AGE: Duration = Duration::from_secs(2);
/// Bounds the delay of a start whose peers are cut off, whatever `-round-trip` is.
const FIRST_LEADER_MAX_WAIT: Duration = Duration::from_secs(2);

/// Time limit of one request, with its connection and handshakes: 1 s at the default `-round-trip`.
pub(crate) fn answer_limit(config: &Config) -> Duration {
    Duration::from_secs(1).max(20 * config.raft_options.round_trip)
}

/// Returns the addresses of these members of a cluster.
pub(crate) fn addresses<'a>(
    cluster_id: &str,
    members: impl IntoIterator<Item = &'a MemberAddress>,
) -> Vec<PeerAddress> {
    let address = |member: &MemberAddress| {
        Some(PeerAddress {
            cluster: cluster_id.parse().ok()?,
            id: member.id,
            raft: member.raft.clone(),
        })
    };
    members.into_iter().filter_map(address).collect()
}

/// Returns this node as a caller that is no member.
pub(crate) fn asker(config: &Config) -> LocalNode {
    LocalNode {
        name: config.name.clone(),
        round_trip: config.raft_options.round_trip,
        security: config.security.clone(),
        ..LocalNode::default()
    }
}

/// Asks the node at an HTTP address who it is. A node answers that even while it starts.
pub(crate) async fn who_is_at_http(
    config: &Config,
    address: &HostPort,
    limit: Duration,
) -> Result<NodeInfo, GetFailure> {
    http_client::get(config, address, "/api/cluster/here", limit).await
}

/// Asks the node at a Raft address who it is.
pub(crate) async fn who_is_at_raft(
    config: &Config,
    raft: &str,
    limit: Duration,
) -> io::Result<Reply> {
    let question = FormRequest::who(member(config));
    ask_forming(raft, &question, limit, config.security.as_ref()).await
}

/// Identifies the node at an HTTP address, or the member at a Raft address.
pub(crate) async fn who_is_at(config: &Config, address: &HostPort) -> Option<NodeInfo> {
    let limit = answer_limit(config);
    match who_is_at_http(config, address, limit).await {
        Ok(here) => return Some(here),
        Err(GetFailure::OtherBody(_)) => return None,
        Err(GetFailure::TimedOut | GetFailure::Http(_)) => {}
    }
    let raft = address.to_string();
    let reply = who_is_at_raft(config, &raft, limit).await.ok()?;
    Some(NodeInfo {
        cluster_id: Some(reply.cluster()?.to_string()),
        node: reply.member.name,
        http: reply.member.http,
        raft: reply.member.raft,
        waiting_for: None,
    })
}

async fn of_peer(config: &Config, peer: &PeerAddress) -> Option<NodeStatus> {
    let asked = ask_status(peer, asker(config));
    tokio::time::timeout(answer_limit(config), asked)
        .await
        .ok()?
        .ok()
}

fn distinct(peers: &[PeerAddress]) -> impl Iterator<Item = &PeerAddress> {
    let firsts = (0..peers.len()).filter(|at| !peers[..*at].contains(&peers[*at]));
    firsts.map(|at| &peers[at])
}

/// Returns the statuses of the peers that answer.
pub(crate) async fn of_peers(config: &Config, peers: &[PeerAddress]) -> Vec<NodeStatus> {
    let answers = join_all(distinct(peers).map(|peer| of_peer(config, peer))).await;
    answers.into_iter().flatten().collect()
}

/// Returns the statuses of the nodes that `-join` or `-cluster` lists, or that `-discover` finds.
pub(crate) async fn of_listed(parts: &NodeParts<'_>) -> Vec<NodeStatus> {
    let listed = parts.listed_or_found();
    let asked = listed.iter().map(|it| at_any_port(parts.config, it));
    join_all(asked).await.into_iter().flatten().collect()
}

/// Returns the status of the node at an HTTP address.
pub(crate) async fn at_http(
    config: &Config,
    address: &HostPort,
    limit: Duration,
) -> Result<NodeStatus, GetFailure> {
    http_client::get(config, address, "/api/status", limit).await
}

/// Returns the status of the node at an HTTP or Raft address.
pub(crate) async fn at_any_port(config: &Config, address: &HostPort) -> Option<NodeStatus> {
    let limit = answer_limit(config);
    match at_http(config, address, limit).await {
        Err(GetFailure::Http(HttpFailure::NoHttp | HttpFailure::RaftPort(_))) => {
            let http = who_is_at(config, address).await?.http.parse().ok()?;
            at_http(config, &http, limit).await.ok()
        }
        answer => answer.ok(),
    }
}

/// Returns the nodes of a cluster that have dialled this process.
fn callers_of(parts: &NodeParts<'_>, cluster: ClusterId) -> Vec<PeerAddress> {
    let mut callers = parts.peers.callers().within(Duration::MAX);
    callers.retain(|caller| caller.cluster == cluster);
    callers
}

pub(crate) fn leads_with_quorum(status: &NodeStatus) -> bool {
    status.role == Role::Leader && status.has_quorum()
}

/// Returns the status of the leader that `member` follows or is, if that leader has a quorum.
pub(crate) async fn leader_known_to(config: &Config, member: &NodeStatus) -> Option<NodeStatus> {
    if leads_with_quorum(member) {
        return Some(member.clone());
    }
    let members = member.members.iter();
    let followed = members.filter(|it| member.known_leader() == Some(&it.node));
    let statuses = of_peers(config, &addresses(&member.cluster_id, followed)).await;
    statuses.into_iter().find(leads_with_quorum)
}

/// Returns the statuses of a cluster's leaders that have a quorum.
pub(crate) async fn leaders(
    parts: &NodeParts<'_>,
    cluster: ClusterId,
    known: &[MemberAddress],
) -> Vec<NodeStatus> {
    let (mut all, listed) = (Vec::new(), parts.listed_or_found());
    let collect = |leader| {
        all.push(leader);
        ControlFlow::Continue(())
    };
    find_leaders(parts, (cluster, known, &listed), collect).await;
    all
}

/// Returns the first leader with a quorum that answers: within 0.5 s at the default `-round-trip`.
pub(crate) async fn first_leader(
    parts: &NodeParts<'_>,
    cluster: ClusterId,
    known: &[MemberAddress],
    listed: &[HostPort],
) -> Option<NodeStatus> {
    let limit = FIRST_LEADER_MAX_WAIT.min(answer_limit(parts.config) / 2);
    let found = find_leaders(parts, (cluster, known, listed), ControlFlow::Break);
    tokio::time::timeout(limit, found).await.ok()?
}

/// Asks the `known` members, the callers and the `listed` nodes, and then the leaders that they follow.
/// Passes each leader with a quorum to `visit` once, as soon as it has answered.
async fn find_leaders(
    parts: &NodeParts<'_>,
    (cluster, known, listed): (ClusterId, &[MemberAddress], &[HostPort]),
    mut visit: impl FnMut(NodeStatus) -> ControlFlow<NodeStatus>,
) -> Option<NodeStatus> {
    let (config, cluster_id) = (parts.config, cluster.to_string());
    let ask = |peer: PeerAddress| async move { of_peer(config, &peer).await }.boxed_local();
    let mut asked = [addresses(&cluster_id, known), callers_of(parts, cluster)].concat();
    let mut answers: FuturesUnordered<_> = distinct(&asked).cloned().map(ask).collect();
    answers.extend(
        listed
            .iter()
            .map(|it| at_any_port(config, it).boxed_local()),
    );
    let mut visited = BTreeSet::new();
    while let Some(answer) = answers.next().await {
        let Some(status) = answer.filter(|it| it.cluster_id == cluster_id) else {
            continue;
        };
        if !leads_with_quorum(&status) {
            let members = status.members.iter();
            let followed = members.filter(|it| status.known_leader() == Some(&it.node));
            let mut unasked = addresses(&cluster_id, followed);
            unasked.retain(|it| !asked.contains(it));
            asked.extend(unasked.iter().cloned());
            answers.extend(unasked.into_iter().map(ask));
        } else if visited.insert(status.id)
            && let ControlFlow::Break(leader) = visit(status)
        {
            return Some(leader);
        }
    }
    None
}

/// Asks whichever leader sends heartbeats. An old membership may not contain it.
pub(crate) async fn of_leader(parts: &NodeParts<'_>, started: &RunningNode) -> Option<NodeStatus> {
    let node = &started.node;
    if let Some(leader) = node.leader_id() {
        let remote = (leader != started.identity.id).then_some(leader)?;
        return node.ask_peer(remote).await.ok();
    }
    if node.contact().since_last_contact()? > MAX_CONTACT_AGE {
        return None;
    }
    let callers = callers_of(parts, started.identity.cluster);
    let statuses = of_peers(parts.config, &callers).await;
    let leaders = statuses.into_iter().filter(|it| it.role == Role::Leader);
    leaders.max_by_key(|leader| leader.term)
}
