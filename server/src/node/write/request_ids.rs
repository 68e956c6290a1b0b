//! Request ids for writes whose client has sent none.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::runtime;
use crate::state::RequestId;

/// Generates request ids from a random per-process part and a counter.
#[derive(Debug)]
pub(super) struct RequestIds {
    process: u64,
    next: AtomicU64,
    /// On a secured node, ids end in a random number, so that no client can withdraw another client's request.
    is_unguessable: bool,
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
