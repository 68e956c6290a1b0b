//! Where each member can be dialled now.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use conclave_core::node::{RoundTrips, VotingMode, VotingModes};
use conclave_core::raft::{Member, NodeId};
use parking_lot::{Mutex, RwLock};

use super::restarts::MemberProcesses;
use crate::network::wire::{Introduction, LocalNode};

/// Maximum number of reported addresses that a node records before it knows the membership.
const MAX_EARLY_REPORTS: usize = 64;

/// Current addresses, from the membership and from handshakes. openraft keeps the client that it
/// created when a node was added, so every new connection looks up the address here. Clones share
/// the data.
///
/// The membership alone is not enough: if a majority changes address, there is no leader to update
/// it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Addresses {
    inner: Arc<RwLock<AddressTable>>,
    round_trips: RoundTrips,
    voting_modes: VotingModes,
    processes: Arc<Mutex<MemberProcesses>>,
}

#[derive(Debug, Default)]
struct AddressTable {
    members: BTreeMap<NodeId, Member>,
    reported: BTreeMap<NodeId, ReportedAddress>,
}

/// The address that a member reported in its handshake.
#[derive(Debug, Clone, PartialEq, Eq)]
struct ReportedAddress {
    raft: String,
    /// The connection's source IP with the reported port, in case the host name resolves
    /// differently here.
    seen: Option<String>,
}

impl Addresses {
    /// Returns the members' `-round-trip` values.
    #[must_use]
    pub(crate) const fn round_trips(&self) -> &RoundTrips {
        &self.round_trips
    }

    /// Returns which members may be promoted.
    #[must_use]
    pub(crate) const fn voting_modes(&self) -> &VotingModes {
        &self.voting_modes
    }

    /// Returns the restarts that handshakes have shown since the last call.
    pub(in crate::network) fn take_restarts(&self) -> Vec<(NodeId, Instant)> {
        self.processes.lock().take_restarts()
    }

    /// Records that a member runs with `-inmem`.
    pub(crate) fn note_in_memory(&self, id: NodeId) {
        self.processes.lock().note_in_memory(id);
    }

    /// Returns true if the member is known to run with `-inmem`.
    pub(in crate::network) fn is_in_memory(&self, id: NodeId) -> bool {
        self.processes.lock().is_in_memory(id)
    }

    /// Records a member's process, voting mode and `-round-trip`. Warns if the last differs
    /// from this node's, unless one of the two is a non-voter.
    pub(in crate::network) fn note_settings(
        &self,
        id: NodeId,
        sender: &Introduction,
        local: &LocalNode,
    ) {
        if let Some(process) = sender.process {
            self.processes.lock().note(id, process);
        }
        if sender.is_in_memory {
            self.note_in_memory(id);
        }
        self.voting_modes.note(id, sender.voting());
        let is_new = self.round_trips.note(id, sender.round_trip());
        let (theirs, own) = (self.round_trips.of(id), local.round_trip);
        if is_new
            && theirs != own
            && ![sender.voting(), local.voting].contains(&VotingMode::NonVoter)
        {
            let name = self
                .get(id)
                .map_or_else(|| format!("node {id}"), |member| member.name);
            tracing::warn!(
                peer = %name,
                "`{name}` runs with -round-trip {theirs:?} and this node with {own:?}: start all \
                 nodes with the larger value"
            );
        }
    }

    /// Replaces the membership's addresses. Drops a reported address when the membership changes
    /// that member's address.
    pub(crate) fn set(&self, members: BTreeMap<NodeId, Member>) {
        let mut inner = self.inner.write();
        let AddressTable {
            members: before,
            reported,
        } = &mut *inner;
        reported.retain(|id, _| match (before.get(id), members.get(id)) {
            (Some(before), Some(now)) => before.raft == now.raft,
            (None, Some(_)) => true,
            (_, None) => members.is_empty(),
        });
        *before = members;
    }

    pub(in crate::network) fn get(&self, id: NodeId) -> Option<Member> {
        self.inner.read().members.get(&id).cloned()
    }

    /// Returns the names of all members.
    pub(in crate::network) fn names(&self) -> BTreeMap<NodeId, String> {
        let inner = self.inner.read();
        let members = inner.members.iter();
        members
            .map(|(id, member)| (*id, member.name.clone()))
            .collect()
    }

    /// Records where a node of this name was found. A member and its replacement have the same name.
    pub(crate) fn note_found(&self, name: &str, raft: &str) {
        for (id, _) in self.names().into_iter().filter(|(_, it)| it == name) {
            // Keep an equal entry: it may also hold a handshake's source IP.
            if self
                .candidates(id, None)
                .first()
                .is_none_or(|best| best != raft)
            {
                self.note(id, raft, None);
            }
        }
    }

    /// Records the Raft address that a member reported; `from` is the connection's source address.
    pub(crate) fn note(&self, id: NodeId, raft: &str, from: Option<SocketAddr>) {
        let port = raft
            .rsplit_once(':')
            .and_then(|(_, port)| port.parse().ok());
        let reported = ReportedAddress {
            raft: raft.to_owned(),
            seen: from.zip(port).map(|(from, port)| {
                let seen = SocketAddr::new(from.ip().to_canonical(), port);
                seen.to_string()
            }),
        };
        if self.inner.read().reported.get(&id) == Some(&reported) {
            return;
        }
        let mut inner = self.inner.write();
        // Without a secret anyone can send a handshake, so record addresses only for member ids.
        // A joining node is the exception: the leader connects before it sends a membership, and
        // the first one, from a snapshot, may list the leader at an old address.
        let is_joining = inner.members.is_empty() && inner.reported.len() < MAX_EARLY_REPORTS;
        if is_joining || inner.members.contains_key(&id) {
            inner.reported.insert(id, reported);
        }
    }

    /// Returns a member's candidate addresses, best first. `added_as` supplies the address until
    /// this node's membership contains the member.
    pub(super) fn candidates(&self, id: NodeId, added_as: Option<&Member>) -> Vec<String> {
        let inner = self.inner.read();
        let reported = inner.reported.get(&id);
        let member = inner.members.get(&id).or(added_as);
        let all = [
            reported.map(|reported| &reported.raft),
            member.map(|member| &member.raft),
            reported.and_then(|reported| reported.seen.as_ref()),
        ];
        let mut addresses: Vec<String> = Vec::with_capacity(all.len());
        for address in all.into_iter().flatten() {
            if !addresses.contains(address) {
                addresses.push(address.clone());
            }
        }
        addresses
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(raft: &str) -> Member {
        Member {
            name: "n".into(),
            http: "n:1".into(),
            raft: raft.into(),
        }
    }

    #[test]
    fn a_member_is_dialled_where_it_says_it_is_before_the_membership_knows() {
        let addresses = Addresses::default();
        let from = Some("10.0.0.9:40000".parse().unwrap());
        addresses.set([(1, member("own:5"))].into());
        addresses.note(2, "new:5", from);
        assert_eq!(
            addresses.candidates(2, None),
            [""; 0],
            "the node is not a member"
        );
        addresses.set([(2, member("old:5"))].into());
        assert_eq!(addresses.candidates(2, None), ["old:5"]);
        addresses.note(2, "new:5", from);
        assert_eq!(
            addresses.candidates(2, None),
            ["new:5", "old:5", "10.0.0.9:5"]
        );
        // The host name may resolve differently on this machine.
        addresses.note(2, "old:5", from);
        addresses.note_found("n", "old:5");
        assert_eq!(addresses.candidates(2, None), ["old:5", "10.0.0.9:5"]);
        addresses.set([(2, member("new:5"))].into());
        assert_eq!(addresses.candidates(2, None), ["new:5"]);
        assert_eq!(
            addresses.candidates(3, Some(&member("added:5"))),
            ["added:5"]
        );
        addresses.note_found("n", "found:5");
        assert_eq!(addresses.candidates(2, None), ["found:5", "new:5"]);
    }

    #[test]
    fn a_joining_node_prefers_the_leaders_reported_address_to_the_one_in_its_snapshot() {
        let addresses = Addresses::default();
        for id in 1..1_000 {
            addresses.note(id, "new:5", None);
        }
        let reports = addresses.inner.read().reported.len();
        assert_eq!(reports, MAX_EARLY_REPORTS);
        addresses.set(BTreeMap::new());
        addresses.set([(1, member("old:5"))].into());
        assert_eq!(addresses.candidates(1, None), ["new:5", "old:5"]);
        assert!(addresses.candidates(2, None).is_empty(), "not a member");
    }
}
