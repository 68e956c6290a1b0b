//! Reconnects members whose addresses have changed. The membership cannot do that alone: without a
//! majority nobody records the new addresses, and a member that was away has an old copy of it.

use std::time::Duration;

use conclave_shared::NodeStatus;
use futures::future::{join, join_all};
use serde::Deserialize;

use super::bootstrap::Findings;
use super::parts::{NodeParts, member};
use super::peer_status::{self, answer_limit};
use super::rejoin::recheck::{self, CheckResult};
use super::running::RunningNode;
use crate::app::http_client;
use crate::config::{Config, HostPort};
use crate::formation::{FormRequest, FormationState};
use crate::network::ask_forming;
use crate::runtime::{self, clock};

const POLL: Duration = Duration::from_secs(1);
/// A search by mDNS starts over after this time. Its queries would otherwise become an hour apart.
const SEARCH_TIME: Duration = Duration::from_secs(30);

/// A running node's response to `GET /api/cluster/here`.
#[derive(Debug, Deserialize)]
pub(super) struct NodeLocation {
    pub(super) node: String,
    pub(super) raft: String,
    pub(super) http: String,
    pub(super) cluster_id: Option<String>,
}

/// Looks for the other members whenever this node has no working leader. Completes if a leader
/// shows that this node must give up its id.
pub(super) async fn look_for_members(parts: &NodeParts<'_>, started: &RunningNode) -> Findings {
    let node = &started.node;
    let mut search_began = clock::now();
    loop {
        runtime::sleep(POLL).await;
        // A sole voter needs no other member, and `second_cluster` may be using the search.
        if node.is_sole_voter() {
            continue;
        }
        let is_searching = node.status().leader.is_none() && !node.is_removed();
        if is_searching {
            let asked = Box::pin(ask_leaders(parts, started));
            if let ((), Some(findings)) = join(note_addresses(parts, started), asked).await {
                return findings;
            }
        }
        if !is_searching || clock::since(search_began) >= SEARCH_TIME {
            parts.discovery.inspect(|discovery| discovery.rest());
            search_began = clock::now();
        }
    }
}

/// Identifies the listed and discovered nodes. Members of this cluster are then dialled at their current
/// address, which also gives them this node's address.
async fn note_addresses(parts: &NodeParts<'_>, started: &RunningNode) {
    let cluster = Some(started.identity.cluster.to_string());
    let note = async |address: &HostPort| {
        if let Some(here) = who_is_at(address, parts.config).await
            && here.cluster_id == cluster
            && let Ok(mut raft) = here.raft.parse::<HostPort>()
        {
            // A first node without flags advertises `localhost`, although it answers at the listed host.
            if raft.is_loopback() && !address.is_loopback() && !parts.config.raft.is_loopback() {
                raft.host.clone_from(&address.host);
            }
            started
                .peers
                .addresses()
                .note_found(&here.node, &raft.to_string());
        }
    };
    join_all(parts.listed_or_found().iter().map(note)).await;
}

/// Finds the leaders, checks this node's identity with the newest, and then greets them. Returns the
/// findings if this node must give up its id.
async fn ask_leaders(parts: &NodeParts<'_>, started: &RunningNode) -> Option<Findings> {
    let own = &started.identity;
    let mut others = started.node.members();
    others.retain(|it| it.id != own.id);
    let mut leaders = Vec::new();
    let newest = async {
        leaders = peer_status::leaders(parts, own.cluster, &others).await;
        leaders.iter().max_by_key(|it| it.term).cloned()
    };
    if let CheckResult::GiveUpId(findings) = Box::pin(recheck::check(parts, started, newest)).await
    {
        return Some(findings);
    }
    greet_leaders(parts, started, &leaders).await;
    None
}

/// Gives this node's address to a leader that has an old one. That leader may have joined or moved while
/// this node was away.
async fn greet_leaders(parts: &NodeParts<'_>, started: &RunningNode, leaders: &[NodeStatus]) {
    let own = &started.identity;
    let raft = parts.config.raft.to_string();
    for leader in leaders {
        if !leader
            .members
            .iter()
            .any(|it| it.id == own.id && it.raft != raft)
        {
            continue;
        }
        let entry = leader
            .members
            .iter()
            .filter(|it| it.id == leader.id && it.id != own.id);
        for address in peer_status::addresses(&leader.cluster_id, entry) {
            let greeted =
                tokio::time::timeout(answer_limit(parts.config), started.peers.greet(&address))
                    .await;
            tracing::debug!(?greeted, "sent this node's address to `{}`", leader.node);
        }
    }
}

/// Identifies the node at an HTTP or Raft address.
pub(super) async fn who_is_at(address: &HostPort, config: &Config) -> Option<NodeLocation> {
    let security = config.security.as_ref();
    let answer = runtime::timeout(
        answer_limit(config),
        http_client::send(address, "/api/cluster/here", None, security),
    )
    .await;
    if let Ok(Ok((_, body))) = answer {
        return serde_json::from_slice(&body).ok();
    }
    let question = FormRequest::who(member(config));
    let reply = ask_forming(
        &address.to_string(),
        &question,
        answer_limit(config),
        security,
    )
    .await
    .ok()?;
    match reply.state {
        FormationState::Member { cluster, .. } => Some(NodeLocation {
            node: reply.member.name,
            raft: reply.member.raft,
            http: reply.member.http,
            cluster_id: Some(cluster.to_string()),
        }),
        FormationState::Seeking { .. }
        | FormationState::Elsewhere(_)
        | FormationState::NonVoter => None,
    }
}
