//! Tests of the members' problems, and of the verdicts that they lead to.

use serde_json::{Value, json};

use super::tests::{first, leaderless, status, verdict, view};
use super::*;
use crate::api::cause::Cause;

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

/// The verdict of the first of `reached`, which has these causes for the members with these ids.
fn with_causes(reached: &[NodeStatus], causes: &[(u64, Cause)]) -> HealthVerdict {
    let mut cluster = view(reached);
    for member in &mut cluster.members {
        let cause = causes.iter().find(|(id, _)| *id == member.address.id);
        member.cause = cause.map(|(_, cause)| *cause);
        member.error = cause.map(|_| "why".to_owned());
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
            json!({"login": {"fingerprint": null, "problems": ["why"]}}),
            ProblemKind::LoginFailing,
            false,
        ),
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
        assert!(!found.headline().contains("Healthy"), "{found:?}");
        assert_eq!(found.headline().contains("1 may fail"), !costs_a_vote);
        assert_eq!(found.advice(), problem.advice);
        let shown = format!("{} {}", found.headline(), found.details.join(" "));
        assert_eq!(shown.matches(&problem.cause).count(), 1, "{found:?}");
    }
}

#[test]
fn differing_login_files_are_a_warning() {
    let all = with_fields(&json!({"login": {"fingerprint": "0a1b", "problems": []}}));
    let found = verdict(&all, &[]);
    assert_eq!(found.tone, Tone::Warn);
    let shown = format!("{} {}", found.headline(), found.details.join(" "));
    assert!(shown.contains("the file 0a1b on node1"), "{found:?}");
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
    let advice = |ahead| verdict(&with_fields(&healed(ahead)), &[]).advice();
    assert!(advice(false).starts_with("Check the disk of node1"));
    assert!(advice(true).starts_with("Keep the old files of node1"));
}

#[test]
fn a_learner_does_not_answer_for_the_dead_voter_of_its_name() {
    let mut all = first(3, 3);
    let mut learner = all[2].members[2].clone();
    (learner.id, learner.voter) = (7, false);
    (all[2].id, all[2].role) = (7, Role::Learner);
    let progress = json!({"node": "node2", "id": 7, "match_index": 0, "last_ack_ms": 5,
        "silent_ms": 5, "behind": false});
    all[0].followers = vec![serde_json::from_value(progress).unwrap()];
    for status in &mut all {
        status.members.push(learner.clone());
    }
    for _ in 0..3 {
        all.rotate_left(1);
        assert_eq!(
            verdict(&all, &[]).headline(),
            "node2 has rejoined under a new id, and does not vote yet. One more failure stops \
             all writes."
        );
    }
}

#[test]
fn the_cause_of_an_absence_decides_the_advice() {
    let silent = " It may be cut off, frozen or powered off.";
    for (cause, label, hint) in [
        (Cause::PortClosed, "node2 is down", ""),
        (Cause::NoResponse, "node2 is down", silent),
        (Cause::Healing, "Healing", ""),
        (Cause::Joining, "Healing", ""),
        (Cause::OtherCluster, "Other cluster", ""),
        (Cause::OtherSecret, "Secrets differ", ""),
        (Cause::TooOld, "Release too old", ""),
    ] {
        let found = with_causes(&first(2, 3), &[(2, cause)]);
        assert_eq!(found.label, label);
        assert_eq!(
            found.advice().starts_with("Start"),
            label == "node2 is down"
        );
        assert_eq!(found.details, [format!("node2 is unreachable: why.{hint}")]);
    }
}

#[test]
fn without_a_known_cause_a_member_is_down_whatever_its_error_says() {
    let reached = first(2, 3);
    for cause in [None, Some("of_a_later_version")] {
        let mut cluster = json!(view(&reached));
        let member = &mut cluster["members"][0];
        member["error"] = json!("it has another secret");
        if let Some(cause) = cause {
            member["cause"] = json!(cause);
        }
        let cluster: ClusterStatus = serde_json::from_value(cluster).unwrap();
        let found = HealthVerdict::of(&reached[0], &cluster, &[]);
        assert_eq!(found.label, "node2 is down");
        assert_eq!(
            found.details,
            ["node2 is unreachable: it has another secret."]
        );
    }
}

#[test]
fn recovery_is_named_only_if_a_majority_has_lost_its_data() {
    let alone = [leaderless(status(0, 3))];
    let advice = with_causes(&alone, &[(1, Cause::Healing), (2, Cause::Healing)]).advice();
    let volumes = advice.find("volumes are mounted").unwrap();
    assert!(advice.find("recover --dry-run").unwrap() > volumes);
    let advice = with_causes(&alone, &[(1, Cause::Healing), (2, Cause::PortClosed)]).advice();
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
    assert!(found.advice().contains("node0 with a -raddr"), "{found:?}");
}

#[test]
fn a_node_without_a_list_of_members_is_not_told_to_recover() {
    let advice = verdict(&[leaderless(status(1, 0))], &[]).advice();
    assert!(
        advice.starts_with("node1 has not received the list"),
        "{advice}"
    );
}

#[test]
fn a_certificate_is_a_problem_while_it_is_invalid_or_near_its_end() {
    const DAY: u64 = 24 * 3_600_000;
    let cause = |lifetime: u64, now: u64| {
        let validity = json!({"not_before_ms": DAY, "not_after_ms": DAY + lifetime});
        let mut all = with_fields(&json!({"certificate": validity}));
        all.iter_mut().for_each(|it| it.now_ms = now);
        let problem = member_problems(&all[0], &view(&all)).pop();
        let is_healthy = verdict(&all, &[]).headline().starts_with("Healthy");
        assert_eq!(is_healthy, problem.is_none());
        problem.map(|it| it.cause.replace("The certificate of node1 ", ""))
    };
    for (lifetime, now, expected) in [
        (365 * DAY, DAY - 1, Some("is not valid yet.")),
        (365 * DAY, DAY, None),
        (365 * DAY, 352 * DAY, None),
        (365 * DAY, 352 * DAY + 1, Some("expires within 14 days.")),
        (6 * DAY, 6 * DAY, None),
        (6 * DAY, 6 * DAY + 1, Some("expires within 24 hours.")),
        (6 * DAY, 7 * DAY, Some("expires within an hour.")),
        (6 * DAY, 7 * DAY + 1, Some("has expired.")),
    ] {
        assert_eq!(cause(lifetime, now).as_deref(), expected, "at {now}");
    }
}

fn stranger(kind: &str, address: &str, source: Option<&str>) -> Value {
    json!({"kind": kind, "node": "node2", "address": address, "source": source})
}

#[test]
fn a_stranger_that_calls_one_member_is_in_the_verdict_of_every_member() {
    for (kind, expected) in [
        (
            "name_in_use",
            "A second node at x:1 keeps asking to join as node2",
        ),
        ("other_cluster", "Another cluster at x:1 lists node1"),
    ] {
        let mut all = with_fields(&json!({"strangers": [stranger(kind, "x:1", Some("x"))]}));
        for _ in 0..3 {
            all.rotate_left(1);
            let found = verdict(&all, &[]);
            assert_eq!((found.kind, found.tone), ("degraded", Tone::Warn));
            assert!(
                found.headline().starts_with("3 of 3 voters up"),
                "{found:?}"
            );
            assert!(found.headline().contains(expected), "{found:?}");
            assert!(found.advice().contains("top and disable"), "{found:?}");
        }
    }
}

#[test]
fn a_failed_voter_comes_before_a_stranger() {
    let all = with_fields(&json!({"strangers": [stranger("name_in_use", "x:1", None)]}));
    let headline = verdict(&all[..2], &[]).headline();
    assert!(headline.starts_with("node2 is down."), "{headline}");
    assert!(headline.contains("A second node at x:1"), "{headline}");
}

#[test]
fn strangers_are_named_once_and_never_by_the_members_address() {
    let headline = |strangers: Vec<Value>| {
        verdict(&with_fields(&json!({"strangers": strangers})), &[]).headline()
    };
    let named = |address, source| stranger("name_in_use", address, source);
    // The members of these tests have an empty address.
    let clone = headline(vec![named("", None), named("", Some("10.0.0.9"))]);
    let expected = "at 10.0.0.9 (advertising a member's address) keeps";
    assert!(clone.contains(expected), "{clone}");
    let many = ["e:1", "d:1", "c:1", "b:1", "a:1", "a:1"].map(|it| named(it, None));
    let many = headline(many.to_vec());
    assert!(many.contains("at a:1, b:1, c:1 and 2 more"), "{many}");
}

#[test]
fn the_strangers_of_further_members_are_details() {
    let mut all = with_fields(&json!({"strangers": [stranger("other_cluster", "x:1", None)]}));
    all[2].strangers = all[1].strangers.clone();
    let found = verdict(&all, &[]);
    assert!(found.headline().contains("lists node1"), "{found:?}");
    assert!(found.advice().contains("node1 and node2"), "{found:?}");
    assert_eq!(found.details.len(), 1, "{found:?}");
    assert!(found.details[0].contains("x:1 lists node2"), "{found:?}");
}

#[test]
fn the_old_cluster_is_told_of_a_recovery_with_or_without_its_majority() {
    let other = Cause::OtherCluster;
    let advice = with_causes(&first(2, 3), &[(2, other)]).advice();
    let recovered = advice.find("If node2 was recovered").unwrap();
    assert!(advice.find("conclave reset").unwrap() > recovered);
    let advice = with_causes(&[leaderless(status(0, 3))], &[(2, other)]).advice();
    assert!(advice.contains("if node2 was recovered"), "{advice}");
}

#[test]
fn the_first_upgraded_node_names_the_members_that_are_too_old() {
    let old = [(1, Cause::TooOld), (2, Cause::TooOld)];
    let advice = with_causes(&[leaderless(status(0, 3))], &old).advice();
    assert!(
        advice.contains("node1 and node2 run a release that is too old"),
        "{advice}"
    );
    assert!(advice.contains("Upgrade node1 and node2"), "{advice}");
}

#[test]
fn a_stranger_of_a_later_version_leaves_the_status_readable() {
    let all = with_fields(&json!({"strangers": [stranger("later", "x:1", None)]}));
    assert_eq!(verdict(&all, &[]).label, "Healthy");
}
