//! Tracks the outstanding requests of an append connection.

use std::collections::VecDeque;
use std::time::Instant;

use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;

use crate::clock;
use crate::raft::{LogId, TypeConfig};

/// Requests that openraft has issued and the peer has not answered, oldest first.
///
/// openraft dates its lease and quorum rounds from the time it issued a request. But it credits a
/// reply to every request that ends at the same log id, including later commit index updates that
/// the peer has not seen. A leader that resumes after a freeze could issue such an update, read an
/// old reply, and trust an expired lease.
///
/// Such ambiguous replies are therefore dropped. The reply to the later request follows and
/// supersedes them.
#[derive(Default)]
pub(super) struct PendingAppends(Mutex<VecDeque<SentAppend>>);

struct SentAppend {
    at: Instant,
    prev: Option<LogId>,
    last: Option<LogId>,
}

impl PendingAppends {
    pub(in crate::network) fn add(&self, request: &AppendEntriesRequest<TypeConfig>) {
        let last = request.entries.last().map(|entry| entry.log_id);
        self.0.lock().push_back(SentAppend {
            at: clock::now(),
            prev: request.prev_log_id,
            last: last.or(request.prev_log_id),
        });
    }

    /// Records the reply to the oldest request. Returns true if it cannot be mistaken for the reply
    /// to a later one.
    pub(in crate::network) fn answered(&self, matching: Option<LogId>) -> bool {
        let mut given = self.0.lock();
        given.pop_front();
        given
            .front()
            .is_none_or(|next| next.last > matching && next.prev >= matching)
    }

    pub(in crate::network) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// Returns when the oldest request was issued.
    pub(in crate::network) fn since(&self) -> Option<Instant> {
        self.0.lock().front().map(|oldest| oldest.at)
    }
}
