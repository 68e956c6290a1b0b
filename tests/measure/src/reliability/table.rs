//! The reliability guarantees, their target figures, and the tests that measure them.
//!
//! Guarantees that this command does not measure are in [`ELSEWHERE`].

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

/// A reliability guarantee: one row of the report.
#[derive(Debug)]
pub(crate) struct PromiseRow {
    pub(crate) id: &'static str,
    pub(crate) promise: &'static str,
    /// The target figure.
    pub(crate) aim: &'static str,
    /// The checks for this row, each with keywords that select its relevant output lines.
    pub(crate) figures: &'static [(&'static str, &'static [&'static str])],
    /// Thresholds for the numbers in the selected output lines.
    pub(crate) bars: &'static [Bar],
}

impl PromiseRow {
    /// Returns whether this row uses the given check.
    pub(crate) fn needs(&self, check: &str) -> bool {
        self.figures.iter().any(|(name, _)| *name == check)
    }
}

/// Returns whether any row uses this output line of a check.
pub(crate) fn is_figure(check: &str, line: &str) -> bool {
    let mut figures = ROWS.iter().flat_map(|row| row.figures);
    figures.any(|(name, words)| *name == check && words.iter().any(|word| line.contains(word)))
}

/// A threshold for a number in a row's output lines. `{}` marks the number in the pattern.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Bar {
    /// Lower bound for the sum of the matching numbers.
    Least(f64, &'static str),
    /// Upper bound for the largest matching number.
    Most(f64, &'static str),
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
        settings: &[(CHAOS, "3600")],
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

/// All rows, in order.
pub(crate) const ROWS: [PromiseRow; 19] = [
    PromiseRow {
        id: "1",
        promise: "Acknowledged writes survive `kill -9` of one node or all nodes",
        aim: "1,000 kills and 1,000,000 acknowledged writes; no write lost",
        figures: &[
            ("kills", &["of all at once"]),
            ("chaos", &["acknowledged writes", "kills of one node"]),
        ],
        bars: &[
            Bar::Least(300.0, "{} kills of the leader"),
            Bar::Least(300.0, "{} of all at once"),
            Bar::Least(1_000_000.0, "of {} acknowledged writes lost"),
        ],
    },
    PromiseRow {
        id: "2",
        promise: "Acknowledged writes survive a power cut of one node or all nodes",
        aim: "500 power cuts of one node and 100 of all nodes; no write lost; every data directory \
              opens",
        figures: &[
            ("cuts of one", &["power cuts"]),
            ("cuts of all", &["power cuts"]),
        ],
        bars: &[
            Bar::Least(500.0, "one node: {} cuts"),
            Bar::Least(100.0, "all nodes: {} cuts"),
        ],
    },
    PromiseRow {
        id: "3",
        promise: "Corrupt data is detected and never served",
        aim: "300 files corrupted on stopped followers; each node either refuses to start and \
              names the file, or reaches the cluster's state; no acknowledged write lost",
        figures: &[("damage", &["damages of stopped followers"])],
        bars: &[
            Bar::Least(300.0, "{} damages of stopped followers"),
            Bar::Least(100.0, "{} refused by name"),
        ],
    },
    PromiseRow {
        id: "4",
        promise: "Writes and `consistent` reads are linearizable",
        aim: "500,000 operations checked under five kinds of overlapping faults, with 200 leader \
              pauses; no violation; the checker reaches a result for every key",
        figures: &[
            ("chaos", &["checked on", "faults:", "at once in"]),
            ("campaign", &["operations on"]),
        ],
        bars: &[
            Bar::Least(500_000.0, "{} checked on"),
            // The comma excludes the pauses of `campaign`, whose faults do not overlap.
            Bar::Least(200.0, ", PauseLeader {}"),
        ],
    },
    PromiseRow {
        id: "5",
        promise: "`default` reads are linearizable while clocks run at the same rate",
        aim: "200 leaders paused with reads pending; no stale response",
        figures: &[("thawed leaders", &["`default`"])],
        bars: &[
            Bar::Least(200.0, "{} leaders frozen"),
            Bar::Most(0.0, "{} stale"),
        ],
    },
    PromiseRow {
        id: "6",
        promise: "A `stale` read reports its maximum age",
        aim: "200,000 reads under faults, none more than 50 ms older than reported; p99 of the \
              reported age below 100 ms without faults",
        figures: &[("stale reads", &["stale reads"])],
        bars: &[
            Bar::Least(200_000.0, "{} stale reads"),
            Bar::Most(0.0, "{} older than they said"),
            Bar::Most(100.0, "p99 {} ms"),
        ],
    },
    PromiseRow {
        id: "7",
        promise: "A retried write is applied once and returns its original result",
        aim: "100,000 increments, each retried until it succeeds; none lost or applied twice",
        figures: &[("increments", &["increments"]), ("chaos", &["increments"])],
        bars: &[Bar::Least(100_000.0, "{} increments")],
    },
    PromiseRow {
        id: "8",
        promise: "A fencing token has one holder, and writes with an old token are refused",
        aim: "1,000 lock grants; tokens only increase; no write with an old token is applied; \
              overlaps between holders without fencing are only counted",
        figures: &[("fence", &["grants"]), ("chaos", &["grants"])],
        bars: &[Bar::Least(1_000.0, "{} grants"), Bar::Most(0.0, "{} wrong")],
    },
    PromiseRow {
        id: "9",
        promise: "A dead holder's lock passes to the next waiter in bounded time",
        aim: "500 dead holders; each lock passes on within its TTL plus 3 s",
        figures: &[("dead holders", &["holders"])],
        bars: &[
            Bar::Least(500.0, "{} holders"),
            Bar::Most(3_000.0, "max {} ms after"),
        ],
    },
    PromiseRow {
        id: "10",
        promise: "A watch resumed on any node delivers every change once and in order, or reports \
                  the gap",
        aim: "2,000,000 events and 2,000 resumes across leader changes; no violation of the \
              [watch guarantees](watching.md#guarantees)",
        figures: &[("resumes", &["resumes"]), ("chaos", &["resumes"])],
        bars: &[
            Bar::Least(2_000_000.0, "{} events of"),
            Bar::Least(2_000.0, "{} resumes"),
            Bar::Most(0.0, "{} violations"),
        ],
    },
    PromiseRow {
        id: "11",
        promise: "A watcher that stops reading costs little and is disconnected",
        aim: "200 stalled watchers at full write load use less than 32 MiB and are disconnected \
              after 30 s; p99 latency of other watchers less than doubles",
        figures: &[("stalled", &["stalled", "lost to", "| 0 |", "| 200 |"])],
        bars: &[
            Bar::Most(0.0, "watchers that read: {}"),
            Bar::Most(32.0, "at most {} MiB under load"),
        ],
    },
    PromiseRow {
        id: "12",
        promise: "A full disk stops only writes and loses no data",
        aim: "20 full-disk cycles in a cluster and 20 on a single node; writes get 507 and reads \
              continue; writes resume automatically once there is space; no write lost",
        figures: &[
            ("full disks", &["full disks"]),
            ("full disk of one", &["full disks"]),
        ],
        bars: &[Bar::Least(40.0, "{} cycles")],
    },
    PromiseRow {
        id: "13",
        promise: "A node exits when a log write or sync fails, and the cluster continues",
        aim: "20 failures; the node exits within 1 s each time",
        figures: &[("failed syncs", &["logs that fail"])],
        bars: &[
            Bar::Least(20.0, "{} nodes ended"),
            Bar::Most(1_000.0, "within {} ms"),
        ],
    },
    PromiseRow {
        id: "14",
        promise: "Five nodes tolerate two failures, and writes pause only briefly when the leader \
                  dies",
        aim: "all operations succeed with two of five nodes down; write pauses of at most 1 s \
              (p50), 3 s (p99) and 5 s (max)",
        figures: &[
            ("two of five", &["two of five"]),
            ("leader gaps", &["writes paused"]),
        ],
        bars: &[
            Bar::Most(1_000.0, "p50 {} ms"),
            Bar::Most(3_000.0, "p99 {} ms"),
            Bar::Most(5_000.0, "max {} ms"),
        ],
    },
    PromiseRow {
        id: "15",
        promise: "All nodes converge to the same state after faults",
        aim: "state hashes match within 30 s of the last fault; every key can then be written and \
              read",
        figures: &[("chaos", &["equal states"])],
        bars: &[Bar::Most(30.0, "at most {} s after the last fault")],
    },
    PromiseRow {
        id: "16",
        promise: "Members can be added, removed, wiped and moved under load",
        aim: "300 membership changes; no acknowledged write lost; the cluster never splits",
        figures: &[("churn", &["changes of members"]), ("chaos", &["faults:"])],
        bars: &[Bar::Least(300.0, "{} changes of members")],
    },
    PromiseRow {
        id: "17",
        promise: "A snapshot is installed completely or not at all",
        aim: "200 kills of the sender or receiver, 100 of them during the transfer",
        figures: &[
            ("snapshots", &["was there"]),
            ("snapshot kills", &["kills of the receiver"]),
        ],
        bars: &[
            Bar::Least(100.0, "{} kills of the receiver"),
            Bar::Least(100.0, "{} of them while it was"),
        ],
    },
    PromiseRow {
        id: "18",
        promise: "Clock jumps of an hour affect neither reads nor TTLs",
        aim: "no violation; keys expire at most one election plus 1 s late",
        figures: &[
            ("clocks", &["clocks"]),
            ("chaos", &["at once in", "checked on", "faults:"]),
        ],
        bars: &[
            Bar::Most(1_000.0, "max {} ms"),
            Bar::Least(100.0, "Clock {}"),
        ],
    },
    PromiseRow {
        id: "22",
        promise: "The guarantees hold in a deterministic simulation of whole clusters",
        aim: "10,000 random seeds in one run; no failure",
        figures: &[("simulation", &["simulated clusters"])],
        bars: &[Bar::Least(10_000.0, "{} simulated clusters")],
    },
];

/// Guarantees that this command does not measure, and where they are covered.
pub(crate) const ELSEWHERE: [(&str, &str); 3] = [
    (
        "Nodes of different versions work together",
        "[`cargo xtask rolling COMMIT`](development.md#compatibility-with-earlier-versions).",
    ),
    (
        "Malformed requests do no harm",
        "`random_input::` and `http_input::`, in every CI run.",
    ),
    (
        "Half-open connections do no harm",
        "`half_open::`, in every CI run.",
    ),
];
