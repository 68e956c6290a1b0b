//! Judges reads of all levels against everything that any client saw earlier.
//!
//! Revisions order all states of a cluster, so a read includes an observation if its revision is at
//! least as high. The shared key's revision is compared too: a new header may come with an old value.

use std::time::{Duration, Instant};

/// How a client saw a revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ObservationKind {
    DefaultRead,
    ConsistentRead,
    StaleRead,
    Event,
    Write,
    LargeWrite,
    Revocation,
}

impl ObservationKind {
    pub const ALL: [Self; 7] = [
        Self::DefaultRead,
        Self::ConsistentRead,
        Self::StaleRead,
        Self::Event,
        Self::Write,
        Self::LargeWrite,
        Self::Revocation,
    ];
}

/// One response or event.
#[derive(Debug, Clone, Copy)]
pub struct ClientObservation {
    pub kind: ObservationKind,
    pub(super) node: usize,
    pub(super) route: &'static str,
    pub sent: Instant,
    pub(super) received: Instant,
    pub(super) revision: u64,
    /// The shared key's last write, if the response shows it; 0 if the key is absent.
    pub(super) key_revision: Option<u64>,
    pub age: Option<Duration>,
}

impl ClientObservation {
    /// Returns the moment up to which this read must include all observations.
    fn current_at(&self) -> Option<Instant> {
        match self.kind {
            ObservationKind::DefaultRead | ObservationKind::ConsistentRead => Some(self.sent),
            ObservationKind::StaleRead => self.sent.checked_sub(self.age?),
            _ => None,
        }
    }

    fn source(&self) -> String {
        format!("{:?} of {} at node{}", self.kind, self.route, self.node)
    }
}

/// Describes each read that lacks an earlier observation.
#[must_use]
pub fn violations(history: &[ClientObservation]) -> Vec<String> {
    let mut wrong = outdated(history, "revision", |it| Some(it.revision));
    wrong.extend(outdated(history, "key revision", |it| it.key_revision));
    wrong
}

fn outdated(
    history: &[ClientObservation],
    name: &str,
    number: fn(&ClientObservation) -> Option<u64>,
) -> Vec<String> {
    let mut all: Vec<_> = history
        .iter()
        .filter_map(|it| Some((it, number(it)?)))
        .collect();
    all.sort_by_key(|(it, _)| it.received);
    // Only the observations that raised the highest number so far.
    let mut highest = all.clone();
    highest.dedup_by(|later, earlier| later.1 <= earlier.1);
    let judged = all.iter().filter_map(|(read, found)| {
        let (missed, newer) = highest.get(highest.partition_point(|(_, seen)| seen <= found))?;
        (missed.received < read.current_at()?).then(|| {
            format!(
                "{} with age {:?} has {name} {found}, but {} showed {newer} {:.1?} before the read was sent",
                read.source(), read.age, missed.source(), read.sent - missed.received
            )
        })
    });
    judged.collect()
}

#[cfg(test)]
mod tests {
    use super::ObservationKind::{ConsistentRead, DefaultRead, Event, StaleRead};
    use super::*;

    fn seen(
        start: Instant,
        kind: ObservationKind,
        sent_ms: u64,
        revision: u64,
    ) -> ClientObservation {
        let sent = start + Duration::from_millis(sent_ms);
        ClientObservation {
            kind,
            node: 0,
            route: "the key",
            sent,
            received: sent + Duration::from_millis(10),
            revision,
            key_revision: None,
            age: None,
        }
    }

    #[test]
    fn a_read_must_include_every_kind_of_earlier_observation() {
        let start = Instant::now();
        for earlier in ObservationKind::ALL {
            for level in [DefaultRead, ConsistentRead] {
                let count = |sent_ms, revision| {
                    let lagging = seen(start, Event, 1, 3);
                    violations(&[
                        seen(start, level, sent_ms, revision),
                        seen(start, earlier, 0, 7),
                        lagging,
                    ])
                    .len()
                };
                assert_eq!([count(20, 6), count(20, 7), count(9, 6)], [1, 0, 0]);
            }
        }
    }

    #[test]
    fn a_stale_read_must_include_what_is_older_than_its_age() {
        let start = Instant::now();
        let count = |age_ms: Option<u64>| {
            let mut read = seen(start, StaleRead, 110, 6);
            read.age = age_ms.map(Duration::from_millis);
            violations(&[seen(start, Event, 0, 7), read]).len()
        };
        assert_eq!([Some(99), Some(100), None].map(count), [1, 0, 0]);
    }

    #[test]
    fn an_old_value_is_found_under_a_new_revision() {
        let start = Instant::now();
        let (mut event, mut read) = (seen(start, Event, 0, 7), seen(start, DefaultRead, 20, 9));
        (event.key_revision, read.key_revision) = (Some(7), Some(5));
        assert!(violations(&[event, read])[0].contains("has key revision 5"));
    }
}
