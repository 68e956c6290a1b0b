//! What a node counts and measures, for `/metrics` (Prometheus) and `/api/metrics/series` (charts).
//!
//! Recording is a few relaxed atomic additions, without locks or allocation: labels are array
//! indexes. Every family is declared once, with unit and help, in `families`. Values that other
//! modules keep (log indexes, keys, bytes) are read from the [`NodeStatus`] at scrape time. Metrics
//! never affect behaviour.
//!
//! The series (`series`) are a ring of 900 samples, about 300 bytes each, that one task appends to
//! each second.

mod exposition;
mod families;
mod histogram;
pub mod old_text;
mod pending_write;
mod process;
mod requested_wait;
mod requests;
mod series;

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use conclave_shared::api::cluster::CertificateValidity;
use conclave_shared::api::cluster::FollowerProgress;
use conclave_shared::api::login::{LoginRule, LoginStatus};
use conclave_shared::{ErrorCode, MarkKind, MetricsSeries, NodeStatus};
use parking_lot::Mutex;

use conclave_base::runtime::clock;
use histogram::{Latencies, Sizes};
use requests::RequestCounters;
use series::{CounterSample, Cumulative, SampleRing, Window};

pub use exposition::{CONTENT_TYPE, ServingFigures};
pub(crate) use pending_write::PendingWrite;
pub use requested_wait::RequestedWait;
pub use requests::{Level, Method, RequestLabels, Route, Status};

/// The error codes with which a secured node denies access.
pub const ACCESS_REFUSALS: [ErrorCode; 3] = [
    ErrorCode::Forbidden,
    ErrorCode::TlsRequired,
    ErrorCode::Unauthenticated,
];

/// The outcome of a proposal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProposalResult {
    /// Committed and applied, even if the state machine then refused the command.
    Committed,
    /// Refused before it was appended to the log.
    Refused,
    /// It may or may not be committed (invariant 9).
    Unknown,
}

impl ProposalResult {
    const ALL: [Self; 3] = [Self::Committed, Self::Refused, Self::Unknown];

    const fn as_str(self) -> &'static str {
        match self {
            Self::Committed => "committed",
            Self::Refused => "refused",
            Self::Unknown => "unknown",
        }
    }
}

/// Why a node has ended a client's call, stream or connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SlowClient {
    NotReading,
    NotSending,
    /// It has sent more than the node can hold for calls that wait.
    SentAhead,
}

impl SlowClient {
    /// The labels in `/metrics`, in the order of the variants.
    const LABELS: [&str; 3] = ["not_reading", "not_sending", "sent_ahead"];
}

/// What a node reports about its `-login` file.
pub trait LoginReport: std::fmt::Debug + Send + Sync {
    /// Returns the state of the file and of its providers.
    fn status(&self) -> LoginStatus;
    /// Returns the rules in force, which are none while the file is unusable.
    fn rules(&self) -> Vec<LoginRule>;
}

/// Handle to one node's metrics; clones share them.
#[derive(Debug, Clone)]
pub struct Metrics(Arc<MetricsInner>);

#[derive(Debug)]
struct MetricsInner {
    /// Time zero of the time series.
    started: Instant,
    started_wall_ms: u64,
    requests: RequestCounters,
    proposals: [AtomicU64; ProposalResult::ALL.len()],
    refused: [AtomicU64; ACCESS_REFUSALS.len()],
    slow_clients: [AtomicU64; SlowClient::LABELS.len()],
    batches: Sizes,
    commit: Latencies,
    applied: AtomicU64,
    apply: Latencies,
    sync: Latencies,
    leader_changes: AtomicU64,
    watchers: AtomicU64,
    /// Multi-master metrics: number of keys, conflicts, missing changes, unsent changes, and copies
    /// received.
    multi: [AtomicU64; 5],
    /// Number of unreachable voters, as last counted while this node was the leader.
    dead_voters: AtomicU64,
    /// When the certificate of `-tls-cert` expires, seconds since 1970; 0 while it is unusable.
    certificate_expires: Mutex<Option<u64>>,
    certificate_error: Mutex<Option<String>>,
    certificate_validity: Mutex<Option<CertificateValidity>>,
    login: OnceLock<Arc<dyn LoginReport>>,
    abandoned_writes: AtomicU64,
    open_requests: AtomicU64,
    open_clients: AtomicI64,
    /// Returns the number of dropped log lines.
    lost_lines: OnceLock<fn() -> u64>,
    /// Locked by the sampler, by series requests, and on leader and membership changes.
    series: Mutex<SampleRing>,
}

impl Default for Metrics {
    fn default() -> Self {
        Self(Arc::new(MetricsInner {
            started: clock::now(),
            started_wall_ms: clock::wall_ms(),
            requests: RequestCounters::default(),
            proposals: Default::default(),
            refused: Default::default(),
            slow_clients: Default::default(),
            batches: Sizes::default(),
            commit: Latencies::default(),
            applied: AtomicU64::new(0),
            apply: Latencies::default(),
            sync: Latencies::default(),
            leader_changes: AtomicU64::new(0),
            watchers: AtomicU64::new(0),
            multi: Default::default(),
            dead_voters: AtomicU64::new(0),
            certificate_expires: Mutex::default(),
            certificate_error: Mutex::default(),
            certificate_validity: Mutex::default(),
            login: OnceLock::new(),
            abandoned_writes: AtomicU64::new(0),
            open_requests: AtomicU64::new(0),
            open_clients: AtomicI64::new(0),
            lost_lines: OnceLock::new(),
            series: Mutex::default(),
        }))
    }
}

/// Recording.
impl Metrics {
    /// Counts a served HTTP request. `duration` ends with the response headers.
    pub fn request(&self, labels: RequestLabels, duration: Duration) {
        self.0.requests.record(labels, duration);
    }

    /// Counts a request that was refused with one of [`ACCESS_REFUSALS`].
    pub fn refused(&self, code: ErrorCode) {
        if let Some(index) = ACCESS_REFUSALS.iter().position(|known| *known == code) {
            self.0.refused[index].fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Counts an ending, and returns how many there have been for this reason.
    pub fn slow_client(&self, reason: SlowClient) -> u64 {
        self.0.slow_clients[reason as usize].fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Counts a proposal. `duration` is recorded only if the proposal was committed.
    pub(crate) fn proposed(&self, outcome: ProposalResult, duration: Duration) {
        self.0.proposals[outcome as usize].fetch_add(1, Ordering::Relaxed);
        if outcome == ProposalResult::Committed {
            self.0.commit.record(duration);
        }
    }

    /// Counts a batch of proposals handed to Raft.
    pub(crate) fn batch(&self, proposals: usize) {
        self.0.batches.record(proposals);
    }

    /// Counts log entries that were applied as one batch.
    pub fn applied(&self, entries: usize, duration: Duration) {
        self.0.applied.fetch_add(entries as u64, Ordering::Relaxed);
        self.0.apply.record(duration);
    }

    /// Counts a group of log records that was made durable.
    pub fn synced(&self, duration: Duration) {
        self.0.sync.record(duration);
    }

    /// Counts a new leader or term.
    pub(crate) fn leader_changed(&self) {
        self.0.leader_changes.fetch_add(1, Ordering::Relaxed);
    }

    /// Records how many multi-master keys there are, and how many of them have several values.
    pub fn multi_keys(&self, keys: u64, conflicts: u64) {
        let [all, several, ..] = &self.0.multi;
        all.store(keys, Ordering::Relaxed);
        several.store(conflicts, Ordering::Relaxed);
    }

    /// Records how many multi-master changes this node is missing, and how many no other node has
    /// yet.
    pub fn multi_exchange(&self, missing: u64, unsent: u64) {
        let [_, _, lacking, own, _] = &self.0.multi;
        lacking.store(missing, Ordering::Relaxed);
        own.store(unsent, Ordering::Relaxed);
    }

    /// Counts a full copy of the multi-master keys received from another member.
    pub fn multi_copied(&self) {
        let [.., copies] = &self.0.multi;
        copies.fetch_add(1, Ordering::Relaxed);
    }

    /// Records how many voters this leader cannot reach.
    pub(crate) fn dead_voters(&self, count: usize) {
        let count = count as u64;
        self.0.dead_voters.store(count, Ordering::Relaxed);
    }

    /// Records when the chain of `-tls-cert` expires, in seconds since 1970, when its first
    /// certificate is valid, and why its present files are not in use.
    pub fn certificate(
        &self,
        expires: u64,
        validity: Option<CertificateValidity>,
        error: Option<String>,
    ) {
        *self.0.certificate_validity.lock() = validity;
        *self.0.certificate_expires.lock() = Some(expires);
        *self.0.certificate_error.lock() = error;
    }

    /// Counts a request without credentials that `-securing` has admitted.
    pub fn open_request(&self) {
        self.0.open_requests.fetch_add(1, Ordering::Relaxed);
    }

    /// Changes the number of connections that have sent a request without credentials.
    pub fn open_clients_changed(&self, by: i64) {
        self.0.open_clients.fetch_add(by, Ordering::Relaxed);
    }

    /// Sets the source of [`Self::login`]. Later calls are ignored.
    pub fn report_login(&self, login: Arc<dyn LoginReport>) {
        drop(self.0.login.set(login));
    }

    /// Returns `None` without `-login`.
    #[must_use]
    pub fn login(&self) -> Option<&dyn LoginReport> {
        self.0.login.get().map(Arc::as_ref)
    }

    /// Sets the function that counts dropped log lines.
    pub fn count_lost_lines(&self, count: fn() -> u64) {
        self.0.lost_lines.get_or_init(|| count);
    }

    /// Annotates every chart at the current time with `text`, a one-line description.
    pub(crate) fn mark(&self, kind: MarkKind, text: String) {
        let at = clock::since(self.0.started);
        self.0.series.lock().mark(at, kind, text);
    }

    /// Counts a watcher of changes until the result is dropped.
    #[must_use]
    pub(crate) fn watcher(&self) -> WatcherGauge {
        self.0.watchers.fetch_add(1, Ordering::Relaxed);
        WatcherGauge(self.clone())
    }
}

/// Counts as one watcher until dropped.
#[derive(Debug)]
pub(crate) struct WatcherGauge(Metrics);

impl Drop for WatcherGauge {
    fn drop(&mut self) {
        self.0.0.watchers.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Reporting.
impl Metrics {
    /// Returns the current number of watchers.
    #[must_use]
    pub(crate) fn watchers(&self) -> u64 {
        self.0.watchers.load(Ordering::Relaxed)
    }

    /// Returns the validity of [`Self::certificate`].
    #[must_use]
    pub(crate) fn certificate_validity(&self) -> Option<CertificateValidity> {
        *self.0.certificate_validity.lock()
    }

    /// Returns the error of [`Self::certificate`].
    #[must_use]
    pub(crate) fn certificate_error(&self) -> Option<String> {
        self.0.certificate_error.lock().clone()
    }

    /// Returns the time until the next sample is due.
    #[must_use]
    pub fn until_next_sample(&self) -> Duration {
        let elapsed = clock::since(self.0.started);
        Duration::from_secs(elapsed.as_secs() + 1).saturating_sub(elapsed)
    }

    /// Appends the sample for the current second, unless that second already has one.
    pub fn sample(&self, status: &NodeStatus) {
        let resident = process::resident_bytes();
        let moment = CounterSample {
            at: clock::since(self.0.started),
            sums: self.sums(),
        };
        self.0.series.lock().append(moment, status, resident);
    }

    /// Returns the last `range_s` seconds in steps of `step_s`, both at least 1. `status` supplies
    /// the node names.
    #[must_use]
    pub fn series(&self, status: &NodeStatus, range_s: u64, step_s: u64) -> MetricsSeries {
        let ring = self.0.series.lock();
        let elapsed = clock::since(self.0.started);
        let window = Window::ending(ring.newest_second(elapsed), range_s, step_s);
        let now_ms = clock::wall_ms();
        let origin_ms = now_ms.saturating_sub(clock::millis(elapsed));
        ring.show(&window, status, origin_ms, now_ms)
    }

    /// Returns all metrics in the `OpenMetrics` 1.0 text format. Without a status, the gauges based
    /// on it are empty.
    ///
    /// # Errors
    ///
    /// None in practice: the text is written into memory.
    pub fn exposition(
        &self,
        status: Option<NodeStatus>,
        serving: ServingFigures,
    ) -> Result<String, std::fmt::Error> {
        exposition::write(self, status, serving)
    }

    fn sums(&self) -> Cumulative {
        let mut sums = Cumulative {
            applied: self.0.applied.load(Ordering::Relaxed),
            commit: self.0.commit.counts(),
            apply: self.0.apply.counts(),
            sync: self.0.sync.counts(),
            durations: self.0.requests.all_durations(),
            ..Cumulative::default()
        };
        for (labels, count) in self.0.requests.counted() {
            sums.add_requests(labels, count);
        }
        sums
    }
}

/// Returns how many entries a follower is behind `last`; `None` until the leader knows the
/// follower's match index.
fn lag(follower: &FollowerProgress, last: u64) -> Option<u64> {
    (follower.match_index > 0).then(|| last.saturating_sub(follower.match_index))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_that_a_new_leader_has_not_heard_has_no_lag() {
        let follower = |match_index| FollowerProgress {
            node: "node1".to_owned(),
            id: 2,
            match_index,
            last_ack_ms: None,
            silent_ms: 0,
            in_memory: false,
            behind: false,
        };
        assert_eq!(lag(&follower(0), 153_000), None);
        assert_eq!(lag(&follower(40), 100), Some(60));
        assert_eq!(lag(&follower(101), 100), Some(0));
    }

    #[test]
    fn watchers_leave_when_they_are_dropped() {
        let metrics = Metrics::default();
        let first = metrics.watcher();
        let second = metrics.watcher();
        assert_eq!(metrics.watchers(), 2);
        drop(first);
        assert_eq!(metrics.watchers(), 1);
        drop(second);
        assert_eq!(metrics.watchers(), 0);
    }

    #[test]
    fn samples_are_due_on_whole_seconds() {
        let metrics = Metrics::default();
        let wait = metrics.until_next_sample();
        let passed = clock::since(metrics.0.started);
        assert!(wait <= Duration::from_secs(1));
        assert!(
            wait + passed >= Duration::from_secs(1),
            "{wait:?} {passed:?}"
        );
    }
}
