//! Allowed dependencies between modules and crates.

/// Modules of `server/src` and the modules each may import with `crate::`. A
/// file may have its own entry; the longest match wins.
pub(super) const MODULES: &[(&str, &[&str])] = &[
    // Deliberate defects for mutation testing. Not part of the node, so any module may use it.
    ("mutants", &[]),
    ("state", &[]),
    ("clock", &[]),
    ("encoding", &[]),
    ("hosts", &[]),
    ("listener", &[]),
    ("memory", &[]),
    ("platform", &[]),
    ("signals", &["platform"]),
    ("text", &[]),
    ("security", &["text"]),
    ("client", &["config", "network", "security"]),
    ("units", &[]),
    // Only records metrics, so any module may use it.
    ("metrics", &["clock", "platform"]),
    // The runtime abstraction for the modules that also run in the simulation.
    ("runtime", &[]),
    ("raft", &["state", "runtime"]),
    // Pure logic, with no network or disk I/O.
    ("formation", &["raft"]),
    ("discovery", &[]),
    ("events", &["state", "runtime", "clock"]),
    (
        "history",
        &["events", "state", "clock", "runtime", "encoding"],
    ),
    (
        "storage",
        &[
            "raft",
            "state",
            "clock",
            "runtime",
            "metrics",
            "events",
            "formation",
            "encoding",
            "platform",
        ],
    ),
    (
        "multi",
        &[
            "state", "storage", "clock", "runtime", "encoding", "metrics",
        ],
    ),
    // `network` carries requests between nodes' services, so it needs their types.
    (
        "network",
        &[
            "raft",
            "state",
            "storage",
            "node",
            "clock",
            "formation",
            "encoding",
            "hosts",
            "memory",
            "multi",
            "security",
            "runtime",
            "platform",
        ],
    ),
    // `node` declares the traits that `network` implements.
    (
        "node",
        &[
            "raft", "state", "clock", "runtime", "metrics", "events", "memory",
        ],
    ),
    ("node/history", &["state", "runtime", "history"]),
    ("node/backup", &["clock", "runtime", "storage"]),
    // The only file of `node` that holds the Raft handle and the published state.
    (
        "node/consensus",
        &[
            "raft", "state", "clock", "runtime", "metrics", "events", "storage",
        ],
    ),
    (
        "http",
        &[
            "node",
            "events",
            "state",
            "clock",
            "metrics",
            "telemetry",
            "multi",
            "security",
            "text",
            "units",
            "platform",
        ],
    ),
    (
        "config",
        &[
            "raft", "hosts", "text", "units", "storage", "security", "memory", "platform",
        ],
    ),
    ("telemetry", &["config"]),
    (
        "tools",
        &[
            "config", "storage", "raft", "clock", "multi", "security", "client", "platform",
            "listener", "memory",
        ],
    ),
    ("testing", &[]),
    ("fuzzing", &["http", "network", "storage"]),
    ("app", EVERYTHING),
    ("process", EVERYTHING),
    ("main", &["process"]),
    ("lib", EVERYTHING),
];

pub(super) const EVERYTHING: &[&str] = &[
    "state",
    "clock",
    "encoding",
    "hosts",
    "listener",
    "memory",
    "platform",
    "signals",
    "security",
    "client",
    "text",
    "units",
    "runtime",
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
    "http",
    "config",
    "telemetry",
    "tools",
    "app",
];

/// Restricted external crates, with the modules or files that may use them.
pub(super) const OWNED_CRATES: &[(&str, &[&str])] = &[
    ("axum", &["http"]),
    ("tower", &["http"]),
    ("tower_http", &["http"]),
    ("hyper", &["http", "client"]),
    ("hyper_util", &["http", "client"]),
    ("rcgen", &["security"]),
    ("rustls", &["security"]),
    ("rustls_pki_types", &["security"]),
    ("tokio_rustls", &["security"]),
    ("subtle", &["security"]),
    // `events` has a module of its own with this name.
    ("ring", &["security", "events"]),
    ("mdns_sd", &["discovery"]),
    (
        "openraft",
        // `telemetry` names one of its modules in a filter.
        &["raft", "storage", "network", "node/consensus", "telemetry"],
    ),
    ("openraft_rt", &["runtime", "clock"]),
    ("openraft_rt_tokio", &["runtime"]),
    ("openraft_rt_sim", &["runtime", "clock"]),
    ("raft_log", &["storage"]),
    ("prometheus_client", &["metrics"]),
    ("sled", &["history"]),
    ("jiff", &["http"]),
    ("clap", &["config"]),
    ("toml", &["config"]),
    ("tracing_subscriber", &["telemetry"]),
    ("tracing_appender", &["telemetry"]),
    ("anyhow", &["app", "process"]),
    ("reqwest", &[]),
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
    ],
)];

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
