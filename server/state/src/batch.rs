//! Batches: steps on spans of keys, with nested conditions, applied at one revision or not at all.
//!
//! The steps are a flat list, so that decoding never recurses. An [`Step::If`] is followed by the
//! steps of its two branches.

use std::borrow::Borrow;
use std::sync::Arc;

use bytes::Bytes;
use conclave_shared::limits;
use serde::{Deserialize, Serialize};

use super::transaction::entry_bytes;
use super::{Key, Put, RangeQuery, RangeResult, Record, Span};

/// Maximum number of steps in all branches together: one condition with two full branches.
const MAX_STEPS: usize = 1 + 2 * limits::TXN_OPERATIONS;
/// Maximum number of steps in a batch that is not [long](Batch::is_long).
const MAX_SHORT_STEPS: usize = 1_024;
/// Maximum number of nested conditions.
const MAX_DEPTH: usize = 8;
/// Maximum number of keys that a batch in the log may look at.
pub(super) const MAX_VISITED_KEYS: usize = 100_000;

/// A valid list of steps.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    steps: Vec<Step>,
}

/// One step. It sees the effects of earlier steps, but every `If` sees the state before the batch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// Runs the next `then` steps if all comparisons hold, and else the `or_else` steps after them.
    If {
        comparisons: Vec<Comparison>,
        then: usize,
        or_else: usize,
    },
    Range(RangeQuery),
    Put(PutStep),
    Delete {
        span: Span,
        return_previous: bool,
    },
}

/// Writes one key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutStep {
    pub put: Put,
    /// The key must exist, and keeps its value and content type.
    pub keeps_value: bool,
    /// The key must exist, and keeps its lease or its deadline.
    pub keeps_lease: bool,
    pub return_previous: bool,
}

/// Holds if it does for every key of the span. Without a key, numbers count as 0 and every
/// comparison of values fails.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Comparison {
    pub span: Span,
    pub relation: Relation,
    pub operand: Operand,
}

/// How a key's field must relate to the operand.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Relation {
    Equal,
    NotEqual,
    Less,
    Greater,
}

/// A field of a key, and what it is compared with.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operand {
    Version(i64),
    CreateRevision(i64),
    ModRevision(i64),
    Value(Bytes),
    /// The lease's id as a signed number; 0 for a key without a lease.
    Lease(i64),
}

/// What a batch did.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchOutcome {
    /// The state's revision before the batch.
    pub previous_revision: u64,
    /// The state's revision after the batch.
    pub revision: u64,
    /// One result per step that ran, in order. Empty in a replayed outcome.
    pub results: Vec<StepResult>,
}

/// The result of one step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepResult {
    If {
        succeeded: bool,
    },
    Range(RangeResult),
    Put {
        previous: Option<(Key, Arc<Record>)>,
    },
    Deleted {
        keys: u64,
        previous: Vec<(Key, Arc<Record>)>,
    },
}

/// Why steps are not a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidBatch {
    #[error(
        "a transaction has at most {} entries in a list, {MAX_STEPS} operations and {MAX_DEPTH} levels",
        limits::TXN_OPERATIONS
    )]
    TooManySteps,
    #[error("a transaction must not put a key twice, or put and delete it")]
    KeyChangedTwice,
    #[error("a transaction that writes cannot read a past revision")]
    WritesAndReadsHistory,
}

/// The limit that a batch would pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum BatchLimit {
    #[error("a request that writes may look at {MAX_VISITED_KEYS} keys at most")]
    Visited,
    /// The limit before data format 5.
    #[error("a request may delete {} keys at most", limits::RECURSIVE_DELETE_KEYS)]
    Deleted,
    #[error(
        "a request that writes may return {} bytes at most",
        limits::TXN_RESULT_BYTES
    )]
    Returned,
    #[error("a request may delete {} keys at most", limits::ETCD_DELETE_KEYS)]
    DeletedInFormat5,
}

/// One step of the branches that a batch takes.
#[derive(Debug, Clone, Copy)]
pub(super) enum PathStep<'a> {
    Chose(bool),
    Range(&'a RangeQuery),
    Put(&'a PutStep),
    Delete(&'a Span, bool),
}

impl Batch {
    /// # Errors
    ///
    /// The steps pass a limit, or could change a key twice: history has one change per key and
    /// revision.
    pub fn new(steps: Vec<Step>) -> Result<Self, InvalidBatch> {
        if steps.len() > MAX_STEPS || !fits(&steps, limits::TXN_OPERATIONS, MAX_DEPTH) {
            return Err(InvalidBatch::TooManySteps);
        }
        if steps.len() > 1 {
            check_writes(&steps)?;
        }
        let batch = Self { steps };
        match batch.may_write() && batch.ranges().any(|query| query.revision.is_some()) {
            true => Err(InvalidBatch::WritesAndReadsHistory),
            false => Ok(batch),
        }
    }

    /// Returns true if the batch is longer than etcd allows by default.
    #[must_use]
    pub fn is_long(&self) -> bool {
        self.steps.len() > MAX_SHORT_STEPS || !fits(&self.steps, limits::OPS_PER_REQUEST, MAX_DEPTH)
    }

    /// Returns the number of steps and comparisons.
    #[must_use]
    pub fn entries(&self) -> usize {
        let each = self.steps.iter().map(|step| match step {
            Step::If { comparisons, .. } => 1 + comparisons.len(),
            Step::Range(_) | Step::Put(_) | Step::Delete { .. } => 1,
        });
        each.sum()
    }

    /// Returns the steps of all branches.
    #[must_use]
    pub fn steps(&self) -> &[Step] {
        &self.steps
    }

    /// Returns the range steps of all branches.
    pub fn ranges(&self) -> impl Iterator<Item = &RangeQuery> {
        self.steps.iter().filter_map(|step| match step {
            Step::Range(query) => Some(query),
            Step::If { .. } | Step::Put(_) | Step::Delete { .. } => None,
        })
    }

    /// Returns the spans that any branch deletes.
    pub fn deletes(&self) -> impl Iterator<Item = &Span> {
        self.steps.iter().filter_map(|step| match step {
            Step::Delete { span, .. } => Some(span),
            Step::If { .. } | Step::Put(_) | Step::Range(_) => None,
        })
    }

    /// Returns the batch with two deletes in place of each one. Both `parts` of a span must lie
    /// within it. The added steps do not count against the limits.
    #[must_use]
    pub fn with_split_deletes(&self, parts: impl Fn(&Span) -> [Span; 2]) -> Self {
        let is_delete = |step: &&Step| matches!(step, Step::Delete { .. });
        let new_length = |branch: &[Step]| branch.len() + branch.iter().filter(is_delete).count();
        let mut steps = Vec::new();
        for (at, step) in self.steps.iter().enumerate() {
            match step.clone() {
                Step::If {
                    comparisons,
                    then,
                    or_else,
                } => {
                    let [then, or_else, _] = branches(&self.steps[at + 1..], then, or_else);
                    steps.push(Step::If {
                        comparisons,
                        then: new_length(then),
                        or_else: new_length(or_else),
                    });
                }
                Step::Delete {
                    span,
                    return_previous,
                } => {
                    steps.extend(parts(&span).map(|span| Step::Delete {
                        span,
                        return_previous,
                    }));
                }
                other @ (Step::Range(_) | Step::Put(_)) => steps.push(other),
            }
        }
        Self { steps }
    }

    /// Returns true if any branch puts or deletes.
    #[must_use]
    pub fn may_write(&self) -> bool {
        let writes = |step: &Step| matches!(step, Step::Put(_) | Step::Delete { .. });
        self.steps.iter().any(writes)
    }

    /// Returns an upper bound on the number of keys that the batch looks at.
    #[must_use]
    pub fn work(&self) -> usize {
        let of_span = |span: &Span| match span {
            Span::Key(_) => 1,
            Span::Range { .. } => MAX_VISITED_KEYS,
        };
        let each = self.steps.iter().map(|step| match step {
            Step::If { comparisons, .. } => comparisons.iter().map(|it| of_span(&it.span)).sum(),
            Step::Range(RangeQuery { span, .. }) | Step::Delete { span, .. } => of_span(span),
            Step::Put(_) => 1,
        });
        each.sum()
    }

    /// Returns the size of the batch's keys and values, in bytes.
    pub(super) fn bytes(&self) -> usize {
        let of_comparison = |it: &Comparison| match &it.operand {
            Operand::Value(value) => it.span.bytes() + value.len(),
            _ => it.span.bytes(),
        };
        let each = self.steps.iter().map(|step| match step {
            Step::If { comparisons, .. } => comparisons.iter().map(of_comparison).sum(),
            Step::Range(RangeQuery { span, .. }) | Step::Delete { span, .. } => span.bytes(),
            Step::Put(step) => step.put.bytes(),
        });
        each.sum::<usize>() + entry_bytes(self.entries())
    }

    /// Returns the steps that run when `holds` decides each condition.
    pub(super) fn path(
        &self,
        mut holds: impl FnMut(&[Comparison]) -> Result<bool, BatchLimit>,
    ) -> Result<Vec<PathStep<'_>>, BatchLimit> {
        let (mut path, mut later, mut list) = (Vec::new(), Vec::new(), &self.steps[..]);
        loop {
            let Some((step, rest)) = list.split_first() else {
                let Some(next) = later.pop() else {
                    return Ok(path);
                };
                list = next;
                continue;
            };
            list = rest;
            path.push(match step {
                Step::If {
                    comparisons,
                    then,
                    or_else,
                } => {
                    let [then, or_else, after] = branches(rest, *then, *or_else);
                    let succeeded = holds(comparisons)?;
                    later.push(after);
                    list = if succeeded { then } else { or_else };
                    PathStep::Chose(succeeded)
                }
                Step::Range(query) => PathStep::Range(query),
                Step::Put(step) => PathStep::Put(step),
                Step::Delete {
                    span,
                    return_previous,
                } => PathStep::Delete(span, *return_previous),
            });
        }
    }
}

/// Splits the steps after an `If` into its two branches and the rest.
fn branches(steps: &[Step], then: usize, or_else: usize) -> [&[Step]; 3] {
    let (then, rest) = steps.split_at(then.min(steps.len()));
    let (or_else, after) = rest.split_at(or_else.min(rest.len()));
    [then, or_else, after]
}

/// Splits a list into its entries: a single step, or an `If` with its branches.
fn entries_of(mut list: &[Step]) -> impl Iterator<Item = &[Step]> {
    std::iter::from_fn(move || {
        let nested = match list.first()? {
            Step::If { then, or_else, .. } => then.saturating_add(*or_else),
            Step::Range(_) | Step::Put(_) | Step::Delete { .. } => 0,
        };
        list.split_off(..1 + nested.min(list.len() - 1))
    })
}

/// Returns true if no list has more than `max_entries`, and conditions nest at most `depth` times.
fn fits(list: &[Step], max_entries: usize, depth: usize) -> bool {
    entries_of(list).enumerate().all(|(at, entry)| match entry {
        _ if at >= max_entries => false,
        [
            Step::If {
                comparisons,
                then,
                or_else,
            },
            rest @ ..,
        ] => {
            let fits = |branch: &&[Step]| fits(branch, max_entries, depth - 1);
            depth > 0
                && comparisons.len() <= max_entries
                && branches(rest, *then, *or_else).iter().all(fits)
        }
        _ => true,
    })
}

/// Checks that no entry of a list puts a key that another one puts or deletes, and then the branches.
fn check_writes(list: &[Step]) -> Result<(), InvalidBatch> {
    let (mut puts, mut deletes) = (Vec::new(), Vec::new());
    for (number, entry) in entries_of(list).enumerate() {
        if let [Step::If { then, or_else, .. }, rest @ ..] = entry {
            branches(rest, *then, *or_else)
                .into_iter()
                .try_for_each(check_writes)?;
        }
        if entry.len() == list.len() {
            return Ok(());
        }
        for step in entry {
            match step {
                Step::Put(step) => puts.push((&step.put.key, number)),
                Step::Delete { span, .. } => deletes.push((span, number)),
                Step::If { .. } | Step::Range(_) => {}
            }
        }
    }
    changed_twice(puts, deletes).map_or(Ok(()), |_| Err(InvalidBatch::KeyChangedTwice))
}

/// Returns a key that one entry puts, and another one puts or deletes. Each put and each delete comes
/// with the number of its entry.
pub fn changed_twice(
    mut puts: Vec<(&Key, usize)>,
    deletes: Vec<(impl Borrow<Span>, usize)>,
) -> Option<&Key> {
    puts.sort_unstable();
    // The positions at which a run of puts of one entry begins.
    let runs: Vec<_> = (1..puts.len())
        .filter(|at| puts[at - 1].1 != puts[*at].1)
        .collect();
    if let Some(at) = runs.iter().find(|at| puts[*at - 1].0 == puts[**at].0) {
        return Some(puts[*at].0);
    }
    deletes.into_iter().find_map(|(span, entry)| {
        let span: &Span = span.borrow();
        let mut at = puts.partition_point(|(key, _)| key.as_bytes() < &span.start()[..]);
        if puts.get(at)?.1 == entry {
            at = *runs.get(runs.partition_point(|run| *run <= at))?;
        }
        Some(puts[at].0).filter(|key| span.contains(key))
    })
}
