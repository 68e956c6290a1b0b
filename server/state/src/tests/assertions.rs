//! Each assertion of `apply` fails on a state that breaks it.

use std::sync::Arc;

use super::*;
use crate::machine::assertions::MAX_WHOLE_CHECK_ITEMS;

const LEASE: LeaseId = LeaseId(9);

/// Returns a machine with the lease [`LEASE`], its key `q/k`, a quota on `q/`, and [`lock`] with two
/// holders.
fn small() -> TestMachine {
    let mut machine = TestMachine::new();
    machine.run(Op::GrantLease {
        id: Some(LEASE),
        ttl_ms: 900,
        owner: None,
    });
    machine.run(write(Put {
        lifetime: Lifetime::Lease(LEASE),
        ..item("q/k", "v")
    }));
    machine.run(quota("q/", Some(10_000)));
    machine.run(claim("a", 2, false));
    machine.run(claim("b", 2, false));
    machine
}

/// Returns [`small`] with too many keys for a check of the whole state.
fn large() -> TestMachine {
    let mut machine = small();
    let items = (0..MAX_WHOLE_CHECK_ITEMS).map(|n| item(&n.to_string(), ""));
    let puts = items.collect();
    machine.run(Op::PutMany { puts });
    machine
}

fn record(expiry: Expiry) -> Arc<Record> {
    let stamps = Stamps {
        create_revision: 1,
        mod_revision: 1,
        version: 1,
    };
    let labels = Labels::shared("t", "n");
    Arc::new(Record::new(Box::default(), labels, stamps, expiry))
}

fn with_lock(mut machine: TestMachine, corrupt: impl FnOnce(&mut Lock)) -> TestMachine {
    let mut held = machine.state.locks().get("l").unwrap().clone();
    corrupt(&mut held);
    machine.state.restore_lock(&lock(), held);
    machine
}

fn lower_a_limit(lock: &mut Lock) {
    lock.holders[1].claim.limit = LockLimit::ONE;
}

/// Restoring a key that exists counts it again, and keeps the links of its old record.
fn with_key(mut machine: TestMachine, name: &str, expiry: Expiry) -> TestMachine {
    machine.state.restore_key(&key(name), record(expiry));
    machine
}

#[test]
#[should_panic = "the lock l has 2 holders, but one of them has the limit 1"]
fn a_holder_beyond_a_limit_is_noticed() {
    with_lock(small(), lower_a_limit).run(Op::Tick);
}

#[test]
#[should_panic = "the lock l has 2 holders, but one of them has the limit 1"]
fn a_changed_lock_of_a_large_state_is_checked() {
    with_lock(large(), lower_a_limit).run(claim("c", 2, true));
}

#[test]
#[should_panic = "the lock l is stored without a holder"]
fn a_lock_without_a_holder_is_noticed() {
    with_lock(small(), |lock| lock.holders.clear()).run(Op::Tick);
}

#[test]
#[should_panic = "the quota \"q/\" counts 647 bytes, but its keys sum to 324"]
fn a_wrong_sum_of_a_quota_is_noticed() {
    let mut machine = with_key(small(), "q/x", Expiry::Never);
    machine = with_key(machine, "q/x", Expiry::Never);
    machine.run(Op::DeletePrefix {
        prefix: "q/x".into(),
    });
}

/// No state makes a correct command miscount, so the test withholds the command's change.
#[test]
#[should_panic = "the quota \"q/\" counts 647 bytes, but its keys sum to 324"]
fn the_quotas_of_a_large_state_must_follow_the_changes() {
    let mut machine = large();
    let (op, before) = (put("q/x", ""), machine.state.quotas().clone());
    machine.run(op.clone());
    machine.state.assert_consistent(&op, &[], before);
}

#[test]
#[should_panic = "the key x has the lease 8, which is gone"]
fn a_key_without_its_lease_is_noticed() {
    with_key(small(), "x", Expiry::Lease(LeaseId(8))).run(Op::Tick);
}

#[test]
#[should_panic = "the lease 9 lists q/k, which is not its key"]
fn a_lease_that_lists_another_key_is_noticed() {
    with_key(small(), "q/k", Expiry::Never).run(Op::Tick);
}

#[test]
#[should_panic = "the lease 9 does not list its key q/k"]
fn a_key_that_its_lease_does_not_list_is_noticed() {
    let mut machine = small();
    machine.state.unlist_leased_keys();
    machine.run(Op::Tick);
}

#[test]
#[should_panic = "the lease 9 counts 2 keys, but has 1"]
fn a_wrong_count_of_a_lease_is_noticed() {
    with_key(small(), "q/k", Expiry::Lease(LEASE)).run(Op::Tick);
}

#[test]
#[should_panic = "the lease 9 counts 1 keys, but has 0"]
fn a_prepared_command_checks_the_changed_leases_of_a_large_state() {
    let machine = with_key(large(), "q/k", Expiry::Lease(LEASE));
    let command = machine.command(put("q/k", ""));
    drop(PreparedCommand::new(machine.state, 99, &command));
}

/// Otherwise the time to fill a store would grow with the square of its keys.
#[test]
fn what_a_command_leaves_alone_in_a_large_state_is_not_checked() {
    let machine = with_lock(large(), lower_a_limit);
    let mut machine = with_key(machine, "q/k", Expiry::Lease(LeaseId(8)));
    assert!(matches!(machine.run(put("q/x", "")), Outcome::Put { .. }));
}
