//! Makes request ids for writes whose client has sent none, and ties ids to their token.

use std::sync::atomic::{AtomicU64, Ordering};

use conclave_base::runtime;
use conclave_state::{Op, RequestId};

use crate::node::Proposal;

/// Generates request ids from a random per-process part and a counter.
#[derive(Debug)]
pub(super) struct RequestIds {
    process: u64,
    next: AtomicU64,
    /// On a secured node, ids end in a random number, so that no client can withdraw another client's request.
    is_unguessable: bool,
}

/// Adds the token's name to a proposal's id, and to the id that it withdraws. The leader does so.
pub(super) fn with_callers_ids(mut proposal: Proposal) -> Proposal {
    if let Some(name) = proposal.caller.as_deref() {
        proposal.request_id = proposal.request_id.of_caller(Some(name));
        if let Op::SettleRequest { id } = &mut proposal.op {
            *id = id.clone().of_caller(Some(name));
        }
    }
    proposal
}

impl RequestIds {
    pub(super) fn new(is_unguessable: bool) -> Self {
        Self {
            is_unguessable,
            process: runtime::random(),
            next: AtomicU64::new(1),
        }
    }

    pub(super) fn make(&self) -> RequestId {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        match self.is_unguessable {
            // The counter keeps ids unique. 46 random bits keep them short enough to be stored inline.
            true => RequestId::of(self.process.wrapping_add(number), runtime::random() >> 18),
            false => RequestId::of(self.process, number),
        }
    }
}
