//! The components that exist before a node has an identity, and what its flags say about members.

use conclave_api::gateway::Gateway;
use conclave_api::multi::Multi;
use conclave_base::runtime;
use conclave_core::formation::{Group, normalised};
use conclave_core::metrics::Metrics;
use conclave_core::storage::{DataDirectory, Identity, Storage};

use super::bootstrap::presence::Presence;
use super::bootstrap::{PeerFlags, healing};
use crate::backup::BackupScheduler;
use crate::config::{Config, FormationMode, HostPort};
use crate::discovery::Discovery;
use crate::network::PeerServer;
use crate::running::{self, Components, RunningNode};

/// The components that exist before the node has an identity.
pub(crate) struct NodeParts<'a> {
    pub(crate) config: &'a Config,
    pub(crate) directory: Option<&'a DataDirectory>,
    pub(crate) peers: &'a PeerServer,
    pub(crate) gateway: &'a Gateway,
    pub(crate) metrics: &'a Metrics,
    pub(crate) multi: &'a Multi,
    pub(crate) backups: Option<BackupScheduler>,
    /// Maximum number of change streams.
    pub(crate) max_streams: usize,
    pub(crate) presence: &'a Presence,
    pub(crate) discovery: Option<&'a Discovery>,
}

impl NodeParts<'_> {
    /// Starts the node with this identity.
    pub(crate) async fn start(
        &self,
        storage: Storage,
        identity: Identity,
    ) -> anyhow::Result<RunningNode> {
        let components = Components {
            config: self.config,
            directory: self.directory,
            peers: self.peers,
            metrics: self.metrics,
            multi: self.multi,
            backups: self.backups.as_ref(),
            max_streams: self.max_streams,
        };
        let mut started = running::start(&components, storage, identity).await?;
        if let Some(path) = &self.config.data_dir {
            let leftovers = healing::report_leftovers(started.node.clone(), path.clone());
            started.tasks.push(runtime::spawn(leftovers));
        }
        self.presence.runs(&started.node);
        Ok(started)
    }

    /// Returns the addresses that `-join` or `-cluster` lists, or that `-discover` has found. This starts
    /// the search by mDNS.
    pub(crate) fn listed_or_found(&self) -> Vec<HostPort> {
        let mut all = members_named(self.config);
        let adverts = self.discovery.into_iter().flat_map(Discovery::found);
        all.extend(adverts.filter_map(|advert| advert.haddr.parse::<HostPort>().ok()));
        all
    }
}

/// Returns the peer addresses from `-join` or `-cluster`.
pub(crate) fn members_named(config: &Config) -> Vec<HostPort> {
    match &config.forming {
        _ if !config.join.is_empty() => config.join.clone(),
        FormationMode::List(list) => list
            .iter()
            .filter(|one| **one != config.http)
            .cloned()
            .collect(),
        FormationMode::Alone | FormationMode::Discover { .. } => Vec::new(),
    }
}

/// Returns what the flags say about other nodes.
pub(crate) fn peer_flags(config: &Config) -> PeerFlags {
    match group(config) {
        _ if !config.join.is_empty() => PeerFlags::Join,
        Some(group) if group.needs_others() => PeerFlags::Group,
        Some(_) => PeerFlags::GroupOfOne,
        None => PeerFlags::Absent,
    }
}

/// Returns the group of nodes to form a cluster with, or `None` if neither `-cluster` nor
/// `-discover` is set.
pub(crate) fn group(config: &Config) -> Option<Group> {
    match &config.forming {
        FormationMode::Alone => None,
        FormationMode::Discover { expect } => Some(Group::Environment {
            name: config.env.clone(),
            expect: *expect,
        }),
        FormationMode::List(list) => {
            let all = list.iter().chain([&config.http]);
            let mut all: Vec<_> = all.map(|one| normalised(&one.to_string())).collect();
            all.sort_unstable();
            all.dedup();
            Some(Group::List(all))
        }
    }
}
