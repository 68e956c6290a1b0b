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
        what: "After 10 s without a leader, one failed attempt to reach a joining node made that \
               node treat its own address as wrong.",
        found_by: "`chaos::no_promise_breaks_while_faults_of_all_kinds_overlap`",
        guards: &[
            "server/src/app/join.rs::the_time_without_a_leader_is_not_one_in_which_this_node_is_not_reached",
        ],
    },
    FixedBug {
        what: "Removing a member while it was replacing an older member of the same name returned \
               \"not found\", and the member stayed.",
        found_by: "`chaos::no_promise_breaks_while_faults_of_all_kinds_overlap`",
        guards: &["server/src/node/removal.rs::who_is_removed_by_name_while_another_takes_it_over"],
    },
    FixedBug {
        what: "Purged log files were deleted only after the next write. A node with a full disk \
               refuses writes, so it never recovered.",
        found_by: "reading the code",
        guards: &["server/src/storage/tests.rs::purged_files_go_by_themselves"],
    },
    FixedBug {
        what: "The dashboard missed changes between its first read and the start of its watch \
               stream when the stream responded first.",
        found_by: "reading the code",
        guards: &[
            "ui/src/model/live/resume_start_tests.rs::what_changes_before_the_first_connection_is_told",
        ],
    },
    FixedBug {
        what: "The log kept 20,000 entries before a snapshot, regardless of size. With 1 MiB \
               values that took 20 GiB of disk, or of memory with `-inmem`.",
        found_by: "reading the code",
        guards: &["server/src/node/log_reach.rs::the_log_reaches_back_by_bytes"],
    },
    FixedBug {
        what: "The node did not raise its open-file limit, often 1,024. Many log files or a \
               thousand streams made it exit.",
        found_by: "reading the code",
        guards: &["tests/it/startup.rs::a_node_may_open_as_many_files_as_it_is_allowed"],
    },
    FixedBug {
        what: "A follower with a full disk kept the leader from purging its log, until the \
               leader's disk was full too.",
        found_by: "reading the code",
        guards: &[
            "server/src/network/raft_client.rs::a_peer_that_takes_no_more_is_no_end_of_the_work",
        ],
    },
    FixedBug {
        what: "The TTL clock jumped over the period in which all disks were full. Once there was \
               space, all locks and keys with a TTL expired at once.",
        found_by: "reading the code",
        guards: &["server/src/node/log_clock.rs::time_stands_still_while_nothing_is_applied"],
    },
    FixedBug {
        what: "A queued lock request was reported as not applied if there was no leader when its \
               wait ended.",
        found_by: "reading the code",
        guards: &[
            "tests/it/lock_faults.rs::one_who_waits_learns_of_its_claim_also_without_a_leader",
        ],
    },
    FixedBug {
        what: "Proposals of clients that gave up stayed queued but no longer counted toward the \
               limit. A stalled disk could fill the leader's memory.",
        found_by: "reading the code",
        guards: &["server/src/node/proposals.rs::a_writer_that_gives_up_frees_no_room"],
    },
    FixedBug {
        what: "A learner removed before it received its first membership waited for its cluster \
               forever and ignored `-join`.",
        found_by: "reading the code",
        guards: &["tests/it/large_snapshots.rs::a_large_snapshot_arrives_whole_or_not_at_all"],
    },
    FixedBug {
        what: "A removed node exited when another cluster refused its request to join.",
        found_by: "reading the code",
        guards: &[
            "tests/it/moving.rs::a_removed_node_that_another_cluster_refuses_goes_on_as_it_was",
        ],
    },
    FixedBug {
        what: "A watch stream on a removed node stayed open but delivered no more events.",
        found_by: "reading the code",
        guards: &[
            "tests/it/members.rs::a_removed_follower_learns_it_and_comes_back_only_as_a_new_member",
        ],
    },
    FixedBug {
        what: "An `EventSource` that lost its connection before the first change missed all \
               changes until it reconnected.",
        found_by: "reading the code",
        guards: &["tests/api/watch_requests.rs::a_stream_begins_at_once_with_hello"],
    },
    FixedBug {
        what: "A dashboard tab opened in the background later showed its outdated first read as \
               live data.",
        found_by: "reading the code",
        guards: &[
            "ui/src/model/live/resume_start_tests.rs::what_changes_before_the_first_connection_is_told",
        ],
    },
    FixedBug {
        what: "The dashboard showed \"Released.\" for a lock before the cluster responded, and no \
               error if the release was refused.",
        found_by: "reading the code",
        guards: &["ui/src/model/locks/hold.rs::who_leaves_holds_nothing_from_that_moment"],
    },
    FixedBug {
        what: "A snapshot was unreadable if it began before the key history had stored a recursive \
               delete or expiry of over 16 MiB. It still replaced the last good snapshot.",
        found_by: "reading the code and following the README",
        guards: &[
            "server/src/events/tests.rs::changes_of_one_revision_that_are_very_long_hold_up_nobody_once_they_are_taken",
        ],
    },
    FixedBug {
        what: "Over 64 MiB of changes in one revision blocked the state machine for 5 s on every \
               node and stopped the key history.",
        found_by: "reading the code and following the README",
        guards: &[
            "server/src/events/tests.rs::changes_of_one_revision_that_are_very_long_hold_up_nobody_once_they_are_taken",
        ],
    },
    FixedBug {
        what: "A node rejected its log after a power cut during log file rotation. Recovery looked \
               for the torn write in the new, empty file.",
        found_by: "reading the code and following the README",
        guards: &["server/src/storage/tests.rs::a_log_with_a_hole_opens_up_to_it"],
    },
    FixedBug {
        what: "After a restore from backup, a watch that resumed at a revision ahead of the \
               cluster silently missed all changes up to that revision.",
        found_by: "reading the code and following the README",
        guards: &[
            "tests/api/watch_requests.rs::a_place_that_the_cluster_has_not_come_to_is_refused",
        ],
    },
    FixedBug {
        what: "A transaction that read one large value 128 times produced a 128 MiB response. \
               Through a follower it returned 500, although it was applied.",
        found_by: "reading the code and following the README",
        guards: &[
            "server/src/state/machine/tests.rs::a_transaction_answers_with_at_most_8_mib_of_values",
        ],
    },
    FixedBug {
        what: "A leader that had lost its majority still reported itself ready.",
        found_by: "reading the code and following the README",
        guards: &["tests/it/failures.rs::a_leader_that_lost_its_majority_promises_nothing"],
    },
    FixedBug {
        what: "A lock connection through a follower received its grant twice. A lock request \
               retried with the same id reported a lock that it had since lost.",
        found_by: "reading the code and following the README",
        guards: &[
            "tests/api/lock_connections.rs::a_claim_through_a_follower_is_granted_once",
            "tests/api/locks.rs::a_repeated_claim_says_how_it_stands_now",
        ],
    },
    FixedBug {
        what: "A dashboard tab with an event filter showed a lost lock as held for a third of its \
               TTL, up to 20 minutes.",
        found_by: "reading the code and following the README",
        guards: &[
            "ui/src/model/locks/hold.rs::a_long_claim_is_asked_about_often_and_at_once_when_news_are_missing",
        ],
    },
    FixedBug {
        what: "The dashboard crashed when the user left the Locks page within 50 ms of a lock \
               event: it read a list that no longer existed.",
        found_by: "browser tests for locks, LK-4",
        guards: &[
            "tests/browser/locks-screen.test.mjs::LK-9 the screen is left again and again while news of locks come, and the dashboard goes on",
        ],
    },
    FixedBug {
        what: "A follower that came back received no entries for up to a second, until openraft \
               retried. Its `consistent` reads failed with 503 `not_caught_up`.",
        found_by: "`members_churn::nothing_is_lost_while_the_members_change`",
        guards: &["tests/it/failures.rs::a_follower_that_is_back_answers_at_consistent_at_once"],
    },
    FixedBug {
        what: "A deposed leader briefly used its old membership after a pause. A removal got 404, \
               which the client treated as success. A joining node got `name_in_use` and gave up.",
        found_by: "`chaos::no_promise_breaks_while_faults_of_all_kinds_overlap`, seed 31065604948252",
        guards: &[
            "tests/it/old_leaders.rs::a_member_that_a_frozen_leader_has_missed_is_removed_through_it",
            "tests/it/old_leaders.rs::a_node_whose_name_a_frozen_leader_takes_for_a_members_joins_through_it",
        ],
    },
    FixedBug {
        what: "A follower that had served no read for six seconds or more reported its state as \
               that old. It kept the oldest heartbeats and dropped the newest.",
        found_by: "measuring idle nodes",
        guards: &[
            "server/src/node/contact.rs::memory_is_bounded_while_the_state_lags",
            "tests/it/unread_follower.rs::a_follower_that_nobody_has_read_for_long_knows_how_old_its_state_is",
        ],
    },
    FixedBug {
        what: "If the leader died between inviting and adding a node, later leaders refused the \
               node because it already had an id. With no member to contact, it waited until \
               `-join-timeout`.",
        found_by: "`chaos::no_promise_breaks_while_faults_of_all_kinds_overlap`, seed 60211612955629",
        guards: &[
            "tests/it/joins_cut_off.rs::a_node_whose_leader_dies_while_it_adds_it_is_added_by_the_next_one",
        ],
    },
    FixedBug {
        what: "A node that had missed a member's replacement resolved the name to the old member. \
               Removal by name returned 404, and the new member stayed.",
        found_by: "`chaos::no_promise_breaks_while_faults_of_all_kinds_overlap`, seed 60713695678442",
        guards: &[
            "tests/it/members.rs::a_member_is_removed_by_its_name_through_a_node_that_missed_its_replacement",
        ],
    },
    FixedBug {
        what: "An idle append connection timed out too early on its next request, because the \
               timeout counted from the last response.",
        found_by: "reading the code",
        guards: &[
            "server/src/network/raft_client.rs::a_peer_that_does_not_answer_is_given_up_once_it_was_asked",
        ],
    },
    FixedBug {
        what: "openraft counted an append response as acknowledging a later commit notification \
               too. After a pause, a leader relied on an expired lease and served stale `default` \
               reads.",
        found_by: "`linearizable::a_thawed_leader_answers_no_default_read_from_before_its_pause`, seed \
                   133689860998062, once in 200 pauses",
        guards: &[
            "server/src/network/raft_client.rs::an_answer_never_stands_for_a_request_that_was_given_later",
        ],
    },
    FixedBug {
        what: "Small log entries were counted at a third of their size. 740,000 writes triggered \
               no snapshot, and a restart replayed them all.",
        found_by: "`kills::kills_of_the_leader_of_another_and_of_all_lose_no_acknowledged_write`",
        guards: &[
            "server/src/storage/tests.rs::small_entries_count_for_a_snapshot_as_what_the_log_has",
        ],
    },
    FixedBug {
        what: "A node that failed to create a log file exited without reporting why. Only sync \
               errors marked the log as failed.",
        found_by: "`failed_sync::a_log_that_fails_ends_its_node_and_nothing_else`",
        guards: &[
            "server/src/storage/tests.rs::a_log_that_could_not_begin_a_new_file_takes_nothing_more",
        ],
    },
    FixedBug {
        what: "If the leader died while adding a node, the node mistook its own membership for a \
               name conflict. It exited if catching up took over 5 s.",
        found_by: "`chaos::no_promise_breaks_while_faults_of_all_kinds_overlap`, seed 50531237066466",
        guards: &["server/src/app/join.rs::a_name_that_this_node_has_itself_is_no_refusal"],
    },
    FixedBug {
        what: "If the leader died between inviting and adding a node, the node exited: the next \
               leader refused it for already having an id. Starting over in the same process \
               failed on the node's own log lock.",
        found_by: "`chaos::no_promise_breaks_while_faults_of_all_kinds_overlap`, seed 104101532172454",
        guards: &[
            "tests/it/joins_cut_off.rs::a_join_whose_leader_dies_is_finished_by_the_next_one",
        ],
    },
    FixedBug {
        what: "The dashboard released a lock while a renewal was in flight, then reported a \
               failure.",
        found_by: "browser tests for locks, LK-3",
        guards: &[
            "ui/src/model/locks/hold.rs::a_claim_that_was_given_up_is_released_once_its_renewal_has_ended",
        ],
    },
    FixedBug {
        what: "Decoding a deeply nested `Outcome::Replayed` overflowed the stack.",
        found_by: "writing the fuzz target for peer frames",
        guards: &["server/src/state/outcome.rs::a_repetition_repeats_no_repetition"],
    },
    FixedBug {
        what: "A partitioned node reported a lost lock up to a second too late.",
        found_by: "writing the lock simulation",
        guards: &[
            "server/src/node/locks.rs::a_claim_that_cannot_be_renewed_is_lost_before_its_time_is_over",
        ],
    },
    FixedBug {
        what: "One flipped bit in `node.json` could give a node another member's identity.",
        found_by: "`damage::damage_on_a_stopped_follower_is_refused_by_name_or_without_effect`",
        guards: &["server/src/storage/directory.rs::one_flipped_bit_makes_no_other_identity"],
    },
    FixedBug {
        what: "A joining node gave up long before `-join-timeout` when the outcome of its join was \
               unknown.",
        found_by: "`chaos::no_promise_breaks_while_faults_of_all_kinds_overlap`, seed 4",
        guards: &[
            "server/src/app/join.rs::a_join_of_unknown_outcome_is_asked_for_again",
            "server/src/app/join.rs::only_an_answer_that_may_change_is_asked_for_again",
        ],
    },
    FixedBug {
        what: "A key rewritten with exactly the same deadline never expired, except on nodes that \
               loaded it from a snapshot.",
        found_by: "`ttl::keys_expire_in_their_time_while_leaders_die_and_clocks_jump`",
        guards: &[
            "server/src/state/machine/tests.rs::a_put_that_ends_when_the_one_before_would_have_still_ends",
        ],
    },
    FixedBug {
        what: "Half-open peer connections were never closed. After about ten short partitions a \
               node reached its limit of 512 and accepted no more.",
        found_by: "browser tests for failures, F-3",
        guards: &["tests/it/half_open.rs::connections_of_a_peer_that_vanished_do_not_keep_it_out"],
    },
    FixedBug {
        what: "A node whose Raft core had panicked kept running and reported itself as leader.",
        found_by: "mutant M16",
        guards: &["server/src/app/start.rs::a_raft_that_has_panicked_is_noticed"],
    },
    FixedBug {
        what: "A leadership transfer to an unreachable voter blocked writes for two seconds.",
        found_by: "`members_churn::nothing_is_lost_while_the_members_change`",
        guards: &["tests/it/members_wrong.rs::a_hand_over_to_a_dead_member_is_refused"],
    },
    FixedBug {
        what: "Opening a lock's URL acquired the lock if the browser sent no Fetch Metadata, as \
               with plain HTTP to a remote host.",
        found_by: "browser tests for locks",
        guards: &[
            "tests/browser/locks.test.mjs::a browser that names no Fetch Metadata takes no lock by looking",
            "server/src/http/api/locks.rs::only_lock_clients_claim",
        ],
    },
    FixedBug {
        what: "An `EventSource` stopped reconnecting after a 503 from a starting node.",
        found_by: "browser tests for streams",
        guards: &[
            "tests/browser/streams.test.mjs::an EventSource whose node is killed resumes without loss and without repeats",
        ],
    },
    FixedBug {
        what: "A completely corrupt key history was treated as new, because sled opens such a log \
               as empty.",
        found_by: "`key_history::a_damaged_history_is_set_aside_and_the_node_serves`",
        guards: &["tests/api/key_history.rs::a_damaged_history_is_set_aside_and_the_node_serves"],
    },
    FixedBug {
        what: "A JSON array was accepted in place of an object whose fields are all optional.",
        found_by: "tests for invalid request bodies in `transactions::` and `locks::`",
        guards: &[
            "tests/api/transactions.rs::what_is_no_transaction_is_refused_clearly",
            "tests/api/locks.rs::names_and_times_have_their_limits",
        ],
    },
    FixedBug {
        what: "After a pause or partition, a follower understated the age of its state by up to \
               1.2 s. It dated heartbeats by arrival, not by send time.",
        found_by: "`isolation::no_stale_read_is_older_than_it_says`",
        guards: &[
            "server/src/node/contact.rs::a_heartbeat_counts_from_when_it_was_sent",
            "server/src/node/contact.rs::only_a_heartbeat_that_answers_a_reply_is_dated",
            "tests/it/isolation.rs::no_stale_read_is_older_than_it_says",
        ],
    },
    FixedBug {
        what: "A node rejected its log after a power cut left a block of the last record \
               unwritten. This recurred when a read had made the file system report the hole as \
               data.",
        found_by: "`power::power_cuts_of_one_node_lose_no_acknowledged_write`",
        guards: &[
            "tests/it/power.rs::a_log_whose_last_write_reached_the_disk_in_part_opens",
            "server/src/storage/tests.rs::a_log_with_a_hole_opens_up_to_it",
        ],
    },
    FixedBug {
        what: "The node panicked when Raft stopped in the middle of a batch of proposals.",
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
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let words = FINDINGS
            .iter()
            .flat_map(|finding| finding.found_by.split('`'));
        for named in words.filter(|word| word.contains("::")) {
            let (module, name) = named.split_once("::").unwrap();
            let file = format!("{module}.rs");
            let read = |folder: &str| fs::read_to_string(root.join(folder).join(&file));
            let text = read("it").or_else(|_| read("api"));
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
