//! Lets a batch delete a range around the revocations of tokens, which stay. Each delete of such a
//! batch becomes two steps, and their results are joined again.

use conclave_shared::api::access::REVOCATION_KEYS;

use crate::state::{Batch, Outcome, Span, StepResult};

/// Splits the deletes of a batch if one of them is wide, and returns whether it did.
pub(super) fn split(batch: &mut Batch) -> bool {
    if !batch.deletes().any(is_wide) {
        return false;
    }
    *batch = batch.with_split_deletes(|span| {
        if is_wide(span) {
            span.around(REVOCATION_KEYS)
        } else {
            [span.clone(), Span::EMPTY]
        }
    });
    true
}

/// Returns true if the span can contain both revocations and other keys.
fn is_wide(span: &Span) -> bool {
    span.overlaps(REVOCATION_KEYS) && !span.common_prefix().starts_with(REVOCATION_KEYS)
}

/// Gives a split batch one result for each delete that the client sent.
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
