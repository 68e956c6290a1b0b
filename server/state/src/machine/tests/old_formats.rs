//! The log of an older data format is replayed with that format's limits. Otherwise a write that
//! its client saw refused would take effect after an upgrade.

use conclave_shared::limits;

use super::{command, put};
use crate::{
    BINARY_FORMAT, Batch, BatchLimit, KeyCondition, LEASE_FORMAT, Op, Outcome, Rejection, Span,
    State, Step,
};

/// Returns a state of [`LEASE_FORMAT`] at index 2, with `count` keys below `many/`.
fn with_keys(count: usize) -> State {
    let mut state = State::default();
    let format = LEASE_FORMAT;
    state.run(1, &command(Op::RaiseFormat { format }));
    for n in 0..count {
        let key = format!("many/{n}");
        put(&mut state, 2, &key, "", KeyCondition::default());
    }
    state
}

fn switch(state: &mut State, index: u64) {
    let format = BINARY_FORMAT;
    state.run(index, &command(Op::RaiseFormat { format }));
}

/// Deletes the keys below `many/` in a batch. Returns the outcome, and the number of keys left.
fn delete_all(state: &mut State, index: u64) -> (Outcome, usize) {
    let delete = Step::Delete {
        span: Span::of_prefix("many/"),
        return_previous: false,
    };
    let batch = Batch::new(vec![delete]).unwrap();
    let outcome = state.run(index, &command(Op::Batch(batch)));
    (outcome, state.with_prefix("many/").count())
}

#[test]
fn a_delete_of_10_001_keys_is_refused_before_the_switch_and_accepted_after_it() {
    let mut state = with_keys(10_001);
    let refusal = Outcome::Rejected(Rejection::BatchTooLarge(BatchLimit::Deleted));
    assert_eq!(delete_all(&mut state, 3), (refusal, 10_001));
    switch(&mut state, 4);
    let (outcome, left) = delete_all(&mut state, 5);
    assert!(matches!(outcome, Outcome::Batch(_)), "{outcome:?}");
    assert_eq!(left, 0);
}

#[test]
fn a_delete_has_a_limit_after_the_switch_too() {
    let count = limits::ETCD_DELETE_KEYS + 1;
    let mut state = with_keys(count);
    switch(&mut state, 3);
    let refusal = Outcome::Rejected(Rejection::BatchTooLarge(BatchLimit::DeletedInFormat5));
    assert_eq!(delete_all(&mut state, 4), (refusal, count));
}
