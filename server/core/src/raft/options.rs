//! Raft settings and the openraft configuration derived from them.

use std::time::Duration;

use openraft::{Config, SnapshotPolicy};

/// Timeouts and log bounds of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RaftOptions {
    /// Longest round-trip time between nodes. The timeouts below derive from it.
    pub round_trip: Duration,
    /// Longest time between heartbeats.
    pub heartbeat: Duration,
    /// The interval of openraft's own heartbeats, and the time within which a healthy member replies.
    /// Only the first reply to a new leader waits for the follower's disk.
    pub heartbeat_wait: Duration,
    /// Shortest randomised election timeout.
    pub election_min: Duration,
    /// Longest election timeout; also the leader's lease.
    pub election_max: Duration,
    /// Minimum number of log bytes applied between two snapshots. A large state waits for more.
    pub snapshot_log_bytes: u64,
    /// The same for a snapshot before a stop or after a quiet time.
    pub restart_snapshot_log_bytes: u64,
    /// Number of log entries kept although a snapshot covers them, so that a briefly absent
    /// follower can catch up from the log. Their size is limited to the larger of the snapshot's
    /// size and `snapshot_log_bytes`.
    pub snapshot_log_keep: u64,
    /// Most log bytes kept for a member that lacks them, in spite of `snapshot_log_keep`. That member
    /// then needs no snapshot, which would end its history. 0 turns this extra log off.
    pub extra_log_bytes: u64,
    /// The leader removes a member that is unreachable for this long. `None` disables automatic
    /// removal.
    pub remove_dead_after: Option<Duration>,
}

impl Default for RaftOptions {
    fn default() -> Self {
        Self {
            round_trip: Self::ROUND_TRIP,
            heartbeat: Duration::from_millis(50),
            heartbeat_wait: 4 * Self::ROUND_TRIP,
            election_min: 10 * Self::ROUND_TRIP,
            election_max: 16 * Self::ROUND_TRIP,
            snapshot_log_bytes: 16 << 20,
            restart_snapshot_log_bytes: 0,
            snapshot_log_keep: 20_000,
            extra_log_bytes: 0,
            remove_dead_after: None,
        }
    }
}

impl RaftOptions {
    /// The default and minimum `round_trip`, also assumed for a node that reports no value.
    pub const ROUND_TRIP: Duration = Duration::from_millis(50);
    /// The maximum `round_trip`. At this value, failover takes about a minute.
    pub const MAX_ROUND_TRIP: Duration = Duration::from_secs(2);

    /// Returns the defaults for the given round-trip time.
    #[must_use]
    pub fn for_round_trip(round_trip: Duration) -> Self {
        Self {
            round_trip,
            heartbeat_wait: 4 * round_trip,
            election_min: 10 * round_trip,
            election_max: 16 * round_trip,
            ..Self::default()
        }
    }

    /// Time for the failover after a leader's process has died, on fast disks.
    #[must_use]
    pub(crate) fn failover(&self) -> Duration {
        self.lease() + self.election_min
    }

    /// Time after a quorum's acknowledgement during which no other leader can be elected.
    #[must_use]
    pub const fn lease(&self) -> Duration {
        self.election_max
    }
}

/// Lag, in entries, below which a learner counts as caught up.
pub(crate) const CAUGHT_UP_ENTRIES: u64 = 1_000;

/// Builds openraft's configuration.
///
/// # Errors
///
/// The timeouts contradict each other.
pub(crate) fn openraft_config(cluster: &str, options: &RaftOptions) -> Result<Config, String> {
    let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let config = Config {
        cluster_name: cluster.to_owned(),
        heartbeat_interval: ms(options.heartbeat_wait),
        election_timeout_min: ms(options.election_min),
        election_timeout_max: ms(options.election_max),
        enable_pre_vote: Some(true),
        // A restarted leader would campaign without a pre-vote, and so disturb its successor.
        enable_leader_restore: Some(false),
        max_payload_entries: 1_024,
        max_append_entries: Some(4_096),
        // `node::background` triggers snapshots by log size instead of entry count.
        snapshot_policy: SnapshotPolicy::Never,
        replication_lag_threshold: CAUGHT_UP_ENTRIES,
        // openraft purges as soon as a snapshot is built, whatever the members lack.
        max_in_snapshot_log_to_keep: match options.extra_log_bytes {
            0 => options.snapshot_log_keep,
            _ => u64::MAX,
        },
        // Retry quickly after a short outage, and once a second for a dead member.
        backoff: Some("50ms 100ms 200ms ...1s".to_owned()),
        // The network layer applies this timeout per chunk, not to the whole snapshot.
        install_snapshot_timeout: 10_000,
        api_channel_size: Some(8_192),
        // A full queue blocks heartbeats. Applying pauses while a revocation is synced or a
        // snapshot is installed, and a slow follower receives thousands of commits meanwhile.
        state_machine_channel_size: Some(1 << 20),
        ..Config::default()
    };
    config.validate().map_err(|error| error.to_string())
}
