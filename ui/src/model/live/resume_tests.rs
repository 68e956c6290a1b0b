//! Tests resuming the stream after each kind of connection failure.

use conclave_shared::{
    ClusterStatus, NodeStatus, Role,
    api::cluster::QuorumStatus,
    api::events::{Heartbeat, KeyChange},
};

use super::*;
use crate::model::seats::tests::status;

fn message(event: &str, data: String, id: Option<u64>) -> SseMessage {
    SseMessage {
        event: event.to_owned(),
        data,
        id: id.map(|id| id.to_string()),
    }
}

pub(super) fn hello(revision: u64) -> SseMessage {
    message("hello", format!(r#"{{"revision":{revision}}}"#), None)
}

pub(super) fn put(key: &str, revision: u64, id: Option<u64>) -> SseMessage {
    let data = format!(r#"{{"key":"{key}","revision":{revision},"origin":"n1"}}"#);
    message("put", data, id)
}

fn heartbeat(status: NodeStatus) -> SseMessage {
    let quorum = QuorumStatus {
        voters: 3,
        healthy: 3,
        can_lose: 1,
    };
    let cluster = ClusterStatus {
        leader: status.leader.clone(),
        term: status.term,
        quorum,
        members: Vec::new(),
    };
    let data = serde_json::to_string(&Heartbeat { status, cluster }).unwrap();
    message("hb", data, None)
}

/// Returns the number and target of the last requested connection.
pub(super) fn opened(resume: &mut Resume) -> (u64, String) {
    match resume.take_action() {
        Some(Action::Open { number, target }) => (number, target),
        other => panic!("no connection but {other:?}"),
    }
}

pub(super) fn keys(news: &[LiveEvent]) -> Vec<(String, u64)> {
    let change = |news: &LiveEvent| match news {
        LiveEvent::Key(_, KeyChange { key, revision, .. }) => Some((key.clone(), *revision)),
        _ => None,
    };
    news.iter().filter_map(change).collect()
}

/// A stream that is live since `now`, at revision 10.
fn live(now: f64) -> (Resume, u64) {
    let mut resume = Resume::new(now);
    let (number, target) = opened(&mut resume);
    assert!(!target.contains("since"), "{target}");
    resume.receive(now, number, vec![hello(10)]);
    assert_eq!(resume.connection(), StreamStatus::Live);
    (resume, number)
}

#[test]
fn a_revision_comes_out_whole_and_is_asked_for_again_when_it_was_cut() {
    let (mut resume, number) = live(0.0);
    let brought = resume.receive(1.0, number, vec![put("a", 12, None)]);
    assert_eq!(keys(&brought.news), []);
    resume.ended(2.0, 0.5, number, Hangup::Broken);
    assert_eq!(resume.take_action(), Some(Action::Close));
    resume.tick(600.0, 0.5);
    let (number, target) = opened(&mut resume);
    assert!(target.ends_with("&since=10"), "{target}");
    let again = vec![hello(12), put("a", 12, None), put("b", 12, Some(12))];
    let brought = resume.receive(601.0, number, again);
    let both = [("a".to_owned(), 12), ("b".to_owned(), 12)];
    assert_eq!(keys(&brought.news), both);
    let repeated = resume.receive(602.0, number, vec![put("b", 12, Some(12))]);
    assert_eq!(keys(&repeated.news), []);
}

#[test]
fn a_break_that_heals_within_a_second_is_not_shown() {
    let (mut resume, number) = live(0.0);
    resume.ended(3_000.0, 1.0, number, Hangup::Broken);
    resume.tick(3_499.0, 1.0);
    assert_eq!(resume.take_action(), Some(Action::Close));
    resume.tick(3_500.0, 1.0);
    let (number, _) = opened(&mut resume);
    assert_eq!(resume.connection(), StreamStatus::Live);
    resume.receive(3_900.0, number, vec![hello(10)]);
    resume.tick(5_000.0, 1.0);
    assert_eq!(resume.connection(), StreamStatus::Live);
}

#[test]
fn attempts_are_counted_and_become_rarer_up_to_two_seconds() {
    let (mut resume, mut number) = live(0.0);
    let mut now = 3_000.0;
    for (attempt, pause) in [500.0, 1_000.0]
        .into_iter()
        .chain([2_000.0; 16])
        .enumerate()
    {
        resume.ended(now, 1.0, number, Hangup::Refused(503));
        assert_eq!(resume.refused(), Some(503));
        resume.take_action();
        resume.tick(now + pause - 1.0, 1.0);
        assert_eq!(resume.take_action(), None, "attempt {attempt}");
        now += pause;
        resume.tick(now, 1.0);
        number = opened(&mut resume).0;
        let count = u32::try_from(attempt).unwrap() + 1;
        match now - 3_000.0 {
            gone if gone < GRACE_MS => assert_eq!(resume.connection(), StreamStatus::Live),
            gone if gone < OFFLINE_AFTER_MS => {
                assert_eq!(resume.connection(), StreamStatus::Reconnecting(count));
            }
            _ => assert_eq!(resume.connection(), StreamStatus::Offline),
        }
    }
    resume.receive(now, number, vec![hello(10)]);
    assert_eq!(resume.connection(), StreamStatus::Live);
    assert_eq!(resume.refused(), None);
}

#[test]
fn five_silent_seconds_are_a_break_that_is_shown_at_once() {
    let (mut resume, _) = live(0.0);
    resume.tick(4_999.0, 0.0);
    assert_eq!(resume.connection(), StreamStatus::Live);
    resume.tick(5_000.0, 0.0);
    assert_eq!(resume.connection(), StreamStatus::Reconnecting(1));
    assert_eq!(resume.take_action(), Some(Action::Close));
}

#[test]
fn an_attempt_that_nobody_answers_ends() {
    let (mut resume, number) = live(0.0);
    resume.ended(3_000.0, 0.0, number, Hangup::Broken);
    resume.tick(3_400.0, 0.0);
    opened(&mut resume);
    resume.tick(3_400.0 + SILENCE_TIMEOUT_MS, 0.0);
    assert_eq!(resume.take_action(), Some(Action::Close));
    assert_eq!(resume.connection(), StreamStatus::Reconnecting(2));
}

#[test]
fn a_hidden_tab_listens_five_seconds_and_resumes_when_it_is_seen() {
    let (mut resume, number) = live(0.0);
    resume.hide(100.0);
    resume.receive(3_000.0, number, vec![hello(10)]);
    resume.tick(5_099.0, 0.0);
    let brought = resume.receive(5_099.0, number, vec![put("a", 11, Some(11))]);
    assert_eq!(brought.news.len(), 1);
    resume.tick(5_100.0, 0.0);
    assert_eq!(resume.take_action(), Some(Action::Close));
    assert_eq!(resume.connection(), StreamStatus::Paused);
    resume.tick(500_000.0, 0.0);
    assert_eq!(resume.take_action(), None);
    resume.see(600_000.0);
    let (number, target) = opened(&mut resume);
    assert!(target.ends_with("&since=11"), "{target}");
    resume.receive(600_050.0, number, vec![hello(20)]);
    assert_eq!(resume.connection(), StreamStatus::Live);
}

#[test]
fn a_short_look_elsewhere_changes_nothing() {
    let (mut resume, number) = live(0.0);
    resume.hide(100.0);
    resume.receive(2_000.0, number, vec![put("a", 11, Some(11))]);
    resume.see(2_100.0);
    resume.tick(6_500.0, 0.0);
    assert_eq!(resume.take_action(), None);
    assert_eq!(resume.connection(), StreamStatus::Live);
}

#[test]
fn after_a_sleep_an_open_connection_is_not_believed() {
    let (mut resume, _) = live(0.0);
    resume.see(3_600_000.0);
    let (_, target) = opened(&mut resume);
    assert!(target.ends_with("&since=10"), "{target}");
}

#[test]
fn a_page_that_is_left_listens_no_more() {
    let (mut resume, _) = live(0.0);
    resume.leave(50.0);
    assert_eq!(resume.take_action(), Some(Action::Close));
    resume.see(60.0);
    opened(&mut resume);
}

#[test]
fn the_network_and_the_reader_cut_a_wait_short() {
    for hurry in [
        Resume::retry as fn(&mut Resume, f64),
        |resume, now| resume.network(now, true),
        Resume::see,
    ] {
        let (mut resume, number) = live(0.0);
        resume.ended(3_000.0, 1.0, number, Hangup::Broken);
        resume.take_action();
        hurry(&mut resume, 3_100.0);
        opened(&mut resume);
    }
}

#[test]
fn without_a_network_the_page_is_offline_at_once() {
    let (mut resume, number) = live(0.0);
    resume.network(10.0, false);
    assert_eq!(resume.connection(), StreamStatus::Live, "it still hears");
    resume.ended(20.0, 1.0, number, Hangup::Broken);
    assert_eq!(resume.connection(), StreamStatus::Offline);
}

#[test]
fn what_is_no_longer_kept_is_a_gap_and_the_stream_goes_on_behind_it() {
    let (mut resume, number) = live(0.0);
    resume.ended(1.0, 1.0, number, Hangup::Broken);
    resume.tick(501.0, 1.0);
    let (number, _) = opened(&mut resume);
    let brought = resume.ended(510.0, 1.0, number, Hangup::Gone(Some(40)));
    let gap = LiveEvent::Gap {
        after: 10,
        oldest: 40,
    };
    assert_eq!(brought.news, [gap]);
    let (number, target) = opened(&mut resume);
    assert!(target.ends_with("&since=39"), "{target}");

    let data = r#"{"revision":45,"oldest":60}"#.to_owned();
    let lagged = vec![
        hello(90),
        put("a", 40, Some(40)),
        message("lagged", data, None),
        put("b", 41, Some(41)),
    ];
    let brought = resume.receive(600.0, number, lagged);
    assert_eq!(keys(&brought.news), [("a".to_owned(), 40)]);
    let gap = LiveEvent::Gap {
        after: 45,
        oldest: 60,
    };
    assert_eq!(brought.news.last(), Some(&gap));
    assert!(opened(&mut resume).1.ends_with("&since=59"));
}

#[test]
fn a_refusal_that_does_not_say_what_is_kept_goes_on_at_the_present() {
    let (mut resume, number) = live(0.0);
    resume.ended(1.0, 1.0, number, Hangup::Gone(None));
    resume.tick(501.0, 1.0);
    let (number, target) = opened(&mut resume);
    assert!(!target.contains("since"), "{target}");
    let brought = resume.receive(510.0, number, vec![hello(50)]);
    let gap = LiveEvent::Gap {
        after: 10,
        oldest: 51,
    };
    assert_eq!(brought.news, [gap]);
}

#[test]
fn another_cluster_at_the_same_address_begins_anew() {
    let (mut resume, number) = live(0.0);
    let mut beat = status(Role::Leader, 3);
    resume.receive(1.0, number, vec![heartbeat(beat.clone())]);
    assert_eq!(resume.take_action(), None);
    beat.cluster_id = "other".to_owned();
    let brought = resume.receive(2.0, number, vec![heartbeat(beat)]);
    assert!(brought.heartbeat.is_some());
    let (number, target) = opened(&mut resume);
    assert!(!target.contains("since"), "{target}");
    let brought = resume.receive(3.0, number, vec![hello(3)]);
    let gap = LiveEvent::Gap {
        after: 0,
        oldest: 4,
    };
    assert_eq!(brought.news, [gap]);
}

#[test]
fn other_wishes_open_another_stream_from_where_this_one_is() {
    let (mut resume, _) = live(0.0);
    let interest = Interest {
        prefixes: vec!["a/".to_owned(), "b c".to_owned()],
        types: vec!["put".to_owned(), "member".to_owned()],
    };
    resume.want(5.0, interest.clone());
    let (_, target) = opened(&mut resume);
    let expected = "&since=10&prefix=a%2F&prefix=b%20c&types=leader,member,put";
    assert!(target.ends_with(expected), "{target}");
    assert_eq!(resume.connection(), StreamStatus::Live);
    resume.want(6.0, interest);
    assert_eq!(resume.take_action(), None);
}
