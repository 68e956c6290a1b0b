//! The index of watches, for both APIs. A change wakes only the watches that it may match.
//!
//! Watches of the same range and kinds share a *topic*. A watch that has read all matches of its
//! topics is *idle*: it costs nothing, and its resume point follows the applied index.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use conclave_state::ChangeSet;
use hashbrown::HashMap;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::range_tree::RangeTree;
use super::{ChangeKind, Events, Filter, NameRange};

/// Woken watches are counted per period of this length.
const ACTIVITY_PERIOD: Duration = Duration::from_secs(1);

/// The ids of one stream's watches that have something to read.
#[derive(Debug, Default)]
pub struct WokenWatches {
    ids: Mutex<BTreeSet<i64>>,
    added: Notify,
}

impl WokenWatches {
    pub fn add(&self, id: i64) {
        self.ids.lock().insert(id);
        self.added.notify_one();
    }

    pub fn take(&self) -> BTreeSet<i64> {
        std::mem::take(&mut self.ids.lock())
    }

    /// Waits until there is an id. Cancel safe.
    pub async fn any(&self) {
        while self.ids.lock().is_empty() {
            self.added.notified().await;
        }
    }
}

#[derive(Debug)]
struct Topic {
    range: NameRange,
    kinds: u8,
    subscribers: usize,
    /// No change after this revision matches.
    last_match: u64,
    /// The idle subscribers, and some that another topic has woken since.
    idle: BTreeSet<u64>,
}

#[derive(Debug)]
struct Subscriber {
    topics: Vec<u64>,
    /// The revision up to which the subscriber was last idle; `None` while it is idle.
    idle_upto: Option<u64>,
    /// The period in which it was last woken.
    period: u64,
    stream: Arc<WokenWatches>,
    watch_id: i64,
}

/// The number of watches that were woken in this period, and in the one before.
#[derive(Debug, Default)]
struct WatchActivity {
    period: u64,
    began: Option<Instant>,
    woken: [usize; 2],
}

impl WatchActivity {
    fn count(&mut self, subscriber: &mut Subscriber) {
        self.woken[0] += usize::from(subscriber.period != self.period);
        subscriber.period = self.period;
    }
}

#[derive(Debug, Default)]
pub(super) struct WatchIndex {
    tree: RangeTree,
    topic_ids: BTreeMap<(NameRange, u8), u64>,
    topics: HashMap<u64, Topic>,
    subscribers: HashMap<u64, Subscriber>,
    last_id: u64,
    /// The revision of the newest change, and the log index up to which changes were matched.
    last_change: u64,
    position: u64,
    activity: WatchActivity,
    /// Notified only after the locks are released, because a woken stream takes them at once.
    to_notify: Vec<Arc<WokenWatches>>,
}

impl WatchIndex {
    /// Wakes the watches that a change set may match. Each topic is visited at most once per kind.
    pub(super) fn match_set(&mut self, set: &ChangeSet) {
        let mut matched = Vec::new();
        let mut find = |kind: ChangeKind, names: &[&[u8]]| {
            self.tree.find(names, &mut |id| {
                if self.topics[&id].kinds & kind.bit() != 0 {
                    matched.push(id);
                }
            });
        };
        if let [change] = &set.changes[..] {
            find(ChangeKind::of(change), &[change.name()]);
        } else if !self.topics.is_empty() {
            for kind in ChangeKind::ALL {
                let changes = set.changes.iter().filter(|it| ChangeKind::of(it) == kind);
                let mut names: Vec<_> = changes.map(|change| change.name()).collect();
                names.sort_unstable();
                find(kind, &names);
            }
        }
        self.wake(matched, set.revision);
    }

    /// Wakes every watch, because a snapshot has replaced the changes up to `last_change`.
    pub(super) fn match_all(&mut self, last_change: u64) {
        self.wake(self.topic_ids.values().copied().collect(), last_change);
    }

    fn wake(&mut self, topics: Vec<u64>, revision: u64) {
        for id in topics {
            let Some(topic) = self.topics.get_mut(&id) else {
                continue;
            };
            topic.last_match = revision;
            for id in std::mem::take(&mut topic.idle) {
                if let Some(subscriber) = self.subscribers.get_mut(&id)
                    && subscriber.idle_upto.is_none()
                {
                    subscriber.idle_upto = Some(self.position);
                    self.activity.count(subscriber);
                    subscriber.stream.ids.lock().insert(subscriber.watch_id);
                    self.to_notify.push(subscriber.stream.clone());
                }
            }
        }
        self.last_change = revision;
        self.position = self.position.max(revision);
    }

    /// Ends a batch. Returns a function that notifies the streams of the woken watches.
    pub(super) fn end_batch(&mut self, applied: u64, now: Instant) -> impl FnOnce() + use<> {
        self.position = self.position.max(applied);
        let activity = &mut self.activity;
        if activity
            .began
            .is_none_or(|began| now >= began + ACTIVITY_PERIOD)
        {
            *activity = WatchActivity {
                period: activity.period + 1,
                began: Some(now),
                woken: [0, activity.woken[0]],
            };
        }
        let streams = std::mem::take(&mut self.to_notify);
        move || streams.iter().for_each(|stream| stream.added.notify_one())
    }

    fn join_topic(&mut self, range: &NameRange, kinds: u8) -> u64 {
        self.last_id += 1;
        let id = *self
            .topic_ids
            .entry((range.clone(), kinds))
            .or_insert(self.last_id);
        let topic = self.topics.entry(id).or_insert_with(|| {
            self.tree.insert(range.clone(), id);
            Topic {
                range: range.clone(),
                kinds,
                subscribers: 0,
                last_match: self.last_change,
                idle: BTreeSet::new(),
            }
        });
        topic.subscribers += 1;
        id
    }

    fn unsubscribe(&mut self, subscriber: u64) {
        let Some(removed) = self.subscribers.remove(&subscriber) else {
            return;
        };
        // A lock that is handed over opens a new watch each time. Those must not add up.
        for (age, woken) in (0..).zip(&mut self.activity.woken) {
            if removed.period + age == self.activity.period {
                *woken = woken.saturating_sub(1);
            }
        }
        for id in removed.topics {
            let Some(topic) = self.topics.get_mut(&id) else {
                continue;
            };
            topic.idle.remove(&subscriber);
            topic.subscribers -= 1;
            if topic.subscribers == 0
                && let Some(topic) = self.topics.remove(&id)
            {
                self.tree.remove(&topic.range, id);
                self.topic_ids.remove(&(topic.range, topic.kinds));
            }
        }
    }
}

/// One watch's entry in the index, and its resume point.
#[derive(Debug)]
pub struct Subscription {
    events: Events,
    id: u64,
    resume_point: u64,
}

impl Events {
    /// Adds a watch of the changes after a revision. When the watch is idle and a change may match,
    /// `watch_id` is added to `stream`.
    #[must_use]
    pub fn subscribe(
        &self,
        filter: &Filter,
        after: u64,
        stream: &Arc<WokenWatches>,
        watch_id: i64,
    ) -> Subscription {
        let mut index = self.0.watches.lock();
        let ranges = filter.ranges().iter();
        let subscriber = Subscriber {
            topics: ranges
                .map(|range| index.join_topic(range, filter.kinds()))
                .collect(),
            idle_upto: Some(0),
            period: 0,
            stream: stream.clone(),
            watch_id,
        };
        index.last_id += 1;
        let id = index.last_id;
        index.subscribers.insert(id, subscriber);
        drop(index);
        let mut subscription = Subscription {
            events: self.clone(),
            id,
            resume_point: after,
        };
        subscription.unread_upto();
        subscription
    }

    /// Returns the log index up to which changes have woken their watches.
    #[must_use]
    pub(crate) fn matched_upto(&self) -> u64 {
        self.0.watches.lock().position
    }

    /// Returns the number of open watches that changes have woken recently.
    #[must_use]
    pub(crate) fn active_watches(&self) -> usize {
        let [now, before] = self.0.watches.lock().activity.woken;
        now.max(before)
    }
}

impl Subscription {
    /// Returns the revision up to which every matching change was read.
    #[must_use]
    pub(crate) const fn resume_point(&self) -> u64 {
        self.resume_point
    }

    /// Moves the resume point back, so that the changes after it are read again.
    pub fn rewind(&mut self, revision: u64) {
        self.resume_point = revision;
        if let Some(subscriber) = self.events.0.watches.lock().subscribers.get_mut(&self.id) {
            subscriber.idle_upto = Some(revision);
        }
    }

    /// Records that the changes up to a revision were read. Then acts as [`Self::unread_upto`].
    pub fn advance(&mut self, revision: u64) -> Option<u64> {
        self.resume_point = self.resume_point.max(revision);
        self.unread_upto()
    }

    /// Moves the resume point past the changes that are known not to match, and returns the last
    /// revision that may match. If there is none, the watch is idle from now on.
    pub(crate) fn unread_upto(&mut self) -> Option<u64> {
        let index = &mut *self.events.0.watches.lock();
        let subscriber = index.subscribers.get_mut(&self.id)?;
        if let Some(idle_upto) = subscriber.idle_upto {
            self.resume_point = self.resume_point.max(idle_upto);
            let last_match = subscriber
                .topics
                .iter()
                .map(|id| index.topics[id].last_match)
                .max();
            if last_match > Some(self.resume_point) {
                // A busy watch may never become idle.
                index.activity.count(subscriber);
                return last_match;
            }
            subscriber.idle_upto = None;
            for id in &subscriber.topics {
                index.topics.get_mut(id)?.idle.insert(self.id);
            }
        }
        self.resume_point = self.resume_point.max(index.position);
        None
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.events.0.watches.lock().unsubscribe(self.id);
    }
}
