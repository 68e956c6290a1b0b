//! Asserts that the state's applied index, log time and fencing tokens never fall (invariants 1, 7
//! and 18). Only builds with debug assertions check this, so it never stops a released node.

use conclave_state::{Change, ChangeSet, LockChangeKind, State};

/// The highest numbers that one state machine has had.
#[derive(Debug, Default)]
pub(super) struct HighWaterMarks {
    index: u64,
    log_time_ms: u64,
    token: u64,
}

impl HighWaterMarks {
    /// Checks the state after the entry at `index`, and that entry's changes.
    pub(super) fn check_entry(&mut self, index: u64, state: &State, sets: &[ChangeSet]) {
        if !cfg!(debug_assertions) {
            return;
        }
        self.check_position(index, state);
        for change in sets.iter().flat_map(|set| &set.changes) {
            if let Change::Lock(claim) = change
                && claim.kind == LockChangeKind::Granted
            {
                raise("fencing token", &mut self.token, claim.token.unwrap_or(0));
            }
        }
    }

    /// Checks a snapshot's state at `index` against the state that it replaces.
    pub(super) fn check_snapshot(&mut self, index: u64, old: &State, new: &State) {
        if !cfg!(debug_assertions) {
            return;
        }
        self.check_position(index, new);
        let mut granted_since = Vec::new();
        for (name, lock) in new.locks().from("") {
            let before = old.locks().get(name);
            let is_new = |token: &u64| before.is_none_or(|it| it.holder_of_token(*token).is_none());
            granted_since.extend(lock.holders.iter().map(|it| it.token).filter(is_new));
        }
        granted_since.sort_unstable();
        for token in granted_since {
            raise("fencing token", &mut self.token, token);
        }
    }

    fn check_position(&mut self, index: u64, state: &State) {
        raise("applied index", &mut self.index, index);
        raise("log time", &mut self.log_time_ms, state.log_time_ms());
    }
}

fn raise(what: &str, mark: &mut u64, value: u64) {
    debug_assert!(
        value >= *mark,
        "the state's {what} fell from {mark} to {value}"
    );
    *mark = value;
}

#[cfg(test)]
#[cfg(debug_assertions)]
mod tests {
    use conclave_state::{Claim, Lock, LockLimit, LockName, SessionId};

    use super::*;

    /// A state with one held lock.
    fn state(log_time_ms: u64, token: u64) -> State {
        let holder = Claim {
            session: SessionId(1),
            owner: "owner".into(),
            node: "node".into(),
            ttl_ms: 1,
            deadline_ms: 1,
            since_ms: 0,
            limit: LockLimit::ONE,
        };
        let lock = Lock::held(holder, token);
        let mut state = State::restore(1, log_time_ms, 0);
        state.restore_lock(&LockName::try_from("a").unwrap(), lock);
        state
    }

    fn install_over_fives(index: u64, log_time_ms: u64, token: u64) {
        let mut marks = HighWaterMarks::default();
        marks.check_snapshot(5, &State::default(), &state(5, 5));
        marks.check_snapshot(index, &state(5, 5), &state(log_time_ms, token));
    }

    fn grant_tokens(tokens: [u64; 2]) {
        let (mut marks, mut state) = (HighWaterMarks::default(), state(5, 1));
        for (index, token) in (8..).zip(tokens) {
            let set = ChangeSet::of_restore((1, index), (5, 0), state.continue_at(token));
            marks.check_entry(index, &state, &[set]);
        }
    }

    #[test]
    #[should_panic(expected = "applied index fell from 5 to 4")]
    fn a_snapshot_must_not_lower_the_index() {
        install_over_fives(4, 5, 5);
    }

    #[test]
    #[should_panic(expected = "log time fell from 5 to 4")]
    fn a_snapshot_must_not_lower_the_log_time() {
        install_over_fives(6, 4, 5);
    }

    #[test]
    #[should_panic(expected = "fencing token fell from 5 to 4")]
    fn a_snapshot_must_not_lower_a_token() {
        install_over_fives(6, 5, 4);
    }

    #[test]
    #[should_panic(expected = "fencing token fell from 5 to 4")]
    fn a_grant_must_not_lower_the_token() {
        grant_tokens([5, 4]);
    }
}
