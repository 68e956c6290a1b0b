//! Allowed dependencies between modules and crates.

/// Modules of `server/src` and the modules each may import with `crate::`. A
/// file may have its own entry; the longest match wins.
pub(super) const MODULES: &[(&str, &[&str])] = &[
    ("state", &[]),
    ("util", &[]),
    // The calls of the operating system, which any module may use.
    ("platform", &[]),
    ("security", &["util"]),
    // A token's record is a key in the state of one cluster.
    ("security/record", &["raft", "state"]),
    // Only records metrics, so any module may use it.
    ("metrics", &["runtime"]),
    // The runtime abstraction for the modules that also run in the simulation.
    ("runtime", &[]),
    ("raft", &["state", "runtime"]),
    // Pure logic, with no network or disk I/O.
    ("formation", &["raft", "state"]),
    ("discovery", &[]),
    ("quota_plan", &["state"]),
    ("events", &["state", "runtime"]),
    // For the timeouts that must nest.
    ("events/mod", &["state", "runtime", "raft"]),
    ("history", &["events", "state", "runtime", "util"]),
    (
        "storage",
        &[
            "raft",
            "state",
            "runtime",
            "metrics",
            "events",
            "formation",
            "util",
        ],
    ),
    // A restore suspends the recorded tokens.
    (
        "storage/offline",
        &["raft", "state", "runtime", "metrics", "events", "security"],
    ),
    ("multi", &["state", "storage", "runtime", "util", "metrics"]),
    (
        "multi/mod",
        &["state", "storage", "runtime", "util", "metrics", "raft"],
    ),
    // `network` carries requests between nodes' services, so it needs their types.
    (
        "network",
        &[
            "raft",
            "state",
            "storage",
            "node",
            "runtime",
            "formation",
            "util",
            "multi",
            "security",
        ],
    ),
    // `node` declares the traits that `network` implements.
    (
        "node",
        &["raft", "state", "runtime", "metrics", "events", "util"],
    ),
    // For the comparison of addresses.
    (
        "node/members",
        &["raft", "state", "runtime", "util", "formation"],
    ),
    ("node/read/history", &["state", "runtime", "history"]),
    ("node/read/backup", &["runtime", "storage"]),
    // The only folder of `node` that holds the Raft handle and the published state.
    (
        "node/consensus",
        &["raft", "state", "runtime", "metrics", "events", "storage"],
    ),
    (
        "gateway",
        &[
            "node", "events", "state", "runtime", "multi", "security", "util", "login",
        ],
    ),
    (
        "gateway/token_list",
        &["metrics", "node", "runtime", "security", "state"],
    ),
    (
        "serving",
        &["gateway", "runtime", "metrics", "security", "util", "login"],
    ),
    (
        "http",
        &[
            "serving", "gateway", "node", "events", "state", "runtime", "metrics", "multi",
            "security", "util", "login",
        ],
    ),
    (
        "http/api/backup",
        &["backup", "serving", "node", "runtime", "multi"],
    ),
    (
        "http/api/folders",
        &[
            "serving",
            "gateway",
            "node",
            "events",
            "state",
            "runtime",
            "util",
            "quota_plan",
        ],
    ),
    (
        "etcd",
        &[
            "serving", "gateway", "node", "state", "runtime", "metrics", "security",
        ],
    ),
    ("etcd/snapshot", &["backup", "gateway", "node"]),
    ("etcd/source", &["state", "runtime", "security", "util"]),
    ("outbound", &["runtime", "security"]),
    ("bucket", &["runtime", "outbound"]),
    (
        "login",
        &["metrics", "outbound", "runtime", "security", "util"],
    ),
    ("config", &["raft", "state", "util", "storage", "security"]),
    ("config/backups", &["bucket"]),
    ("backup", &["config", "node", "multi", "storage", "runtime"]),
    ("backup/objects", &["bucket", "storage"]),
    (
        "cli",
        &[
            "config", "storage", "raft", "runtime", "multi", "security", "util", "backup",
        ],
    ),
    ("cli/backup", &["backup", "bucket", "multi", "storage"]),
    (
        "cli/new_directory",
        &["bucket", "multi", "security", "storage"],
    ),
    ("cli/restore_input", &["backup", "bucket", "runtime"]),
    // Revisions after a restore and fencing tokens count the same clock.
    ("cli/revisions", &["runtime", "state", "storage"]),
    ("cli/from_etcd", &["config", "etcd", "security", "storage"]),
    // An export of a backup has the JSON of the API.
    ("cli/client/export", &["http"]),
    ("cli/client/key_name", &["state"]),
    ("cli/client/folders/writing", &["quota_plan"]),
    ("cli/client/import/quotas", &["quota_plan"]),
    (
        "cli/client/login/machine",
        &["outbound", "runtime", "security"],
    ),
    (
        "cli/client/login/exchange",
        &["login", "runtime", "security"],
    ),
    ("cli/login_rules", &["login", "runtime", "security", "util"]),
    ("cli/client/demo/relay", &["network"]),
    ("fuzzing", &["etcd", "http", "login", "network", "storage"]),
    (
        "running",
        &[
            "backup", "config", "events", "history", "http", "metrics", "multi", "network", "node",
            "raft", "runtime", "storage",
        ],
    ),
    (
        "identity",
        &[
            "running",
            "backup",
            "config",
            "discovery",
            "formation",
            "gateway",
            "metrics",
            "multi",
            "network",
            "node",
            "outbound",
            "raft",
            "runtime",
            "security",
            "state",
            "storage",
            "util",
        ],
    ),
    ("app", EVERYTHING),
    ("cli/node_process", &["app", "config", "raft", "serving"]),
    ("cli/mod", EVERYTHING),
    ("main", &["cli"]),
    ("lib", EVERYTHING),
];

pub(super) const EVERYTHING: &[&str] = &[
    "state",
    "runtime",
    "util",
    "security",
    "metrics",
    "raft",
    "formation",
    "discovery",
    "events",
    "history",
    "storage",
    "multi",
    "network",
    "node",
    "gateway",
    "serving",
    "http",
    "etcd",
    "outbound",
    "bucket",
    "login",
    "config",
    "backup",
    "running",
    "identity",
    "cli",
    "app",
];

/// Restricted external crates, with the modules or files that may use them.
pub(super) const OWNED_CRATES: &[(&str, &[&str])] = &[
    ("axum", &["http", "cli/client/login/callback"]),
    ("tower", &["http"]),
    ("tower_http", &["http"]),
    ("h2", &["etcd"]),
    ("tonic", &["etcd"]),
    ("prost", &["etcd"]),
    ("tokio_tungstenite", &["etcd/websocket"]),
    ("webpki", &["security"]),
    ("hyper", &["http", "etcd", "outbound"]),
    ("hyper_util", &["http", "etcd", "outbound"]),
    ("object_store", &["bucket"]),
    ("webpki_roots", &["security"]),
    ("x509_parser", &["security"]),
    ("rcgen", &["security"]),
    ("rustls", &["security"]),
    ("rustls_pki_types", &["security"]),
    ("tokio_rustls", &["security"]),
    ("subtle", &["security"]),
    // `events` has a module of its own with this name.
    (
        "ring",
        &["security", "etcd/websocket", "events", "login/signatures"],
    ),
    ("mdns_sd", &["discovery"]),
    (
        "openraft",
        // `app/logging` names one of its modules in a filter.
        &[
            "raft",
            "storage",
            "network",
            "node/consensus",
            "app/logging",
        ],
    ),
    ("openraft_rt", &["runtime"]),
    ("openraft_rt_tokio", &["runtime"]),
    ("prometheus_client", &["metrics"]),
    ("sled", &["history"]),
    ("jiff", &["http", "backup"]),
    ("clap", &["config", "cli"]),
    (
        "toml",
        &["config", "cli/client/source", "login/file", "login/rule"],
    ),
    ("tracing_subscriber", &["app/logging"]),
    ("tracing_appender", &["app/logging"]),
    (
        "anyhow",
        &["app", "identity", "running", "cli/mod", "cli/node_process"],
    ),
    ("conclave_client", &["cli"]),
    // Modules name it `crate::state`, so that the table above applies.
    ("conclave_state", &[]),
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
pub(super) const BY_SYSTEM: &[&str] = &[
    "platform",
    "cli/signals",
    "cli/client/child",
    "cli/client/job",
];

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
