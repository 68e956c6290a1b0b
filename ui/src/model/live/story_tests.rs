//! The stories come from real verdicts.

use conclave_shared::{
    NodeStatus, Role,
    api::cause::Cause,
    api::cluster::{CertificateValidity, DiskState, DiskStatus, Stranger},
};

use super::*;
use crate::model::{
    seats::tests::status,
    topology::tests::{cluster, silence},
};

const REFUSED: Cause = Cause::PortClosed;

/// What the leader `node0` knows.
struct Scene(NodeStatus, ClusterStatus);

impl Scene {
    fn of(voters: u64) -> Self {
        let status = status(Role::Leader, voters);
        let mut cluster = cluster(&status);
        for member in &mut cluster.members {
            member.status.as_mut().unwrap().id = member.address.id;
        }
        Self(status, cluster)
    }

    fn member(&mut self, node: &str) -> &mut MemberStatus {
        let mut members = self.1.members.iter_mut();
        members.find(|it| it.address.node == node).unwrap()
    }

    fn without(mut self, node: &str, cause: Cause) -> Self {
        silence(&mut self.0, &mut self.1, node);
        let member = self.member(node);
        member.error = Some("Connection refused (os error 111)".to_owned());
        member.cause = Some(cause);
        self.with("node0", |_| ())
    }

    fn with(mut self, node: &str, change: fn(&mut NodeStatus)) -> Self {
        if node == "node0" {
            change(&mut self.0);
            self.member(node).status = Some(self.0.clone());
        } else {
            change(self.member(node).status.as_mut().unwrap());
        }
        self
    }

    fn story_with(&self, direct: &[&NodeStatus]) -> TroubleStory {
        let verdict = HealthVerdict::for_dashboard(&self.0, &self.1, direct);
        let story = TroubleStory::of(&verdict, Some(&self.1), "Since 13:08");
        let shown = format!("{} {}", told(&story), story.others.join(" "));
        assert!(
            !shown.contains("os error") && !shown.contains("0123"),
            "{shown}"
        );
        story
    }

    fn story(&self) -> TroubleStory {
        self.story_with(&[])
    }
}

fn told(story: &TroubleStory) -> String {
    let parts = [
        &story.headline,
        &story.consequence,
        &story.step,
        &story.step_note,
    ];
    parts.map(String::as_str).join(" | ")
}

fn failing_backups(status: &mut NodeStatus) {
    let backup = r#"{"directory": "/backups", "every_ms": 60000, "overdue": false, "failures": 1,
        "on_data_disk": false, "error": "Permission denied (os error 13)"}"#;
    status.backup = Some(serde_json::from_str(backup).unwrap());
}

fn give_secret(status: &mut NodeStatus) {
    status.secret_ids = vec!["0123".to_owned()];
    status.secret_id = status.secret_ids.first().cloned();
}

fn no_majority() -> Scene {
    let scene = Scene::of(3)
        .without("node1", REFUSED)
        .without("node2", REFUSED);
    scene.with("node0", |it| {
        it.quorum_ack_age_ms = Some(9_000);
        it.disk = Some(DiskStatus {
            state: DiskState::Ok,
            free_bytes: 2,
            reserve_bytes: 1,
        });
    })
}

#[test]
fn recovery_is_offered_only_with_a_disk() {
    assert!(no_majority().story().offers_recovery);
    let in_memory = no_majority().with("node0", |it| it.disk = None);
    assert!(!in_memory.story().offers_recovery);
}

#[test]
fn a_dead_node_is_told_once_with_its_duration_and_address() {
    let story = Scene::of(3).without("node2", REFUSED).story();
    assert_eq!(
        told(&story),
        "node2 has been unreachable for 9 s | Reads and writes work. One more failure stops all writes. | \
         Start it again. | Its address is localhost:11002. If it is running, check the network."
    );
    assert_eq!(
        story.details,
        ["node2 is unreachable: Connection refused (os error 111)."]
    );
    assert_eq!(
        Scene::of(5).without("node2", REFUSED).story().consequence,
        "Reads and writes work. The cluster survives 1 more failure."
    );
}

#[test]
fn the_demo_names_the_key_that_brings_a_node_back() {
    let scene = Scene::of(3).without("node2", REFUSED);
    let story = scene.with("node0", |it| it.demo = true).story();
    assert!(story.step_note.starts_with("Press Enter in the demo's"));
}

#[test]
fn a_dead_read_replica_costs_no_vote() {
    let mut scene = Scene::of(4).without("node3", REFUSED);
    let replica = scene.member("node3");
    (replica.address.voter, replica.read_replica) = (false, true);
    assert_eq!(
        told(&scene.story()),
        "Read replica node3 has been unreachable for 9 s | Reads and writes work. | \
         Start it again, or remove it. | Its address is localhost:11003."
    );
}

#[test]
fn an_unknown_duration_is_left_out() {
    let scene = Scene::of(3).without("node2", REFUSED);
    let scene = scene.with("node0", |it| it.followers.retain(|it| it.node != "node2"));
    assert_eq!(scene.story().headline, "node2 is unreachable");
}

#[test]
fn a_lost_majority_keeps_the_network_and_recovery_apart() {
    let story = no_majority().story();
    assert_eq!(
        told(&story),
        "No majority: writes are refused | Since 13:08, only stale reads and multi-master keys work. | \
         Start node1 or node2. | One is enough."
    );
    assert_eq!(
        story.if_running,
        "Then node0 is cut off from them: check the network."
    );
    assert_eq!(story.details[0], "node0 reaches 1 of 3 voters.");
    assert!(story.offers_recovery && story.others.is_empty());
}

#[test]
fn nodes_that_run_need_no_start_and_no_recovery() {
    let mut running = status(Role::Candidate, 3);
    (running.id, running.node) = (2, "node1".to_owned());
    let story = no_majority().story_with(&[&running]);
    assert_eq!(story.step, "Check the network between the nodes.");
    assert!(!story.offers_recovery && story.if_running.is_empty());

    let mut leader = status(Role::Leader, 3);
    (leader.id, leader.node, leader.term) = (2, "node1".to_owned(), 9);
    assert_eq!(
        told(&no_majority().story_with(&[&leader])),
        "node0 is cut off | node1 is the leader, and the cluster works. On node0, only stale reads and \
         multi-master keys work. | Use another node, and check the network of node0. | "
    );
}

#[test]
fn lost_data_is_looked_for_before_a_recovery() {
    let empty = Cause::Joining;
    let story = no_majority()
        .without("node1", empty)
        .without("node2", empty)
        .story();
    assert_eq!(
        story.step,
        "First check that the right volumes are mounted."
    );
    assert!(story.offers_recovery);
}

#[test]
fn a_problem_comes_before_the_count_of_voters() {
    for voters in [1, 3] {
        assert_eq!(
            told(&Scene::of(voters).with("node0", failing_backups).story()),
            "The backups of node0 are failing | Reads and writes work. | \
             Check -backup-dir or -backup-url on node0. | "
        );
    }
    let story = Scene::of(2).with("node0", failing_backups).story();
    assert_eq!(story.headline, "The backups of node0 are failing");
    assert_eq!(
        story.consequence,
        "Reads and writes work. One failure stops all writes."
    );
}

#[test]
fn further_problems_are_named_and_their_steps_are_details() {
    let scene = Scene::of(3)
        .without("node2", REFUSED)
        .with("node1", failing_backups);
    let story = scene.story();
    assert_eq!(story.step, "Start it again.");
    assert_eq!(story.others, ["The backups of node1 are failing."]);
    assert_eq!(
        story.details.last().unwrap(),
        "Further step: Check -backup-dir or -backup-url on node1."
    );

    let story = no_majority()
        .with("node0", |it| it.diverged = vec![2])
        .story();
    assert_eq!(story.step_note, "One is enough.");
    assert_eq!(
        story.others,
        ["The data on node1 differs from the majority's."]
    );
}

fn stranger(kind: &str) -> Vec<Stranger> {
    let list = serde_json::json!([
        {"kind": kind, "node": "node2", "address": "10.0.0.9:12000", "source": "10.0.0.9"}
    ]);
    serde_json::from_value(list).unwrap()
}

#[test]
fn a_stranger_is_told_with_its_address_its_threat_and_a_step() {
    let named: fn(&mut NodeStatus) = |it| it.strangers = stranger("name_in_use");
    assert_eq!(
        told(&Scene::of(3).with("node1", named).story()),
        "A second node at 10.0.0.9:12000 keeps asking to join as node2 | Reads and writes work. \
         The second node can replace node2 once node2 is unreachable for 10 s. | \
         Stop and disable the service of the second node. | \
         If it is to replace node2, stop and disable the old machine instead. \
         A further member needs a name of its own."
    );

    let scene = Scene::of(3).with("node1", |it| it.strangers = stranger("other_cluster"));
    let story = scene.without("node2", REFUSED).story();
    assert_eq!(story.headline, "node2 has been unreachable for 9 s");
    assert_eq!(
        story.others,
        [
            "Another cluster at 10.0.0.9:12000 lists node1 as its member. \
          Both clusters may grant the same lock."
        ]
    );
}

#[test]
fn ids_of_secrets_and_clusters_are_details() {
    let scene = Scene::of(3).with("node1", give_secret);
    let story = scene.story();
    assert_eq!(
        story.headline,
        "The secret of node1 is not trusted by node0 and node2"
    );
    assert!(story.details[0].contains("0123"));

    let story = no_majority().without("node1", Cause::OtherSecret).story();
    assert_eq!(story.headline, "No majority: writes are refused");
    assert_eq!(
        story.others,
        ["node0 cannot connect to node1: their secrets differ."]
    );
    assert!(story.step.starts_with("Give all members") && !story.offers_recovery);

    let suspend = |it: &mut NodeStatus| {
        it.suspended = Some("`a` is in cluster 0123. Restore on one node only. More".to_owned());
        it.suspended_advice = Some("Restore on one node only.".to_owned());
    };
    let story = Scene::of(1).with("node0", suspend).story();
    assert_eq!(story.step, "Restore on one node only.");
    assert!(story.details[0].contains("0123"));
}

#[test]
fn waiting_is_the_step_only_if_the_election_can_succeed() {
    let electing = Scene::of(3).with("node0", |it| it.quorum_ack_age_ms = None);
    assert_eq!(electing.story().step, "Wait for the election.");
    let distrusted = electing.with("node1", give_secret);
    assert!(distrusted.story().step.starts_with("Give all members"));
}

#[test]
fn every_other_verdict_has_its_headline_a_consequence_and_a_step() {
    let own = |change| Scene::of(3).with("node0", change);
    let other = |change| Scene::of(3).with("node1", change);
    let fill: fn(&mut NodeStatus) = |it| {
        it.disk = Some(DiskStatus {
            state: DiskState::Full,
            free_bytes: 0,
            reserve_bytes: 1,
        });
    };
    let stall: fn(&mut NodeStatus) = |it| it.disk_stalled_ms = Some(6_000);
    let gone = |cause| Scene::of(3).without("node1", cause);
    for (scene, headline) in [
        (
            own(|it| it.role = Role::Removed),
            "node0 is no longer a member of this cluster",
        ),
        (
            other(|it| it.role = Role::Leader),
            "Two leaders: node0 and node1 both lead term 8",
        ),
        (
            own(|it| it.quorum_ack_age_ms = None),
            "No leader: 3 of 3 voters are electing one",
        ),
        (own(fill), "Writes are refused: no disk space on node0"),
        (other(fill), "No disk space on node1"),
        (own(stall), "The disk of node0 is stalled"),
        (other(stall), "The disk of node1 is stalled"),
        (
            own(|it| it.commit_stalled_ms = Some(4_000)),
            "No write has committed for 4 s, although a majority responds",
        ),
        (
            own(|it| it.diverged = vec![2]),
            "The data on node1 differs from the majority's",
        ),
        (
            other(|it| it.behind = true),
            "node1 is behind, and has old data",
        ),
        (
            other(|it| it.non_voter = true),
            "node1 runs with -non-voter, but is still a voter",
        ),
        (
            other(|it| it.round_trip_ms = 60),
            "The setting -round-trip is 50ms on node0 and node2, but 60ms on node1",
        ),
        (gone(Cause::OtherCluster), "node1 runs in another cluster"),
        (
            gone(Cause::Joining),
            "node1 has lost data, and is rejoining",
        ),
    ] {
        let story = scene.story();
        assert_eq!(story.headline, headline);
        assert!(story.others.is_empty(), "{story:?}");
        assert!(
            !story.consequence.is_empty() && !story.step.is_empty(),
            "{story:?}"
        );
    }
}

#[test]
fn only_an_invalid_certificate_keeps_clients_out() {
    let at = |now_ms| {
        let mut scene = Scene::of(3).with("node1", |it| {
            it.certificate = Some(CertificateValidity {
                not_before_ms: 1_000,
                not_after_ms: 7_000,
            });
        });
        let statuses = scene.1.members.iter_mut().flat_map(|it| &mut it.status);
        statuses.for_each(|it| it.now_ms = now_ms);
        told(&scene.story())
    };
    let refused = "Clients that check the certificate cannot connect there.";
    let renew = "Renew the files of -tls-cert and -tls-key on node1. | No restart is needed.";
    assert_eq!(
        at(500),
        format!(
            "The certificate of node1 is not valid yet | {refused} | \
             Check the clock of node1, or replace the files of -tls-cert and -tls-key there. | "
        )
    );
    assert_eq!(
        at(6_500),
        format!("The certificate of node1 expires soon | Reads and writes work. | {renew}")
    );
    assert_eq!(
        at(7_500),
        format!("The certificate of node1 has expired | {refused} | {renew}")
    );
}

#[test]
fn what_follows_from_a_further_problem_stays_with_it() {
    let mut scene = Scene::of(3).without("node2", REFUSED).with("node1", |it| {
        it.certificate = Some(CertificateValidity {
            not_before_ms: 0,
            not_after_ms: 7_000,
        });
    });
    let statuses = scene.1.members.iter_mut().flat_map(|it| &mut it.status);
    statuses.for_each(|it| it.now_ms = 7_500);
    let story = scene.story();
    assert!(!told(&story).contains("certificate"), "{story:?}");
    assert_eq!(
        story.others,
        [
            "The certificate of node1 has expired. Clients that check the certificate cannot connect there."
        ]
    );
}

#[test]
fn a_member_is_not_unreachable_for_a_moment() {
    let mut scene = Scene::of(3).without("node2", REFUSED);
    scene.member("node2").last_heard_ms = Some(100);
    assert_eq!(scene.story().headline, "node2 has been unreachable for 9 s");
}
