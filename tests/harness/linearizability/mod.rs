//! Client histories and the linearizability checker.
//!
//! A [`CallHistory`] holds single-key operations with start and end times from one clock. For each
//! key, [`check`] searches for an order that respects those times and explains all results (Herlihy
//! and Wing 1990). An operation with an unknown outcome is open: it may take effect at any later
//! time, or never. If a search reaches its limit, the key is undecided and the history is not
//! accepted.

mod model;
mod precheck;
mod report;
mod search;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::AddAssign;
use std::time::{Duration, Instant};

pub use search::SearchLimits;

/// Number of violations shown in full; the rest are only counted.
const SHOWN: usize = 3;

/// A request on one key. Every write to a key has a distinct value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Call {
    Get,
    Put {
        value: String,
    },
    /// Writes if the key is at the expected revision; 0 means that the key must not exist.
    Cas {
        expected: u64,
        value: String,
    },
    Delete,
}

/// The result of a call. Revisions are those of the key's record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CallResult {
    Found {
        value: String,
        revision: u64,
    },
    /// There was nothing to get or to delete.
    Absent,
    Written {
        revision: u64,
    },
    /// The condition failed: the record has this revision, or 0 for no record.
    Mismatch {
        current: u64,
    },
    Deleted {
        revision: u64,
    },
}

/// How an operation ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CallEnd {
    Answered {
        at: u64,
        answer: CallResult,
    },
    /// The operation definitely had no effect.
    Failed,
    /// The outcome is unknown.
    Open,
}

/// One operation as its client saw it; instants are nanoseconds of one monotonic clock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientOp {
    pub process: u32,
    pub call: Call,
    pub invoked: u64,
    pub end: CallEnd,
}

impl ClientOp {
    fn written_value(&self) -> Option<&str> {
        match &self.call {
            Call::Put { value } | Call::Cas { value, .. } => Some(value),
            Call::Get | Call::Delete => None,
        }
    }

    /// Returns when the operation ended; an open one never does.
    const fn returned(&self) -> u64 {
        match self.end {
            CallEnd::Answered { at, .. } => at,
            CallEnd::Failed | CallEnd::Open => u64::MAX,
        }
    }

    const fn answer(&self) -> Option<&CallResult> {
        match &self.end {
            CallEnd::Answered { answer, .. } => Some(answer),
            CallEnd::Failed | CallEnd::Open => None,
        }
    }

    /// Returns the revision of an acknowledged write.
    #[must_use]
    pub const fn acknowledged(&self) -> Option<u64> {
        match self.answer() {
            Some(CallResult::Written { revision } | CallResult::Deleted { revision }) => {
                Some(*revision)
            }
            _ => None,
        }
    }

    /// Returns whether the operation constrains the order. Failed operations and open reads do not.
    const fn counts(&self) -> bool {
        match self.end {
            CallEnd::Answered { .. } => true,
            CallEnd::Failed => false,
            CallEnd::Open => !matches!(self.call, Call::Get),
        }
    }
}

/// A clock for the instants of one history.
#[derive(Debug, Clone, Copy)]
pub struct Stopwatch(Instant);

impl Stopwatch {
    /// Starts at zero.
    #[must_use]
    pub fn start() -> Self {
        Self(Instant::now())
    }

    /// Returns the nanoseconds since the start.
    #[must_use]
    pub fn now(&self) -> u64 {
        u64::try_from(self.0.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }
}

/// Numbers of operations by outcome.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    pub answered: usize,
    pub failed: usize,
    pub open: usize,
}

impl AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        self.answered += other.answered;
        self.failed += other.failed;
        self.open += other.open;
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            answered,
            failed,
            open,
        } = self;
        write!(f, "{answered} answered, {failed} failed, {open} open")
    }
}

/// All operations of a run, by key.
#[derive(Debug, Clone, Default)]
pub struct CallHistory {
    keys: BTreeMap<String, Vec<ClientOp>>,
}

impl CallHistory {
    /// Adds one operation on a key.
    pub fn push(&mut self, key: &str, operation: ClientOp) {
        if let Some(operations) = self.keys.get_mut(key) {
            operations.push(operation);
        } else {
            self.keys.insert(key.to_owned(), vec![operation]);
        }
    }

    /// Merges in another history that was recorded with the same clock.
    pub fn extend(&mut self, other: Self) {
        for (key, operations) in other.keys {
            self.keys.entry(key).or_default().extend(operations);
        }
    }

    /// Returns the keys in sorted order.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.keys.keys().map(String::as_str)
    }

    /// Returns the number of acknowledged writes.
    #[must_use]
    pub fn writes(&self) -> usize {
        let operations = self.keys.values().flatten();
        operations.filter_map(ClientOp::acknowledged).count()
    }

    /// Returns all operations, each with its key.
    pub fn operations(&self) -> impl Iterator<Item = (&str, &ClientOp)> {
        let keys = self.keys.iter();
        keys.flat_map(|(key, all)| all.iter().map(move |one| (key.as_str(), one)))
    }

    /// Counts the operations by outcome.
    #[must_use]
    pub fn counts(&self) -> Counts {
        let mut counts = Counts::default();
        for operation in self.keys.values().flatten() {
            match operation.end {
                CallEnd::Answered { .. } => counts.answered += 1,
                CallEnd::Failed => counts.failed += 1,
                CallEnd::Open => counts.open += 1,
            }
        }
        counts
    }
}

/// The result of checking one key or a whole history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    Linearizable,
    /// No order explains the results; the message describes the conflict.
    Violated(String),
    /// The search reached its limit.
    Undecided(String),
}

/// The outcome of [`check`].
#[derive(Debug)]
pub struct CheckSummary {
    pub keys: usize,
    pub operations: usize,
    /// Operations tried in all searches together.
    pub steps: u64,
    pub took: Duration,
    /// One message per violation.
    pub violations: Vec<String>,
    /// One message per key whose search reached its limit.
    pub undecided: Vec<String>,
}

impl CheckSummary {
    /// Asserts that every key is linearizable.
    ///
    /// # Panics
    ///
    /// A key has a violation or is undecided. The first few are shown.
    pub fn assert_linearizable(&self) {
        let wrong: Vec<_> = self.violations.iter().chain(&self.undecided).collect();
        let shown: Vec<_> = wrong.iter().take(SHOWN).map(|text| text.as_str()).collect();
        assert!(
            wrong.is_empty(),
            "not linearizable: {self}\n{}",
            shown.join("\n")
        );
    }
}

impl fmt::Display for CheckSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} operations on {} keys, {} violations, {} undecided, {} steps in {:.2?}",
            self.operations,
            self.keys,
            self.violations.len(),
            self.undecided.len(),
            self.steps,
            self.took
        )
    }
}

/// Checks that each key is linearizable, and that acknowledged writes across all keys have unique
/// revisions that increase in real time.
///
/// # Panics
///
/// Two writes of one key have the same value.
#[must_use]
pub fn check(history: &CallHistory, limits: SearchLimits) -> CheckSummary {
    let began = Instant::now();
    let mut checked = CheckSummary {
        keys: history.keys.len(),
        operations: 0,
        steps: 0,
        took: Duration::ZERO,
        violations: precheck::across_keys(&history.keys),
        undecided: Vec::new(),
    };
    for (key, operations) in &history.keys {
        let operations: Vec<_> = operations.iter().filter(|op| op.counts()).collect();
        checked.operations += operations.len();
        let (verdict, steps) = judge(&operations, limits);
        checked.steps += steps;
        match verdict {
            Verdict::Linearizable => {}
            Verdict::Violated(text) => checked.violations.push(format!("key `{key}`: {text}")),
            Verdict::Undecided(text) => checked.undecided.push(format!("key `{key}`: {text}")),
        }
    }
    checked.took = began.elapsed();
    checked
}

/// Checks one key. The pre-checks run first because their messages are clearer.
fn judge(operations: &[&ClientOp], limits: SearchLimits) -> (Verdict, u64) {
    match precheck::one_key(operations) {
        Some(wrong) => (Verdict::Violated(wrong), 0),
        None => search::search(operations, limits),
    }
}
