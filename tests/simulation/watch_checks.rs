//! Watch invariants. Each matching change is delivered exactly once, complete and in log order. Any
//! gap is reported to the watcher. No stream begins with a change that its node has erased.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use conclave_core::events::{ChangeKind, Filter, RingEntry};
use conclave_core::node::watch::StatePart;
use conclave_state::{Change, Key, LockChangeKind, LockName, Op, Record, SessionId};

use crate::execution;
use crate::ledger::CommitHistory;
use crate::watchers::{Delivery, DeliveryLog};

/// The violation of a stream that skips a change.
pub(crate) const LEFT_OUT: &str = "is left out";
const ERASED: &str = "an erased change was delivered";

/// Returns the first violation in a watcher's deliveries. The watcher had time to receive
/// everything up to revision `last`.
pub(crate) fn check(
    number: usize,
    watched: &DeliveryLog,
    history: &CommitHistory,
    last: u64,
) -> Option<String> {
    let mut replay = SimReplay {
        history,
        filter: &watched.filter,
        position: 0,
        state: None,
    };
    let judged = watched
        .told
        .iter()
        .try_for_each(|told| replay.take(told))
        .and_then(|()| replay.finish(last))
        .and_then(|()| check_erasures(&watched.told, history));
    judged.err().map(|what| format!("watcher {number}: {what}"))
}

/// Only a stream that was open during an erasure may still get the changes before it.
fn check_erasures(told: &[Delivery], history: &CommitHistory) -> Result<(), String> {
    let mut erasures = execution::commands(history);
    erasures.retain(|it| it.is_executed && it.command.op == Op::EraseHistory);
    let mut floor = 0;
    for delivery in told {
        let first = match delivery {
            Delivery::Opened(applied) => {
                let last = erasures.iter().rfind(|it| it.index <= *applied);
                floor = last.map_or(0, |it| it.index);
                None
            }
            Delivery::Changes(entries) => entries.first().map(|entry| entry.revision()),
            Delivery::Selected(revision, _) => Some(*revision),
            _ => None,
        };
        if let Some(revision) = first.filter(|revision| *revision < floor) {
            return Err(format!("{ERASED}: {revision} is below {floor}"));
        }
    }
    Ok(())
}

/// Keys and locks as a watcher sees them.
#[derive(Debug, Default, PartialEq)]
struct WatcherState {
    keys: BTreeMap<Key, Arc<Record>>,
    /// The lock, session and token of each holder.
    holders: BTreeSet<(LockName, SessionId, u64)>,
}

/// Replays a watcher's deliveries.
struct SimReplay<'a> {
    history: &'a CommitHistory,
    filter: &'a Filter,
    /// All changes up to this revision were delivered or reported as compacted.
    position: u64,
    /// The part of a state transfer received so far.
    state: Option<WatcherState>,
}

impl SimReplay<'_> {
    fn take(&mut self, told: &Delivery) -> Result<(), String> {
        match told {
            Delivery::Opened(_) => Ok(()),
            Delivery::Changes(entries) => entries.iter().try_for_each(|entry| self.change(entry)),
            Delivery::Selected(revision, changes) => self.selected(*revision, changes),
            Delivery::UpTo(revision) => self.move_to(*revision),
            Delivery::Gone(revision) => {
                let position = self.position;
                self.position = *revision;
                match *revision > position {
                    true => Ok(()),
                    false => Err(format!("gap ends at {revision}, not after {position}")),
                }
            }
            Delivery::Reset => {
                self.state = Some(WatcherState::default());
                Ok(())
            }
            Delivery::State(part) => self.state(part),
            Delivery::Synced(revision) => self.synced(*revision),
            Delivery::Wrong(what) => Err(what.clone()),
        }
    }

    fn change(&mut self, entry: &RingEntry) -> Result<(), String> {
        let revision = entry.revision();
        if revision <= self.position {
            let position = self.position;
            return Err(format!("{revision} comes after {position}"));
        }
        self.move_to(revision - 1)?;
        self.position = revision;
        // An interrupted state transfer starts over.
        self.state = None;
        let matching = |known: &RingEntry| {
            let mut set = known.set().clone();
            set.changes.retain(|change| self.filter.matches(change));
            set
        };
        match self.history.changes.get(&revision) {
            Some(known) if matching(known) == *entry.set() => Ok(()),
            known => {
                let (known, told) = (known.map(|known| known.set()), entry.set());
                Err(format!(
                    "got {told:?}, but the log has {known:?} at {revision}"
                ))
            }
        }
    }

    fn selected(&mut self, revision: u64, changes: &[Change]) -> Result<(), String> {
        self.move_to(revision - 1)?;
        self.position = revision;
        let known = self.history.changes.get(&revision).into_iter();
        let known = known.flat_map(|entry| &entry.set().changes);
        if known
            .filter(|change| self.filter.matches(change))
            .eq(changes)
        {
            return Ok(());
        }
        Err(format!(
            "got {changes:?}, which the log does not have at {revision}"
        ))
    }

    /// Advances to a revision and checks that no change was skipped.
    fn move_to(&mut self, revision: u64) -> Result<(), String> {
        if revision < self.position {
            let position = self.position;
            return Err(format!(
                "resume point moved back from {position} to {revision}"
            ));
        }
        let wanted = |entry: &RingEntry| entry.set().changes.iter().any(|c| self.filter.matches(c));
        let range = (Bound::Excluded(self.position), Bound::Included(revision));
        let mut between = self.history.changes.range(range);
        if let Some((missing, _)) = between.find(|(_, entry)| wanted(entry)) {
            let position = self.position;
            return Err(format!(
                "{missing} {LEFT_OUT} between {position} and {revision}"
            ));
        }
        self.position = revision;
        Ok(())
    }

    fn state(&mut self, part: &StatePart) -> Result<(), String> {
        let state = self
            .state
            .as_mut()
            .ok_or("a state that was not announced")?;
        state.keys.extend(part.keys.iter().cloned());
        for (name, lock) in &part.locks {
            let holders = lock.holders.iter();
            let holders = holders.map(|it| (name.clone(), it.claim.session, it.token));
            state.holders.extend(holders);
        }
        Ok(())
    }

    fn synced(&mut self, revision: u64) -> Result<(), String> {
        let told = self.state.take().ok_or("a state that was not announced")?;
        if revision < self.position {
            let position = self.position;
            return Err(format!("the state at {revision} after {position}"));
        }
        self.position = revision;
        let known = self.state_at(revision);
        match told == known {
            true => Ok(()),
            false => Err(format!(
                "{told:?} is not the state at {revision}: {known:?}"
            )),
        }
    }

    /// Returns the state at a revision, restricted to the watcher's filter.
    fn state_at(&self, revision: u64) -> WatcherState {
        let mut seen = WatcherState::default();
        let sets = self.history.changes.range(..=revision);
        for change in sets.flat_map(|(_, entry)| &entry.set().changes) {
            match change {
                Change::Put { key, record, .. } => {
                    seen.keys.insert(key.clone(), record.clone());
                }
                Change::Delete { key, .. } | Change::Expire { key, .. } => {
                    seen.keys.remove(key);
                }
                Change::Lock(change) => match (change.kind, change.token) {
                    (LockChangeKind::Granted, Some(token)) => {
                        let holder = (change.lock.clone(), change.session, token);
                        seen.holders.insert(holder);
                    }
                    (_, Some(token)) => {
                        let holder = (change.lock.clone(), change.session, token);
                        seen.holders.remove(&holder);
                    }
                    (_, None) => {}
                },
                Change::Members { .. } => {}
            }
        }
        let filter = self.filter;
        seen.keys
            .retain(|key, _| filter.has(ChangeKind::Put) && filter.has_name(key));
        seen.holders
            .retain(|(lock, ..)| filter.has(ChangeKind::Lock) && filter.has_name(lock.as_bytes()));
        seen
    }

    /// Checks that everything up to `last` was delivered.
    fn finish(&mut self, last: u64) -> Result<(), String> {
        self.move_to(last.max(self.position))
            .map_err(|what| format!("ends too early: {what}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::story::{self, ERASURE, EXPIRY, LAST, RELEASE, WRITTEN};

    /// Checks the deliveries of an unfiltered watcher.
    fn judge(history: &CommitHistory, told: Vec<Delivery>) -> Option<String> {
        let watched = DeliveryLog {
            filter: Filter::prefixes(ChangeKind::ALL, Vec::new()),
            told,
            streams: 1,
        };
        check(0, &watched, history, LAST)
    }

    fn all(history: &CommitHistory) -> Vec<Arc<RingEntry>> {
        history.changes.values().cloned().collect()
    }

    fn assert_wrong(complaint: &str, told: Vec<Delivery>) {
        let wrong = judge(&story::history(), told);
        let is_seen = wrong
            .as_ref()
            .is_some_and(|wrong| wrong.contains(complaint));
        assert!(is_seen, "{complaint}: {wrong:?}");
    }

    #[test]
    fn everything_once_and_in_order_is_right() {
        let history = story::history();
        let entries = all(&history);
        let in_parts = entries
            .iter()
            .map(|entry| Delivery::Changes(vec![entry.clone()]));
        assert_eq!(judge(&history, in_parts.collect()), None);
        let later = entries[3..].to_vec();
        let after_a_gap = vec![Delivery::Gone(WRITTEN - 1), Delivery::Changes(later)];
        assert_eq!(judge(&history, after_a_gap), None);
    }

    #[test]
    fn a_change_that_is_missing_or_comes_twice_or_is_another_is_noticed() {
        let mut missing = all(&story::history());
        missing.remove(2);
        assert_wrong("is left out", vec![Delivery::Changes(missing)]);

        let mut twice = all(&story::history());
        twice.insert(2, twice[1].clone());
        assert_wrong("comes after", vec![Delivery::Changes(twice)]);

        let mut other = story::history();
        other.alter(EXPIRY, |set| drop(set.changes.pop()));
        assert_wrong("but the log has", vec![Delivery::Changes(all(&other))]);

        let mut early = all(&story::history());
        early.pop();
        assert_wrong("ends too early", vec![Delivery::Changes(early)]);
    }

    #[test]
    fn a_place_beyond_what_was_told_is_noticed() {
        let entries = all(&story::history());
        assert_wrong(
            "is left out",
            vec![Delivery::UpTo(LAST), Delivery::Changes(entries)],
        );
    }

    #[test]
    fn an_erased_change_is_noticed_only_on_a_later_stream() {
        let history = story::shared_history();
        let opened_at = |applied| {
            let told = [Delivery::Opened(applied), Delivery::Changes(all(&history))];
            check_erasures(&told, &history)
        };
        assert_eq!(opened_at(ERASURE - 1), Ok(()));
        assert!(opened_at(ERASURE).unwrap_err().contains(ERASED));
    }

    #[test]
    fn a_state_of_another_revision_is_noticed() {
        let history = story::history();
        let seen = |revision| {
            let replay = SimReplay {
                history: &history,
                filter: &Filter::prefixes(ChangeKind::ALL, Vec::new()),
                position: 0,
                state: None,
            };
            replay.state_at(revision)
        };
        let before = seen(RELEASE - 1);
        let token = |seen: &WatcherState| seen.holders.first().map(|(.., token)| *token);
        assert_eq!(token(&before), Some(EXPIRY));
        assert_eq!(before.keys.len(), 1);
        assert_eq!(token(&seen(LAST)), None, "the lock must be free");

        let keys = before.keys.into_iter().collect();
        let told = |keys| {
            let part = StatePart {
                revision: LAST,
                keys,
                ..StatePart::default()
            };
            vec![
                Delivery::Reset,
                Delivery::State(part),
                Delivery::Synced(LAST),
            ]
        };
        assert_eq!(judge(&history, told(keys)), None);
        assert_wrong("is not the state", told(Vec::new()));
        assert_wrong("not announced", vec![Delivery::Synced(LAST)]);
    }
}
