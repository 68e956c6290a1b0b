//! Streams of many watches on spans, as the etcd API has them.
//!
//! A stream has one resume point, and reads the changes after it for all its watches. A watch that
//! starts earlier moves the resume point back; the other watches skip what they already have. The
//! stream holds one small batch of changes, however slowly its client reads (invariant 17).

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::{PROGRESS, TAKE, TAKE_BYTES};
use crate::events::{EventBatch, Events, RingEntry};
use crate::metrics::WatcherGauge;
use crate::mutants::{self, Mutant};
use crate::node::{Node, ServiceError};
use crate::state::{Change, KeyChange, Span};
use crate::{clock, runtime};

/// Maximum number of watches in all streams of a node.
const WATCHES: usize = 65_536;
/// Unanswered progress requests of one stream. Further ones share an answer.
const PROGRESS_REQUESTS: usize = 64;
/// A stream that needs a leader ends after this long without one.
const LEADERLESS: Duration = Duration::from_secs(3);
const LOOK_FOR_LEADER: Duration = Duration::from_millis(500);

/// What one watch selects.
#[derive(Debug, Clone)]
pub struct SpanWatch {
    pub span: Span,
    pub has_puts: bool,
    pub has_deletes: bool,
    pub has_previous: bool,
    /// Sends progress while the watch is idle.
    pub has_progress: bool,
}

/// Why a watch was not added.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum WatchRefusal {
    #[error("the stream has a watch with this id")]
    IdInUse,
    #[error("this node has reached its limit of {WATCHES} watches")]
    TooMany,
}

/// A message of a stream.
#[derive(Debug)]
pub enum SpanEvent {
    /// Whole revisions up to `revision`, each change with its revision.
    Changes {
        id: i64,
        revision: u64,
        changes: Vec<(u64, Change)>,
        has_previous: bool,
    },
    /// The watch has ended, because changes before revision `oldest` are not available.
    Compacted { id: i64, oldest: u64 },
    /// Every change up to `revision` was sent: to one watch, or to all.
    Progress { id: Option<i64>, revision: u64 },
}

#[derive(Debug)]
struct OpenWatch {
    selects: SpanWatch,
    /// The watch wants no change up to this revision, even if the stream reads it again.
    after: u64,
    is_idle: bool,
}

/// A message that is due. Its changes are selected only when it is sent.
#[derive(Debug)]
enum DueEvent {
    Changes { id: i64, after: u64 },
    Ready(SpanEvent),
}

/// One client's stream.
#[derive(Debug)]
pub struct SpanStream {
    node: Node,
    events: Events,
    watches: BTreeMap<i64, OpenWatch>,
    /// The watches of single keys, and all others.
    by_key: BTreeMap<Bytes, BTreeSet<i64>>,
    ranges: BTreeSet<i64>,
    next_id: i64,
    /// Every change up to this revision was sent or is due. Never above the state's revision.
    resume_point: u64,
    /// The changes that `due` refers to.
    entries: Vec<Arc<RingEntry>>,
    due: VecDeque<DueEvent>,
    /// For each progress request, the state's revision when it arrived.
    progress_requests: VecDeque<u64>,
    idle_check: Instant,
    _counted: WatcherGauge,
}

impl Node {
    /// Opens a stream without watches. It counts as one watcher.
    ///
    /// # Errors
    ///
    /// `TooManyStreams`, `Removed`.
    pub fn span_stream(&self) -> Result<SpanStream, ServiceError> {
        if self.is_removed() {
            return Err(ServiceError::Removed);
        }
        Ok(SpanStream {
            _counted: self.count_watcher()?,
            node: self.clone(),
            events: self.0.consensus.published().events().clone(),
            watches: BTreeMap::new(),
            by_key: BTreeMap::new(),
            ranges: BTreeSet::new(),
            next_id: 0,
            resume_point: self.revision().max(1),
            entries: Vec::new(),
            due: VecDeque::new(),
            progress_requests: VecDeque::new(),
            idle_check: clock::now() + PROGRESS,
        })
    }

    /// Returns true if this node is in contact with a leader that can commit.
    #[must_use]
    pub fn has_leader(&self) -> bool {
        let facts = self.facts();
        let is_recent = |age| age < self.leader_wait();
        match self.is_leader(&facts) {
            true => self.0.consensus.quorum_age().is_some_and(is_recent),
            false => facts.leader.is_some(),
        }
    }

    /// Completes when this node was removed, or if `needs_leader`, has had no leader for 3 s. Its
    /// streams would look healthy, but show no changes. Cancel safe.
    pub async fn cut_off(&self, needs_leader: bool) {
        let mut last_seen = clock::now();
        while !self.is_removed() && clock::since(last_seen) < LEADERLESS {
            runtime::sleep(LOOK_FOR_LEADER).await;
            if !needs_leader || self.has_leader() {
                last_seen = clock::now();
            }
        }
    }
}

impl SpanStream {
    /// Adds a watch from revision `start` on, or else after the present revision. Returns its id,
    /// and the present revision.
    ///
    /// # Errors
    ///
    /// The outer error ends the stream: this node lags behind the writes that it has answered.
    pub async fn add(
        &mut self,
        id: Option<i64>,
        start: Option<u64>,
        selects: SpanWatch,
    ) -> Result<Result<(i64, u64), WatchRefusal>, ServiceError> {
        if let Some(index) = self.node.answered_index() {
            self.node
                .wait_applied(index, self.node.apply_wait())
                .await?;
        }
        if id.is_some_and(|id| self.watches.contains_key(&id)) {
            return Ok(Err(WatchRefusal::IdInUse));
        }
        let id = id.unwrap_or_else(|| self.free_id());
        let published = self.node.0.consensus.published();
        let (revision, compacted) =
            published.read(|view| (view.state.revision().max(1), view.state.compacted()));
        let after = start.map_or(revision, |start| start.saturating_sub(1));
        let mut oldest = self.events.oldest().max(compacted);
        if start.is_some() && after + 1 >= oldest {
            oldest = self.events.after_restore(after).await.unwrap_or(oldest);
        }
        if start.is_some() && after + 1 < oldest {
            self.due
                .push_back(DueEvent::Ready(SpanEvent::Compacted { id, oldest }));
            return Ok(Ok((id, revision)));
        }
        let open = &self.node.0.watches.span_watches;
        if open.fetch_add(1, Ordering::Relaxed) >= WATCHES {
            open.fetch_sub(1, Ordering::Relaxed);
            return Ok(Err(WatchRefusal::TooMany));
        }
        self.move_back_to(after);
        match &selects.span {
            Span::Key(key) => self.by_key.entry(key.clone()).or_default().insert(id),
            Span::Range { .. } => self.ranges.insert(id),
        };
        self.watches.insert(
            id,
            OpenWatch {
                selects,
                after,
                is_idle: true,
            },
        );
        Ok(Ok((id, revision)))
    }

    fn free_id(&mut self) -> i64 {
        while self.watches.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }

    fn move_back_to(&mut self, revision: u64) {
        if revision < self.resume_point {
            for watch in self.watches.values_mut() {
                watch.after = watch.after.max(self.resume_point);
            }
            self.resume_point = revision;
        }
    }

    /// Ends a watch, and drops its due messages. Returns false if there is no such watch.
    pub fn cancel(&mut self, id: i64) -> bool {
        let is_open = self.remove(id);
        if is_open {
            self.due.retain(|due| match due {
                DueEvent::Changes { id: other, .. }
                | DueEvent::Ready(SpanEvent::Progress {
                    id: Some(other), ..
                }) => *other != id,
                DueEvent::Ready(_) => true,
            });
        }
        is_open
    }

    fn remove(&mut self, id: i64) -> bool {
        let Some(watch) = self.watches.remove(&id) else {
            return false;
        };
        self.node
            .0
            .watches
            .span_watches
            .fetch_sub(1, Ordering::Relaxed);
        self.ranges.remove(&id);
        if let Span::Key(key) = &watch.selects.span
            && let Some(ids) = self.by_key.get_mut(key)
            && ids.remove(&id)
            && ids.is_empty()
        {
            self.by_key.remove(key);
        }
        true
    }

    /// Asks for a progress message, which follows every change up to the present revision.
    pub fn request_progress(&mut self) {
        if self.progress_requests.len() == PROGRESS_REQUESTS {
            self.progress_requests.pop_back();
        }
        self.progress_requests.push_back(self.node.revision());
    }

    /// Returns the next message, after reading at most one batch of changes. Call [`Self::changed`]
    /// after `None`. Cancel safe.
    pub async fn next(&mut self) -> Option<SpanEvent> {
        if let Some(event) = self.pop() {
            return Some(event);
        }
        match self.events.take(self.resume_point, TAKE, TAKE_BYTES).await {
            Ok(EventBatch::Changes(entries)) => self.select(entries),
            Ok(EventBatch::UpTo(_)) => {}
            Ok(EventBatch::Gone { oldest }) => self.end_watches_before(oldest),
            Err(error) => {
                tracing::warn!(%error, "history cannot be read: {error}");
                self.end_watches_before(self.node.revision() + 1);
            }
        }
        self.pop()
    }

    /// Waits until [`Self::next`] may have a message. Cancel safe.
    pub async fn changed(&self) {
        let changed = async {
            self.events.changed(self.resume_point).await;
            let is_behind = self.resume_point + (TAKE as u64) < self.node.revision();
            match self
                .node
                .slots()
                .filter(|_| !is_behind && self.progress_requests.is_empty())
            {
                Some(slots) => {
                    runtime::sleep(
                        slots
                            .end(clock::now())
                            .saturating_duration_since(clock::now()),
                    )
                    .await
                }
                None => runtime::yield_now().await,
            }
        };
        let limit = self.idle_check.saturating_duration_since(clock::now());
        let (Ok(()) | Err(runtime::Elapsed)) = runtime::timeout(limit, changed).await;
    }

    fn pop(&mut self) -> Option<SpanEvent> {
        if mutants::is(Mutant::EarlyProgress)
            && let Some(revision) = self.progress_requests.pop_front()
        {
            return Some(SpanEvent::Progress { id: None, revision });
        }
        match self.due.pop_front() {
            Some(DueEvent::Ready(event)) => Some(event),
            Some(DueEvent::Changes { id, after }) => self.changes_of(id, after),
            None => {
                self.entries.clear();
                self.progress()
            }
        }
    }

    /// Returns a due progress message. No other message may be due: all changes up to the resume
    /// point must have been sent.
    fn progress(&mut self) -> Option<SpanEvent> {
        let revision = self.resume_point;
        // A client resumes after the reported revision, so no watch may be ahead of it.
        if self
            .progress_requests
            .front()
            .is_some_and(|wanted| *wanted <= revision)
            && self.watches.values().all(|watch| watch.after <= revision)
        {
            self.progress_requests.pop_front();
            return Some(SpanEvent::Progress { id: None, revision });
        }
        if clock::now() < self.idle_check {
            return None;
        }
        self.idle_check = clock::now() + PROGRESS;
        for (id, watch) in &mut self.watches {
            if watch.selects.has_progress && watch.is_idle && watch.after <= revision {
                let id = Some(*id);
                self.due
                    .push_back(DueEvent::Ready(SpanEvent::Progress { id, revision }));
            }
            watch.is_idle = true;
        }
        self.pop()
    }

    /// Makes a message due for each watch that selects any of these changes.
    fn select(&mut self, entries: Vec<Arc<RingEntry>>) {
        let mut selected = BTreeMap::new();
        for entry in &entries {
            for change in entry.set().changes.iter().filter_map(Change::of_key) {
                let of_key = self.by_key.get(change.key.as_bytes()).into_iter().flatten();
                for id in of_key.chain(&self.ranges) {
                    let watch = &self.watches[id];
                    if entry.revision() > watch.after && watch.selects.has(change) {
                        selected.insert(*id, watch.after);
                    }
                }
            }
            self.resume_point = entry.revision();
        }
        self.entries = entries;
        let due = selected
            .into_iter()
            .map(|(id, after)| DueEvent::Changes { id, after });
        self.due.extend(due);
    }

    fn changes_of(&mut self, id: i64, after: u64) -> Option<SpanEvent> {
        let watch = self.watches.get_mut(&id)?;
        watch.is_idle = false;
        let mut changes = Vec::new();
        for entry in self.entries.iter().filter(|entry| entry.revision() > after) {
            let is_selected =
                |change: &&Change| change.of_key().is_some_and(|it| watch.selects.has(it));
            let selected = entry.set().changes.iter().filter(is_selected);
            changes.extend(selected.map(|change| (entry.revision(), change.clone())));
        }
        Some(SpanEvent::Changes {
            id,
            revision: self.entries.last()?.revision(),
            changes,
            has_previous: watch.selects.has_previous,
        })
    }

    /// Ends the watches that need a change before revision `oldest`. The others continue.
    fn end_watches_before(&mut self, oldest: u64) {
        let floor = oldest.saturating_sub(1).max(self.resume_point + 1);
        let is_behind = |(id, watch): (&i64, &OpenWatch)| (watch.after < floor).then_some(*id);
        for id in self
            .watches
            .iter()
            .filter_map(is_behind)
            .collect::<Vec<_>>()
        {
            self.remove(id);
            self.due
                .push_back(DueEvent::Ready(SpanEvent::Compacted { id, oldest }));
        }
        let afters = self.watches.values().map(|watch| watch.after);
        self.resume_point = afters.fold(self.node.revision().max(1), u64::min);
    }
}

impl SpanWatch {
    fn has(&self, change: KeyChange<'_>) -> bool {
        let has_kind = match change.record {
            Some(_) => self.has_puts,
            None => self.has_deletes,
        };
        has_kind && self.span.contains(change.key)
    }
}

impl Drop for SpanStream {
    fn drop(&mut self) {
        let open = &self.node.0.watches.span_watches;
        open.fetch_sub(self.watches.len(), Ordering::Relaxed);
    }
}
