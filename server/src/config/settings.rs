//! A node's validated configuration, and the reasons for refusing one.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use conclave_core::raft::RaftOptions;
use conclave_security::security::NodeSecurity;
use conclave_shared::limits;
use conclave_shared::memory_limit::MemoryLimit;

use super::cli::listen;
use super::image::is_in_image;
use super::values::address;
use super::{
    AddressOrigin, BackupOptions, ClientAccessFlags, FormationMode, HostPort, InvalidAddress,
};

/// Log format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum LogFormat {
    /// Human-readable lines.
    Text,
    /// One JSON object per line.
    Json,
}

/// History retention limits. The oldest changes are dropped when any limit is exceeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct HistoryOptions {
    pub revisions: u64,
    /// More than `revisions` stay while the disk can spare the space.
    pub uses_spare_disk: bool,
    pub bytes: u64,
    pub age: Duration,
}

impl Default for HistoryOptions {
    fn default() -> Self {
        Self {
            revisions: 100_000,
            uses_spare_disk: true,
            bytes: 1 << 30,
            age: Duration::from_secs(90 * 24 * 60 * 60),
        }
    }
}

/// Where the etcd API is served.
#[derive(Debug, Clone)]
pub(crate) struct EtcdAddresses {
    pub advertised: HostPort,
    pub listen: HostPort,
    /// False if `-etcd-addr` has only a port.
    pub(super) has_host: bool,
}

impl EtcdAddresses {
    /// Checks `-etcd-addr` and `-etcd-listen`.
    pub(super) fn of(
        advertised: Option<&str>,
        bound: Option<&str>,
        http_listen: &HostPort,
    ) -> Result<Option<Self>, ConfigError> {
        let has_host =
            advertised.is_some_and(|text| !text.starts_with(':') && !text.contains("//:"));
        let advertised = match (advertised, bound) {
            (Some(text), _) => address("-etcd-addr", text)?,
            (None, None) => return Ok(None),
            (None, Some(_)) => {
                return Err(ConfigError::Usage(
                    "-etcd-listen needs -etcd-addr".to_owned(),
                ));
            }
        };
        let mut listen = listen("-etcd-addr", "-etcd-listen", &advertised, bound)?;
        let is_private = has_host && advertised.is_loopback();
        if is_in_image() && bound.is_none() && !is_private {
            listen.host.clone_from(&http_listen.host);
        }
        Ok(Some(Self {
            advertised,
            listen,
            has_host,
        }))
    }
}

/// A node's validated configuration.
#[derive(Debug, Clone)]
pub(crate) struct Config {
    pub name: String,
    /// The name was set explicitly, so it must match the one in the data directory.
    pub name_given: bool,
    pub http: HostPort,
    pub raft: HostPort,
    pub address_origin: AddressOrigin,
    pub http_listen: HostPort,
    pub raft_listen: HostPort,
    /// `None` without `-etcd-addr`.
    pub etcd: Option<EtcdAddresses>,
    /// Entries of `-hosts`, in lower case.
    pub hosts: Vec<String>,
    /// `-secure`: the node must not start without a secret.
    pub secure: bool,
    /// `-securing`: a node with a secret still admits callers without credentials.
    pub securing: bool,
    /// `-insecure`: the node must not start with a secret.
    pub insecure: bool,
    /// `-insecure`, or an explicit `-secure=false`: a secured cluster's data may start without a secret.
    pub allows_open_copy: bool,
    pub secret_file: Option<PathBuf>,
    /// `-tls-cert` and `-tls-key`.
    pub tls_files: Option<(PathBuf, PathBuf)>,
    pub clients: ClientAccessFlags,
    /// The TLS configuration and credentials of a secured node. Set at startup, once the data
    /// directory is locked.
    pub security: Option<Arc<NodeSecurity>>,
    pub join: Vec<HostPort>,
    pub join_timeout: Duration,
    /// How an empty node bootstraps without `join`.
    pub forming: FormationMode,
    /// `-non-voter`: the node joins as a read replica.
    pub non_voter: bool,
    /// `None` keeps everything in memory.
    pub data_dir: Option<PathBuf>,
    /// The data directory was set explicitly, so it does not depend on the node's name.
    pub data_dir_given: bool,
    /// The environment in which `-discover` finds nodes.
    pub env: String,
    /// The environment in the status; empty without `-env`.
    pub shown_env: String,
    pub raft_options: RaftOptions,
    /// A clean stop removes the node from its cluster first.
    pub leave_on_stop: bool,
    /// Whether client writes are refused.
    pub read_only: bool,
    pub history: HistoryOptions,
    /// `None` without `-backup-dir` or `-backup-url`.
    pub backups: Option<BackupOptions>,
    /// Bytes to keep free on the disk; `None` derives the value from the disk's size.
    pub disk_reserve: Option<u64>,
    /// `None` with `-memory-limit off`.
    pub memory_limit: Option<MemoryLimit>,
    pub log_filter: String,
    pub log_format: LogFormat,
}

impl Config {
    /// Returns the advertised and the listen address of the etcd API, if it is served.
    pub(crate) fn etcd_addresses(&self) -> impl Iterator<Item = &HostPort> {
        self.etcd
            .iter()
            .flat_map(|etcd| [&etcd.advertised, &etcd.listen])
    }
}

/// Why a configuration is refused.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConfigError {
    /// A message that is ready to print, usually from clap.
    #[error("{0}")]
    Usage(String),
    #[error("{flag}: {source}")]
    Address {
        flag: &'static str,
        source: InvalidAddress,
    },
    #[error(
        "{flag} {address}: cannot advertise an unspecified address; use one that other nodes can \
         reach, and bind {address} with {listen}"
    )]
    Unspecified {
        flag: &'static str,
        listen: &'static str,
        address: HostPort,
    },
    #[error(
        "-id: a node name must have 1 to {} bytes and no control characters",
        limits::NODE_NAME_BYTES
    )]
    Name,
    #[error("PORT `{0}` is not a port number")]
    Port(String),
    #[error(
        "-join: {0} is this node's own address; name another member, or leave -join out to start a new cluster"
    )]
    JoinSelf(HostPort),
    #[error("{0} and {1} cannot be used together")]
    Both(&'static str, &'static str),
    #[error("JOIN must be `true` or `false`, not `{0}`")]
    Join(String),
    #[error("JOIN=true needs CLUSTER: the node joins through its first address")]
    JoinNobody,
    #[error(
        "-env: the name must have 1 to {} bytes and no control characters",
        limits::NODE_NAME_BYTES
    )]
    Env,
    /// The configuration file is unusable. The message names the file and the line.
    #[error("{0}")]
    File(String),
}

impl ConfigError {
    /// Returns the flag that caused the error.
    pub(crate) const fn flag(&self) -> Option<&'static str> {
        match self {
            Self::Address { flag, .. } | Self::Unspecified { flag, .. } => Some(flag),
            Self::Name => Some("-id"),
            Self::JoinSelf(_) => Some("-join"),
            Self::Env => Some("-env"),
            Self::Usage(_)
            | Self::Port(_)
            | Self::Both(..)
            | Self::Join(_)
            | Self::JoinNobody
            | Self::File(_) => None,
        }
    }
}
