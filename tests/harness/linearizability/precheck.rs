//! Cheap checks that find violations by sorting instead of searching, and name the two conflicting
//! operations.
//!
//! Each rule follows from the model: a history that breaks one is never linearizable.

use std::collections::{BTreeMap, HashMap};

use super::report::line;
use super::{CallResult, ClientOp};

/// Checks acknowledged writes across all keys. Revisions follow log order, so they must be unique
/// and increase in real time.
pub(super) fn across_keys(keys: &BTreeMap<String, Vec<ClientOp>>) -> Vec<String> {
    let all = keys
        .iter()
        .flat_map(|(key, operations)| operations.iter().map(move |op| (key.as_str(), op)));
    let writes: Vec<_> = all.filter(|(_, op)| op.acknowledged().is_some()).collect();
    let of = |(key, operation): (&str, &ClientOp)| format!("`{key}` {}", line(operation));
    let mut wrong = Vec::new();
    let mut by_revision = HashMap::new();
    for write in &writes {
        let other = by_revision.insert(write.1.acknowledged(), *write);
        if let Some(other) = other {
            let (one, two) = (of(other), of(*write));
            wrong.push(format!("two writes have one revision:\n  {one}\n  {two}"));
        }
    }
    let operations: Vec<_> = writes.iter().map(|(_, operation)| *operation).collect();
    let newest = AckIndex::new(&operations);
    for write in &writes {
        let before = newest.before(write.1.invoked);
        if let Some(before) = before.filter(|before| before.acknowledged() > write.1.acknowledged())
        {
            let text = "a write has a lower revision than one that had ended before it began";
            let (one, two) = (line(before), of(*write));
            wrong.push(format!("{text}:\n  {one}\n  {two}"));
        }
    }
    wrong
}

/// Returns the first violation of one key that can be found without a search.
pub(super) fn one_key(operations: &[&ClientOp]) -> Option<String> {
    let mut writes = HashMap::new();
    for operation in operations {
        if let Some(value) = operation.written_value() {
            writes.insert(value, *operation);
        }
    }
    let newest = AckIndex::new(operations);
    for operation in operations {
        let before = newest.before(operation.invoked);
        let is_older = |revision: u64| before.filter(|w| w.acknowledged() > Some(revision));
        if let Some(before) = operation.acknowledged().and_then(is_older) {
            let text = "a write has a lower revision than one that had ended before it began";
            return Some(pair(text, before, operation));
        }
        let Some(CallResult::Found { value, revision }) = operation.answer() else {
            continue;
        };
        let Some(write) = writes.get(value.as_str()) else {
            return Some(format!(
                "a read has a value that nobody wrote: {}",
                line(operation)
            ));
        };
        if write.acknowledged().is_some_and(|other| other != *revision) {
            let text = "a read has another revision than the write of its value";
            return Some(pair(text, write, operation));
        }
        if matches!(write.answer(), Some(CallResult::Mismatch { .. })) {
            return Some(pair("a read has a refused value", write, operation));
        }
        if write.invoked > operation.returned() {
            let text = "a read returned the value of a future write";
            return Some(pair(text, operation, write));
        }
        if let Some(before) = is_older(*revision) {
            let text = "a stale read: a newer write had been acknowledged before it began";
            return Some(pair(text, before, operation));
        }
    }
    None
}

fn pair(text: &str, first: &ClientOp, second: &ClientOp) -> String {
    format!("{text}:\n  {}\n  {}", line(first), line(second))
}

/// Finds the acknowledged write with the highest revision that had ended before an instant.
struct AckIndex<'a>(Vec<&'a ClientOp>);

impl<'a> AckIndex<'a> {
    fn new(operations: &[&'a ClientOp]) -> Self {
        let mut writes: Vec<_> = operations.to_vec();
        writes.retain(|operation| operation.acknowledged().is_some());
        writes.sort_by_key(|operation| operation.returned());
        Self(writes).with_running_maximum()
    }

    /// Drops every write that ended after one with a higher revision.
    fn with_running_maximum(mut self) -> Self {
        let mut newest = None;
        self.0.retain(|write| {
            let rises = write.acknowledged() > newest;
            newest = newest.max(write.acknowledged());
            rises
        });
        self
    }

    fn before(&self, instant: u64) -> Option<&'a ClientOp> {
        let ended = self.0.partition_point(|write| write.returned() < instant);
        self.0[..ended].last().copied()
    }
}
