//! A node's settings. Each is one field of [`Flags`], whose attributes define the flag, the
//! variable and the default. Its key in the configuration file is the flag's name. [`resolve`]
//! turns them into a [`Config`].

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::BoolishValueParser;
use clap::{ArgAction, Parser};
use conclave_base::platform;
use conclave_base::util::units::duration_flag;
use conclave_core::raft::RaftOptions;
use conclave_core::storage::IDENTITY_FILE;
use conclave_security::security::SECRET_FILE;
use conclave_shared::api::cluster::DEFAULT_ENV;
use conclave_shared::limits;
use conclave_shared::memory_limit::MemoryLimit;

use super::backups::BackupScheduleFlags;
use super::forming::{self, CompatEnvironment, FormationFlags};
use super::values::{
    address, dead_after, file_name, host_name, memory_limit, refuse_secret_text, round_trip, size,
};
use super::{
    AddressOrigin, ClientAccessFlags, Config, ConfigError, EtcdAddresses, HistoryOptions, HostPort,
    LogFormat,
};

/// Distributed key-value and lock store.
///
/// Without -join, -cluster or -discover, an empty data directory starts a new one-node cluster. A
/// node with existing data resumes in its cluster. Flags take one dash or two.
#[derive(Debug, Parser)]
#[command(
    name = "conclave",
    version,
    max_term_width = 100,
    override_usage = "conclave [FLAGS] [DATA_DIR]\n       conclave COMMAND …"
)]
pub(crate) struct Flags {
    /// Read settings from this TOML file; its keys are the flag names. Flags override environment
    /// variables, which override the file.
    #[arg(short = 'c', long, env = "CONCLAVE_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,

    /// Name of this node. An empty node replaces the member of its name and Raft address once that member is
    /// unreachable, so give each machine its own [default: the Raft address].
    #[arg(long, env = "CONCLAVE_ID", value_name = "NAME")]
    id: Option<String>,

    /// Address to advertise and listen on for the client API and dashboard [default:
    /// localhost:11000, or the port in the PORT variable]. A node that seeks others and listens on all
    /// interfaces uses the machine's address.
    #[arg(long, env = "CONCLAVE_HADDR", value_name = "HOST:PORT")]
    haddr: Option<String>,

    /// Address to advertise and listen on for peer traffic [default: localhost:12000].
    #[arg(long, env = "CONCLAVE_RADDR", value_name = "HOST:PORT")]
    raddr: Option<String>,

    /// Listen for clients here instead of on -haddr, for example on 0.0.0.0:11000.
    #[arg(long, env = "CONCLAVE_HLISTEN", value_name = "HOST:PORT")]
    hlisten: Option<String>,

    /// Listen for peers here instead of on -raddr.
    #[arg(long, env = "CONCLAVE_RLISTEN", value_name = "HOST:PORT")]
    rlisten: Option<String>,

    /// Serve etcd's API on this address, such as localhost:2379 [default: off].
    #[arg(long, env = "CONCLAVE_ETCD_ADDR", value_name = "HOST:PORT")]
    etcd_addr: Option<String>,

    /// Listen for etcd clients here instead of on -etcd-addr.
    #[arg(long, env = "CONCLAVE_ETCD_LISTEN", value_name = "HOST:PORT")]
    etcd_listen: Option<String>,

    /// Require TLS and the cluster's secret from nodes, and a token from clients. The first node of
    /// a new cluster creates the secret: the file `secret` in its data directory. -secure=false starts
    /// the container image or a restored copy open, for private addresses.
    #[arg(long, env = "CONCLAVE_SECURE", action = ArgAction::Set, value_name = "BOOL",
          num_args = 0..=1, require_equals = true, default_value = "false",
          default_missing_value = "true", hide_possible_values = true,
          value_parser = BoolishValueParser::new())]
    secure: bool,
    /// The cluster's secret; implies -secure. It is copied into the data directory, so the flag is
    /// needed only once.
    #[arg(
        long,
        env = "CONCLAVE_SECRET",
        value_name = "FILE",
        hide_env_values = true
    )]
    secret: Option<PathBuf>,
    /// With -secret: still admit private addresses without credentials, so that an open cluster can
    /// be secured node by node.
    #[arg(long, env = "CONCLAVE_SECURING", action = ArgAction::Set, value_name = "BOOL",
          num_args = 0..=1, require_equals = true, default_value = "false",
          default_missing_value = "true", hide_possible_values = true,
          value_parser = BoolishValueParser::new())]
    securing: bool,
    /// Run without a secret on purpose: also admit nodes and clients with public addresses.
    #[arg(long, env = "CONCLAVE_INSECURE", action = ArgAction::Set, value_name = "BOOL",
          num_args = 0..=1, require_equals = true, default_value = "false",
          default_missing_value = "true", hide_possible_values = true,
          value_parser = BoolishValueParser::new())]
    insecure: bool,
    /// Additional host names that clients use for this node, such as kv.example.com or
    /// *.example.com. A secured node puts them into its certificate.
    #[arg(long, env = "CONCLAVE_HOSTS", value_name = "NAME,…", value_delimiter = ',',
          value_parser = host_name)]
    hosts: Vec<String>,
    /// Show clients this PEM certificate, with its chain, instead of the node's own. The file is
    /// read again every 10 s.
    #[arg(
        long,
        env = "CONCLAVE_TLS_CERT",
        value_name = "FILE",
        hide_env_values = true
    )]
    tls_cert: Option<PathBuf>,
    /// The private key of -tls-cert, as PEM.
    #[arg(
        long,
        env = "CONCLAVE_TLS_KEY",
        value_name = "FILE",
        hide_env_values = true
    )]
    tls_key: Option<PathBuf>,
    #[command(flatten)]
    clients: ClientAccessFlags,

    /// Join the cluster of any of these members; HTTP or Raft addresses, `:11000` is localhost.
    #[arg(
        long,
        short,
        env = "CONCLAVE_JOIN",
        value_name = "HOST:PORT,…",
        value_delimiter = ','
    )]
    join: Vec<String>,

    /// Form a cluster with these nodes, or join theirs. List every node's HTTP address; this node's
    /// is optional. The cluster forms only once all of them are reachable.
    #[arg(
        long,
        env = "CONCLAVE_CLUSTER",
        value_name = "URL,…",
        value_delimiter = ','
    )]
    cluster: Vec<String>,

    /// Find the nodes of the same -env on this network, and form a cluster with them or join
    /// theirs.
    #[arg(long, env = "CONCLAVE_DISCOVER", value_name = "HOW")]
    discover: Option<Discover>,

    /// Number of empty nodes that -discover needs to form a new cluster.
    #[arg(long, env = "CONCLAVE_EXPECT", value_name = "N", default_value_t = 3,
          value_parser = clap::value_parser!(u64).range(1..=limits::VOTERS as u64))]
    expect: u64,

    /// Join as a read replica: a member that has all data, but never votes or leads. It needs -join,
    /// -cluster or -discover.
    #[arg(long, env = "CONCLAVE_NON_VOTER", action = ArgAction::Set, value_name = "BOOL",
          num_args = 0..=1, require_equals = true, default_value = "false",
          default_missing_value = "true", hide_possible_values = true,
          value_parser = BoolishValueParser::new())]
    non_voter: bool,

    /// Give up joining after this time.
    #[arg(long, env = "CONCLAVE_JOIN_TIMEOUT", value_name = "TIME", default_value = "30s",
          value_parser = duration_flag)]
    join_timeout: Duration,

    /// Keep everything in memory: nothing is written, every start is a new member. It takes no
    /// data directory.
    #[arg(long, env = "CONCLAVE_INMEM", action = ArgAction::Set, value_name = "BOOL",
          num_args = 0..=1, require_equals = true, default_value = "false",
          default_missing_value = "true", hide_possible_values = true,
          value_parser = BoolishValueParser::new())]
    inmem: bool,

    /// Environment name, shown in the status. -discover only finds nodes of the same environment
    /// [default: none, which -discover takes for dev].
    #[arg(long, env = "CONCLAVE_ENV", value_name = "NAME")]
    env: Option<String>,

    /// Maximum round-trip time between voters, 50ms to 2s; use the same value on all voters. A larger
    /// value delays the election after a leader fails. A distant read replica needs its own value,
    /// above its round-trip time to the voters.
    #[arg(long, env = "CONCLAVE_ROUND_TRIP", value_name = "TIME", default_value = "50ms",
          value_parser = round_trip)]
    round_trip: Duration,

    /// Start a snapshot after at least this many log bytes; a large state waits for more.
    #[arg(long, env = "CONCLAVE_SNAPSHOT_LOG_BYTES", value_name = "BYTES", value_parser = size,
          default_value_t = RaftOptions::default().snapshot_log_bytes)]
    snapshot_log_bytes: u64,

    /// Log entries to keep behind a snapshot so that lagging members can catch up, as long as the
    /// entries are smaller than the snapshot or -snapshot-log-bytes. While both have their defaults,
    /// a node also keeps what an absent member lacks, up to -history-bytes.
    #[arg(long, env = "CONCLAVE_SNAPSHOT_LOG_KEEP", value_name = "ENTRIES",
          default_value_t = RaftOptions::default().snapshot_log_keep)]
    snapshot_log_keep: u64,

    /// Refuse writes when the data directory's disk has less free space than this; 0 disables the
    /// reserve [default: a 16th of the disk, at least 8 MiB, at most 128 MiB].
    #[arg(long, env = "CONCLAVE_DISK_RESERVE_BYTES", value_name = "BYTES", value_parser = size)]
    disk_reserve_bytes: Option<u64>,

    /// Memory that this node may use, or `off`. Writes that add data are refused before any member
    /// runs out [default: the limit of the container or service, else the machine's memory].
    #[arg(long, env = "CONCLAVE_MEMORY_LIMIT", value_name = "BYTES", value_parser = memory_limit)]
    memory_limit: Option<u64>,

    /// Maximum number of revisions in the history. Default: 100000, and older ones while the disk
    /// has ample room.
    #[arg(long, env = "CONCLAVE_HISTORY_REVISIONS", value_name = "N")]
    history_revisions: Option<u64>,

    /// Maximum size of the changes in the history.
    #[arg(long, env = "CONCLAVE_HISTORY_BYTES", value_name = "BYTES", value_parser = size,
          default_value_t = HistoryOptions::default().bytes)]
    history_bytes: u64,

    /// Maximum age of the changes in the history. Age counts by the clock, also while nothing is
    /// written.
    #[arg(long, env = "CONCLAVE_HISTORY_AGE", value_name = "TIME", default_value = "90d",
          value_parser = duration_flag)]
    history_age: Duration,

    #[command(flatten)]
    backups: BackupScheduleFlags,

    /// Remove a member that the leader cannot reach for this long, such as 24h; set it on all nodes
    /// [default: never].
    #[arg(long, env = "CONCLAVE_REMOVE_DEAD_AFTER", value_name = "TIME", value_parser = dead_after)]
    remove_dead_after: Option<Duration>,

    /// Leave the cluster permanently on a clean shutdown.
    #[arg(long, env = "CONCLAVE_LEAVE_ON_STOP")]
    leave_on_stop: bool,

    /// Refuse all writes from this node's clients. The node still votes and replicates.
    #[arg(long, env = "CONCLAVE_READ_ONLY", action = ArgAction::Set, value_name = "BOOL",
          num_args = 0..=1, require_equals = true, default_value = "false",
          default_missing_value = "true", hide_possible_values = true,
          value_parser = BoolishValueParser::new())]
    read_only: bool,

    /// Log level and filter, such as `info` or `conclave_server=debug`.
    #[arg(
        long,
        env = "CONCLAVE_LOG",
        value_name = "FILTER",
        default_value = "info"
    )]
    log: String,

    /// Log format.
    #[arg(long, env = "CONCLAVE_LOG_FORMAT", value_enum, default_value = "text")]
    log_format: LogFormat,

    /// Data directory, as an alternative to the argument. It cannot be used with -inmem
    /// [default: ./data/ID].
    #[arg(long, env = "CONCLAVE_DATA_DIR", value_name = "DIR")]
    data_dir: Option<PathBuf>,

    /// Data directory.
    #[arg(value_name = "DATA_DIR")]
    pub(crate) directory: Option<PathBuf>,
}

impl Flags {
    fn etcd_addresses(&self, http_listen: &HostPort) -> Result<Option<EtcdAddresses>, ConfigError> {
        EtcdAddresses::of(
            self.etcd_addr.as_deref(),
            self.etcd_listen.as_deref(),
            http_listen,
        )
    }

    const fn address_origin(&self) -> AddressOrigin {
        match (&self.haddr, &self.raddr) {
            (None, None) => AddressOrigin::Default,
            _ => AddressOrigin::Given,
        }
    }

    fn bootstrap(&self) -> FormationFlags<'_> {
        FormationFlags {
            join: &self.join,
            cluster: &self.cluster,
            expect: self.discover.map(|Discover::Mdns| self.expect),
        }
    }
}

/// How other nodes are found.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Discover {
    Mdns,
}

impl Flags {
    pub(crate) fn data_directory(&self, default: Option<PathBuf>) -> Option<PathBuf> {
        let given = self.directory.as_ref().or(self.data_dir.as_ref());
        given.cloned().or(default)
    }
}

pub(crate) fn default_directory(name: &str) -> PathBuf {
    PathBuf::from("data").join(file_name(name))
}

/// Validates the flags and builds the configuration.
pub(crate) fn resolve(flags: Flags, compat_env: &CompatEnvironment) -> Result<Config, ConfigError> {
    let (http, raft) = compat_env.advertised(flags.haddr.as_deref(), flags.raddr.as_deref())?;
    let http_listen = listen("-haddr", "-hlisten", &http, flags.hlisten.as_deref())?;
    let raft_listen = listen("-raddr", "-rlisten", &raft, flags.rlisten.as_deref())?;
    let name_given = flags.id.is_some();
    let name = node_name(flags.id.clone().unwrap_or_else(|| raft.to_string()))?;
    if !flags.env.as_deref().is_none_or(is_name) {
        return Err(ConfigError::Env);
    }
    let data_dir = flags.data_directory(Some(default_directory(&name)));
    let data_dir = data_dir.filter(|_| !flags.inmem);
    check_security(&flags, compat_env, data_dir.as_deref())?;
    let (mut join, forming) = forming::resolve(&flags.bootstrap(), compat_env, [&http, &raft])?;
    // Drop this node's own address from -join, so that all nodes can share one list, as in a
    // Compose file.
    let own = join
        .extract_if(.., |target| [&http, &raft].contains(&&*target))
        .last();
    let is_used = data_dir
        .as_ref()
        .is_some_and(|path| path.join(IDENTITY_FILE).exists());
    if let Some(own) = own
        && join.is_empty()
        && !is_used
    {
        return Err(ConfigError::JoinSelf(own));
    }
    let memory = flags.memory_limit.or_else(platform::memory_bytes);
    let memory = memory.filter(|bytes| *bytes > 0);
    // The indexes of a long history and a long log need memory too.
    let has_room = !flags.inmem && memory.is_none_or(|bytes| bytes >= MemoryLimit::SAFE_BYTES);
    let raft_options = raft_options(&flags, has_room);
    Ok(Config {
        etcd: flags.etcd_addresses(&http_listen)?,
        address_origin: flags.address_origin(),
        data_dir_given: flags.data_directory(None).is_some(),
        memory_limit: memory.map(|bytes| MemoryLimit::new(bytes, !flags.inmem)),
        tls_files: flags.tls_cert.zip(flags.tls_key),
        clients: flags.clients,
        backups: flags.backups.resolve(data_dir.as_deref())?,
        name_given,
        name,
        http,
        raft,
        http_listen,
        raft_listen,
        hosts: flags.hosts,
        secure: flags.secure,
        securing: flags.securing,
        insecure: flags.insecure,
        allows_open_copy: flags.insecure,
        secret_file: flags.secret,
        security: None,
        join,
        join_timeout: flags.join_timeout,
        forming,
        non_voter: flags.non_voter,
        data_dir,
        shown_env: flags.env.clone().unwrap_or_default(),
        env: flags.env.unwrap_or_else(|| DEFAULT_ENV.to_owned()),
        raft_options,
        leave_on_stop: flags.leave_on_stop,
        read_only: flags.read_only,
        history: HistoryOptions {
            revisions: (flags.history_revisions).unwrap_or(HistoryOptions::default().revisions),
            uses_spare_disk: flags.history_revisions.is_none() && has_room,
            bytes: flags.history_bytes,
            age: flags.history_age,
        },
        disk_reserve: flags.disk_reserve_bytes,
        log_filter: flags.log,
        log_format: flags.log_format,
    })
}

fn check_security(
    flags: &Flags,
    compat_env: &CompatEnvironment,
    data_dir: Option<&Path>,
) -> Result<(), ConfigError> {
    refuse_secret_text(
        [&flags.secret, &flags.tls_cert, &flags.tls_key]
            .into_iter()
            .flatten(),
    )?;
    let has_secret =
        flags.secret.is_some() || data_dir.is_some_and(|path| path.join(SECRET_FILE).exists());
    flags.clients.check(has_secret || flags.secure)?;
    let missing = match (&flags.tls_cert, &flags.tls_key) {
        (Some(_), None) => Some("-tls-cert needs -tls-key"),
        (None, Some(_)) => Some("-tls-key needs -tls-cert"),
        (Some(_), _) if !has_secret && !flags.secure => {
            Some("-tls-cert needs a secured node: add -secure or -secret FILE")
        }
        _ => None,
    };
    if let Some(text) = missing {
        return Err(ConfigError::Usage(text.to_owned()));
    }
    let addresses = [
        ("-haddr", flags.haddr.as_slice()),
        ("-join", &flags.join),
        ("-cluster", &flags.cluster),
        ("CLUSTER", compat_env.cluster.as_slice()),
    ];
    for (flag, texts) in addresses
        .into_iter()
        .filter(|_| !has_secret && !flags.secure)
    {
        if let Some(url) = texts.iter().find(|text| text.contains("https://")) {
            return Err(ConfigError::Usage(format!(
                "{flag}: `{url}` needs TLS, and this node has no secret; add -secret FILE"
            )));
        }
    }
    match (flags.insecure, flags.secure, &flags.secret) {
        (true, true, _) => Err(ConfigError::Both("-insecure", "-secure")),
        (true, _, Some(_)) => Err(ConfigError::Both("-insecure", "-secret")),
        _ => Ok(()),
    }
}

/// Checks a node's name.
pub(crate) fn node_name(name: String) -> Result<String, ConfigError> {
    match is_name(&name) {
        true => Ok(name),
        false => Err(ConfigError::Name),
    }
}

/// `has_room` is true for a node with a disk and enough memory for a long log.
fn raft_options(flags: &Flags, has_room: bool) -> RaftOptions {
    // The values decide, because a file from `conclave config` sets the defaults too.
    let defaults = RaftOptions::default();
    let has_own_bytes = flags.snapshot_log_bytes != defaults.snapshot_log_bytes;
    let has_own_keep = flags.snapshot_log_keep != defaults.snapshot_log_keep;
    let keeps_extra_log = has_room && !has_own_bytes && !has_own_keep;
    let snapshot_log_bytes = flags.snapshot_log_bytes.max(1);
    RaftOptions {
        snapshot_log_bytes,
        restart_snapshot_log_bytes: if has_own_bytes { snapshot_log_bytes } else { 0 },
        snapshot_log_keep: flags.snapshot_log_keep,
        extra_log_bytes: if keeps_extra_log {
            flags.history_bytes
        } else {
            0
        },
        remove_dead_after: flags.remove_dead_after,
        ..RaftOptions::for_round_trip(flags.round_trip)
    }
}

fn is_name(text: &str) -> bool {
    (1..=limits::NODE_NAME_BYTES).contains(&text.len()) && !text.contains(char::is_control)
}

pub(crate) fn listen(
    flag: &'static str,
    listen: &'static str,
    advertised: &HostPort,
    bound: Option<&str>,
) -> Result<HostPort, ConfigError> {
    if advertised.is_unspecified() {
        let address = advertised.clone();
        return Err(ConfigError::Unspecified {
            flag,
            listen,
            address,
        });
    }
    bound.map_or_else(|| Ok(advertised.clone()), |text| address(listen, text))
}
