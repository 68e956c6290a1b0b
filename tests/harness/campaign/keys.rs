//! A small pool of keys for the clients. Each key is retired after a limited number of operations.

use std::sync::Arc;

use conclave_test_support::Random;

use crate::linearizability::{CallEnd, CallResult};

/// Keys in use at a time.
const KEYS: usize = 10;
/// A key is retired after this many operations, to keep its history short enough to check.
const OPERATIONS: usize = 200;
/// A key is also retired after this many unknown outcomes, since each doubles the search space.
const OPEN: usize = 8;

/// The key picked for one operation.
#[derive(Debug, Clone)]
pub(super) struct Ticket {
    pub(super) key: Arc<str>,
    slot: usize,
    /// The last two distinct revisions that clients saw for the key, latest first; 0 means absent.
    /// Compare-and-set calls use them as the expected revision.
    pub(super) seen: [u64; 2],
}

#[derive(Debug)]
struct KeySlot {
    key: Arc<str>,
    operations: usize,
    open: usize,
    seen: [u64; 2],
}

/// The keys in use, shared by all clients.
#[derive(Debug)]
pub(super) struct KeyPool {
    prefix: String,
    slots: Vec<KeySlot>,
    made: usize,
}

impl KeyPool {
    pub(super) fn new(prefix: String) -> Self {
        let mut keys = Self {
            prefix,
            slots: Vec::new(),
            made: 0,
        };
        for _ in 0..KEYS {
            let slot = keys.fresh();
            keys.slots.push(slot);
        }
        keys
    }

    fn fresh(&mut self) -> KeySlot {
        self.made += 1;
        KeySlot {
            key: format!("{}/{}", self.prefix, self.made).into(),
            operations: 0,
            open: 0,
            seen: [0, 0],
        }
    }

    /// Picks a key and counts one operation on it.
    pub(super) fn take(&mut self, random: &mut Random) -> Ticket {
        let at = random.below(self.slots.len());
        let slot = &self.slots[at];
        if slot.operations >= OPERATIONS || slot.open >= OPEN {
            self.slots[at] = self.fresh();
        }
        let slot = &mut self.slots[at];
        slot.operations += 1;
        Ticket {
            key: Arc::clone(&slot.key),
            slot: at,
            seen: slot.seen,
        }
    }

    /// Records the outcome of the operation.
    pub(super) fn give_back(&mut self, ticket: &Ticket, end: &CallEnd) {
        let slot = &mut self.slots[ticket.slot];
        if slot.key != ticket.key {
            return;
        }
        match end {
            CallEnd::Open => slot.open += 1,
            CallEnd::Failed => {}
            CallEnd::Answered { answer, .. } => slot.see(answer),
        }
    }
}

impl KeySlot {
    fn see(&mut self, answer: &CallResult) {
        let revision = match answer {
            CallResult::Found { revision, .. } | CallResult::Written { revision } => *revision,
            CallResult::Mismatch { current } => *current,
            CallResult::Absent | CallResult::Deleted { .. } => 0,
        };
        if revision != self.seen[0] {
            self.seen = [revision, self.seen[0]];
        }
    }
}
