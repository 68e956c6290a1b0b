//! The addresses of the members' etcd APIs. The membership has no field for them, so nodes ask each
//! other. A member's own answer counts; what others remember fills the gaps.

use std::collections::BTreeMap;

use conclave_shared::{MemberAddress, NodeStatus};
use serde::{Deserialize, Serialize};

use super::status::addresses;
use crate::node::Node;
use crate::raft::NodeId;

/// `None` stands for a member without `-etcd-addr`.
pub(super) type KnownEtcdAddresses = BTreeMap<NodeId, Option<String>>;

/// A status as peers get it.
#[derive(Serialize)]
struct StatusForPeers {
    #[serde(flatten)]
    status: NodeStatus,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    etcd_addresses: KnownEtcdAddresses,
}

#[derive(Deserialize)]
struct ReportedAddresses {
    etcd: Option<String>,
    #[serde(default)]
    etcd_addresses: KnownEtcdAddresses,
}

impl Node {
    pub(in crate::node) fn status_for_peer(&self) -> serde_json::Result<Vec<u8>> {
        serde_json::to_vec(&StatusForPeers {
            status: self.status(),
            etcd_addresses: self.etcd_addresses(),
        })
    }

    /// Returns the members with their addresses. An unreachable member and a read replica have their
    /// last known one.
    pub async fn etcd_members(&self) -> Vec<(MemberAddress, Option<String>)> {
        self.ask_etcd_addresses(self.awaited_members(&self.facts()))
            .await;
        let mut known = self.etcd_addresses();
        let with_etcd = |member: MemberAddress| {
            let etcd = known.remove(&member.id).flatten();
            (member, etcd)
        };
        addresses(&self.facts())
            .into_iter()
            .map(with_etcd)
            .collect()
    }

    /// Asks every member.
    pub async fn learn_etcd_addresses(&self) {
        let (facts, me) = (self.facts(), self.0.consensus.id());
        let others = facts.members.keys().copied().filter(|id| *id != me);
        self.ask_etcd_addresses(others.collect()).await;
    }

    async fn ask_etcd_addresses(&self, members: Vec<NodeId>) {
        let (me, known) = (self.0.consensus.id(), &self.0.health.etcd_addresses);
        known.lock().insert(me, self.0.options.etcd.clone());
        let ask = |id: NodeId| async move {
            if let Ok(reported) = self.ask_peer_for::<ReportedAddresses>(id).await {
                known.lock().insert(id, reported.etcd);
                self.add_etcd_addresses(reported.etcd_addresses);
            }
        };
        futures::future::join_all(members.into_iter().map(ask)).await;
        // A node that is catching up may have an old membership.
        if self.has_caught_up() {
            let facts = self.facts();
            known.lock().retain(|id, _| facts.members.contains_key(id));
        }
    }

    /// Adds the addresses of members that have not answered themselves.
    pub fn add_etcd_addresses(&self, remembered: KnownEtcdAddresses) {
        let mut known = self.0.health.etcd_addresses.lock();
        for (id, address) in remembered {
            known.entry(id).or_insert(address);
        }
    }

    #[must_use]
    pub fn etcd_addresses(&self) -> KnownEtcdAddresses {
        self.0.health.etcd_addresses.lock().clone()
    }

    /// Returns false while a member's address is missing.
    #[must_use]
    pub fn knows_etcd_addresses(&self) -> bool {
        let known = self.etcd_addresses();
        self.facts().members.keys().all(|id| known.contains_key(id))
    }
}
