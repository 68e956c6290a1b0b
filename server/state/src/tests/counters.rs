//! What an increment does to its key.

use super::*;

fn value_of(outcome: Outcome) -> Result<i64, Rejection> {
    match outcome {
        Outcome::Incremented { value, .. } => Ok(value),
        Outcome::Rejected(rejection) => Err(rejection),
        other => panic!("{other:?}"),
    }
}

#[test]
fn only_a_decimal_64_bit_number_is_added_to() {
    for (before, by, expected) in [
        ("41", 1, Ok(42)),
        (" \t007\r\n", -10, Ok(-3)),
        ("9223372036854775806", 1, Ok(i64::MAX)),
        ("9223372036854775807", 1, Err(Rejection::Overflow)),
        ("-1", i64::MIN, Err(Rejection::Overflow)),
        ("9223372036854775808", -1, Err(Rejection::NotANumber)),
        ("", 1, Err(Rejection::NotANumber)),
        ("1.0", 1, Err(Rejection::NotANumber)),
        ("1 2", 1, Err(Rejection::NotANumber)),
        ("0x1", 1, Err(Rejection::NotANumber)),
    ] {
        let mut machine = TestMachine::new();
        machine.run(put("n", before));
        let outcome = machine.run(add("n", by, Lifetime::Forever));
        assert_eq!(value_of(outcome), expected, "{before:?}");
        let after = expected.map_or(before.to_owned(), |it| it.to_string());
        assert_eq!(machine.state.get("n").unwrap().shared_value(), after);
    }
}

#[test]
fn only_a_new_key_takes_the_lifetime_and_the_content_type() {
    let (mut machine, lease) = (TestMachine::new(), LeaseId(9));
    machine.run(Op::GrantLease {
        id: Some(lease),
        ttl_ms: 900,
        owner: None,
    });
    machine.run(write(Put {
        lifetime: Lifetime::Lease(lease),
        ..item("leased", "1")
    }));
    machine.run(put("plain", "1"));
    assert_eq!(
        value_of(machine.run(add("new", 5, Lifetime::Ttl(500)))),
        Ok(5)
    );
    machine.now_ms = 100;
    for (name, expiry, content_type) in [
        ("leased", Expiry::Lease(lease), "t"),
        ("plain", Expiry::Never, "t"),
        ("new", Expiry::At(500), "counter"),
    ] {
        machine.run(add(name, 1, Lifetime::Ttl(7_000)));
        let record = machine.state.get(name).unwrap();
        assert_eq!((record.version, record.expiry()), (2, expiry));
        assert_eq!(&**record.content_type(), content_type);
    }
    let gone = machine.run(add("other", 1, Lifetime::Lease(LeaseId(1))));
    assert!(matches!(value_of(gone), Err(Rejection::Lease(_))));
}

#[test]
fn a_retry_returns_the_first_number_and_a_guard_stops_an_increment() {
    let (mut machine, op) = (TestMachine::new(), add("n", 1, Lifetime::Forever));
    machine.run(op.clone());
    let first = machine.run_as(id("r", None), op.clone());
    machine.run(op.clone());
    let mut machine = machine.reloaded();
    assert_eq!(machine.run_as(id("r", None), op.clone()), replayed(first));

    let guard = Some(Guard {
        lock: lock(),
        token: 1,
    });
    let guarded = machine.apply(&Command {
        guard,
        ..machine.command(op)
    });
    assert_eq!(value_of(guarded.outcome), Err(Rejection::LockNotHeld));
    assert_eq!(machine.state.get("n").unwrap().shared_value(), "3");
}
