//! Decides whether a joining node may replace a member of its name at another Raft address.
//!
//! That member may only be rebooting, and this node may be the result of a copied command. So the node
//! needs evidence that it is the member's successor. The leader decides whether the member is silent.
//! It cannot see the evidence.

use conclave_core::formation::is_same_address;
use conclave_core::raft::{ClusterId, NodeId};
use conclave_core::storage::{DataDirectory, HealingRecord, ResetRecord};
use conclave_shared::{MemberAddress, NodeStatus};

use crate::config::{AddressOrigin, Config, HostPort};
use crate::identity::peer_status;

/// What shows that this node is the successor of the members of its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SuccessorEvidence {
    None,
    /// The data directory was the member's, and has a new address for a known reason.
    Directory,
    /// The data directory has this id, from a join that has not finished.
    Id(ClusterId, NodeId),
    /// The node runs with `-inmem`. A member without a disk is gone once its process ends.
    NoDisk,
}

/// The result of [`Successor::check`].
#[derive(Debug)]
pub(super) enum NameCheck {
    /// No member is known to have the name at another address.
    NoConflict,
    MayReplace,
    /// Only a node without a known leader lists the obstacle, and its list may be outdated.
    Unconfirmed(String),
    Refused(String),
}

/// A joining node, as the possible successor of a member.
#[derive(Debug)]
pub(super) struct Successor<'a> {
    name: &'a str,
    raft: String,
    evidence: SuccessorEvidence,
}

impl<'a> Successor<'a> {
    /// Reads the evidence from the data directory. Blocks.
    pub(super) fn of(config: &'a Config) -> Self {
        Self {
            name: &config.name,
            raft: config.raft.to_string(),
            evidence: evidence(config),
        }
    }

    /// Compares this node with the members that the node at `target` lists.
    pub(super) async fn check(&self, config: &Config, target: &HostPort) -> NameCheck {
        if self.evidence == SuccessorEvidence::Directory {
            return NameCheck::MayReplace;
        }
        let Some(asked) = peer_status::at_any_port(config, target).await else {
            return NameCheck::NoConflict;
        };
        let Some(listed) = self.namesakes_elsewhere(&asked).next() else {
            return NameCheck::NoConflict;
        };
        let Some(leader) = peer_status::leader_known_to(config, &asked).await else {
            return NameCheck::Unconfirmed(format!("{}; no leader answers", self.explain(listed)));
        };
        match self.obstacle(&leader) {
            Some(member) => NameCheck::Refused(self.explain(member)),
            None if self.namesakes_elsewhere(&leader).next().is_none() => NameCheck::NoConflict,
            None => NameCheck::MayReplace,
        }
    }

    /// Returns a member that this node may not replace, however long that member is silent.
    pub(super) fn obstacle<'b>(&self, leader: &'b NodeStatus) -> Option<&'b MemberAddress> {
        let mut elsewhere = self.namesakes_elsewhere(leader);
        match self.evidence {
            SuccessorEvidence::Directory => None,
            // A leader has accepted this node beside the other members of its name.
            SuccessorEvidence::Id(cluster, id)
                if leader.cluster_id == cluster.to_string()
                    && leader.members.iter().any(|it| it.id == id) =>
            {
                None
            }
            SuccessorEvidence::NoDisk => elsewhere.find(|member| {
                let mut followers = leader.followers.iter();
                !followers.any(|it| it.id == member.id && it.in_memory)
            }),
            SuccessorEvidence::None | SuccessorEvidence::Id(..) => elsewhere.next(),
        }
    }

    fn namesakes_elsewhere<'b>(
        &self,
        status: &'b NodeStatus,
    ) -> impl Iterator<Item = &'b MemberAddress> {
        let members = status.members.iter();
        members.filter(|it| it.node == self.name && !is_same_address(&it.raft, &self.raft))
    }

    fn explain(&self, member: &MemberAddress) -> String {
        format!(
            "`{}` is a member at {}, and this node has another Raft address, {}",
            self.name, member.raft, self.raft
        )
    }
}

/// An unreadable file is no evidence.
fn evidence(config: &Config) -> SuccessorEvidence {
    let Some(path) = &config.data_dir else {
        return SuccessorEvidence::NoDisk;
    };
    let reset = ResetRecord::read(path).ok().flatten();
    if reset.as_ref().is_some_and(|it| it.original_gone) {
        return SuccessorEvidence::Directory;
    }
    let directory = DataDirectory::look_at(path).ok();
    let identity = directory.and_then(|it| it.identity(None).ok().flatten());

    // A confirmed member joins only to heal.
    let is_healing = identity
        .as_ref()
        .is_some_and(|it| !it.unconfirmed || HealingRecord::of(path, it).is_some());

    // A container gets a new address at a restart.
    if config.address_origin == AddressOrigin::Derived && (is_healing || reset.is_some()) {
        return SuccessorEvidence::Directory;
    }
    identity.map_or(SuccessorEvidence::None, |it| {
        SuccessorEvidence::Id(it.cluster, it.id)
    })
}
