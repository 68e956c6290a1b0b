//! Randomised test: every change arrives once or is reported in a gap, however the stream breaks.

use conclave_shared::api::events::KeyChange;
use conclave_test_support::Random;

use super::tests::{hello, keys, put};
use super::*;

/// A node's history: revision `at * 3 + 5` has `at % 3 + 1` changes.
struct FakeLog {
    changes: u64,
    oldest: u64,
}

impl FakeLog {
    const fn revision(at: u64) -> u64 {
        at * 3 + 5
    }

    /// Returns all messages for a connection that resumes after `since`.
    fn stream(&self, since: u64) -> Vec<SseMessage> {
        let mut all = vec![hello(Self::revision(self.changes))];
        for at in 0..self.changes {
            let revision = Self::revision(at);
            if revision > since {
                for part in 0..=at % 3 {
                    let id = (part == at % 3).then_some(revision);
                    all.push(put(&format!("{at}/{part}"), revision, id));
                }
            }
        }
        all
    }
}

#[test]
fn every_revision_comes_once_or_in_a_gap_whatever_happens() {
    for seed in 0..300 {
        println!("seed {seed}");
        one_life(&mut Random::new(seed));
    }
}

/// One tab and its node.
struct Tab {
    node: FakeLog,
    resume: Resume,
    /// The open connection's number and undelivered messages.
    connection: Option<(u64, Vec<SseMessage>)>,
    number: u64,
    events: Vec<LiveEvent>,
    started: u64,
    has_resumed: bool,
}

impl Tab {
    /// Performs the tab's pending action; the node may refuse the connection.
    fn connect(&mut self, random: &mut Random, now: f64, is_calm: bool) {
        let Some(action) = self.resume.take_action() else {
            return;
        };
        self.connection = None;
        let Action::Open { number, target } = action else {
            return;
        };
        self.number = number;
        let since = target.split_once("since=");
        let since = since.map(|(_, revision)| revision.parse::<u64>().unwrap());
        if since.is_some_and(|since| since + 1 < self.node.oldest) {
            let oldest = (random.below(8) > 0).then_some(self.node.oldest);
            let brought = self.resume.ended(now, 0.0, number, Hangup::Gone(oldest));
            self.events.extend(brought.news);
        } else if !is_calm && random.below(4) == 0 {
            self.resume.ended(now, 0.0, number, Hangup::Refused(503));
        } else {
            let from = since.unwrap_or(FakeLog::revision(self.node.changes));
            self.has_resumed |= since.is_some();
            if !self.has_resumed {
                self.started = from;
            }
            self.connection = Some((number, self.node.stream(from)));
        }
    }

    /// Simulates a write and queues its events on the open stream, if any.
    fn write(&mut self, random: &mut Random) {
        self.node.changes += 1;
        let newest = FakeLog::revision(self.node.changes - 1);
        if let Some((_, rest)) = &mut self.connection {
            rest.extend(self.node.stream(newest - 1).split_off(1));
        }
        if random.below(40) == 0 {
            self.node.oldest =
                FakeLog::revision(self.node.changes).saturating_sub(random.number() % 20);
        }
    }

    /// Delivers the next `count` messages.
    fn receive(&mut self, now: f64, count: usize) {
        if let Some((number, rest)) = &mut self.connection {
            let piece: Vec<SseMessage> = rest.drain(..count.min(rest.len())).collect();
            let brought = self.resume.receive(now, *number, piece);
            self.events.extend(brought.news);
        }
    }
}

fn one_life(random: &mut Random) {
    let mut now = 0.0;
    let mut life = Tab {
        node: FakeLog {
            changes: 3,
            oldest: 0,
        },
        resume: Resume::new(now),
        connection: None,
        number: 0,
        events: Vec::new(),
        started: 0,
        has_resumed: false,
    };
    for step in 0..400 {
        now += 40.0;
        let is_calm = step > 340;
        life.connect(random, now, is_calm);
        if random.below(3) == 0 && !is_calm {
            life.write(random);
        }
        match random.below(if is_calm { 1 } else { 12 }) {
            1 => {
                let brought = life.resume.ended(now, 0.0, life.number, Hangup::Broken);
                life.events.extend(brought.news);
            }
            2 => life.resume.hide(now),
            3 => life.resume.see(now),
            4 => {
                // Late messages from a closed connection.
                let late = life.node.stream(0);
                let over = life.number.wrapping_sub(1);
                life.events
                    .extend(life.resume.receive(now, over, late).news);
            }
            5 => life.resume.retry(now),
            6 => now += 6_000.0,
            _ if is_calm => {
                life.resume.see(now);
                life.receive(now, usize::MAX);
            }
            _ => life.receive(now, random.below(6)),
        }
        life.resume.tick(now, 0.0);
    }
    check(&life.node, life.started, &life.events);
}

/// Asserts that each change was delivered once and in order, or is covered by a gap.
fn check(node: &FakeLog, started: u64, events: &[LiveEvent]) {
    let mut got = keys(events);
    let gaps: Vec<(u64, u64)> = events
        .iter()
        .filter_map(|news| match news {
            LiveEvent::Gap { after, oldest } => Some((*after, *oldest)),
            _ => None,
        })
        .collect();
    assert!(got.is_sorted_by_key(|(_, revision)| *revision), "{got:?}");
    let count = got.len();
    got.sort();
    got.dedup();
    assert_eq!(got.len(), count, "something came twice");
    for message in &node.stream(started)[1..] {
        let change: KeyChange = serde_json::from_str(&message.data).unwrap();
        let lost =
            |(after, oldest): &(u64, u64)| change.revision > *after && change.revision < *oldest;
        let came = got
            .binary_search(&(change.key.clone(), change.revision))
            .is_ok();
        assert!(
            came != gaps.iter().any(lost),
            "{change:?} came: {came}; gaps {gaps:?}"
        );
    }
}
