//! The mutants: each defect, the test that detects it, and the expected failure message.

/// A deliberate defect defined in `server/src/mutants.rs`.
#[derive(Debug)]
pub(crate) struct MutantSpec {
    pub(crate) id: &'static str,
    pub(crate) what: &'static str,
    /// Full name of the test in `tests/api` or `tests/it` that detects the defect.
    pub(crate) check: &'static str,
    /// A fragment of the expected failure message.
    pub(crate) words: &'static str,
    /// Time limit for detection, in seconds.
    pub(crate) budget: u64,
}

/// All mutants, in order.
pub(crate) const MUTANTS: [MutantSpec; 21] = [
    MutantSpec {
        id: "M1",
        what: "an append is acknowledged before it is synced",
        check: "disk::stalled_disks::a_write_that_no_majority_has_synced_is_not_acknowledged",
        words: "acknowledged with one disk of three",
        budget: 60,
    },
    MutantSpec {
        id: "M2",
        what: "a vote is granted before it is synced",
        check: "disk::stalled_disks::a_vote_that_is_not_synced_elects_nobody",
        words: "elected by one disk",
        budget: 60,
    },
    MutantSpec {
        id: "M3",
        what: "a `consistent` read skips the quorum check",
        check: "guarantees::isolation::a_cut_off_leader_refuses_what_needs_a_quorum_and_tells_its_age",
        words: "failed: status 200",
        budget: 60,
    },
    MutantSpec {
        id: "M4",
        what: "a read does not wait until its read index is applied",
        check: "guarantees::isolation::a_node_that_has_much_to_catch_up_on_shows_the_newest_at_consistent_or_nothing",
        words: "older than what was acknowledged",
        budget: 60,
    },
    MutantSpec {
        id: "M5",
        what: "a retried request with the same id is applied again",
        check: "requests::a_repeated_write_of_any_kind_gets_its_first_outcome",
        words: "failed: status 201",
        budget: 60,
    },
    MutantSpec {
        id: "M6",
        what: "a forwarded write with an unknown outcome is retried as a new request",
        check: "guarantees::increments::increments_count_once_each_whatever_is_cut",
        words: "increments succeeded",
        budget: 240,
    },
    MutantSpec {
        id: "M7",
        what: "each node computes TTL deadlines from its own clock",
        check: "guarantees::ttl::a_key_lives_for_its_time_and_not_for_much_longer",
        words: "equal states on all nodes: not within",
        budget: 90,
    },
    MutantSpec {
        id: "M8",
        what: "the changes of one command are ordered differently on each node",
        check: "watch::every_node_tells_the_changes_of_one_revision_in_the_same_order",
        words: "another order at",
        budget: 60,
    },
    MutantSpec {
        id: "M9",
        what: "a snapshot is written in place, without sync and rename",
        check: "disk::power::power_cuts_of_one_node_lose_no_acknowledged_write",
        words: "has healed without need",
        budget: 300,
    },
    MutantSpec {
        id: "M10",
        what: "fencing tokens restart at 1 after a lock becomes free",
        check: "locks::a_write_under_a_lock_is_applied_only_while_it_is_held_under_that_token",
        words: "failed: status 200",
        budget: 60,
    },
    MutantSpec {
        id: "M11",
        what: "a lock release ignores the session and fencing token",
        check: "locks::only_the_holder_releases_unless_somebody_forces_it",
        words: "failed: status 200",
        budget: 60,
    },
    MutantSpec {
        id: "M12",
        what: "a watch resumes one revision too late",
        check: "watch::a_last_event_id_wins_over_since_and_counts_on_every_node",
        words: "changes: not from",
        budget: 60,
    },
    MutantSpec {
        id: "M13",
        what: "a lagging watcher misses changes, and no gap is reported",
        check: "guarantees::watch_gaps::a_gap_is_always_announced",
        words: "Reliable: ",
        budget: 240,
    },
    MutantSpec {
        id: "M14",
        what: "watchers receive a change before it is committed",
        check: "guarantees::isolation::a_watcher_of_a_cut_off_leader_is_told_of_nothing_that_is_never_committed",
        words: "told of what was never there",
        budget: 60,
    },
    MutantSpec {
        id: "M15",
        what: "a snapshot records an applied index newer than its state",
        check: "guarantees::failures::twenty_kills_of_a_single_node_lose_no_acknowledged_write",
        words: "writes are wrong on node0",
        budget: 120,
    },
    MutantSpec {
        id: "M16",
        what: "a wiped node rejoins with its old id",
        check: "process::startup::a_wiped_node_rejoins_under_its_name_with_a_new_id",
        // The leader does not replicate to a member that lacks entries that it had acknowledged.
        words: "no leader is known",
        budget: 90,
    },
    MutantSpec {
        id: "M17",
        what: "a multi-master write is acknowledged before it is synced",
        check: "guarantees::multi_master::a_write_is_answered_after_its_sync",
        words: "answered before the sync",
        budget: 60,
    },
    MutantSpec {
        id: "M22",
        what: "an access token's prefixes are not checked",
        check: "permissions::every_route_checks_every_kind_of_token",
        words: "wrong access",
        budget: 60,
    },
    MutantSpec {
        id: "M23",
        what: "streams stay open after their access token is revoked",
        check: "guarantees::tokens::streams_and_held_locks_end_with_their_token",
        words: "outlives its token",
        budget: 60,
    },
    MutantSpec {
        id: "M29",
        what: "the leader raises the data format without asking the members",
        check: "data_format::the_format_stays_while_a_member_is_down",
        words: "switched without a member",
        budget: 60,
    },
    MutantSpec {
        id: "M30",
        what: "a progress request of the etcd API is answered before the events up to its revision",
        check: "etcd::streams::progress_follows_every_event_up_to_its_revision",
        words: "early progress",
        budget: 60,
    },
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ci_runs_the_test_of_every_mutant() {
        let config = include_str!("../../../../../.config/nextest.toml");
        let (_, left_out) = config.split_once("default-filter").unwrap();
        for filter in left_out.split("test(").skip(1) {
            let (name, _) = filter.split_once(')').unwrap();
            assert!(
                MUTANTS.iter().all(|mutant| !mutant.check.contains(name)),
                "{name}"
            );
        }
    }
}
