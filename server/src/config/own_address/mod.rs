//! Derives the advertised addresses of a node that seeks other nodes, listens on all interfaces, and has
//! neither `-haddr` nor `-raddr`. A container does not know its address before it starts.

mod choice;

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use conclave_base::platform;
use conclave_core::storage::{DataDirectory, LowerBound, last_known_members};
use futures::future::{join, join_all};

use self::choice::{HostChoice, NetworkFacts, ResolvedPeer};
use super::{Config, FormationMode, HostPort};

/// Time limit for resolving a peer's name. Looking up a stopped container's name may hang.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum characters of the host name in a generated node name.
const MAX_HOST_NAME_CHARS: usize = 40;

/// Where the advertised addresses come from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum AddressOrigin {
    /// `-haddr` or `-raddr` is set.
    Given,
    Default,
    Derived,
    /// The defaults apply, because no address could be chosen.
    Undecided(UndecidedAddress),
}

/// The machine has no address that other machines can reach, or several.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("this machine has {}: set -haddr and -raddr to the address that the other nodes can reach", describe(.candidates))]
pub(crate) struct UndecidedAddress {
    pub candidates: Vec<IpAddr>,
    /// The node is a member that last ran with a network address, so `localhost` would be wrong.
    pub is_required: bool,
}

fn describe(candidates: &[IpAddr]) -> String {
    let all: Vec<_> = candidates.iter().map(IpAddr::to_string).collect();
    if all.is_empty() {
        "no network address".to_owned()
    } else {
        format!("several addresses ({})", all.join(", "))
    }
}

/// What a data directory records about its node.
#[derive(Debug, Default)]
struct StoredNode {
    name: Option<String>,
    address: Option<HostPort>,
    /// The Raft addresses of the other members.
    peers: Vec<HostPort>,
    /// False for a directory without a lower bound, where only the log has the current members.
    knows_all_peers: bool,
}

impl StoredNode {
    fn read(path: &Path, last_address: Option<&str>) -> Self {
        let identity = DataDirectory::look_at(path)
            .and_then(|it| it.identity(None))
            .ok()
            .flatten();
        let bound = LowerBound::read(path).filter(|it| !it.members.is_empty());
        let id = bound
            .as_ref()
            .map(|it| it.node_id)
            .or(identity.as_ref().map(|it| it.id));
        let knows_all_peers = bound.is_some();
        let members = bound.map_or_else(
            || last_known_members(path).unwrap_or_default(),
            |it| it.members,
        );
        let own = members.iter().find(|it| Some(it.id) == id);
        let peers = members.iter().filter(|it| Some(it.id) != id);
        let peers: Vec<_> = peers.filter_map(|it| it.raft.parse().ok()).collect();
        // The entry of a restored node has only a default address.
        let listed_address = own.filter(|_| !peers.is_empty()).map(|it| it.http.as_str());
        Self {
            name: identity
                .map(|it| it.name)
                .or_else(|| Some(own?.node.clone())),
            address: last_address
                .or(listed_address)
                .and_then(|it| it.parse().ok()),
            peers,
            knows_all_peers,
        }
    }

    /// Returns true if the node has run on loopback, and so has a peer, as far as the directory shows.
    fn is_in_loopback_cluster(&self) -> bool {
        self.address.as_ref().is_some_and(HostPort::is_loopback)
            && (!self.knows_all_peers || self.peers.iter().any(HostPort::is_loopback))
    }
}

impl Config {
    /// Returns the entries of `-join` or `-cluster`.
    #[must_use]
    pub(crate) fn listed_nodes(&self) -> &[HostPort] {
        match &self.forming {
            FormationMode::List(list) => list,
            FormationMode::Alone | FormationMode::Discover { .. } => &self.join,
        }
    }

    /// Returns true if the settings leave the advertised addresses to [`Self::derive_addresses`].
    #[must_use]
    pub(crate) fn may_derive_addresses(&self) -> bool {
        self.address_origin != AddressOrigin::Given
            && (!self.join.is_empty() || self.forming != FormationMode::Alone)
            && self.http_listen.is_unspecified()
            && self.raft_listen.is_unspecified()
            && !self.listed_nodes().iter().any(HostPort::is_loopback)
    }

    /// Replaces the default addresses and name where that applies, and sets `address_origin`.
    /// `last_address` is the HTTP address of the last start.
    pub(crate) async fn derive_addresses(&mut self, last_address: Option<&str>) {
        if !self.may_derive_addresses() {
            return;
        }
        let stored = self
            .data_dir
            .as_ref()
            .map(|it| StoredNode::read(it, last_address));
        let stored = stored.unwrap_or_default();
        self.address_origin = match self.network_facts(&stored).await.choose() {
            HostChoice::KeepLocalhost => AddressOrigin::Default,
            HostChoice::Advertise(host) => {
                self.advertise(&host);
                if !self.name_given {
                    self.name = stored.name.unwrap_or_else(|| self.new_name());
                }
                AddressOrigin::Derived
            }
            HostChoice::Undecided(candidates) => AddressOrigin::Undecided(UndecidedAddress {
                candidates,
                is_required: stored.address.is_some_and(|it| !it.is_loopback()),
            }),
        };
    }

    async fn network_facts(&self, stored: &StoredNode) -> NetworkFacts {
        let listeners = [&self.http_listen, &self.raft_listen];
        let has_ipv6 = listeners.iter().all(|it| it.host.contains(':'));
        let mut candidates = platform::network_addresses();
        candidates.retain(|ip| ip.is_ipv4() || has_ipv6);
        let (listed, members) =
            join(resolve_all(self.listed_nodes()), resolve_all(&stored.peers)).await;
        NetworkFacts {
            candidates,
            host_name: host_name(),
            ports: listeners.map(|it| it.port),
            listed,
            is_cluster_list: self.join.is_empty(),
            was_on_loopback: stored.is_in_loopback_cluster(),
            stored: members,
            previous: stored.address.as_ref().and_then(|it| it.host.parse().ok()),
        }
    }

    fn advertise(&mut self, host: &str) {
        let at = |listener: &HostPort| HostPort {
            host: host.to_owned(),
            port: listener.port,
        };
        self.http = at(&self.http_listen);
        self.raft = at(&self.raft_listen);
        if let Some(etcd) = self
            .etcd
            .as_mut()
            .filter(|it| !it.has_host && it.listen.is_unspecified())
        {
            etcd.advertised = at(&etcd.listen);
        }
        // As with given addresses, all nodes can share one list.
        let is_other = |target: &HostPort| *target != self.http && *target != self.raft;
        if self.join.iter().any(is_other) {
            self.join.retain(is_other);
        }
    }

    /// An IP address cannot name a member, because another node may get it at the next start. But a node
    /// with `-inmem`, or with a host name in the list, needs the same name again to replace its lost member.
    fn new_name(&self) -> String {
        if self.data_dir.is_none() || self.raft.host.parse::<IpAddr>().is_err() {
            return self.raft.to_string();
        }
        let mut host = host_name();
        host.retain(|it| it.is_ascii_alphanumeric() || it == '-');
        host.truncate(MAX_HOST_NAME_CHARS);
        let name = format!("{host}-{:06x}", rand::random::<u32>() >> 8);
        name.trim_start_matches('-').to_owned()
    }
}

fn host_name() -> String {
    let name = gethostname::gethostname();
    name.to_string_lossy()
        .split('.')
        .next()
        .unwrap_or_default()
        .to_owned()
}

async fn resolve_all(peers: &[HostPort]) -> Vec<ResolvedPeer> {
    let resolve = async |address: &HostPort| {
        let found = tokio::time::timeout(LOOKUP_TIMEOUT, address.resolve()).await;
        let found = found.ok().and_then(Result::ok).unwrap_or_default();
        ResolvedPeer {
            address: address.clone(),
            ips: found.iter().map(std::net::SocketAddr::ip).collect(),
            sources: found
                .into_iter()
                .filter_map(platform::source_address_for)
                .collect(),
        }
    };
    join_all(peers.iter().map(resolve)).await
}
