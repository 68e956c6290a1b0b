//! Formats histories: one line per operation, and the point where the search got stuck.

use std::fmt::Write as _;

use super::model::{self, Assertion, ModelState};
use super::{Call, CallEnd, CallResult, ClientOp};

/// Maximum number of operations shown, both for those already ordered and for the next candidates.
const AROUND: usize = 12;

/// Returns one operation as a line: instants in milliseconds, process, call and answer.
pub(super) fn line(operation: &ClientOp) -> String {
    let call = match &operation.call {
        Call::Get => "get".to_owned(),
        Call::Put { value } => format!("put {value}"),
        Call::Cas { expected, value } => format!("cas {expected} -> {value}"),
        Call::Delete => "delete".to_owned(),
    };
    let answer = match &operation.end {
        CallEnd::Failed => "failed".to_owned(),
        CallEnd::Open => "open".to_owned(),
        CallEnd::Answered { answer, .. } => match answer {
            CallResult::Found { value, revision } => format!("{value} at revision {revision}"),
            CallResult::Absent => "absent".to_owned(),
            CallResult::Written { revision } => format!("written at revision {revision}"),
            CallResult::Mismatch { current } => format!("refused: revision is {current}"),
            CallResult::Deleted { revision } => format!("deleted at revision {revision}"),
        },
    };
    let until = match operation.end {
        CallEnd::Answered { at, .. } => milliseconds(at),
        CallEnd::Failed | CallEnd::Open => "?".to_owned(),
    };
    format!(
        "[{} .. {until}] process {}: {call} => {answer}",
        milliseconds(operation.invoked),
        operation.process
    )
}

fn milliseconds(nanoseconds: u64) -> String {
    format!("{}.{:06}", nanoseconds / 1_000_000, nanoseconds % 1_000_000)
}

/// Describes the end of the longest order found, the resulting state, and the rejected candidates.
pub(super) fn stuck(operations: &[&ClientOp], claims: &[Assertion], longest: &[usize]) -> String {
    let replay = |state, &at: &usize| model::step(state, at, claims[at]);
    let state = longest.iter().try_fold(ModelState::EMPTY, replay);
    let mut text = format!(
        "no order explains its {} operations; the longest has {}",
        operations.len(),
        longest.len()
    );
    let shown = longest.len().saturating_sub(AROUND);
    if shown > 0 {
        let _infallible = write!(text, ", of which these are the last {AROUND}");
    }
    for &at in &longest[shown..] {
        let _infallible = write!(text, "\n  {}", line(operations[at]));
    }
    let _infallible = write!(text, "\nthen the key is {}", describe(state, operations));

    let mut left: Vec<_> = (0..operations.len())
        .filter(|at| !longest.contains(at))
        .collect();
    left.sort_by_key(|&at| operations[at].invoked);
    let returns = left.iter().map(|&at| operations[at].returned());
    let first_return = returns.min().unwrap_or(u64::MAX);
    left.retain(|&at| operations[at].invoked <= first_return);
    text.push_str("\nand no candidate for the next operation leads to a valid order:");
    for &at in left.iter().take(AROUND) {
        let _infallible = write!(text, "\n  {}", line(operations[at]));
    }
    if left.len() > AROUND {
        let _infallible = write!(text, "\n  and {} more", left.len() - AROUND);
    }
    text
}

fn describe(state: Option<ModelState>, operations: &[&ClientOp]) -> String {
    let Some(state) = state else {
        return "unknown".to_owned();
    };
    let about = if state.known { "" } else { "at least " };
    match state.content.and_then(|at| operations[at].written_value()) {
        Some(value) => format!("{value} at revision {about}{}", state.newest),
        None => format!("absent since revision {about}{}", state.newest),
    }
}
