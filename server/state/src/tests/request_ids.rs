//! Request ids belong to a token's name, and retries cross the switch.

use super::*;

fn settle(machine: &mut TestMachine, id: RequestId) -> SettledRequest {
    match machine.run(Op::SettleRequest { id }) {
        Outcome::Settlement(settled) => settled,
        other => panic!("{other:?}"),
    }
}

#[test]
fn ids_of_different_names_never_meet() {
    let mut machine = TestMachine::new();
    let [ann, bob, eve] = ["ann", "bob", "eve"].map(|name| id("order-17", Some(name)));
    let first = machine.run_as(ann.clone(), put("k", "1"));
    assert!(machine.requests.get(&bob).is_none());
    assert_eq!(
        settle(&mut machine, eve.clone()).settled,
        StoredOutcome::Withdrawn
    );
    assert!(matches!(
        machine.run_as(bob, put("k", "2")),
        Outcome::Put { .. }
    ));

    let mut machine = machine.reloaded();
    assert_eq!(machine.run_as(ann, put("k", "1")), replayed(first.clone()));
    assert_eq!(
        machine.run_as(eve, put("k", "3")),
        Outcome::Rejected(Rejection::Withdrawn)
    );

    // Without a name, the oldest counts.
    let unnamed = id("order-17", None);
    assert_eq!(
        machine.run_as(unnamed.clone(), put("k", "1")),
        replayed(first)
    );
    assert_eq!(settle(&mut machine, unnamed).id.caller(), Some("ann"));
}

#[test]
fn the_name_is_in_the_hash_but_not_in_the_text() {
    let hash = |name| {
        let mut machine = TestMachine::new();
        machine.run_as(id("r", name), put("k", "1"));
        machine.requests.hash()
    };
    assert_ne!(hash(Some("ann")), hash(Some("bob")));
    assert_ne!(hash(Some("ann")), hash(None));
    assert_eq!(reread(&id("r", Some("a b"))).to_string(), "r");
}

#[test]
fn a_retry_across_the_switch_is_applied_once_although_it_names_caller_and_owner() {
    let session = SessionId(2);
    let again = Op::acquire(lock(), "a".into(), 900, Some(session), true, LockLimit::ONE);
    let ops = [claim("a", 1, true), again, leave(session), put("k", "1")];
    let mut machine = TestMachine::of_format(BINARY_FORMAT);
    let attempts = ["1", "2", "3", "4"].into_iter().zip(ops);
    let attempts: Vec<_> = attempts
        .map(|(text, op)| (text, op.clone(), machine.run_as(id(text, None), op)))
        .collect();
    machine.switch();
    for (text, op, first) in attempts {
        let retry = machine.run_as(id(text, Some("ann")), op.naming_owner("a".into()));
        assert_eq!(retry, replayed(first));
    }
}

#[test]
fn a_renewal_that_names_its_owner_takes_no_entry() {
    let mut machine = TestMachine::new();
    machine.run(claim("a", 1, true));
    let renewed = machine.run(renew(SessionId(2)).naming_owner("a".into()));
    assert!(matches!(renewed, Outcome::LockGranted { .. }));
    assert_eq!(machine.requests.len(), 1);
}
