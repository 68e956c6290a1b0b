//! Chooses a command's `taken_at`, the log index at which this node counts it as received.
//!
//! The state machine refuses a command if it has evicted an outcome above that index, because the
//! outcome could be that of the same request id (invariant 13). The index must therefore be below
//! every entry that is committed after the receipt. Any index that is already committed meets that
//! rule, whether or not this node has applied it. With the leader's commit index, a lagging node
//! sends what a current node would send. A node that has stood still sends an older index (`pauses.rs`).

use std::time::{Duration, Instant};

use conclave_base::runtime::clock;
use conclave_shared::Role;

use super::pauses::CommitSample;
use crate::node::{Node, Proposal, WriteRequest};

/// A request with a client's id counts as received at most this long after its arrival.
const MAX_RECEIPT_DELAY: Duration = Duration::from_secs(2);

/// Whether a write that waits for a leader may count as received later than it has arrived.
///
/// A node without recent heartbeats, as after a restart, has no recent commit index. The node holds
/// the write until a heartbeat arrives, and then needs the index from that heartbeat.
#[derive(Debug, Clone, Copy)]
pub(super) enum ReceiptDelay {
    /// No other command has the request id: this node has made it, and has not answered yet.
    Unlimited,
    /// The client may repeat or withdraw the id through another node. Until `end`, the wait is like a
    /// short delay in the network. After it, such an outcome may have been evicted.
    Limited { read_at: Instant, end: Instant },
}

impl ReceiptDelay {
    pub(super) fn of(request: &WriteRequest) -> Self {
        if request.request_id.is_none() {
            return Self::Unlimited;
        }
        let now = clock::now();
        Self::Limited {
            read_at: request.read_at.unwrap_or(now),
            end: now + MAX_RECEIPT_DELAY,
        }
    }

    /// Returns an attempt's `taken_at`, given the commit indexes at the arrival and now. The clock is
    /// read after `current`, so a process that was frozen in between keeps the older index.
    fn taken_at(self, at_arrival: u64, current: u64) -> u64 {
        match self {
            Self::Limited { end, .. } if clock::now() >= end => at_arrival,
            _ => current,
        }
    }
}

/// Reads the clocks after `index` was read, so that a pause in between counts.
pub(super) fn sample_of(index: u64) -> CommitSample {
    CommitSample {
        index,
        at: clock::now(),
        wall_ms: clock::wall_ms(),
    }
}

impl Node {
    /// Returns the highest log index that this node knows to be committed. Heartbeats carry the
    /// leader's on their own connection, also while this node gets no entries.
    pub(super) fn known_commit(&self) -> u64 {
        let applied = self.0.consensus.published().position().applied_index;
        applied.max(self.contact().leaders_commit().unwrap_or(0))
    }

    /// Returns the commit index that dates clients' ids. A follower's applied index does not count:
    /// after a pause it rises in small steps, which would hide the pause.
    fn leaders_index(&self) -> u64 {
        match self.0.consensus.last_known_role() {
            Role::Leader => self.known_commit(),
            _ => self.contact().leaders_commit().unwrap_or(0),
        }
    }

    /// Looks for a pause of this process. Call frequently, on every node.
    pub(in crate::node) fn watch_for_pauses(&self) {
        // Read first: the heartbeat that ends a partition must not look like the end of a pause.
        let has_leader = self.has_leader();
        let index = self.leaders_index();
        let mut pauses = self.0.writes.pauses.lock();
        pauses.sample(sample_of(index));
        if has_leader {
            pauses.note_leader();
        }
    }

    /// Returns the latest index at which a write may count as received now.
    pub(super) fn receipt_index(&self, delay: ReceiptDelay) -> u64 {
        let ReceiptDelay::Limited { read_at, .. } = delay else {
            return self.known_commit();
        };
        // After a pause, this request may run before the background task does.
        let index = self.leaders_index();
        let mut pauses = self.0.writes.pauses.lock();
        let current = pauses.sample(sample_of(index));
        pauses.index_before(read_at).unwrap_or(current)
    }

    /// Returns whether a later attempt may get a later index.
    pub(super) fn may_delay_receipt(&self, delay: ReceiptDelay) -> bool {
        let ReceiptDelay::Limited { read_at, end } = delay else {
            return true;
        };
        clock::now() < end && self.0.writes.pauses.lock().index_before(read_at).is_none()
    }

    /// Returns the proposal for one attempt. All earlier attempts were certainly not applied.
    pub(super) fn next_attempt(&self, proposal: &Proposal, delay: ReceiptDelay) -> Proposal {
        Proposal {
            taken_at: delay.taken_at(proposal.taken_at, self.receipt_index(delay)),
            ..proposal.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use conclave_state::{Op, RequestId};

    use super::*;

    #[test]
    fn a_clients_id_that_has_waited_long_keeps_the_index_of_its_arrival() {
        let mut request = WriteRequest::own(Op::Tick);
        assert!(matches!(
            ReceiptDelay::of(&request),
            ReceiptDelay::Unlimited
        ));
        request.request_id = Some(RequestId::new("r").unwrap());
        assert!(matches!(
            ReceiptDelay::of(&request),
            ReceiptDelay::Limited { .. }
        ));

        let read_at = clock::now();
        let until = |end| ReceiptDelay::Limited { read_at, end };
        let later = clock::now() + Duration::from_secs(3_600);
        assert_eq!(ReceiptDelay::Unlimited.taken_at(5, 9), 9);
        assert_eq!(until(later).taken_at(5, 9), 9);
        assert_eq!(until(clock::now()).taken_at(5, 9), 5);
    }
}
