//! Delays at named points. Each run switches on some points, and draws delays around the timeouts of
//! Raft, where the order of events changes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use conclave_base::runtime;

use crate::random;

/// The shortest and the longest election timeout, in milliseconds.
const ELECTION_TIMEOUTS_MS: [u64; 2] = [500, 800];
/// The interval and the timeout of heartbeats, half a lease and a lease, in milliseconds.
const LEASE_TIMEOUTS_MS: [u64; 4] = [50, 200, 400, 800];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DelayPoint {
    VoteRequest,
    VoteReply,
    /// Reading entries for replication.
    LogRead,
    BeforeApply,
    /// Applying waits for a sync, as it does before a revocation.
    SyncBeforeApply,
    ReadIndexReply,
}

impl DelayPoint {
    const ALL: [Self; 6] = [
        Self::VoteRequest,
        Self::VoteReply,
        Self::LogRead,
        Self::BeforeApply,
        Self::SyncBeforeApply,
        Self::ReadIndexReply,
    ];

    const fn is_in_election(self) -> bool {
        matches!(self, Self::VoteRequest | Self::VoteReply)
    }
}

/// The delays of one run. Clones share their state.
#[derive(Debug, Clone, Default)]
pub(crate) struct Delays {
    points: Arc<[DelayPoint]>,
    has_begun: Arc<AtomicBool>,
    /// Fault injection has ended.
    calm: Arc<AtomicBool>,
}

impl Delays {
    /// Chooses about half of the points. They delay nothing before [`Self::begin`].
    pub(crate) fn random() -> Self {
        Self {
            points: DelayPoint::ALL
                .into_iter()
                .filter(|_| random::once_in(2))
                .collect(),
            ..Self::default()
        }
    }

    pub(crate) fn begin(&self) {
        self.has_begun.store(true, Ordering::SeqCst);
    }

    /// Ends all delays.
    pub(crate) fn calm_down(&self) {
        self.calm.store(true, Ordering::SeqCst);
    }

    pub(crate) fn is_calm(&self) -> bool {
        self.calm.load(Ordering::SeqCst)
    }

    /// Returns whether this pass of `point` is delayed. Points outside elections are passed hundreds
    /// of times in a run, so they delay rarely.
    pub(crate) fn strikes(&self, point: DelayPoint) -> bool {
        let percent = if point.is_in_election() { 70 } else { 2 };
        self.has_begun.load(Ordering::SeqCst)
            && !self.is_calm()
            && self.points.contains(&point)
            && random::below(100) < percent
    }

    /// Returns the delay of this pass of `point`, which is usually zero.
    fn draw(&self, point: DelayPoint) -> Duration {
        if !self.strikes(point) {
            return Duration::ZERO;
        }
        let timeout = if point.is_in_election() {
            random::pick(&ELECTION_TIMEOUTS_MS)
        } else {
            random::pick(&LEASE_TIMEOUTS_MS)
        };
        Duration::from_millis(timeout * 3 / 4 + random::below(timeout))
    }

    pub(crate) async fn pass(&self, point: DelayPoint) {
        let delay = self.draw(point);
        if !delay.is_zero() {
            runtime::sleep(delay).await;
        }
    }
}
