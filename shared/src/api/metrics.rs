//! A node's recent metrics (`GET /api/metrics/series`), for charts.
//!
//! Each node samples its own metrics once per second and keeps 15 minutes in memory. A second
//! without a sample (the process was paused or not yet running) is null in every series. A metric
//! that does not apply is null too. Nothing is interpolated.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Seconds of samples that a node keeps; the maximum and default `range`.
pub const MAX_RANGE_S: u64 = 15 * 60;
/// Longest `step`, seconds.
pub const MAX_STEP_S: u64 = 60;

/// How samples are combined when a step is longer than a second.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Aggregation {
    /// The mean of the step's seconds that have a value.
    Mean,
    /// The last value within the step.
    Last,
    /// The largest value within the step.
    Max,
}

macro_rules! series {
    ($($(#[$doc:meta])* $name:ident = $text:literal, $aggregation:ident;)*) => {
        /// The name of a series.
        ///
        /// A percentile covers one second, and is null if nothing was measured in that second. It
        /// is interpolated from a latency histogram with 36 bucket bounds from 0.1 ms to 10 s, so
        /// the error is at most 50%. Rates and percentiles are also null in the first sample after
        /// a gap, because that sample's interval is unknown.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum SeriesName {
            $($(#[$doc])* $name,)*
        }

        impl SeriesName {
            /// All series, in the order of their declaration.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// Returns the name on the wire.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$name => $text,)*
                }
            }

            /// Returns how the samples of one step are combined.
            #[must_use]
            pub const fn aggregation(self) -> Aggregation {
                match self {
                    $(Self::$name => Aggregation::$aggregation,)*
                }
            }
        }
    };
}

series! {
    /// Successful (status below 400) key, transaction and lock writes from this node's clients,
    /// forwarded or not.
    WritesPerS = "writes_per_s", Mean;
    /// `stale` reads by this node's clients.
    ReadsStalePerS = "reads_stale_per_s", Mean;
    /// `default` reads by this node's clients.
    ReadsDefaultPerS = "reads_default_per_s", Mean;
    /// `consistent` reads by this node's clients.
    ReadsConsistentPerS = "reads_consistent_per_s", Mean;
    /// All HTTP responses of this node.
    RequestsPerS = "requests_per_s", Mean;
    /// HTTP responses with a status of 500 or above.
    ErrorsPerS = "errors_per_s", Mean;
    /// Log entries applied to this node's state: the whole cluster's writes.
    AppliedPerS = "applied_per_s", Mean;
    /// On a leader: median time from a proposal to its outcome.
    CommitP50Ms = "commit_p50_ms", Max;
    /// On a leader: 99th percentile of the time from a proposal to its outcome.
    CommitP99Ms = "commit_p99_ms", Max;
    /// Time to apply a batch of log entries.
    ApplyP99Ms = "apply_p99_ms", Max;
    /// Time to sync a group of log records to disk.
    FsyncP99Ms = "fsync_p99_ms", Max;
    /// Time until the HTTP response headers are ready, for reads and writes.
    RequestP99Ms = "request_p99_ms", Max;
    /// Committed log entries that this node has not applied yet.
    ApplyLagEntries = "apply_lag_entries", Last;
    /// On a leader: log entries that the follower furthest behind does not have yet.
    ReplicationLagEntries = "replication_lag_entries", Last;
    /// Raft term.
    Term = "term", Last;
    /// Committed log index.
    CommitIndex = "commit_index", Last;
    /// On a leader: time since it sent the latest heartbeat round that a quorum acknowledged.
    QuorumAgeMs = "quorum_age_ms", Last;
    /// Clients that watch for changes on this node.
    Watchers = "watchers", Last;
    /// Locks that are held, in the whole cluster.
    Locks = "locks", Last;
    /// Number of keys.
    Keys = "keys", Last;
    /// Total size of all keys and values, in bytes.
    Bytes = "bytes", Last;
    /// Resident memory of the process, in bytes.
    ResidentBytes = "resident_bytes", Last;
}

/// The kind of cluster event that this node observed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum MarkKind {
    /// A leader was found or lost.
    Leader,
    /// A member was added, promoted or removed.
    Member,
    /// A kind added in a newer version.
    #[serde(other)]
    Other,
}

/// An event to mark on every chart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Mark {
    /// Milliseconds since 1970, by the same clock as [`MetricsSeries::times`].
    pub time_ms: u64,
    pub kind: MarkKind,
    /// A one-line description.
    pub text: String,
}

/// One value per point in time; null where there is none.
pub type Points = Vec<Option<f64>>;

/// Response to `GET /api/metrics/series?range=15m&step=1s`.
///
/// `range` is 1 s to 15 min. `step` is 1 s to 60 s and must not exceed `range`. Both are whole
/// seconds (`90s`, `15m`). Steps are aligned to the node's start time, so existing points do not
/// shift as new ones arrive. The newest step may be incomplete.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MetricsSeries {
    pub node: String,
    /// The node's wall clock at the time of the response.
    pub now_ms: u64,
    pub step_ms: u64,
    /// Start time of each step, equally spaced. Counted back from `now_ms` on a monotonic clock.
    pub times: Vec<u64>,
    /// Every series by name ([`SeriesName`]), each as long as `times`.
    pub series: BTreeMap<String, Points>,
    /// Number of log entries that each follower is behind, by node name; null while this node was
    /// not the leader. Covers at most 8 followers at a time.
    pub follower_lag: BTreeMap<String, Points>,
    /// Marks within the range, oldest first; at most 256 are kept.
    pub marks: Vec<Mark>,
}

impl MetricsSeries {
    /// Returns a series; `None` if the node did not report it.
    #[must_use]
    pub fn get(&self, name: SeriesName) -> Option<&[Option<f64>]> {
        self.series.get(name.as_str()).map(Vec::as_slice)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_snake_case_and_unique() {
        let mut names: Vec<_> = SeriesName::ALL.iter().map(|name| name.as_str()).collect();
        let is_snake = |name: &str| {
            name.bytes()
                .all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_')
        };
        assert!(names.iter().all(|name| is_snake(name)), "{names:?}");
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), SeriesName::ALL.len());
    }

    #[test]
    fn what_a_newer_node_adds_does_not_break_a_reader() {
        let text = r#"{"node":"n","now_ms":2000,"step_ms":1000,"times":[1000],
            "series":{"keys":[3.0],"new_one":[null]},"follower_lag":{},"added":1,
            "marks":[{"time_ms":1,"kind":"eclipse","text":"dark"}]}"#;
        let read: MetricsSeries = serde_json::from_str(text).unwrap();
        assert_eq!(read.get(SeriesName::Keys), Some(&[Some(3.0)][..]));
        assert_eq!(read.get(SeriesName::Locks), None);
        assert_eq!(read.marks[0].kind, MarkKind::Other);
    }
}
