//! Checks one watcher's log against the reference log.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use serde_json::Value;

use super::canon::ReferenceState;
use super::{
    Guarantee, Message, ReferenceLog, Violation, Violations, WatchChange, WatcherEntry, WatcherLog,
};

/// Statistics and violations of a watcher's log.
#[derive(Debug)]
pub struct WatchReport {
    pub violations: Vec<Violation>,
    /// Number of distinct changes delivered.
    pub delivered: usize,
    /// Streams that were opened after the first.
    pub resumes: usize,
    /// Gaps in the history that the server announced with a 410, `lagged` or `reset`.
    pub gaps: usize,
}

/// Checks a log against every [`Guarantee`]. `silence`, if set, is the longest allowed time without
/// a message.
#[must_use]
pub fn check(log: &WatcherLog, canon: &ReferenceLog, silence: Option<Duration>) -> WatchReport {
    let mut replay = Replay::new(log, canon);
    let mut opened = 0_usize;
    for seen in &log.entries {
        if matches!(seen.entry, WatcherEntry::Opened { .. }) {
            opened += 1;
        }
        if let Some(bound) = silence {
            replay.check_silence(&seen.entry, seen.at, bound);
        }
        replay.take(&seen.entry);
    }
    replay.finish();
    WatchReport {
        violations: replay.complaints.0,
        delivered: replay.delivered,
        resumes: opened.saturating_sub(1),
        gaps: replay.gaps,
    }
}

/// The watcher's state, rebuilt from its log.
struct Replay<'a> {
    log: &'a WatcherLog,
    canon: &'a ReferenceLog,
    complaints: Violations,
    /// The resume point: every change up to this revision should have been delivered.
    position: u64,
    /// Revisions received completely.
    whole: BTreeSet<u64>,
    /// Changes of a revision that is not complete yet.
    pending: Vec<WatchChange>,
    /// The highest revision seen on the current connection.
    newest: u64,
    /// True until the current connection delivers a complete revision, `progress` or `synced`.
    fresh: bool,
    /// The snapshot received after a `reset`.
    snapshot: Option<BTreeMap<String, Value>>,
    /// The expected state at the last `reset`.
    wanted: ReferenceState<'a>,
    /// The server has announced a gap.
    gap: bool,
    gaps: usize,
    delivered: usize,
    last_at: Option<Instant>,
}

impl<'a> Replay<'a> {
    fn new(log: &'a WatcherLog, canon: &'a ReferenceLog) -> Self {
        Self {
            log,
            canon,
            complaints: Violations::default(),
            position: log.start,
            whole: BTreeSet::new(),
            pending: Vec::new(),
            newest: 0,
            fresh: true,
            snapshot: None,
            wanted: ReferenceState::default(),
            gap: false,
            gaps: 0,
            delivered: 0,
            last_at: None,
        }
    }

    fn complain(&mut self, guarantee: Guarantee, what: &str) {
        let what = format!("{}: {what}", self.log.name);
        self.complaints.add(guarantee, what);
    }

    fn check_silence(&mut self, entry: &WatcherEntry, at: Instant, bound: Duration) {
        let open = matches!(entry, WatcherEntry::Message(_) | WatcherEntry::Closed(_));
        if let Some(last) = self.last_at.filter(|_| open)
            && at - last > bound
        {
            let text = format!("nothing for {:?}, then {entry:?}", at - last);
            self.complain(Guarantee::Progress, &text);
        }
        self.last_at = Some(at);
    }

    fn take(&mut self, entry: &WatcherEntry) {
        match entry {
            WatcherEntry::Opened { after, .. } => self.open(*after),
            WatcherEntry::Message(message) => self.message(message),
            WatcherEntry::Malformed(what) => self.complain(Guarantee::Form, what),
            WatcherEntry::Gone { .. } => self.gap = true,
            WatcherEntry::Silent(time) => {
                self.complain(Guarantee::Progress, &format!("nothing for {time:?}"));
            }
            WatcherEntry::Closed(_) => {}
        }
    }

    fn open(&mut self, after: u64) {
        // The changes of an incomplete revision will be sent again.
        self.pending.clear();
        self.snapshot = None;
        self.fresh = true;
        if after > self.position && !self.gap {
            let text = format!(
                "resumed after {after} with only {} delivered",
                self.position
            );
            self.complain(Guarantee::Resumable, &text);
        }
        self.gaps += usize::from(self.gap);
        self.gap = false;
        self.position = after;
        self.newest = after;
    }

    fn message(&mut self, message: &Message) {
        let ends_group = !matches!(
            message,
            Message::Change { .. } | Message::Other(_) | Message::Lagged
        );
        if ends_group && !self.pending.is_empty() {
            let text = format!("{message:?} within revision {}", self.pending[0].revision);
            self.complain(Guarantee::Atomic, &text);
            self.pending.clear();
        }
        match message {
            Message::Hello { place, .. } => {
                if let Some(place) = place.filter(|place| *place != self.position) {
                    let text = format!("resumed after {}, but `hello` has {place}", self.position);
                    self.complain(Guarantee::Resumable, &text);
                }
            }
            Message::Other(_) => {}
            Message::Change { change, .. } if self.snapshot.is_some() => self.state(change),
            Message::Change { snapshot: true, .. } => {
                self.complain(Guarantee::Form, &format!("{message:?} without `reset`"));
            }
            Message::Change { change, id, .. } => self.change(change, *id),
            Message::Progress { revision } => self.progress(*revision),
            Message::Reset { .. } => {
                self.snapshot = Some(BTreeMap::new());
                self.gaps += 1;
            }
            Message::Synced { revision } => self.synced(*revision),
            Message::Lagged => self.gap = true,
        }
    }

    fn change(&mut self, change: &WatchChange, id: Option<u64>) {
        let revision = change.revision;
        if !self.log.subscription.matches(&change.kind, &change.name) {
            self.complain(Guarantee::Filter, &format!("not asked for: {change:?}"));
            return;
        }
        if revision < self.newest {
            let text = format!("{revision} after {}", self.newest);
            self.complain(Guarantee::Ordered, &text);
        }
        if revision <= self.position {
            self.old(change);
            return;
        }
        self.newest = self.newest.max(revision);
        if let Some(open) = self.pending.first().map(|one| one.revision)
            && open != revision
        {
            let text = format!("{revision} comes before the end of {open}");
            self.complain(Guarantee::Atomic, &text);
            self.pending.clear();
        }
        self.pending.push(change.clone());
        if id.is_some() {
            self.group(revision);
        }
    }

    /// Handles a change that was, or should have been, delivered earlier.
    fn old(&mut self, change: &WatchChange) {
        let revision = change.revision;
        if self.whole.contains(&revision) {
            let text = format!("{revision} again: {change:?}");
            self.complain(Guarantee::Unique, &text);
        } else if self.fresh && self.newest == self.position {
            let text = format!("{revision} after resuming at {}", self.position);
            self.complain(Guarantee::Resumable, &text);
        } else {
            let text = format!("{revision} after resume point {}", self.position);
            self.complain(Guarantee::Bookmarkable, &text);
        }
    }

    /// Handles the last message of a revision.
    fn group(&mut self, revision: u64) {
        let group = std::mem::take(&mut self.pending);
        let guarantee = if self.fresh {
            Guarantee::Resumable
        } else {
            Guarantee::Reliable
        };
        self.check_missing(revision - 1, guarantee);
        let expected = self.canon.matching(revision, &self.log.subscription);
        let names = |change: &WatchChange| (change.kind.clone(), change.name.clone());
        let came: Vec<_> = group.iter().map(names).collect();
        let wanted: Vec<_> = expected.iter().map(|change| names(change)).collect();
        if came == wanted {
            for (change, wanted) in group.iter().zip(expected) {
                self.compare(change, wanted);
            }
        } else {
            let text = format!("revision {revision}: expected {wanted:?}, got {came:?}");
            self.complain(Guarantee::Atomic, &text);
        }
        self.delivered += group.len();
        self.whole.insert(revision);
        self.position = revision;
        self.fresh = false;
    }

    fn compare(&mut self, came: &WatchChange, wanted: &WatchChange) {
        let mut wanted = wanted.clone();
        if self.log.subscription.names_only {
            for field in ["record", "previous"] {
                if came.body.get(field).is_some() {
                    let text = format!("`{field}` was not asked for: {came:?}");
                    self.complain(Guarantee::Filter, &text);
                }
                if let Some(body) = wanted.body.as_object_mut() {
                    body.remove(field);
                }
            }
            return self.compare_rest(came, &wanted);
        }
        if came.previous() != wanted.previous() {
            let text = format!(
                "{came:?}, but the previous record was {}",
                wanted.previous()
            );
            self.complain(Guarantee::Previous, &text);
        }
        self.compare_rest(came, &wanted);
    }

    fn compare_rest(&mut self, came: &WatchChange, wanted: &WatchChange) {
        let rest = |change: &WatchChange| {
            let mut body = change.body.clone();
            if let Some(body) = body.as_object_mut() {
                body.remove("previous");
            }
            body
        };
        if rest(came) != rest(wanted) {
            let text = format!("{came:?} is not {wanted:?}");
            self.complain(Guarantee::Reliable, &text);
        }
    }

    /// Reports the first missing change up to revision `until`.
    fn check_missing(&mut self, until: u64, guarantee: Guarantee) {
        let asked = &self.log.subscription;
        if let Some(missing) = self.canon.first_between(self.position, until, asked) {
            let text = format!("{missing} is missing after {}", self.position);
            self.complain(guarantee, &text);
        }
    }

    fn progress(&mut self, revision: u64) {
        if revision < self.position {
            let text = format!("progress {revision} after {}", self.position);
            self.complain(Guarantee::Progress, &text);
            return;
        }
        self.check_missing(revision, Guarantee::Bookmarkable);
        self.position = revision;
        self.newest = revision;
        self.fresh = false;
    }

    fn state(&mut self, change: &WatchChange) {
        if !self.log.subscription.matches(&change.kind, &change.name) {
            self.complain(Guarantee::Filter, &format!("not asked for: {change:?}"));
        }
        if change.kind == "put"
            && let Some(state) = &mut self.snapshot
        {
            state.insert(change.name.clone(), change.record().clone());
        }
    }

    fn synced(&mut self, revision: u64) {
        let Some(state) = self.snapshot.take() else {
            self.complain(Guarantee::Form, "`synced` without `reset`");
            return;
        };
        let asked = &self.log.subscription;
        self.canon.move_on(&mut self.wanted, revision);
        let wanted = self.wanted.records.iter();
        let wanted: BTreeMap<_, _> = wanted
            .filter(|(name, _)| asked.matches("put", name))
            .map(|(name, record)| ((*name).to_owned(), (*record).clone()))
            .collect();
        let same = if asked.names_only {
            state.keys().eq(wanted.keys())
        } else {
            state == wanted
        };
        if !same {
            let text = format!("the state at {revision} is {wanted:?}, not {state:?}");
            self.complain(Guarantee::Reliable, &text);
        }
        self.position = revision;
        self.newest = revision;
        self.fresh = false;
    }

    fn finish(&mut self) {
        if self.position < self.log.end {
            let text = format!("ends at {} before {}", self.position, self.log.end);
            self.complain(Guarantee::Reliable, &text);
        }
    }
}
