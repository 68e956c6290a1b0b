//! The tests and benchmark runs that supply the figures of the reliability report.

/// A test or benchmark run that supplies figures for the report.
#[derive(Debug)]
pub(crate) struct Check {
    /// The name that rows use to refer to this check.
    pub(crate) name: &'static str,
    pub(crate) program: Program,
    /// Environment variables that run the check at full length.
    pub(crate) settings: &'static [(&'static str, &'static str)],
    /// Timeout in minutes.
    pub(crate) minutes: u64,
}

/// What a check runs.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Program {
    /// A test of `tests/it`, by its full name.
    Test(&'static str),
    /// The deterministic cluster simulation.
    Simulation,
    /// The bench, with these arguments.
    Bench(&'static [&'static str]),
}

/// The environment setting that runs tests at full length.
const FULL: (&str, &str) = ("CONCLAVE_TEST_FULL", "1");
/// Environment variable for the chaos campaign's duration. `--minutes` or its default replaces the
/// value in `CHECKS`.
pub(crate) const CHAOS: &str = "CONCLAVE_TEST_CHAOS_SECONDS";

/// All checks, in the order in which they run.
pub(crate) const CHECKS: [Check; 23] = [
    Check {
        name: "chaos",
        program: Program::Test(
            "guarantees::chaos::no_promise_breaks_while_faults_of_all_kinds_overlap",
        ),
        settings: &[(CHAOS, "4500")],
        minutes: 30,
    },
    Check {
        name: "kills",
        program: Program::Test(
            "guarantees::kills::kills_of_the_leader_of_another_and_of_all_lose_no_acknowledged_write",
        ),
        settings: &[FULL],
        minutes: 120,
    },
    Check {
        name: "two of five",
        program: Program::Test(
            "guarantees::kills::five_nodes_answer_everything_with_two_of_them_dead",
        ),
        settings: &[FULL],
        minutes: 30,
    },
    Check {
        name: "leader gaps",
        program: Program::Test(
            "guarantees::gaps::writes_pause_only_briefly_when_the_leader_is_killed",
        ),
        settings: &[FULL],
        minutes: 30,
    },
    Check {
        name: "cuts of one",
        program: Program::Test("disk::power::power_cuts_of_one_node_lose_no_acknowledged_write"),
        settings: &[FULL],
        minutes: 60,
    },
    Check {
        name: "cuts of all",
        program: Program::Test(
            "disk::power::power_cuts_of_all_nodes_at_once_lose_no_acknowledged_write",
        ),
        settings: &[FULL],
        minutes: 30,
    },
    Check {
        name: "damage",
        program: Program::Test(
            "disk::damage::damage_on_a_stopped_follower_is_refused_by_name_or_without_effect",
        ),
        settings: &[FULL],
        minutes: 120,
    },
    Check {
        name: "campaign",
        program: Program::Test(
            "guarantees::linearizable::consistent_reads_and_writes_are_linearizable_under_kills_pauses_and_cuts",
        ),
        settings: &[("CONCLAVE_TEST_CAMPAIGN_SECONDS", "600")],
        minutes: 40,
    },
    Check {
        name: "thawed leaders",
        program: Program::Test(
            "guarantees::linearizable::a_thawed_leader_answers_no_default_read_from_before_its_pause",
        ),
        settings: &[("CONCLAVE_TEST_PAUSES", "200")],
        minutes: 40,
    },
    Check {
        name: "stale reads",
        program: Program::Test("guarantees::isolation::no_stale_read_is_older_than_it_says"),
        settings: &[("CONCLAVE_TEST_READS", "200000")],
        minutes: 40,
    },
    Check {
        name: "increments",
        program: Program::Test(
            "guarantees::increments::increments_count_once_each_whatever_is_cut",
        ),
        settings: &[FULL],
        minutes: 30,
    },
    Check {
        name: "fence",
        program: Program::Test("guarantees::lock_faults::a_token_that_is_too_old_never_writes"),
        settings: &[FULL],
        minutes: 30,
    },
    Check {
        name: "dead holders",
        program: Program::Test(
            "guarantees::lock_faults::a_lock_whose_holder_is_gone_is_granted_to_the_next",
        ),
        settings: &[FULL],
        minutes: 20,
    },
    Check {
        name: "resumes",
        program: Program::Test(
            "guarantees::watch_faults::watchers_that_resume_anywhere_see_every_change_once_and_in_order",
        ),
        settings: &[FULL],
        minutes: 40,
    },
    Check {
        name: "churn",
        program: Program::Test("members::members_churn::nothing_is_lost_while_the_members_change"),
        settings: &[FULL],
        minutes: 60,
    },
    Check {
        name: "snapshots",
        program: Program::Test(
            "disk::large_snapshots::a_large_snapshot_arrives_whole_or_not_at_all",
        ),
        settings: &[FULL],
        minutes: 60,
    },
    Check {
        name: "snapshot kills",
        program: Program::Test(
            "disk::large_snapshots::a_large_snapshot_arrives_whole_or_not_at_all",
        ),
        settings: &[("CONCLAVE_TEST_SNAPSHOT_KILLS", "200")],
        minutes: 60,
    },
    Check {
        name: "clocks",
        program: Program::Test(
            "guarantees::ttl::keys_expire_in_their_time_while_leaders_die_and_clocks_jump",
        ),
        settings: &[FULL],
        minutes: 40,
    },
    Check {
        name: "full disks",
        program: Program::Test(
            "disk::disk_full::full_disks_refuse_changes_and_recover_by_themselves",
        ),
        settings: &[FULL],
        minutes: 40,
    },
    Check {
        name: "full disk of one",
        program: Program::Test(
            "disk::disk_full::a_single_node_with_a_full_disk_refuses_changes_and_recovers_by_itself",
        ),
        settings: &[FULL],
        minutes: 20,
    },
    Check {
        name: "failed syncs",
        program: Program::Test(
            "disk::failed_sync::a_log_that_fails_ends_its_node_and_nothing_else",
        ),
        settings: &[FULL],
        minutes: 20,
    },
    Check {
        name: "simulation",
        program: Program::Simulation,
        settings: &[("CONCLAVE_SIM_SEEDS", "10000")],
        minutes: 120,
    },
    Check {
        name: "stalled",
        program: Program::Bench(&["--stalled", "200", "--seconds", "60"]),
        settings: &[],
        minutes: 20,
    },
];
