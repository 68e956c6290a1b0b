//! Lets a batch delete a range around the revocations and records of tokens, which stay. For each of
//! the two prefixes, each delete of such a batch becomes two steps, and their results are joined again.

use conclave_shared::api::access::TOKEN_KEYS;
use conclave_state::{Batch, Outcome, Span, StepResult};

/// Splits the deletes of a batch if one of them is wide, and returns how often it did.
pub(super) fn split(batch: &mut Batch) -> usize {
    let mut splits = 0;
    for prefix in TOKEN_KEYS {
        if batch.deletes().any(|span| is_wide(span, prefix)) {
            splits += 1;
            *batch = batch.with_split_deletes(|span| match is_wide(span, prefix) {
                true => span.around(prefix),
                false => [span.clone(), Span::EMPTY],
            });
        }
    }
    splits
}

/// Returns true if the span can contain both keys with the prefix and other keys.
fn is_wide(span: &Span, prefix: &str) -> bool {
    span.overlaps(prefix) && !span.common_prefix().starts_with(prefix)
}

/// Undoes one split in the results of a batch.
pub(super) fn join(outcome: &mut Outcome) {
    let Outcome::Batch(outcome) = outcome else {
        return;
    };
    let mut parts = std::mem::take(&mut outcome.results).into_iter();
    while let Some(mut result) = parts.next() {
        if let StepResult::Deleted { keys, previous } = &mut result
            && let Some(StepResult::Deleted {
                keys: more_keys,
                previous: more_previous,
            }) = parts.next()
        {
            *keys += more_keys;
            previous.extend(more_previous);
        }
        outcome.results.push(result);
    }
}
