//! Chooses a command's `taken_at`, the log index at which this node counts it as received.
//!
//! The state machine refuses a command if it has evicted an outcome above that index, because the
//! outcome could be that of the same request id (invariant 13). The index must therefore be below
//! every entry that is committed after the receipt. Any index that is already committed meets that
//! rule, whether or not this node has applied it. With the leader's commit index, a lagging node
//! sends what a current node would send.

use std::time::{Duration, Instant};

use crate::node::{Node, Proposal, WriteRequest};
use crate::runtime::clock;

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
    /// The client may repeat or withdraw the id through another node. Until this time, the wait is
    /// like a short delay in the network. After it, such an outcome may have been evicted.
    Until(Instant),
}

impl ReceiptDelay {
    pub(super) fn of(request: &WriteRequest) -> Self {
        if request.request_id.is_some() {
            Self::Until(clock::now() + MAX_RECEIPT_DELAY)
        } else {
            Self::Unlimited
        }
    }

    /// Returns an attempt's `taken_at`, given the commit indexes at the arrival and now. The clock is
    /// read after `current`, so a process that was frozen in between keeps the older index.
    fn taken_at(self, at_arrival: u64, current: u64) -> u64 {
        if self.is_allowed() {
            current
        } else {
            at_arrival
        }
    }

    /// Returns whether the write may still count as received now.
    pub(super) fn is_allowed(self) -> bool {
        match self {
            Self::Unlimited => true,
            Self::Until(end) => clock::now() < end,
        }
    }
}

impl Node {
    /// Returns the highest log index that this node knows to be committed. Heartbeats carry the
    /// leader's on their own connection, also while this node gets no entries.
    pub(super) fn known_commit(&self) -> u64 {
        let applied = self.0.consensus.published().position().applied_index;
        applied.max(self.contact().leaders_commit().unwrap_or(0))
    }

    /// Returns the proposal for one attempt. All earlier attempts were certainly not applied.
    pub(super) fn next_attempt(&self, proposal: &Proposal, delay: ReceiptDelay) -> Proposal {
        Proposal {
            taken_at: delay.taken_at(proposal.taken_at, self.known_commit()),
            ..proposal.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::{Op, RequestId};

    #[test]
    fn a_clients_id_that_has_waited_long_keeps_the_index_of_its_arrival() {
        let mut request = WriteRequest::own(Op::Tick);
        assert!(matches!(
            ReceiptDelay::of(&request),
            ReceiptDelay::Unlimited
        ));
        request.request_id = Some(RequestId::new("r").unwrap());
        assert!(matches!(ReceiptDelay::of(&request), ReceiptDelay::Until(_)));

        let later = clock::now() + Duration::from_secs(3_600);
        assert_eq!(ReceiptDelay::Unlimited.taken_at(5, 9), 9);
        assert_eq!(ReceiptDelay::Until(later).taken_at(5, 9), 9);
        assert_eq!(ReceiptDelay::Until(clock::now()).taken_at(5, 9), 5);
    }
}
