//! The sequential model of one key: a register with revisions.
//!
//! The model is pure. Each write has a higher revision than all earlier changes. For a write
//! without a response, only a lower bound is known until another operation observes the revision.
//! Two such writes still use two revisions.

use std::collections::{HashMap, HashSet};

use super::{Call, CallResult, ClientOp};

/// One key's record, or its absence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct ModelState {
    /// The write that set the current value, as an index into the key's operations.
    pub(super) content: Option<usize>,
    /// Revision of the last change, or its lower bound if unknown.
    pub(super) newest: u64,
    pub(super) known: bool,
}

impl ModelState {
    pub(super) const EMPTY: Self = Self {
        content: None,
        newest: 0,
        known: true,
    };

    /// Returns the state after a change at `revision`; `None` is an unknown revision.
    fn changed(self, content: Option<usize>, revision: Option<u64>) -> Option<Self> {
        let newest = revision.unwrap_or(self.newest + 1);
        let after = Self {
            content,
            newest,
            // The revision of an absent record cannot be observed, so the lower bound suffices.
            known: revision.is_some() || content.is_none(),
        };
        (newest > self.newest).then_some(after)
    }

    /// Returns the state after observing the record at `revision`, if that is possible.
    const fn seen(self, revision: u64) -> Option<Self> {
        let possible = if self.known {
            revision == self.newest
        } else {
            revision >= self.newest
        };
        if self.content.is_none() || !possible {
            return None;
        }
        Some(Self {
            newest: revision,
            known: true,
            ..self
        })
    }

    /// Like [`Self::seen`], with 0 meaning no record.
    const fn seen_or_absent(self, revision: u64) -> Option<Self> {
        match (revision, self.content) {
            (0, None) => Some(self),
            (0, Some(_)) => None,
            _ => self.seen(revision),
        }
    }
}

/// What an operation's result implies about the key. Each value is represented by the index of the
/// operation that wrote it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Assertion {
    Found {
        /// `None` if no operation wrote the value.
        write: Option<usize>,
        revision: u64,
    },
    Absent,
    /// A write that took effect; its revision may be unknown.
    Set {
        expected: Option<u64>,
        revision: Option<u64>,
    },
    Mismatch {
        expected: u64,
        current: u64,
    },
    Removed {
        revision: Option<u64>,
    },
    /// A result that is impossible for the call.
    Nonsense,
}

/// Returns one `Assertion` per operation of a key, in the same order.
///
/// # Panics
///
/// Two writes have the same value.
pub(super) fn claims(operations: &[&ClientOp]) -> Vec<Assertion> {
    let mut writes = HashMap::new();
    for (position, operation) in operations.iter().enumerate() {
        if let Some(value) = operation.written_value() {
            let other = writes.insert(value, position);
            assert!(other.is_none(), "two writes of `{value}`: {operations:#?}");
        }
    }
    let revealed = revealed(operations);
    let claim = |operation: &&ClientOp| claim(operation, &writes, &revealed);
    operations.iter().map(claim).collect()
}

/// Returns the revision of each value whose reads all report the same one. This reveals the
/// revisions of writes with an unknown outcome.
fn revealed<'a>(operations: &[&'a ClientOp]) -> HashMap<&'a str, u64> {
    let mut revealed = HashMap::new();
    let mut disputed = HashSet::new();
    for operation in operations {
        if let Some(CallResult::Found { value, revision }) = operation.answer() {
            let first = *revealed.entry(value.as_str()).or_insert(*revision);
            if first != *revision {
                disputed.insert(value.as_str());
            }
        }
    }
    revealed.retain(|value, _| !disputed.contains(value));
    revealed
}

fn claim(
    operation: &ClientOp,
    writes: &HashMap<&str, usize>,
    revealed: &HashMap<&str, u64>,
) -> Assertion {
    let expected = match operation.call {
        Call::Cas { expected, .. } => Some(expected),
        Call::Get | Call::Put { .. } | Call::Delete => None,
    };
    match (&operation.call, operation.answer()) {
        (Call::Get, Some(CallResult::Found { value, revision })) => Assertion::Found {
            write: writes.get(value.as_str()).copied(),
            revision: *revision,
        },
        (Call::Get | Call::Delete, Some(CallResult::Absent)) => Assertion::Absent,
        (Call::Put { .. } | Call::Cas { .. }, Some(CallResult::Written { revision })) => {
            Assertion::Set {
                expected,
                revision: Some(*revision),
            }
        }
        (Call::Put { value } | Call::Cas { value, .. }, None) => Assertion::Set {
            expected,
            revision: revealed.get(value.as_str()).copied(),
        },
        (Call::Cas { expected, .. }, Some(CallResult::Mismatch { current })) => {
            Assertion::Mismatch {
                expected: *expected,
                current: *current,
            }
        }
        (Call::Delete, Some(CallResult::Deleted { revision })) => Assertion::Removed {
            revision: Some(*revision),
        },
        (Call::Delete, None) => Assertion::Removed { revision: None },
        _ => Assertion::Nonsense,
    }
}

/// Returns the state after the operation at `position`, or `None` if its result contradicts the
/// state.
///
/// An operation with an unknown outcome is rejected if it would have no effect. The search covers
/// that case by leaving the operation out.
pub(super) fn step(state: ModelState, position: usize, claim: Assertion) -> Option<ModelState> {
    match claim {
        Assertion::Found { write, revision } => {
            let there = write.is_some() && state.content == write;
            there.then(|| state.seen(revision))?
        }
        Assertion::Absent => state.content.is_none().then_some(state),
        Assertion::Set { expected, revision } => {
            let before = match expected {
                None => state,
                Some(expected) => state.seen_or_absent(expected)?,
            };
            before.changed(Some(position), revision)
        }
        Assertion::Mismatch { expected, current } => {
            let differs = expected != current;
            differs.then(|| state.seen_or_absent(current))?
        }
        Assertion::Removed { revision } => {
            state.content?;
            state.changed(None, revision)
        }
        Assertion::Nonsense => None,
    }
}
