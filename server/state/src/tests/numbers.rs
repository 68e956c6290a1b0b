//! Sessions and tokens never repeat.

use super::*;

fn granted(machine: &mut TestMachine, limit: u64) -> (u64, u64) {
    match machine.run(claim("a", limit, false)) {
        Outcome::LockGranted { session, token, .. } => (session.0, token),
        other => panic!("{other:?}"),
    }
}

/// Returns the session, token and revision of each holder.
fn holders(machine: &TestMachine) -> Vec<(u64, u64, u64)> {
    let all = &machine.state.locks().get("l").unwrap().holders;
    all.iter()
        .map(|it| (it.claim.session.0, it.token, it.revision))
        .collect()
}

#[test]
fn only_the_first_number_counts_the_clock() {
    let mut machine = TestMachine::new();
    machine.wall_time_ms = NUMBER_EPOCH_MS + 5;
    assert_eq!(granted(&mut machine, 9), (5_000, 5_001));
    machine.wall_time_ms += 1_000;
    assert_eq!(granted(&mut machine, 9), (5_002, 5_003));
    machine.index = 6_000;
    assert_eq!(granted(&mut machine, 9), (6_001, 6_002));
    assert_eq!(holders(&machine)[1], (5_002, 5_003, 3));
}

#[test]
fn a_clock_before_2026_or_far_ahead_does_not_count() {
    for wall_time_ms in [0, NUMBER_EPOCH_MS + (1_u64 << 52).div_ceil(1_000), u64::MAX] {
        let mut machine = TestMachine {
            wall_time_ms,
            ..TestMachine::new()
        };
        assert_eq!(granted(&mut machine, 1), (2, 3));
    }
}

#[test]
fn claims_from_before_the_switch_keep_their_numbers() {
    let mut machine = TestMachine::of_format(BINARY_FORMAT);
    machine.wall_time_ms = NUMBER_EPOCH_MS + 5;
    assert_eq!(granted(&mut machine, 1), (2, 2));
    machine.run(claim("b", 1, true));
    machine.switch();
    machine.run(leave(SessionId(2)));
    assert_eq!(holders(&machine), [(3, 5_000, 5)]);
}

#[test]
fn a_view_is_older_than_a_session_until_it_has_applied_its_claim() {
    for format in [BINARY_FORMAT, SHARING_FORMAT] {
        let mut machine = TestMachine::of_format(format);
        machine.wall_time_ms = NUMBER_EPOCH_MS + 5;
        for _ in 0..2 {
            let before = machine.view();
            let session = SessionId(granted(&mut machine, 1).0);
            assert!(before.is_older_than(session) && !machine.view().is_older_than(session));
            machine.run(leave(session));
        }
    }
}

#[test]
fn a_restore_gives_each_holder_a_new_session_and_token() {
    for (revision, first) in [(100, 5_005), (9_000, 9_000)] {
        let mut machine = TestMachine::new();
        machine.wall_time_ms = NUMBER_EPOCH_MS + 5;
        for owner in ["a", "b", "waiter"] {
            machine.run(claim(owner, 2, true));
        }
        let changes = machine.state.continue_at(revision);
        let expected = [
            (first, first + 1, revision),
            (first + 2, first + 3, revision),
        ];
        assert_eq!((holders(&machine), changes.len()), (expected.to_vec(), 5));
        assert_eq!(machine.state.next_deadline_ms(), Some(1_000));
        assert_eq!(machine.reloaded().state.hash(), machine.state.hash());

        // The limits stay, and the old sessions are gone.
        machine.index = revision;
        let refused = machine.run(claim("c", 9, false));
        assert!(matches!(
            refused,
            Outcome::Rejected(Rejection::LockHeld { position: 1, .. })
        ));
        let lost = Rejection::LockLost {
            token: Some(first + 1),
        };
        assert_eq!(
            machine.run(renew(SessionId(5_000))),
            Outcome::Rejected(lost)
        );
    }
}
