//! Finds the running node that the command line leads to, and compares the settings with it.
//!
//! A running node is judged only by its own settings. With other settings, `doctor` reports only
//! what the node says about itself, and names the command for a full check.

use conclave_security::security::{SECRET_FILE, Secret};
use conclave_shared::{MemberAddress, NodeStatus};

use super::directory::DirectoryInfo;
use super::probe::{MemberProbe, ProbeFailure};
use super::security::is_securing;
use super::{members, network};
use crate::config::{Config, HostPort};

/// The answer at an HTTP address at which a node may run.
pub(super) struct ProbedNode {
    pub(super) address: HostPort,
    pub(super) status: Result<NodeStatus, ProbeFailure>,
    /// The client that got the status.
    pub(super) client: MemberProbe,
}

impl ProbedNode {
    /// Asks with the configured secret, then with the stored one, then with none.
    pub(super) async fn with(address: &HostPort, config: &Config) -> Self {
        let stored = config.data_dir.as_ref().map(|it| it.join(SECRET_FILE));
        let files = config.secret_file.iter().chain(&stored);
        let secrets = files.filter_map(|file| Secret::read(file).ok());
        let mut first_refusal = None;
        for secret in secrets {
            let probed = Self::ask(address, Some(Box::new(secret))).await;
            if !matches!(probed.status, Err(ProbeFailure::Secret(_))) {
                return probed;
            }
            first_refusal.get_or_insert(probed);
        }
        let probed = Self::ask(address, None).await;
        match probed.status {
            Err(ProbeFailure::Secret(_)) => first_refusal.unwrap_or(probed),
            _ => probed,
        }
    }

    /// Looks for a node at the configured address, and where the data directory's node last ran.
    pub(super) async fn by_settings(config: &Config, dir_info: &DirectoryInfo) -> Self {
        let Some(recorded) = &dir_info.address else {
            return Self::with(&config.http, config).await;
        };
        let probed = Self::with(recorded, config).await;
        if *recorded == config.http || probed.status.is_ok() {
            return probed;
        }
        // A node that is starting has not recorded its address yet.
        let configured = Self::with(&config.http, config).await;
        if configured.is_node() && !probed.is_node() {
            configured
        } else {
            probed
        }
    }

    async fn ask(address: &HostPort, secret: Option<Box<Secret>>) -> Self {
        let mut client = MemberProbe {
            secret,
            is_securing: false,
        };
        let status = members::status(&client, address).await;
        client.is_securing = status.as_ref().is_ok_and(is_securing);
        Self {
            address: address.clone(),
            status,
            client,
        }
    }

    /// Returns true if a node responded, even without its status.
    pub(super) const fn is_node(&self) -> bool {
        !matches!(
            self.status,
            Err(ProbeFailure::NoResponse(_) | ProbeFailure::BadResponse(_))
        )
    }

    /// Returns true if the node stores its data where the settings say.
    pub(super) fn has_storage_of(&self, config: &Config, dir_info: &DirectoryInfo) -> bool {
        match (&self.status, &dir_info.identity) {
            (Ok(node), _) if config.data_dir.is_none() => {
                node.disk.is_none() && node.node == config.name
            }
            // A copy of a directory has the same identity, but no process holds its lock.
            _ if !dir_info.is_in_use => false,
            (Ok(node), Some(own)) => {
                own.cluster.to_string() == node.cluster_id && own.id == node.id
            }
            (Ok(node), None) if dir_info.address.is_none() => node.node == config.name,
            _ => *dir_info.address.as_ref().unwrap_or(&config.http) == self.address,
        }
    }

    /// Returns the flags that the node was started with, and that the settings omit or contradict.
    pub(super) async fn differences(&self, config: &Config) -> Vec<&'static str> {
        let has_other_http = self.address != config.http;
        let Ok(node) = &self.status else {
            return Vec::from_iter(has_other_http.then_some("-haddr"));
        };
        // The membership of a node that has just moved still has its previous addresses.
        let address = self.address.to_string();
        let member = own_member(node).filter(|member| member.http == address);
        let has_other_raft = member.is_some_and(|it| it.raft != config.raft.to_string());
        let has_other_etcd = match &config.etcd {
            Some(etcd) => node.etcd.is_none() || !network::is_held(&etcd.listen).await,
            None => node.etcd.is_some(),
        };
        let flags = [
            ("-id", config.name_given && config.name != node.node),
            ("-haddr", has_other_http),
            ("-raddr", has_other_raft),
            (
                "-hlisten",
                !has_other_http && !network::is_held(&config.http_listen).await,
            ),
            (
                "-rlisten",
                !has_other_raft && !network::is_held(&config.raft_listen).await,
            ),
            ("-etcd-addr or -etcd-listen", has_other_etcd),
            (
                "-secret",
                node.secret_id.is_some()
                    && config.data_dir.is_none()
                    && config.secret_file.is_none(),
            ),
            ("-securing", is_securing(node) && !config.securing),
        ];
        let different = flags.into_iter().filter(|(_, differs)| *differs);
        different.map(|(flag, _)| flag).collect()
    }
}

/// Returns the node's own entry in the membership.
pub(super) fn own_member(node: &NodeStatus) -> Option<&MemberAddress> {
    node.members.iter().find(|member| member.id == node.id)
}
