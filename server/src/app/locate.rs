//! Locates members whose addresses have changed. If a majority has new addresses, no leader can be
//! elected to record them, so the node tries the addresses in `-join` and `-cluster`.

use std::time::Duration;

use futures::future::join_all;
use serde::Deserialize;

use super::parts::{member, members_named};
use crate::app::http_client;
use crate::config::{Config, HostPort};
use crate::formation::{FormRequest, FormationState};
use crate::network::{Addresses, ask_forming};
use crate::node::Node;
use crate::runtime;

/// Polling interval and request timeout.
const POLL: Duration = Duration::from_secs(1);

/// A running node's response to `GET /api/cluster/here`.
#[derive(Debug, Deserialize)]
pub(super) struct NodeLocation {
    pub(super) node: String,
    pub(super) raft: String,
    pub(super) http: String,
    pub(super) cluster_id: Option<String>,
}

/// While there is no leader, identifies the nodes listed in `-join` and `-cluster`. Members of this
/// cluster are then dialled at their current address, which also gives them this node's address.
pub(super) async fn look_for_members(config: Config, node: Node, addresses: Addresses) {
    let named = members_named(&config);
    if named.is_empty() {
        return;
    }
    loop {
        runtime::sleep(POLL).await;
        let status = node.status();
        if status.raft_leader.is_some() {
            continue;
        }
        let asked = named.iter().map(|address| who_is_at(address, &config));
        for here in join_all(asked).await.into_iter().flatten() {
            let is_member = here.cluster_id.as_ref() == Some(&status.cluster_id);
            if let Some(id) = addresses.id_of(&here.node).filter(|_| is_member) {
                addresses.note(id, &here.raft, None);
            }
        }
    }
}

/// Identifies the node at an HTTP or Raft address.
pub(super) async fn who_is_at(address: &HostPort, config: &Config) -> Option<NodeLocation> {
    let security = config.security.as_ref();
    let answer = runtime::timeout(
        POLL,
        http_client::send(address, "/api/cluster/here", None, security),
    )
    .await;
    if let Ok(Ok((_, body))) = answer {
        return serde_json::from_slice(&body).ok();
    }
    let question = FormRequest::who(member(config));
    let reply = ask_forming(&address.to_string(), &question, POLL, security)
        .await
        .ok()?;
    match reply.state {
        FormationState::Member { cluster, .. } => Some(NodeLocation {
            node: reply.member.name,
            raft: reply.member.raft,
            http: reply.member.http,
            cluster_id: Some(cluster.to_string()),
        }),
        FormationState::Seeking { .. } | FormationState::Elsewhere(_) => None,
    }
}
