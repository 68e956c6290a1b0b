//! What Cargo cannot enforce: the layers inside a crate of the server.

/// A module, and the other modules of its crate that it may use. A module without a row may use none.
/// The longest match wins.
pub(super) const MODULES: &[(&str, &[&str])] = &[
    // server/base
    ("util", &["platform"]),
    // server/core
    ("formation", &["raft"]),
    ("events/mod", &["raft"]),
    ("history", &["events"]),
    ("storage", &["events", "formation", "metrics", "raft"]),
    ("node", &["events", "metrics", "raft"]),
    ("node/members", &["formation", "raft"]),
    ("node/read/history", &["history"]),
    ("node/read/backup", &["storage"]),
    // The only folder of `node` that holds the Raft handle and the published state.
    ("node/consensus", &["events", "metrics", "raft", "storage"]),
    // server/security
    ("outbound", &["security"]),
    ("bucket", &["outbound"]),
    ("login", &["outbound", "security"]),
    // server/api
    ("backup_file", &["multi"]),
    ("gateway", &["multi"]),
    ("serving", &["gateway"]),
    ("http", &["backup_file", "gateway", "multi", "serving"]),
    ("etcd", &["backup_file", "gateway", "serving"]),
    // server/src
    ("backup", &["config"]),
    ("running", &["backup", "config", "network"]),
    (
        "identity",
        &["backup", "config", "discovery", "network", "running"],
    ),
    (
        "app",
        &[
            "backup",
            "config",
            "discovery",
            "identity",
            "network",
            "running",
        ],
    ),
    ("cli", &["app", "backup", "config", "network"]),
];

/// Libraries that only some modules of their crate may use.
pub(super) const OWNED_CRATES: &[(&str, &[&str])] = &[
    ("axum", &["http", "commands/login/callback"]),
    ("h2", &["etcd"]),
    ("tonic", &["etcd"]),
    ("hyper", &["http", "etcd", "outbound"]),
    ("rustls", &["security"]),
    // `app/logging` names one of its modules in a filter.
    (
        "openraft",
        &[
            "raft",
            "storage",
            "network",
            "node/consensus",
            "app/logging",
        ],
    ),
    ("prometheus_client", &["metrics"]),
    ("sled", &["history"]),
    ("clap", &["config", "cli", "commands"]),
];

/// Names that a module must never use: what would make its results differ between nodes.
pub(super) const FORBIDDEN: &[(&str, &[&str])] = &[(
    "state",
    &[
        "tokio",
        "tracing",
        "rand",
        "SystemTime",
        "Instant",
        "UNIX_EPOCH",
        "HashMap",
        "HashSet",
        "platform",
        "fs",
        "io",
        "net",
        "env",
        "os",
        "process",
        "thread",
    ],
)];

/// The modules that serve clients.
pub(super) const APIS: &[&str] = &["http", "etcd", "serving"];

/// What an API would have to name to reach keys or locks without `gateway`: the types that hold
/// them, and the calls that hand them to the gateway.
pub(super) const BEHIND_THE_GATEWAY: &[&str] = &[
    "Node",
    "Consensus",
    "PeerClient",
    "PeerHandler",
    "multi::Multi",
    "attach",
    "set_multi",
];

/// The modules that may differ between Unix and Windows.
pub(super) const BY_SYSTEM: &[&str] = &["platform", "commands/child", "commands/job"];

/// Calls and files that only Linux has.
pub(super) const LINUX_ONLY: &[&str] = &[
    "target_os",
    "os::linux",
    "\"/proc/",
    "\"/sys/",
    "netlink",
    "memfd_create",
    "fallocate(",
    "fadvise(",
    "sysinfo(",
    "TMPFILE",
    "set_tcp_user_timeout",
    "SeekFrom::Hole",
];
