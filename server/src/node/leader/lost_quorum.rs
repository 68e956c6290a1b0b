//! Pauses the heartbeats of a leader that has lost its quorum but still reaches some voters. Each
//! heartbeat would renew their lease and keep them from electing another leader.
//!
//! The leader pauses only if a voter has responded since the quorum was lost. That never happens
//! with three voters or with a fully isolated leader, so there the first heartbeat that gets
//! through restores the quorum.

use std::time::Duration;

/// Returns whether heartbeats are paused, `lost_for` after the last quorum acknowledgement.
/// `newest` is the age of the latest response from any voter.
///
/// The leader alternates between pausing and sending. The voter that still responds may be the only
/// one whose log is recent enough to win an election. A pause therefore lasts three leases: one for
/// that voter's lease to expire, one for its election timeout, one for the election.
pub(in crate::node) fn is_silent(lost_for: Duration, newest: Duration, lease: Duration) -> bool {
    let answers_alone = lost_for.saturating_sub(newest) > lease / 2;
    let phase = lost_for.saturating_sub(lease).as_nanos() / (3 * lease).as_nanos().max(1);
    answers_alone && lost_for > lease && phase.is_multiple_of(2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_leader_that_some_voters_still_answer_is_silent_now_and_then() {
        let ms = Duration::from_millis;
        let silent = |lost_for, newest| is_silent(ms(lost_for), ms(newest), ms(800));
        assert!(!silent(700, 10), "the lease is still valid");
        assert!(silent(900, 10));
        assert!(silent(2_300, 1_410));
        assert!(silent(3_100, 2_200), "an election needs up to 2 s");
        assert!(!silent(3_300, 10), "heartbeats resume after the pause");
        assert!(silent(5_700, 10));
        assert!(!silent(900, 850), "no voter responds");
    }
}
