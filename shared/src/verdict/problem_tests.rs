//! Tests of the members' problems, and of the verdicts that they lead to.

use serde_json::{Value, json};

use super::tests::{first, leaderless, status, verdict, view};
use super::*;

/// Returns three healthy members, after these fields were set in the status of `node1`.
fn with_fields(fields: &Value) -> Vec<NodeStatus> {
    let mut all = first(3, 3);
    let mut changed = json!(all[1]);
    for (name, value) in fields.as_object().unwrap() {
        changed[name] = value.clone();
    }
    all[1] = serde_json::from_value(changed).unwrap();
    all
}

/// The verdict of `own`, which gets these errors from the members with these ids.
fn with_errors(reached: &[NodeStatus], errors: &[(u64, &str)]) -> HealthVerdict {
    let mut cluster = view(reached);
    for member in &mut cluster.members {
        let error = errors.iter().find(|(id, _)| *id == member.address.id);
        member.error = error.map(|(_, error)| format!("not sent: {error}"));
    }
    HealthVerdict::of(&reached[0], &cluster, &[])
}

fn multi(state: &str, unsent_ms: u64) -> Value {
    json!({"multi": {
        "state": state, "reason": "bad checksum", "keys": 0, "conflicts": 0, "hash": "",
        "missing": 0, "unsent": 1, "unsent_ms": unsent_ms,
    }})
}

fn healed(ahead: bool) -> Value {
    json!({"healed": {"old_id": 9, "reason": "why", "folder": "/d/left-1", "time_ms": 0, "ahead": ahead}})
}

fn backup(error: Option<&str>) -> Value {
    json!({"backup": {
        "directory": "", "every_ms": 1, "overdue": true, "error": error, "failures": 0,
        "on_data_disk": false,
    }})
}

#[test]
fn no_verdict_is_healthy_while_a_member_needs_a_person() {
    let disk = |state| json!({"disk": {"state": state, "free_bytes": 0, "reserve_bytes": 1}});
    let cut_off = json!({"behind": true, "leader": null});
    for (fields, kind, costs_a_vote) in [
        (json!({"behind": true}), ProblemKind::Behind, true),
        (
            json!({"behind": true, "awaiting_data": true}),
            ProblemKind::Behind,
            true,
        ),
        (cut_off, ProblemKind::CutOff, true),
        (disk("low"), ProblemKind::DiskFull, false),
        (disk("full"), ProblemKind::DiskFull, true),
        (json!({"suspended": "why"}), ProblemKind::Suspended, false),
        (multi("closed", 0), ProblemKind::MultiClosed, false),
        (multi("open", 60_000), ProblemKind::MultiUnsent, false),
        (healed(false), ProblemKind::Healed, false),
        (healed(true), ProblemKind::HealedAhead, false),
        (backup(Some("why")), ProblemKind::BackupFailing, false),
        (backup(None), ProblemKind::BackupOverdue, false),
        (
            json!({"certificate_error": "why"}),
            ProblemKind::Certificate,
            false,
        ),
    ] {
        let all = with_fields(&fields);
        let problems = member_problems(&all[0], &view(&all));
        let [problem] = &problems[..] else {
            panic!("{fields}: {problems:?}");
        };
        assert_eq!((problem.id, problem.kind), (1, kind));
        let found = verdict(&all, &[]);
        assert_eq!((found.kind, found.tone), ("degraded", Tone::Warn));
        assert!(!found.headline.contains("Healthy"), "{found:?}");
        assert_eq!(found.headline.contains("1 may fail"), !costs_a_vote);
        assert_eq!(found.advice, problem.advice);
        let shown = format!("{} {}", found.headline, found.details.join(" "));
        assert_eq!(shown.matches(&problem.cause).count(), 1, "{found:?}");
    }
}

#[test]
fn a_problem_that_needs_no_person_is_only_a_detail() {
    for (fields, details) in [
        (multi("open", 59_000), &[][..]),
        (
            json!({"now_ms": 9_000}),
            &["The clock of node1 is 9 s ahead of the others."],
        ),
        (
            json!({"awaiting_data": true}),
            &["node1 has not received the cluster's data yet."],
        ),
    ] {
        let found = verdict(&with_fields(&fields), &[]);
        assert_eq!(found.label, "Healthy");
        assert_eq!(found.details, details);
    }
}

#[test]
fn writes_which_the_cluster_lacks_are_not_blamed_on_the_disk() {
    let advice = |ahead| verdict(&with_fields(&healed(ahead)), &[]).advice;
    assert!(advice(false).starts_with("Check the disk of node1"));
    assert!(advice(true).starts_with("Keep the old files of node1"));
}

#[test]
fn a_learner_does_not_answer_for_the_dead_voter_of_its_name() {
    let mut all = first(3, 3);
    let mut learner = all[2].members[2].clone();
    (learner.id, learner.voter) = (7, false);
    (all[2].id, all[2].role) = (7, Role::Learner);
    let progress = json!({"node": "node2", "id": 7, "match_index": 0, "last_ack_ms": 5});
    all[0].followers = vec![serde_json::from_value(progress).unwrap()];
    for status in &mut all {
        status.members.push(learner.clone());
    }
    for _ in 0..3 {
        all.rotate_left(1);
        assert_eq!(
            verdict(&all, &[]).headline,
            "node2 has rejoined under a new id, and does not vote yet. One more failure stops \
             all writes."
        );
    }
}

#[test]
fn the_error_of_a_member_decides_the_advice() {
    let other = "`node2` is a member of cluster a, but `node0` is a member of cluster b";
    for (error, label, detail) in [
        ("Connection refused", "node2 is down", "Connection refused."),
        ("timed out", "node2 is down", "frozen or powered off."),
        (HEALING, "Healing", "as a new member."),
        (other, "Other cluster", "of cluster b."),
    ] {
        let found = with_errors(&first(2, 3), &[(2, error)]);
        assert_eq!(found.label, label);
        assert_eq!(found.advice.starts_with("Start"), label == "node2 is down");
        assert!(found.details[0].starts_with("node2 is unreachable: "));
        assert!(found.details[0].ends_with(detail), "{found:?}");
    }
}

#[test]
fn recovery_is_named_only_if_a_majority_has_lost_its_data() {
    let alone = [leaderless(status(0, 3))];
    let advice = with_errors(&alone, &[(1, HEALING), (2, HEALING)]).advice;
    let volumes = advice.find("volumes are mounted").unwrap();
    assert!(advice.find("recover --dry-run").unwrap() > volumes);
    let advice = with_errors(&alone, &[(1, HEALING), (2, "Connection refused")]).advice;
    assert!(advice.starts_with("Start node2. "), "{advice}");
}

#[test]
fn a_loopback_raft_address_is_named_only_beside_others() {
    let with = |hosts: [&str; 3]| {
        let mut all = first(3, 3);
        for (member, host) in all[0].members.iter_mut().zip(hosts) {
            member.raft = format!("{host}:12000");
        }
        verdict(&all, &[])
    };
    assert_eq!(with(["localhost", "127.0.0.2", "[::1]"]).label, "Healthy");
    let found = with(["localhost", "10.0.0.2", "n3"]);
    assert_eq!(found.tone, Tone::Warn);
    assert!(found.advice.contains("node0 with a -raddr"), "{found:?}");
}

#[test]
fn a_node_without_a_list_of_members_is_not_told_to_recover() {
    let advice = verdict(&[leaderless(status(1, 0))], &[]).advice;
    assert!(
        advice.starts_with("node1 has not received the list"),
        "{advice}"
    );
}
