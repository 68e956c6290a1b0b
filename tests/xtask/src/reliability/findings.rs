//! Product bugs found by testing, and their regression tests.

/// A fixed bug.
#[derive(Debug)]
pub(super) struct FixedBug {
    pub(super) what: &'static str,
    /// How the bug was found.
    pub(super) found_by: &'static str,
    /// Regression tests, as `file::test`.
    pub(super) guards: &'static [&'static str],
}

/// All fixed bugs, newest first.
pub(super) const FINDINGS: [FixedBug; 52] = [
    FixedBug {
        what: "a joining node took its address for wrong at the first leader that did not reach it, when \
               the cluster had been without one for the 10 s before",
        found_by: "`chaos::no_promise_breaks_while_faults_of_all_kinds_overlap`",
        guards: &[
            "server/src/app/join.rs::the_time_without_a_leader_is_not_one_in_which_this_node_is_not_reached",
        ],
    },
    FixedBug {
        what: "a member that was removed in the moment in which it took over from an older one of its \
               name was answered as not found, and stayed",
        found_by: "`chaos::no_promise_breaks_while_faults_of_all_kinds_overlap`",
        guards: &["server/src/node/removal.rs::who_is_removed_by_name_while_another_takes_it_over"],
    },
    FixedBug {
        what: "files of a purged log were deleted only after the next write, which a node refuses for want \
               of space: it went on refusing",
        found_by: "reading the code",
        guards: &["server/src/storage/tests.rs::purged_files_go_by_themselves"],
    },
    FixedBug {
        what: "the dashboard missed what changed between its first read and its stream, when the stream \
               answered first",
        found_by: "reading the code",
        guards: &[
            "ui/src/model/live/resume_start_tests.rs::what_changes_before_the_first_connection_is_told",
        ],
    },
    FixedBug {
        what: "the log kept 20,000 entries below a snapshot whatever their size: 20 GiB of values of 1 \
               MiB, on disk or with `-inmem` in memory",
        found_by: "reading the code",
        guards: &["server/src/node/log_reach.rs::the_log_reaches_back_by_bytes"],
    },
    FixedBug {
        what: "the limit of open files, often 1,024, was left as it is: a log of many files, or a \
               thousand streams, ended the node",
        found_by: "reading the code",
        guards: &["tests/it/startup.rs::a_node_may_open_as_many_files_as_it_is_allowed"],
    },
    FixedBug {
        what: "a follower without room on its disk kept the leader from purging its log, until that \
               one's disk was full, too",
        found_by: "reading the code",
        guards: &[
            "server/src/network/raft_client.rs::a_peer_that_takes_no_more_is_no_end_of_the_work",
        ],
    },
    FixedBug {
        what: "log time jumped over the whole time in which no disk had room: all claims and keys with \
               a TTL ended at once when there was some again",
        found_by: "reading the code",
        guards: &["server/src/node/log_clock.rs::time_stands_still_while_nothing_is_applied"],
    },
    FixedBug {
        what: "a claim that waited was answered as not applied when there was no leader at the end of \
               the wait, although it was in the queue",
        found_by: "reading the code",
        guards: &[
            "tests/it/lock_faults.rs::one_who_waits_learns_of_its_claim_also_without_a_leader",
        ],
    },
    FixedBug {
        what: "writers that gave up freed the room of their proposals, which were still there: a \
               stalled disk could fill the leader's memory",
        found_by: "reading the code",
        guards: &["server/src/node/proposals.rs::a_writer_that_gives_up_frees_no_room"],
    },
    FixedBug {
        what: "a learner that was removed before it had its first membership waited for its cluster for \
               ever, and `-join` was ignored",
        found_by: "reading the code",
        guards: &["tests/it/large_snapshots.rs::a_large_snapshot_arrives_whole_or_not_at_all"],
    },
    FixedBug {
        what: "a removed node ended when the cluster refused it that it was to move into",
        found_by: "reading the code",
        guards: &[
            "tests/it/moving.rs::a_removed_node_that_another_cluster_refuses_goes_on_as_it_was",
        ],
    },
    FixedBug {
        what: "a stream on a removed node stayed open and told nothing any more",
        found_by: "reading the code",
        guards: &[
            "tests/it/members.rs::a_removed_follower_learns_it_and_comes_back_only_as_a_new_member",
        ],
    },
    FixedBug {
        what: "an `EventSource` whose connection broke before the first change missed what came until \
               it was back",
        found_by: "reading the code",
        guards: &["tests/it/watch_requests.rs::a_stream_begins_at_once_with_hello"],
    },
    FixedBug {
        what: "a tab that was opened behind others showed what it had read then as live when it was \
               looked at",
        found_by: "reading the code",
        guards: &[
            "ui/src/model/live/resume_start_tests.rs::what_changes_before_the_first_connection_is_told",
        ],
    },
    FixedBug {
        what: "the dashboard said \"Released.\" of a lock before the cluster had answered, and nothing \
               when it had refused",
        found_by: "reading the code",
        guards: &["ui/src/model/locks/hold.rs::who_leaves_holds_nothing_from_that_moment"],
    },
    FixedBug {
        what: "a snapshot that began while history had not taken a recursive delete of more than 16 MiB \
               yet, or as many expired values, had a record that no node could read, and took the place \
               of the last good one",
        found_by: "reading the code and trying the README",
        guards: &[
            "server/src/events/tests.rs::changes_of_one_revision_that_are_very_long_hold_up_nobody_once_they_are_taken",
        ],
    },
    FixedBug {
        what: "changes of more than 64 MiB in one revision held up applying for 5 s on every node, and \
               ended history there",
        found_by: "reading the code and trying the README",
        guards: &[
            "server/src/events/tests.rs::changes_of_one_revision_that_are_very_long_hold_up_nobody_once_they_are_taken",
        ],
    },
    FixedBug {
        what: "a node refused its log after a power cut in the moment in which a full log file was \
               followed by an empty one: the hole was looked for in the empty one",
        found_by: "reading the code and trying the README",
        guards: &["server/src/storage/tests.rs::a_log_with_a_hole_opens_up_to_it"],
    },
    FixedBug {
        what: "whoever resumed a stream at a revision from before a restore from a backup missed all \
               changes up to it without a word",
        found_by: "reading the code and trying the README",
        guards: &[
            "tests/it/watch_requests.rs::a_place_that_the_cluster_has_not_come_to_is_refused",
        ],
    },
    FixedBug {
        what: "a transaction of 128 reads of one long value made an answer of 128 MiB, and 500 through \
               a follower for what was applied",
        found_by: "reading the code and trying the README",
        guards: &[
            "server/src/state/machine/tests.rs::a_transaction_answers_with_at_most_8_mib_of_values",
        ],
    },
    FixedBug {
        what: "a leader without its majority went on calling itself ready",
        found_by: "reading the code and trying the README",
        guards: &["tests/it/failures.rs::a_leader_that_lost_its_majority_promises_nothing"],
    },
    FixedBug {
        what: "through a follower an open connection was told twice that its lock was granted; a claim \
               that was repeated under its id was told of a lock that it had lost",
        found_by: "reading the code and trying the README",
        guards: &[
            "tests/it/lock_connections.rs::a_claim_through_a_follower_is_granted_once",
            "tests/it/locks.rs::a_repeated_claim_says_how_it_stands_now",
        ],
    },
    FixedBug {
        what: "a tab whose events were filtered believed in a lost lock for a third of its TTL, up to \
               20 minutes",
        found_by: "reading the code and trying the README",
        guards: &[
            "ui/src/model/locks/hold.rs::a_long_claim_is_asked_about_often_and_at_once_when_news_are_missing",
        ],
    },
    FixedBug {
        what: "the dashboard stopped when its screen of locks was left within 50 ms of news of a lock: it \
               went on to read a list that was no longer there",
        found_by: "the browser tests of locks, LK-4",
        guards: &[
            "tests/browser/locks-screen.test.mjs::LK-9 the screen is left again and again while news of locks come, and the dashboard goes on",
        ],
    },
    FixedBug {
        what: "a follower that was back got nothing for up to a second, until openraft tried again by \
               itself: what was read there at `consistent` ended with 503 `not_caught_up`",
        found_by: "`members_churn::nothing_is_lost_while_the_members_change`",
        guards: &["tests/it/failures.rs::a_follower_that_is_back_answers_at_consistent_at_once"],
    },
    FixedBug {
        what: "a leader that thawed answered what was asked of the members from before its pause, in the \
               moment before it knew of its successor: a removal with 404, which the asker took for done, and \
               a join with `name_in_use`, at which the node gave up",
        found_by: "`chaos::no_promise_breaks_while_faults_of_all_kinds_overlap`, seed 31065604948252",
        guards: &[
            "tests/it/old_leaders.rs::a_member_that_a_frozen_leader_has_missed_is_removed_through_it",
            "tests/it/old_leaders.rs::a_node_whose_name_a_frozen_leader_takes_for_a_members_joins_through_it",
        ],
    },
    FixedBug {
        what: "a follower that nobody had read for six seconds and more called its state as old as that: it \
               remembered the first heartbeats, and none of the newest",
        found_by: "measuring idle nodes by hand",
        guards: &[
            "server/src/node/contact.rs::memory_is_bounded_while_the_state_lags",
            "tests/it/cluster.rs::a_follower_that_nobody_has_read_for_long_knows_how_old_its_state_is",
        ],
    },
    FixedBug {
        what: "a node that was to be added when its leader died, after inviting it, was added by no other \
               leader, as it was somebody already: with nobody to ask by itself it waited until \
               `-join-timeout`",
        found_by: "`chaos::no_promise_breaks_while_faults_of_all_kinds_overlap`, seed 60211612955629",
        guards: &[
            "tests/it/joins_cut_off.rs::a_node_whose_leader_dies_while_it_adds_it_is_added_by_the_next_one",
        ],
    },
    FixedBug {
        what: "a node that had missed the replacement of a member took its name for the member that was \
               gone: a removal by that name was answered with 404, and the new member stayed",
        found_by: "`chaos::no_promise_breaks_while_faults_of_all_kinds_overlap`, seed 60713695678442",
        guards: &[
            "tests/it/members.rs::a_member_is_removed_by_its_name_through_a_node_that_missed_its_replacement",
        ],
    },
    FixedBug {
        what: "an append connection that had been idle was closed when its next request had waited for less \
               than the stall time: the time counted from the last answer",
        found_by: "reading the code",
        guards: &[
            "server/src/network/raft_client.rs::a_peer_that_does_not_answer_is_given_up_once_it_was_asked",
        ],
    },
    FixedBug {
        what: "openraft takes an answer to one append for an answer to news of a commit that it gave \
               later and the peer has not seen: a leader that thawed trusted a lease that was over, and \
               answered at `default` from before its pause",
        found_by: "`linearizable::a_thawed_leader_answers_no_default_read_from_before_its_pause`, seed \
                   133689860998062, once in 200 pauses",
        guards: &[
            "server/src/network/raft_client.rs::an_answer_never_stands_for_a_request_that_was_given_later",
        ],
    },
    FixedBug {
        what: "a log of small writes counted as a third of its size: no snapshot was due after 740,000 \
               of them, and a start replayed all",
        found_by: "`kills::kills_of_the_leader_of_another_and_of_all_lose_no_acknowledged_write`",
        guards: &[
            "server/src/storage/tests.rs::small_entries_count_for_a_snapshot_as_what_the_log_has",
        ],
    },
    FixedBug {
        what: "a node whose log failed while it began a new file ended, as it should, but did not say why: \
               what fails outside a sync ended no log",
        found_by: "`failed_sync::a_log_that_fails_ends_its_node_and_nothing_else`",
        guards: &[
            "server/src/storage/tests.rs::a_log_that_could_not_begin_a_new_file_takes_nothing_more",
        ],
    },
    FixedBug {
        what: "a node that was added by a leader that died over it took its own name, which was in use by \
               itself, for another's, and ended when it needed more than 5 s to catch up",
        found_by: "`chaos::no_promise_breaks_while_faults_of_all_kinds_overlap`, seed 50531237066466",
        guards: &["server/src/app/join.rs::a_name_that_this_node_has_itself_is_no_refusal"],
    },
    FixedBug {
        what: "a node whose leader died between inviting and adding it ended, because the next leader \
               found it to be somebody already; and what begins anew in one process found its own log \
               locked",
        found_by: "`chaos::no_promise_breaks_while_faults_of_all_kinds_overlap`, seed 104101532172454",
        guards: &[
            "tests/it/joins_cut_off.rs::a_join_whose_leader_dies_is_finished_by_the_next_one",
        ],
    },
    FixedBug {
        what: "the dashboard released a claim while its renewal was under way, and said that this failed",
        found_by: "the browser tests of locks, LK-3",
        guards: &[
            "ui/src/model/locks/hold.rs::a_claim_that_was_given_up_is_released_once_its_renewal_has_ended",
        ],
    },
    FixedBug {
        what: "an outcome that repeats a repetition, nested often enough, used up the stack of its reader",
        found_by: "writing the fuzz target of peer frames",
        guards: &["server/src/state/outcome.rs::a_repetition_repeats_no_repetition"],
    },
    FixedBug {
        what: "a node cut off from its cluster said up to a second too late that a claim is lost",
        found_by: "writing the simulation of locks",
        guards: &[
            "server/src/node/locks.rs::a_claim_that_cannot_be_renewed_is_lost_before_its_time_is_over",
        ],
    },
    FixedBug {
        what: "one flipped bit in `node.json` could make a node another member",
        found_by: "`damage::damage_on_a_stopped_follower_is_refused_by_name_or_without_effect`",
        guards: &["server/src/storage/directory.rs::one_flipped_bit_makes_no_other_identity"],
    },
    FixedBug {
        what: "a joining node gave up when nobody knew what had become of its join, long before \
               `-join-timeout`",
        found_by: "`chaos::no_promise_breaks_while_faults_of_all_kinds_overlap`, seed 4",
        guards: &[
            "server/src/app/join.rs::a_join_of_unknown_outcome_is_asked_for_again",
            "server/src/app/join.rs::only_an_answer_that_may_change_is_asked_for_again",
        ],
    },
    FixedBug {
        what: "a key that was put again with exactly the same deadline never expired, except on nodes \
               that had it from a snapshot",
        found_by: "`ttl::keys_expire_in_their_time_while_leaders_die_and_clocks_jump`",
        guards: &[
            "server/src/state/machine/tests.rs::a_put_that_ends_when_the_one_before_would_have_still_ends",
        ],
    },
    FixedBug {
        what: "connections of a peer that had vanished stayed open for ever, and after about ten short \
               partitions there were 512, with which a node accepts no other",
        found_by: "the browser tests of failures, F-3",
        guards: &["tests/it/half_open.rs::connections_of_a_peer_that_vanished_do_not_keep_it_out"],
    },
    FixedBug {
        what: "a node whose Raft core had panicked stayed up and called itself leader",
        found_by: "the mutant M16",
        guards: &["server/src/app/start.rs::a_raft_that_has_panicked_is_noticed"],
    },
    FixedBug {
        what: "a hand-over to a voter that does not answer held up writes for two seconds",
        found_by: "`members_churn::nothing_is_lost_while_the_members_change`",
        guards: &["tests/it/members_wrong.rs::a_hand_over_to_a_dead_member_is_refused"],
    },
    FixedBug {
        what: "a browser that sends no Fetch Metadata, over plain HTTP to another host, took a lock by \
               looking at its address",
        found_by: "the browser tests of locks",
        guards: &[
            "tests/browser/locks.test.mjs::a browser that names no Fetch Metadata takes no lock by looking",
            "server/src/http/api/locks.rs::only_lock_clients_claim",
        ],
    },
    FixedBug {
        what: "an `EventSource` gave up for good at the 503 of a node that was starting",
        found_by: "the browser tests of streams",
        guards: &[
            "tests/browser/streams.test.mjs::an EventSource whose node is killed resumes without loss and without repeats",
        ],
    },
    FixedBug {
        what: "a wholly garbled history passed for a new one, as sled opens such a log as an empty one",
        found_by: "`key_history::a_damaged_history_is_set_aside_and_the_node_serves`",
        guards: &["tests/it/key_history.rs::a_damaged_history_is_set_aside_and_the_node_serves"],
    },
    FixedBug {
        what: "a JSON array was taken for an object whose fields may all be missing",
        found_by: "the tests of bad bodies in `transactions::` and `locks::`",
        guards: &[
            "tests/it/transactions.rs::what_is_no_transaction_is_refused_clearly",
            "tests/it/locks.rs::names_and_times_have_their_limits",
        ],
    },
    FixedBug {
        what: "a follower called its state up to 1.2 s younger than it was, after a pause or a healed \
               partition: a heartbeat counted from its arrival",
        found_by: "`isolation::no_stale_read_is_older_than_it_says`",
        guards: &[
            "server/src/node/contact.rs::a_heartbeat_counts_from_when_it_was_sent",
            "server/src/node/contact.rs::only_a_heartbeat_that_answers_a_reply_is_dated",
            "tests/it/isolation.rs::no_stale_read_is_older_than_it_says",
        ],
    },
    FixedBug {
        what: "a node refused its own log after a power cut that left a block of the last record \
               unwritten; and again, when reading it had made data of the hole",
        found_by: "`power::power_cuts_of_one_node_lose_no_acknowledged_write`",
        guards: &[
            "tests/it/power.rs::a_log_whose_last_write_reached_the_disk_in_part_opens",
            "server/src/storage/tests.rs::a_log_with_a_hole_opens_up_to_it",
        ],
    },
    FixedBug {
        what: "a panic when Raft stopped within a batch of proposals",
        found_by: "the simulation",
        guards: &[
            "server/src/node/proposals.rs::a_raft_that_stops_within_a_batch_leaves_its_rest_unknown",
        ],
    },
];

#[cfg(test)]
mod tests {
    use std::{fs, path::Path};

    use super::*;

    /// Returns whether a file's text declares a test with this name.
    fn declares(text: &str, file: &str, name: &str) -> bool {
        if file.ends_with(".mjs") {
            return ['\'', '"']
                .iter()
                .any(|quote| text.contains(&format!("test({quote}{name}{quote}")));
        }
        let lines: Vec<_> = text.lines().map(str::trim).collect();
        let head = format!("fn {name}()");
        let at = lines
            .iter()
            .position(|line| line.trim_start_matches("async ").starts_with(&head));
        let before = &lines[..at.unwrap_or(0)];
        let mut attributes = before
            .iter()
            .rev()
            .take_while(|line| line.starts_with("#["));
        attributes.any(|line| line.starts_with("#[test]") || line.starts_with("#[tokio::test"))
    }

    #[test]
    fn every_test_that_guards_is_there() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        for finding in &FINDINGS {
            for guard in finding.guards {
                let (file, name) = guard.split_once("::").unwrap();
                let text = fs::read_to_string(root.join(file));
                let text = text.unwrap_or_else(|error| panic!("{file}: {error}"));
                assert!(declares(&text, file, name), "no test {guard}");
            }
        }
    }

    #[test]
    fn every_test_that_found_something_is_there() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../it");
        let words = FINDINGS
            .iter()
            .flat_map(|finding| finding.found_by.split('`'));
        for named in words.filter(|word| word.contains("::")) {
            let (module, name) = named.split_once("::").unwrap();
            let file = format!("{module}.rs");
            let text = fs::read_to_string(root.join(&file));
            let text = text.unwrap_or_else(|error| panic!("{file}: {error}"));
            assert!(
                name.is_empty() || declares(&text, &file, name),
                "no test {named}"
            );
        }
    }

    #[test]
    fn a_test_is_declared_by_its_attribute() {
        let text = "#[test]\nfn a() {}\n    #[tokio::test]\n    async fn b() {}\nfn c() {}\n";
        for (name, is_test) in [("a", true), ("b", true), ("c", false), ("d", false)] {
            assert_eq!(declares(text, "x.rs", name), is_test, "{name}");
        }
        assert!(declares("test('a b', async", "x.mjs", "a b"));
        assert!(!declares("test('a b', async", "x.mjs", "a"));
    }
}
