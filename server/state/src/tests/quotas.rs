//! Quotas are exact, and judge a command's net change.

use conclave_shared::limits;

use super::*;

/// What a key of three bytes with a value of one byte counts.
const KEY: u64 = QUOTA_KEY_BYTES + 4;

/// Returns the prefix of the quota that refuses the operation, which must then change nothing.
fn refusal(machine: &mut TestMachine, op: Op) -> Option<String> {
    let facts = |state: &State| {
        (
            state.hash(),
            state.revision(),
            Vec::from_iter(state.quotas().iter()),
        )
    };
    let before = facts(&machine.state);
    let result = machine.apply(&machine.command(op));
    let Outcome::Rejected(rejection) = result.outcome else {
        return None;
    };
    let Rejection::QuotaExceeded { quota: Some(quota) } = rejection else {
        panic!("{rejection:?}");
    };
    assert!(result.changes.is_empty() && before.2.contains(&quota));
    assert_eq!(facts(&machine.state), before);
    Some(quota.prefix.to_string())
}

fn transaction(deleted: &str, put: Put) -> Op {
    let (key, return_previous) = (key(deleted), false);
    Op::Transaction(TxnCommand {
        conditions: Vec::new(),
        then: vec![
            TxnOp::Put {
                put,
                return_previous,
            },
            TxnOp::Delete {
                key,
                return_previous,
            },
        ],
        or_else: None,
    })
}

fn batch(deleted: &str, put: Put) -> Op {
    let (span, return_previous) = (Span::of_prefix(deleted), false);
    let put = PutStep {
        put,
        keeps_value: false,
        keeps_lease: false,
        return_previous,
    };
    Op::Batch(
        Batch::new(vec![
            Step::Put(put),
            Step::Delete {
                span,
                return_previous,
            },
        ])
        .unwrap(),
    )
}

fn full() -> TestMachine {
    let mut machine = TestMachine::new();
    machine.run(put("a/1", "9"));
    assert_eq!(
        machine.run(quota("a/", Some(2 * KEY))),
        Outcome::QuotaChanged
    );
    assert_eq!(refusal(&mut machine, put("a/2", "9")), None);
    machine
}

#[test]
fn no_kind_of_write_exceeds_a_quota_by_a_byte() {
    let mut machine = full();
    for op in [
        put("a/1", "99"),
        add("a/1", 1, Lifetime::Forever),
        Op::PutMany {
            puts: vec![item("b/1", ""), item("a/3", "")],
        },
        transaction("a/1", item("a/3", "99")),
        batch("a/1", item("a/3", "99")),
    ] {
        assert_eq!(refusal(&mut machine, op).unwrap(), "a/");
    }
}

#[test]
fn a_command_that_does_not_grow_the_prefix_passes_even_above_the_limit() {
    let mut machine = full();
    machine.run(quota("a/", Some(0)));
    for op in [
        put("a/1", "8"),
        transaction("a/1", item("a/3", "9")),
        batch("a/2", item("a/4", "")),
        put("a", "beside the prefix"),
        Op::DeletePrefix {
            prefix: "a/3".into(),
        },
    ] {
        assert_eq!(refusal(&mut machine, op), None);
    }
    assert_eq!(
        machine.state.quotas().get("a/").unwrap().used_bytes,
        KEY - 1
    );
}

#[test]
fn each_of_nested_quotas_binds_but_none_binds_the_keys_of_admin() {
    let mut machine = full();
    machine.run(quota("", Some(3 * KEY)));
    machine.run(quota("a/1/", Some(0)));
    assert_eq!(refusal(&mut machine, put("a/1/x", "")).unwrap(), "a/1/");
    assert_eq!(refusal(&mut machine, put("a/3", "")).unwrap(), "a/");
    assert_eq!(refusal(&mut machine, put("b/1", "99")).unwrap(), "");
    assert_eq!(refusal(&mut machine, put("b/1", "9")), None);
    assert_eq!(refusal(&mut machine, put("conclave/revoked/x", "9")), None);
}

#[test]
fn a_refusal_is_final_for_its_request_id() {
    let mut machine = full();
    machine.run_as(id("r", None), put("a/3", ""));
    assert_eq!(machine.run(quota("a/", None)), Outcome::QuotaChanged);
    let refused = Outcome::Rejected(Rejection::QuotaExceeded { quota: None });
    assert_eq!(
        machine.run_as(id("r", None), put("a/3", "")),
        replayed(refused)
    );
    assert_eq!(refusal(&mut machine, put("a/3", "")), None);
}

#[test]
fn quotas_are_limited_in_number_and_are_in_the_hash() {
    let mut machine = TestMachine::new();
    let empty = machine.state.hash();
    for number in 0..limits::QUOTAS {
        machine.run(quota(&number.to_string(), Some(1)));
    }
    let hash = machine.state.hash();
    assert_eq!(
        machine.run(quota("x", Some(1))),
        Outcome::Rejected(Rejection::TooManyQuotas)
    );
    assert_eq!(
        machine.run(quota("x", None)),
        Outcome::Rejected(Rejection::QuotaNotFound)
    );
    assert_eq!(machine.run(quota("7", Some(2))), Outcome::QuotaChanged);
    assert_ne!(machine.state.hash(), hash);
    for number in 0..limits::QUOTAS {
        machine.run(quota(&number.to_string(), None));
    }
    assert_eq!(machine.state.hash(), empty);
}
