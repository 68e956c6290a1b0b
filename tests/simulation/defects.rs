//! Planted defects, each with the violation that it must cause. They show that the checks can fail.

use conclave_server::mutants::Mutant;

use crate::checks::OLD_REGISTER;
use crate::lease_checks::{ENDED_EARLY, OUTLIVED};
use crate::liveness::{ONE_LINK, SILENT_VOTER, SLOW_DISKS};
use crate::raft_checks::UNSYNCED_COMMIT;
use crate::visibility::{OLD_CONSISTENT_READ, OLD_DEFAULT_READ, WRONG_AGE};
use crate::watch_checks::LEFT_OUT;
use crate::{first_seed, simulate};

/// Each defect must be detected within this many runs.
const MAX_RUNS: u64 = 200;

/// A deliberate defect that the checks must detect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sabotage {
    Nothing,
    /// The view reports an applied index that is too high by one.
    AppliedAhead,
    /// The disk reports buffered writes as synced.
    EarlySync,
    /// A leader uses its own lease even when a voter grants a shorter one.
    OwnLease,
    /// A mutant is enabled in the server code.
    Mutant(Mutant),
}

impl Sabotage {
    /// Returns the mutant to enable in the server code.
    pub(crate) const fn mutant(self) -> Option<Mutant> {
        match self {
            Self::Mutant(mutant) => Some(mutant),
            _ => None,
        }
    }
}

/// Runs until the defect causes `violation`. Other checks may fail too.
#[expect(clippy::print_stdout, reason = "the figure that this test is for")]
fn assert_noticed(sabotage: Sabotage, violation: &str) {
    let first = first_seed();
    for (runs, seed) in (1..=MAX_RUNS).zip(first..) {
        let run = simulate(seed, sabotage);
        if let Some(wrong) = run.wrong.iter().find(|wrong| wrong.contains(violation)) {
            return println!("{sabotage:?} was noticed in run {runs}, with seed {seed}: {wrong}");
        }
    }
    panic!("{sabotage:?} did not cause `{violation}` in {MAX_RUNS} runs from seed {first}");
}

/// Defines a test for each defect, and a function that tries them all.
macro_rules! defects {
    ($($name:ident: $sabotage:expr => $violation:expr,)*) => {
        pub(crate) fn assert_all_noticed() {
            $(assert_noticed($sabotage, $violation);)*
        }

        $(#[test]
        fn $name() {
            assert_noticed($sabotage, $violation);
        })*
    };
}

defects! {
    a_consistent_read_without_a_quorum:
        Sabotage::Mutant(Mutant::ReadWithoutQuorum) => OLD_CONSISTENT_READ,
    a_lease_that_a_restarted_voter_forgets:
        Sabotage::Mutant(Mutant::RestartForgetsLease) => OLD_DEFAULT_READ,
    an_applied_index_ahead_of_its_data:
        Sabotage::AppliedAhead => OLD_REGISTER,
    an_acknowledgement_before_the_sync:
        Sabotage::EarlySync => UNSYNCED_COMMIT,
    a_lease_longer_than_that_of_the_voters:
        Sabotage::OwnLease => OLD_DEFAULT_READ,
    a_leader_with_one_link_left_that_never_gives_way:
        Sabotage::Mutant(Mutant::NeverSilent) => ONE_LINK,
    an_election_that_does_not_wait_for_syncs:
        Sabotage::Mutant(Mutant::NoWaitForVotes) => SLOW_DISKS,
    a_default_read_behind_the_followers:
        Sabotage::Mutant(Mutant::ReadBehindFollowers) => OLD_DEFAULT_READ,
    an_age_that_ignores_the_followers:
        Sabotage::Mutant(Mutant::AgeBehindFollowers) => WRONG_AGE,
    an_election_that_waits_for_a_silent_voter:
        Sabotage::Mutant(Mutant::WaitForSilentVoter) => SILENT_VOTER,
    a_renewal_that_leaves_the_deadline:
        Sabotage::Mutant(Mutant::RenewalIgnored) => ENDED_EARLY,
    a_key_that_outlives_its_lease:
        Sabotage::Mutant(Mutant::KeyOutlivesLease) => OUTLIVED,
    a_token_that_comes_again:
        Sabotage::Mutant(Mutant::TokenPerLock) => "locks at",
    a_lock_that_anybody_may_release:
        Sabotage::Mutant(Mutant::ReleaseByAnybody) => "locks at",
    a_stream_that_resumes_too_late:
        Sabotage::Mutant(Mutant::ResumeOffByOne) => LEFT_OUT,
    a_gap_that_no_watcher_is_told_of:
        Sabotage::Mutant(Mutant::SilentLag) => LEFT_OUT,
    progress_ahead_of_its_events:
        Sabotage::Mutant(Mutant::EarlyProgress) => LEFT_OUT,
}
