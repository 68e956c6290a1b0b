//! The reference log: the full history from one node's stream, checked against the writers'
//! records.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound;
use std::time::Duration;

use serde_json::Value;

use super::{Guarantee, Message, Violation, Violations, WatchChange};
use crate::linearizability::{Call, CallEnd, CallHistory, CallResult};
use crate::sse::{EventStream, Subscription};

/// Timeout for one message while replaying existing history.
const MESSAGE_WITHIN: Duration = Duration::from_secs(15);

/// A write's intended effects and its known outcome.
#[derive(Debug, Clone)]
pub struct WriteIntent {
    /// Each effect as (kind, key, value). Values are unique to this write.
    pub effects: Vec<(&'static str, String, Option<String>)>,
    /// Set if the write was acknowledged.
    pub revision: Option<u64>,
    /// Whether the write was definitely not applied.
    pub refused: bool,
}

impl WriteIntent {
    /// Extracts the writes from a client history.
    #[must_use]
    pub fn of(history: &CallHistory) -> Vec<Self> {
        let mut all = Vec::new();
        for (key, operation) in history.operations() {
            let effect = match &operation.call {
                Call::Get => continue,
                Call::Put { value } | Call::Cas { value, .. } => {
                    ("put", key.to_owned(), Some(value.clone()))
                }
                Call::Delete => ("delete", key.to_owned(), None),
            };
            all.push(Self {
                effects: vec![effect],
                revision: operation.acknowledged(),
                refused: match &operation.end {
                    CallEnd::Answered { answer, .. } => {
                        matches!(answer, CallResult::Mismatch { .. } | CallResult::Absent)
                    }
                    CallEnd::Failed => true,
                    CallEnd::Open => false,
                },
            });
        }
        all
    }
}

/// All changes, by revision.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ReferenceLog {
    revisions: BTreeMap<u64, Vec<WatchChange>>,
}

/// The records of all keys after a revision.
#[derive(Debug, Default)]
pub(super) struct ReferenceState<'a> {
    revision: u64,
    pub(super) records: BTreeMap<&'a str, &'a Value>,
}

impl ReferenceLog {
    /// Builds the log from changes in order.
    #[must_use]
    pub fn of(changes: impl IntoIterator<Item = WatchChange>) -> Self {
        let mut canon = Self::default();
        for change in changes {
            canon
                .revisions
                .entry(change.revision)
                .or_default()
                .push(change);
        }
        canon
    }

    /// Reads a node's whole stream up to and including revision `until`.
    ///
    /// # Panics
    ///
    /// The stream ends early, stalls or is malformed.
    pub async fn read(address: &str, until: u64) -> Self {
        Self::read_part(address, &Subscription::all(), 1, until).await
    }

    /// Reads the changes that match a subscription, after `after` and up to and including `until`.
    ///
    /// # Panics
    ///
    /// As [`Self::read`].
    pub async fn read_part(address: &str, asked: &Subscription, after: u64, until: u64) -> Self {
        let request = asked.since(after);
        let mut stream = EventStream::expect_open(address, &request).await;
        let mut canon = Self::default();
        let mut group: Vec<WatchChange> = Vec::new();
        loop {
            let what = format!("the history of {address} up to {until}");
            let event = stream.expect_until(&what, MESSAGE_WITHIN, |_| true).await;
            let message = Message::parse(&event[0]).unwrap_or_else(|what| panic!("{what}"));
            let reached = match message {
                Message::Change { change, id, .. } => {
                    group.push(change);
                    if let Some(revision) = id {
                        let whole = std::mem::take(&mut group);
                        let one = whole.iter().all(|change| change.revision == revision);
                        let newest = canon.last().is_none_or(|last| last < revision);
                        assert!(one && newest, "id {revision} is wrong for {whole:?}");
                        canon.revisions.insert(revision, whole);
                    }
                    id
                }
                Message::Progress { revision } => Some(revision),
                Message::Hello { .. } | Message::Other(_) => None,
                other => panic!("unexpected {other:?} while reading the history"),
            };
            if reached.is_some_and(|revision| revision >= until) {
                canon.revisions.split_off(&(until + 1));
                return canon;
            }
        }
    }

    /// Returns the newest revision.
    #[must_use]
    pub fn last(&self) -> Option<u64> {
        self.revisions.keys().next_back().copied()
    }

    /// Returns the number of changes.
    #[must_use]
    pub fn changes(&self) -> usize {
        self.revisions.values().map(Vec::len).sum()
    }

    /// Returns all changes that match the subscription, in order.
    #[must_use]
    pub fn select(&self, asked: &Subscription) -> Vec<WatchChange> {
        let all = self.revisions.values().flatten();
        all.filter(|change| asked.matches(&change.kind, &change.name))
            .cloned()
            .collect()
    }

    /// Returns the changes of a revision that match the subscription.
    pub(super) fn matching(&self, revision: u64, asked: &Subscription) -> Vec<&WatchChange> {
        let all = self.revisions.get(&revision).into_iter().flatten();
        all.filter(|change| asked.matches(&change.kind, &change.name))
            .collect()
    }

    /// Returns the first revision in `(after, until]` with a change that matches the subscription.
    pub(super) fn first_between(
        &self,
        after: u64,
        until: u64,
        asked: &Subscription,
    ) -> Option<u64> {
        if after >= until {
            return None;
        }
        let range = (Bound::Excluded(after), Bound::Included(until));
        let matches = |change: &WatchChange| asked.matches(&change.kind, &change.name);
        let mut revisions = self.revisions.range(range);
        revisions
            .find(|(_, changes)| changes.iter().any(matches))
            .map(|(revision, _)| *revision)
    }

    /// Returns the records of all keys after a revision.
    #[must_use]
    pub fn state_at(&self, revision: u64) -> BTreeMap<&str, &Value> {
        let mut state = ReferenceState::default();
        self.move_on(&mut state, revision);
        state.records
    }

    /// Advances a state to a revision, starting over if the state is already past it.
    pub(super) fn move_on<'a>(&'a self, state: &mut ReferenceState<'a>, revision: u64) {
        if revision < state.revision {
            *state = ReferenceState::default();
        }
        let range = (Bound::Excluded(state.revision), Bound::Included(revision));
        let changes = self.revisions.range(range).flat_map(|(_, all)| all);
        for change in changes.filter(|change| change.is_of_key()) {
            if change.kind == "put" {
                state.records.insert(&change.name, change.record());
            } else {
                state.records.remove(change.name.as_str());
            }
        }
        state.revision = revision;
    }

    /// Checks the log against the writers' records. Acknowledged writes must appear atomically at
    /// their revisions, and refused writes must not appear. Every change must come from a write and
    /// carry the correct previous record.
    #[must_use]
    pub fn against(&self, written: &[WriteIntent]) -> Vec<Violation> {
        let mut complaints = Violations::default();
        self.check_chains(&mut complaints);
        let mut explained = BTreeSet::new();
        let values = self.values();
        for write in written {
            // If the response was lost, find the write by its unique values.
            let revision = write.revision.or_else(|| {
                let own = write
                    .effects
                    .iter()
                    .filter_map(|effect| effect.2.as_deref());
                own.filter_map(|value| values.get(value).copied()).min()
            });
            let Some(revision) = revision else {
                continue;
            };
            if write.refused {
                complaints.add(
                    Guarantee::Reliable,
                    format!("refused, but in the history: {write:?}"),
                );
            }
            let changes = self.revisions.get(&revision).map_or(&[][..], Vec::as_slice);
            let same = |change: &WatchChange, effect: &(&str, String, Option<String>)| {
                change.kind == effect.0
                    && change.name == effect.1
                    && change.value() == effect.2.as_deref()
            };
            let there = write
                .effects
                .iter()
                .all(|effect| changes.iter().any(|change| same(change, effect)));
            if !there || changes.len() != write.effects.len() {
                complaints.add(
                    Guarantee::Reliable,
                    format!("{write:?} is not {changes:?} of revision {revision}"),
                );
            }
            explained.insert(revision);
        }
        self.check_explained(&explained, written, &mut complaints);
        complaints.0
    }

    /// Returns the first revision of each value that was put.
    fn values(&self) -> HashMap<&str, u64> {
        let mut values = HashMap::new();
        for (revision, changes) in &self.revisions {
            for value in changes.iter().filter_map(WatchChange::value) {
                values.entry(value).or_insert(*revision);
            }
        }
        values
    }

    /// Checks that every put and delete comes from a write. A delete with an unknown outcome
    /// explains at most one change.
    fn check_explained(
        &self,
        explained: &BTreeSet<u64>,
        written: &[WriteIntent],
        complaints: &mut Violations,
    ) {
        let unknown = written
            .iter()
            .filter(|write| write.revision.is_none() && !write.refused);
        let mut deletes: BTreeMap<&str, usize> = BTreeMap::new();
        for (_, key, _) in unknown
            .flat_map(|write| &write.effects)
            .filter(|effect| effect.0 == "delete")
        {
            *deletes.entry(key).or_default() += 1;
        }
        let others = self
            .revisions
            .iter()
            .filter(|(revision, _)| !explained.contains(revision));
        for change in others.flat_map(|(_, changes)| changes) {
            let right = match change.kind.as_str() {
                "put" => false,
                "delete" => match deletes.get_mut(change.name.as_str()) {
                    Some(left) if *left > 0 => {
                        *left -= 1;
                        true
                    }
                    _ => false,
                },
                _ => true,
            };
            if !right {
                complaints.add(Guarantee::Reliable, format!("nobody wrote {change:?}"));
            }
        }
    }

    fn check_chains(&self, complaints: &mut Violations) {
        let mut state: BTreeMap<&str, &Value> = BTreeMap::new();
        let changes = self.revisions.values().flatten();
        for change in changes.filter(|change| change.is_of_key()) {
            let before = state.get(change.name.as_str()).copied();
            let before = before.unwrap_or(&Value::Null);
            if change.previous() != before {
                complaints.add(
                    Guarantee::Previous,
                    format!("{change:?}, but the previous record was {before}"),
                );
            }
            let record = change.record();
            if change.kind != "put" {
                if !record.is_null() || before.is_null() {
                    complaints.add(Guarantee::Previous, format!("{change:?} after {before}"));
                }
                state.remove(change.name.as_str());
                continue;
            }
            let version = before["version"].as_u64().unwrap_or(0) + 1;
            if record["mod_revision"] != change.revision || record["version"] != version {
                complaints.add(Guarantee::Form, format!("{change:?} after {before}"));
            }
            state.insert(&change.name, record);
        }
    }
}
