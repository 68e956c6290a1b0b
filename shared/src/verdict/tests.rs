//! Tests of the verdict's cases.

use serde_json::json;

use super::*;
use crate::api::access::SecurityMode;
use crate::api::cluster::{DiskStatus, MemoryStatus, StateComparison};
use crate::api::folders::FolderUsage;

/// The status of node `at` in a healthy cluster that `node0` leads.
pub(super) fn status(at: u64, voters: u64) -> NodeStatus {
    let member =
        |n| json!({"node": format!("node{n}"), "id": n, "http": "", "raft": "", "voter": true});
    let mut status = json!({
        "node": format!("node{at}"), "id": at, "cluster_id": "", "env": "", "term": 2,
        "role": if at == 0 { "leader" } else { "follower" }, "leader": "node0",
        "last_log_index": 0, "commit_index": 0, "applied_index": 0, "snapshot_index": 0,
        "purged_index": 0, "revision": 0, "state_hash": {"revision": 0, "hash": ""},
        "quorum_ack_age_ms": 10, "leader_contact_age_ms": 10, "followers": [],
        "members": (0..voters).map(member).collect::<Vec<_>>(), "watchers": 0, "locks": 0,
        "keys": 0, "bytes": 0, "uptime_ms": 0, "version": "", "ui_build": "", "now_ms": 0,
    });
    // One `json!` with all fields would exceed the compiler's recursion limit.
    let more = json!({
        "awaiting_data": false, "behind": false, "oldest_revision": 0, "state_comparisons": [],
        "diverged": [], "read_replicas": [], "non_voter": false, "joint": false, "leases": 0,
        "foreign_peers": [], "read_only": false, "round_trip_ms": 50, "security": "open",
        "secret_ids": [], "memory": MemoryStatus::default(),
    });
    for (name, value) in more.as_object().unwrap() {
        status[name] = value.clone();
    }
    serde_json::from_value(status).unwrap()
}

/// The view of the first of `reached`, which reaches only the others in that list.
pub(super) fn view(reached: &[NodeStatus]) -> ClusterStatus {
    let member = |address: &crate::MemberAddress| {
        let status = reached.iter().find(|it| it.id == address.id);
        let mut member = json!(address);
        member["reachable"] = json!(status.is_some());
        member["state"] = json!("ok");
        member["read_replica"] = json!(reached[0].read_replicas.contains(&address.id));
        member["status"] = json!(status);
        member
    };
    let cluster = json!({
        "term": 2, "quorum": {"voters": 0, "healthy": 0, "can_lose": 0},
        "members": reached[0].members.iter().rev().map(member).collect::<Vec<_>>(),
    });
    serde_json::from_value(cluster).unwrap()
}

pub(super) fn verdict(reached: &[NodeStatus], direct: &[&NodeStatus]) -> HealthVerdict {
    HealthVerdict::of(&reached[0], &view(reached), direct)
}

pub(super) fn first(count: u64, voters: u64) -> Vec<NodeStatus> {
    (0..count).map(|at| status(at, voters)).collect()
}

pub(super) fn leaderless(mut status: NodeStatus) -> NodeStatus {
    (status.role, status.leader) = (Role::Candidate, None);
    status
}

#[test]
fn a_working_cluster_names_its_failure_tolerance() {
    for (up, voters, headline, advice) in [
        (1, 1, "Single node: no replicas yet.", ""),
        (2, 2, "2 of 2 voters up. One failure stops all writes.", ""),
        (3, 3, "Healthy: 3 of 3 voters up, 1 may fail.", ""),
        (
            2,
            3,
            "node2 is down. One more failure stops all writes.",
            "Start node2, or check the network.",
        ),
        (
            4,
            5,
            "node4 is down. 4 of 5 voters up, 1 more may fail.",
            "Start node4, or check the network.",
        ),
        (
            3,
            5,
            "node3 and node4 are down. One more failure stops all writes.",
            "Start node3 and node4, or check the network.",
        ),
    ] {
        let found = verdict(&first(up, voters), &[]);
        assert_eq!((&*found.headline(), &*found.advice()), (headline, advice));
    }
}

#[test]
fn a_lost_majority_names_the_nodes_to_start_and_the_other_explanation() {
    let found = verdict(&[leaderless(status(0, 3))], &[]);
    assert_eq!((found.kind, found.tone), ("no-quorum", Tone::Danger));
    assert!(
        found
            .advice()
            .starts_with("Start node1 or node2. One is enough. If the other")
    );
    let found = verdict(&[leaderless(status(0, 5))], &[]);
    assert!(
        found
            .advice()
            .starts_with("Start 2 of node1, node2, node3 and node4.")
    );
    let found = verdict(&[leaderless(status(0, 3))], &[&leaderless(status(1, 3))]);
    assert!(
        found
            .advice()
            .starts_with("node0 cannot reach node1, although it is running.")
    );
}

#[test]
fn a_cut_off_leader_is_not_the_leader() {
    let (mut old, mut new) = (status(0, 3), status(1, 3));
    old.quorum_ack_age_ms = Some(5_000);
    new.role = Role::Leader;
    new.term += 1;
    let found = verdict(&[old], &[&new]);
    assert_eq!(
        found.headline(),
        "node0 is cut off. node1 is the leader, and the cluster works."
    );
    assert_eq!(
        verdict(&[leaderless(status(1, 3)), status(2, 3)], &[]).kind,
        "electing"
    );
}

#[test]
fn disks_memory_and_stalled_commits_are_seen_from_a_follower() {
    let with = |at: usize, change: &dyn Fn(&mut NodeStatus)| {
        let mut all = first(3, 3);
        change(&mut all[at]);
        all.reverse();
        verdict(&all, &[])
    };
    let low = |status: &mut NodeStatus| {
        status.disk = Some(DiskStatus {
            state: DiskState::Low,
            free_bytes: 1,
            reserve_bytes: 2,
        });
    };
    assert_eq!(
        with(0, &low).headline(),
        "Writes are refused: no disk space on node0."
    );
    assert_eq!(with(1, &low).advice(), "Free disk space on node1.");
    assert_eq!(with(1, &low).tone, Tone::Warn);
    assert_eq!(
        with(0, &|it| it.commit_stalled_ms = Some(4_000)).kind,
        "stalled"
    );
    let memory = |used_bytes: u64| {
        with(0, &|status| {
            status.memory = MemoryStatus {
                limit_bytes: None,
                used_bytes,
                capacity_bytes: Some(100),
                limited_by: Some("node1".to_owned()),
                full: used_bytes >= 100,
                largest_folder: Some(FolderUsage {
                    prefix: "jobs/".to_owned(),
                    keys: 1,
                    bytes: 80,
                }),
            };
        })
    };
    assert_eq!(memory(89).tone, Tone::Calm);
    assert_eq!(memory(90).label, "Low memory");
    assert_eq!(
        memory(100).findings[0].note,
        "The largest folder is `jobs/`."
    );
    assert_eq!(
        memory(100).advice(),
        "Delete keys, or raise -memory-limit on node1."
    );
}

#[test]
fn a_stalled_disk_counts_as_a_failure() {
    let with = |mut reached: Vec<NodeStatus>, stalled: &[usize]| {
        for at in stalled {
            reached[*at].disk_stalled_ms = Some(6_000);
        }
        let found = verdict(&reached, &[]);
        format!("{}: {}", found.tone.as_str(), found.headline())
    };
    assert_eq!(
        with(first(5, 5), &[1]),
        "warn: The disk of node1 is stalled. 5 of 5 voters up, 1 more may fail."
    );
    assert_eq!(
        with(first(4, 5), &[1]),
        "warn: node4 is down. The disk of node1 is stalled. One more failure stops all writes."
    );
    assert_eq!(
        with(first(3, 3), &[0]),
        "danger: The disk of node0 is stalled. Writes may wait for a new leader."
    );
    assert_eq!(
        with(first(3, 3), &[1, 2]),
        "danger: The disks of node1 and node2 are stalled. No majority can store writes."
    );
    assert_eq!(
        with(
            vec![leaderless(status(1, 3)), status(0, 3), status(2, 3)],
            &[0]
        ),
        "warn: The disk of node1 is stalled. One more failure stops all writes."
    );
}

#[test]
fn a_verdict_that_doubts_writes_does_not_say_that_they_work() {
    let mut all = first(3, 3);
    (all[1].behind, all[2].behind) = (true, true);
    let found = verdict(&all, &[]);
    assert!(found.headline().ends_with("Writes may be slow or fail."));
    assert_eq!(found.works, "");
}

#[test]
fn a_difference_is_shown_while_both_nodes_are_members() {
    let with = |up, id, diverged: &[u64]| {
        let mut reached = first(up, 3);
        reached[1].diverged = diverged.to_vec();
        reached[1].state_comparisons = vec![StateComparison {
            node: "node2".to_owned(),
            id,
            index: 9,
            equal: false,
        }];
        let found = verdict(&reached, &[]);
        format!("{}: {}", found.kind, found.headline())
    };
    let named = "diverged: The data on node2 differs from the majority's.";
    assert_eq!(with(3, 2, &[2]), named);
    assert_eq!(
        with(2, 2, &[2]),
        format!("{named} node2 is down. One more failure stops all writes.")
    );
    assert_eq!(
        with(3, 2, &[]),
        "diverged: The data differs between node1 and node2. No majority is known to agree."
    );
    assert!(with(3, 7, &[7]).starts_with("healthy"), "a replaced node2");
}

#[test]
fn different_settings_are_named_and_are_no_danger() {
    let mut nodes = first(3, 3);
    nodes[0].etcd = Some("localhost:2379".to_owned());
    let found = verdict(&nodes, &[]);
    assert_eq!(found.tone, Tone::Calm);
    assert!(
        found
            .headline()
            .ends_with("The etcd API is off on node1 and node2.")
    );

    (nodes[0].etcd, nodes[2].round_trip_ms) = (None, 200);
    let found = verdict(&nodes, &[]);
    assert_eq!((found.kind, found.tone), ("degraded", Tone::Warn));
    assert_eq!(
        found.headline(),
        "3 of 3 voters up, 1 may fail. The setting -round-trip is 200ms on node2, but 50ms on \
         node0 and node1."
    );

    nodes[1].env = "prod".to_owned();
    let found = verdict(&nodes[..2], &[]);
    assert_eq!(found.label, "node2 is down");
    assert!(found.headline().contains("-env is prod on node1"));
}

#[test]
fn no_environment_equals_the_default_one() {
    let mut nodes = first(3, 3);
    nodes[0].env = "dev".to_owned();
    assert_eq!(verdict(&nodes, &[]).tone, Tone::Calm);
    nodes[0].env = "prod".to_owned();
    let headline = verdict(&nodes, &[]).headline();
    assert!(headline.ends_with("-env is not set on node1 and node2, but prod on node0."));
}

/// Three members, whose secrets are the letters of their text.
fn with_secrets(mode: SecurityMode, secrets: [&str; 3]) -> Vec<NodeStatus> {
    let mut nodes = first(3, 3);
    for (node, ids) in nodes.iter_mut().zip(secrets) {
        node.secret_ids = ids.chars().map(String::from).collect();
        node.secret_id = node.secret_ids.first().cloned();
        node.security = if ids.is_empty() {
            SecurityMode::Open
        } else {
            mode
        };
    }
    nodes
}

#[test]
fn only_an_untrusted_signing_secret_is_a_danger() {
    use SecurityMode::{Secured, Securing};
    for (mode, secrets, tone) in [
        (Securing, ["", "a", "a"], Tone::Calm),
        (Secured, ["ab", "a", "a"], Tone::Calm),
        (Secured, ["ba", "ab", "ab"], Tone::Calm),
        (Secured, ["b", "ba", "ba"], Tone::Calm),
        (Securing, ["", "a", "b"], Tone::Danger),
        (Secured, ["a", "a", ""], Tone::Danger),
        (Secured, ["ab", "ba", "a"], Tone::Danger),
        (Secured, ["ba", "ab", "b"], Tone::Danger),
    ] {
        let found = verdict(&with_secrets(mode, secrets), &[]);
        assert_eq!(found.tone, tone, "{secrets:?}: {found:?}");
    }
}

#[test]
fn two_leaders_are_a_failure_only_within_one_term() {
    let mut all = first(3, 3);
    all[1].role = Role::Leader;
    let alone = [status(0, 1)];
    for seen in [verdict(&all, &[]), verdict(&alone, &[&all[1]])] {
        assert_eq!(seen.tone, Tone::Danger);
        assert_eq!(
            seen.headline(),
            "Two leaders: node0 and node1 both lead term 2."
        );
    }
    all[1].term = 1;
    assert_eq!(verdict(&all, &[]).kind, "healthy");
}

/// The first `count` members of a cluster of three voters and the read replicas `node3` and `node4`.
fn with_replicas(count: u64) -> Vec<NodeStatus> {
    let mut all = first(count, 5);
    for status in &mut all {
        status.read_replicas = vec![3, 4];
        status.members[3..]
            .iter_mut()
            .for_each(|it| it.voter = false);
    }
    all
}

#[test]
fn a_dead_read_replica_is_reported_and_is_no_danger() {
    let up = "3 of 3 voters up, 1 may fail.";
    let mut all = with_replicas(5);
    all[4].round_trip_ms = 300;
    assert_eq!(verdict(&all, &[]).headline(), format!("Healthy: {up}"));
    for (count, problem) in [
        (4, "Read replica node4 is unreachable."),
        (3, "Read replicas node3 and node4 are unreachable."),
    ] {
        let verdict = verdict(&all[..count], &[]);
        assert_eq!(verdict.headline(), format!("{up} {problem}"));
        assert_eq!(verdict.tone, Tone::Warn);
    }
}

#[test]
fn the_disk_of_a_read_replica_never_stops_writes() {
    let mut all = with_replicas(5);
    all.reverse();
    for at in [0, 2] {
        all[at].disk = Some(DiskStatus {
            state: DiskState::Full,
            free_bytes: 0,
            reserve_bytes: 1,
        });
    }
    all[1].disk_stalled_ms = Some(9_000);
    let verdict = verdict(&all, &[]);
    assert_eq!(verdict.tone, Tone::Warn);
    assert_eq!(
        verdict.headline(),
        "No disk space on node2 and node4. One more failure stops all writes. The disk of node3 \
         is stalled."
    );
}

#[test]
fn a_voter_with_the_flag_is_told_how_to_become_a_read_replica() {
    let mut all = first(3, 3);
    all[1].non_voter = true;
    assert_eq!(
        verdict(&all, &[]).advice(),
        "To make node1 a read replica, remove it and stop it. Run conclave reset on its data \
         directory, which keeps the folder `multi`, and start it with -join. If another machine \
         now has its name, reset it with a new --id."
    );
}
