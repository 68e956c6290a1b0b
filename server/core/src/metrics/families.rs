//! The metric families of `/metrics`, with unit and help text.

use prometheus_client::metrics::MetricType;

/// A metric family. The unit, if any, is appended to the name.
#[derive(Debug)]
pub(super) struct Family {
    pub(super) name: &'static str,
    pub(super) unit: &'static str,
    pub(super) kind: MetricType,
    pub(super) help: &'static str,
}

macro_rules! families {
    ($($constant:ident = $kind:ident $name:literal, $unit:literal, $help:literal;)*) => {
        $(pub(super) const $constant: Family = Family {
            name: $name,
            unit: $unit,
            kind: MetricType::$kind,
            help: $help,
        };)*

        #[cfg(test)]
        pub(super) const FAMILIES: &[Family] = &[$($constant,)*];
    };
}

families! {
    HTTP_REQUESTS = Counter "conclave_http_requests", "",
        "HTTP requests served, by route class, method (read or write), read level and status class.";
    HTTP_DURATION = Histogram "conclave_http_request_duration", "seconds",
        "Time from an HTTP request to its response headers.";
    READY = Gauge "conclave_ready", "",
        "1 while /readyz returns 200.";
    ABANDONED = Counter "conclave_abandoned_writes", "",
        "Writes whose clients gave up after waiting for at least 0.5 s.";
    REFUSED = Counter "conclave_refused", "",
        "Requests and client certificates that a node refused for a public address, or for lack of TLS, a valid token or a permission";
    SECURING = Gauge "conclave_securing", "",
        "1 if this node has a secret, but still admits private addresses without credentials because of -securing.";
    OPEN_REQUESTS = Counter "conclave_open_requests", "",
        "Requests without credentials that a node with -securing has admitted.";
    OPEN_CLIENTS = Gauge "conclave_open_clients", "",
        "Current connections on which a node with -securing has admitted a request without credentials.";
    SLOW_CLIENTS = Counter "conclave_slow_clients_ended", "",
        "Calls, streams and connections that were ended to free their memory, by reason.";
    LOG_LOST = Counter "conclave_log_lines_lost", "",
        "Log lines dropped because the log output was blocked or a disk was full.";
    WATCHERS = Gauge "conclave_watchers", "",
        "Clients that watch for changes on this node.";
    PROPOSALS = Counter "conclave_proposals", "",
        "Proposals made on this node, for its own clients and for other nodes, by outcome.";
    BATCH = Histogram "conclave_proposal_batch", "proposals",
        "Proposals handed to Raft as one batch.";
    COMMIT = Histogram "conclave_commit_duration", "seconds",
        "Time from a proposal on this node until it was committed and applied.";
    APPLIED = Counter "conclave_applied", "entries",
        "Log entries applied to this node's state.";
    APPLY = Histogram "conclave_apply_duration", "seconds",
        "Time to apply one batch of log entries.";
    SYNC = Histogram "conclave_log_sync_duration", "seconds",
        "Time to make one group of log records durable.";
    LEADER_CHANGES = Counter "conclave_raft_leader_changes", "",
        "New leaders and terms that this node has seen.";
    ROLE = Gauge "conclave_raft_role", "",
        "1 for the role that this node has, 0 for the others.";
    HAS_LEADER = Gauge "conclave_raft_has_leader", "",
        "1 when this node has a working leader: one that it reaches and that has a quorum.";
    ETCD_HAS_LEADER = Gauge "etcd_server_has_leader", "",
        "As conclave_raft_has_leader, for alerts written for etcd; 0 while the node starts.";
    TERM = Gauge "conclave_raft_term", "",
        "Raft term.";
    LAST_LOG = Gauge "conclave_raft_last_log_index", "",
        "Last index of this node's log.";
    COMMITTED = Gauge "conclave_raft_commit_index", "",
        "Last log index that this node knows to be committed.";
    APPLIED_INDEX = Gauge "conclave_raft_applied_index", "",
        "Last log index applied to this node's state.";
    SNAPSHOT = Gauge "conclave_raft_snapshot_index", "",
        "Last log index that the newest snapshot covers.";
    PURGED = Gauge "conclave_raft_purged_index", "",
        "Last log index removed by compaction.";
    QUORUM_AGE = Gauge "conclave_raft_quorum_age", "seconds",
        "On a leader: time since the start of the last heartbeat round that a quorum acknowledged.";
    CONTACT_AGE = Gauge "conclave_raft_leader_contact_age", "seconds",
        "On a follower: time since the last contact with the leader.";
    LAG = Gauge "conclave_raft_replication_lag", "entries",
        "On a leader: log entries that a follower does not have yet.";
    ACK_AGE = Gauge "conclave_raft_follower_ack_age", "seconds",
        "On a leader: time since a follower's last response.";
    MEMBERS = Gauge "conclave_raft_members", "",
        "Members of the cluster.";
    DEAD_VOTERS = Gauge "conclave_dead_voters", "",
        "On a leader: voters that have been unreachable for 10 s.";
    REVISION = Gauge "conclave_state_revision", "",
        "Revision of this node's state.";
    DIFFERING = Gauge "conclave_state_differing_members", "",
        "Members whose state differed from this node's at the latest comparison.";
    DIVERGED = Gauge "conclave_state_diverged", "",
        "1 if this node's state differs from the state of a majority of the voters.";
    HEALED = Gauge "conclave_healed", "",
        "1 if this node has healed from its peers, until its old files are removed.";
    STRANGERS = Gauge "conclave_strangers", "",
        "Nodes that keep calling this node with a running member's name, or from a cluster that lists it.";
    KEYS = Gauge "conclave_state_keys", "",
        "Number of keys on this node.";
    BYTES = Gauge "conclave_state", "bytes",
        "Total size of the keys and values on this node.";
    LEASES = Gauge "conclave_leases", "",
        "Leases in the whole cluster.";
    LOCKS = Gauge "conclave_locks", "",
        "Locks that are held, in the whole cluster.";
    MULTI_KEYS = Gauge "conclave_multi_keys", "",
        "Multi-master keys of this node.";
    MULTI_CONFLICTS = Gauge "conclave_multi_conflicts", "",
        "Multi-master keys with several values.";
    MULTI_MISSING = Gauge "conclave_multi_missing_changes", "",
        "Multi-master changes on other members that this node has not received yet.";
    MULTI_UNSENT = Gauge "conclave_multi_unsent_changes", "",
        "Multi-master changes not yet replicated to any other member.";
    MULTI_UNSENT_AGE = Gauge "conclave_multi_unsent_age", "seconds",
        "How long a multi-master change has been on this node only, at least; 0 if there is none.";
    MULTI_CLOSED = Gauge "conclave_multi_closed", "",
        "1 if this node refuses multi-master keys, because their files are damaged or cannot be written.";
    MULTI_COPIES = Counter "conclave_multi_copies", "",
        "Full copies of the multi-master keys received from other members.";
    DISK_STATE = Gauge "conclave_disk_state", "",
        "1 for the current state of the data disk, 0 for the others: `ok`, `low` (client writes refused), `full` (log entries refused).";
    DISK_FREE = Gauge "conclave_disk_free", "bytes",
        "Free space on the disk of the data directory.";
    DISK_RESERVE = Gauge "conclave_disk_reserve", "bytes",
        "Space that the node keeps free on the disk of the data directory.";
    DISK_SLOW = Gauge "conclave_disk_slow_sync", "seconds",
        "Longest recent or running sync of this node's log; 0 unless one took at least 250 ms.";
    DISK_STALLED = Gauge "conclave_disk_stalled", "seconds",
        "Time without progress in syncing or applying the log; 0 unless it is several seconds.";
    MEMORY_LIMIT = Gauge "conclave_memory_limit", "bytes",
        "This node's memory limit.";
    MEMORY_USED = Gauge "conclave_memory_used", "bytes",
        "Estimated memory of both key spaces and the locks on this node.";
    MEMORY_CAPACITY = Gauge "conclave_memory_capacity", "bytes",
        "Used memory from which writes that add data are refused; the smallest member's limit decides.";
    QUOTA_LIMIT = Gauge "conclave_quota_limit", "bytes",
        "The quota of a prefix.";
    QUOTA_USED = Gauge "conclave_quota_used", "bytes",
        "What the keys of a prefix count against its quota.";
    BACKUP_AGE = Gauge "conclave_backup_age", "seconds",
        "Age of this node's last scheduled backup; absent until the node has made or found one.";
    BACKUP_INTERVAL = Gauge "conclave_backup_interval", "seconds",
        "The -backup-every setting; absent without -backup-dir or -backup-url.";
    BACKUP_SIZE = Gauge "conclave_backup_size", "bytes",
        "Size of this node's last scheduled backup.";
    BACKUP_FAILING = Gauge "conclave_backup_failing", "",
        "1 if the latest attempt at a scheduled backup failed or makes no progress.";
    CERTIFICATE = Gauge "conclave_certificate_expiry", "seconds",
        "Time until the first expiry in the chain of -tls-cert; 0 if it has expired or could not be loaded.";
    TOKEN = Gauge "conclave_token_expiry", "seconds",
        "Time left for each expiring token or client certificate that was used here within 25 hours.";
    BUILD = Info "conclave_build", "",
        "Build information.";
    RESIDENT = Gauge "process_resident_memory", "bytes",
        "Resident memory of the process.";
    OPEN_FDS = Gauge "process_open_fds", "",
        "Open file descriptors of the process.";
    STARTED = Gauge "process_start_time", "seconds",
        "Start time of the process since the Unix epoch.";
}
