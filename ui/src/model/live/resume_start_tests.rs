//! Tests a page's first connection, which may open long after the page loaded its data.

use super::tests::{hello, keys, opened, put};
use super::*;

fn greeting() -> SseMessage {
    SseMessage {
        id: Some("103".to_owned()),
        ..hello(103)
    }
}

fn missed(mut resume: Resume) {
    let (number, target) = opened(&mut resume);
    assert!(target.ends_with("&since=100"), "{target}");
    let missed = vec![hello(103), put("a", 102, Some(102))];
    let brought = resume.receive(901.0, number, missed);
    assert_eq!(keys(&brought.news), [("a".to_owned(), 102)]);
}

#[test]
fn what_changes_before_the_first_connection_is_told() {
    // A tab opened in the background.
    let mut resume = Resume::new(0.0);
    resume.leave(0.0);
    resume.begin_at(1.0, 100);
    assert_eq!(resume.take_action(), Some(Action::Close));
    resume.see(60_000.0);
    let (_, target) = opened(&mut resume);
    assert!(target.ends_with("&since=100"), "{target}");

    // A first connection that comes late.
    let mut resume = Resume::new(0.0);
    let (number, _) = opened(&mut resume);
    resume.begin_at(800.0, 100);
    resume.receive(900.0, number, vec![greeting()]);
    missed(resume);

    // The page's initial data arrives after the stream's first message.
    let mut resume = Resume::new(0.0);
    let (number, _) = opened(&mut resume);
    resume.receive(800.0, number, vec![greeting()]);
    resume.begin_at(900.0, 100);
    missed(resume);
}
