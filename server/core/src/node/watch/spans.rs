//! Streams of many watches on spans, as the etcd API has them.
//!
//! Each watch has its own resume point. The stream works in rounds: it fixes a target revision, and
//! gives each woken watch one batch of changes up to it. A watch that needs the archive reads in a
//! task of its own, so the others go on. Progress is sent only at the end of a round, for watches
//! that have reached the target. The stream holds a few batches, however slowly its client
//! reads (invariant 17).

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use conclave_base::runtime::{self, clock};
use conclave_state::{Change, Span};

use super::PROGRESS_INTERVAL;
use super::archive_reads::{ArchiveRead, ArchiveReads};
use super::batch_size::BatchSize;
use super::round_pace::RoundPace;
use super::slots::Slots;
use crate::events::{
    ChangeKind, ChangeSearch, Events, Filter, MissingChanges, Subscription, WokenWatches,
};
use crate::metrics::WatcherGauge;
use crate::node::{Node, ServiceError};

/// Maximum number of watches in all streams of a node.
const MAX_WATCHES: usize = 65_536;
/// Unanswered progress requests of one stream. Further ones share an answer.
const MAX_PROGRESS_REQUESTS: usize = 64;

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
    #[error("this node has reached its limit of {MAX_WATCHES} watches")]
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
    filter: Filter,
    subscription: Subscription,
    batch_size: BatchSize,
    /// The watch began after this revision, which may be in the future.
    after: u64,
    has_previous: bool,
    has_progress: bool,
    is_idle: bool,
    archive_read: Option<ArchiveRead>,
}

/// One client's stream.
#[derive(Debug)]
pub struct SpanStream {
    node: Node,
    events: Events,
    watches: BTreeMap<i64, OpenWatch>,
    next_id: i64,
    woken: Arc<WokenWatches>,
    archive_reads: ArchiveReads,
    /// The log index up to which this round reads, and the revision that stands for it in messages.
    target: u64,
    revision: u64,
    /// The watches that wait for their batch in this round, and those that need another batch.
    round: BTreeSet<i64>,
    unfinished: BTreeSet<i64>,
    /// The watches that began in the past or needed the archive, and have reached no target since.
    catching_up: BTreeSet<i64>,
    due: VecDeque<SpanEvent>,
    /// For each progress request, the state's revision when it arrived.
    progress_requests: VecDeque<u64>,
    /// When idle watches get their progress messages; `None` until a watch wants them.
    idle_check: Option<Instant>,
    round_began: Instant,
    pace: RoundPace,
    /// A request waits for this stream, so it is not background work.
    pub is_urgent: bool,
    _counted: WatcherGauge,
}

impl Node {
    /// Opens a stream without watches. It counts as one watcher.
    ///
    /// # Errors
    ///
    /// `TooManyStreams`, `Removed`, `Starting`.
    pub fn span_stream(&self) -> Result<SpanStream, ServiceError> {
        if self.is_removed() {
            return Err(ServiceError::Removed);
        }
        self.check_has_data()?;
        Ok(SpanStream {
            _counted: self.count_watcher()?,
            node: self.clone(),
            events: self.0.consensus.published().events().clone(),
            watches: BTreeMap::new(),
            next_id: 0,
            woken: Arc::default(),
            archive_reads: ArchiveReads::default(),
            target: 0,
            revision: 0,
            round: BTreeSet::new(),
            unfinished: BTreeSet::new(),
            catching_up: BTreeSet::new(),
            due: VecDeque::new(),
            progress_requests: VecDeque::new(),
            idle_check: None,
            round_began: clock::now(),
            pace: RoundPace::default(),
            is_urgent: false,
        })
    }
}

impl SpanStream {
    /// Adds a watch from revision `start` on, or else after the present revision. Returns its id,
    /// and the present revision.
    ///
    /// # Errors
    ///
    /// The id is in use, or the node has too many watches.
    pub async fn add(
        &mut self,
        id: Option<i64>,
        start: Option<u64>,
        selects: SpanWatch,
    ) -> Result<(i64, u64), WatchRefusal> {
        self.node.wait_for_answered_writes().await;
        if id.is_some_and(|id| self.watches.contains_key(&id)) {
            return Err(WatchRefusal::IdInUse);
        }
        let id = id.unwrap_or_else(|| self.free_id());
        let published = self.node.0.consensus.published();
        let (revision, compacted) =
            published.read(|view| (view.state.revision().max(1), view.state.compacted()));
        let after = start.map_or(revision, |start| start.saturating_sub(1));
        // etcd's Go client resumes at the present revision, which grows old in an idle cluster. Without
        // previous values, that revision shows nothing that was deleted.
        let shows_present =
            start == Some(revision) && !selects.has_previous && self.events.is_in_ring(after);
        let oldest = if shows_present {
            compacted
        } else {
            self.events.oldest().max(compacted)
        };
        if start.is_some() && after + 1 < oldest {
            self.due.push_back(SpanEvent::Compacted { id, oldest });
            return Ok((id, revision));
        }
        let open = &self.node.0.watches.span_watches;
        if open.fetch_add(1, Ordering::Relaxed) >= MAX_WATCHES {
            open.fetch_sub(1, Ordering::Relaxed);
            return Err(WatchRefusal::TooMany);
        }
        if after < revision {
            self.catching_up.insert(id);
        }
        if selects.has_progress {
            self.idle_check
                .get_or_insert_with(|| clock::now() + PROGRESS_INTERVAL);
        }
        let has = |kind: &ChangeKind| {
            if *kind == ChangeKind::Put {
                selects.has_puts
            } else {
                selects.has_deletes
            }
        };
        let filter = Filter::span(ChangeKind::OF_KEYS.into_iter().filter(has), selects.span);
        let watch = OpenWatch {
            subscription: self.events.subscribe(&filter, after, &self.woken, id),
            batch_size: BatchSize::default(),
            filter,
            after,
            has_previous: selects.has_previous,
            has_progress: selects.has_progress,
            is_idle: true,
            archive_read: None,
        };
        self.watches.insert(id, watch);
        self.pace.note_new_watch();
        self.woken.add(id);
        Ok((id, revision))
    }

    fn free_id(&mut self) -> i64 {
        while self.watches.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }

    /// Ends a watch, and drops its due messages. Returns false if there is no such watch.
    pub fn cancel(&mut self, id: i64) -> bool {
        if self.watches.remove(&id).is_none() {
            return false;
        }
        self.node
            .0
            .watches
            .span_watches
            .fetch_sub(1, Ordering::Relaxed);
        for ids in [&mut self.round, &mut self.unfinished, &mut self.catching_up] {
            ids.remove(&id);
        }
        self.due
            .retain(|due| !matches!(due, SpanEvent::Progress { id: Some(it), .. } if *it == id));
        true
    }

    /// Drops the changes that were just returned, and reads them again after `wait`. Fewer may come
    /// back; the others follow later. A grown batch does not wait: it returns `None`, and a small one
    /// follows. Not cancel safe.
    pub async fn read_again_after<T>(
        &mut self,
        event: SpanEvent,
        wait: impl Future<Output = T>,
    ) -> Option<(SpanEvent, T)> {
        let SpanEvent::Changes { id, changes, .. } = event else {
            return Some((event, wait.await));
        };
        let revisions = (changes.first()?.0 - 1, changes.last()?.0);
        drop(changes);
        let watch = self.watches.get_mut(&id)?;
        if watch.batch_size.shrink() {
            watch.subscription.rewind(revisions.0);
            self.unfinished.insert(id);
            return None;
        }
        // The reads of other watches would keep their results in memory too, and all turns.
        for other in &self.catching_up {
            if self
                .watches
                .get_mut(other)
                .and_then(|it| it.archive_read.take())
                .is_some()
            {
                self.unfinished.insert(*other);
            }
        }
        let waited = wait.await;
        let watch = self.watches.get_mut(&id)?;
        let mut search = watch.batch_size.search(&watch.filter, revisions);
        let searched = match self.events.search_recent(&mut search) {
            Ok(false) => {
                self.archive_reads
                    .start(&self.events, search, &self.woken, id)
                    .wait()
                    .await
            }
            searched => searched.map(|_| search),
        };
        if searched
            .as_ref()
            .is_ok_and(|search| search.after < search.upto)
        {
            watch.subscription.rewind(revisions.0);
        }
        Some((self.conclude(id, searched)?, waited))
    }

    /// Asks for a progress message, which follows every change up to the present revision.
    pub fn request_progress(&mut self) {
        if self.progress_requests.len() == MAX_PROGRESS_REQUESTS {
            self.progress_requests.pop_back();
        }
        self.progress_requests
            .push_back(self.node.revision().max(1));
    }

    /// Returns the next message. Call [`Self::changed`] after `None`.
    pub fn next_event(&mut self) -> Option<SpanEvent> {
        let mut may_begin = true;
        loop {
            if self.round.is_empty() && self.due.is_empty() {
                self.add_progress();
            }
            if !self.due.is_empty() || (!self.round.is_empty() && !self.pace.try_read()) {
                return self.due.pop_front();
            }
            if let Some(id) = self.round.pop_first() {
                if let Some(event) = self.read(id) {
                    self.pace.note_changes();
                    return Some(event);
                }
            } else if std::mem::take(&mut may_begin) && self.pace.try_begin(self.slots()) {
                self.begin_round();
            } else {
                return None;
            }
        }
    }

    /// Waits until [`Self::next_event`] may have a message. Cancel safe.
    pub async fn changed(&mut self) {
        let wants_progress = !self.progress_requests.is_empty();
        let lags = self.progress_requests.front() > Some(&self.revision)
            && self.events.matched_upto() > self.target;
        if lags || !self.round.is_empty() || !self.unfinished.is_empty() {
            return self.pace.wait(self.slots(), true).await;
        }
        let until = |end: Instant| runtime::sleep(end.saturating_duration_since(clock::now()));
        tokio::select! {
            biased;
            () = self.woken.any() => {}
            () = self.events.changed(self.target), if wants_progress && self.catching_up.is_empty() => {}
            () = until(self.idle_check.unwrap_or(self.round_began)), if self.idle_check.is_some() => {}
        }
        let is_behind = !self.catching_up.is_empty();
        self.pace.wait(self.slots(), is_behind).await;
    }

    /// Returns `None` if the stream reads at once. Kubernetes holds reads until it gets progress.
    fn slots(&self) -> Option<Slots> {
        let is_awaited = !self.progress_requests.is_empty() && self.catching_up.is_empty();
        self.node.slots().filter(|_| !self.is_urgent && !is_awaited)
    }

    fn begin_round(&mut self) {
        self.round = std::mem::take(&mut self.unfinished);
        self.round_began = clock::now();
        // The target stays until the request is answered. A busy stream might never reach a moving one.
        if !self.can_answer_progress() {
            // Read before the ids, so that they include every watch with a change up to the target.
            self.target = self.events.matched_upto();
            self.revision = self.target.min(self.node.revision()).max(1);
            self.round.append(&mut self.woken.take());
        }
    }

    /// Returns true if the oldest progress request can be answered once the target is reached.
    fn can_answer_progress(&self) -> bool {
        // A client resumes after the reported revision, so no watch may be ahead of it.
        self.progress_requests
            .front()
            .is_some_and(|wanted| *wanted <= self.revision)
            && self.catching_up.is_empty()
            && self
                .watches
                .values()
                .all(|watch| watch.after <= self.revision)
    }

    /// Adds the progress messages that are due at the end of a round.
    fn add_progress(&mut self) {
        let revision = self.revision;
        if self.unfinished.is_empty() && self.can_answer_progress() {
            self.progress_requests.pop_front();
            // First in the queue: a watch that is added later must not receive it.
            self.due
                .push_back(SpanEvent::Progress { id: None, revision });
        }
        if self.idle_check.is_none_or(|check| self.round_began < check) {
            return;
        }
        self.idle_check = Some(clock::now() + PROGRESS_INTERVAL);
        for (id, watch) in &mut self.watches {
            let is_behind = self.unfinished.contains(id) || self.catching_up.contains(id);
            if watch.has_progress && watch.is_idle && !is_behind && watch.after <= revision {
                self.due.push_back(SpanEvent::Progress {
                    id: Some(*id),
                    revision,
                });
            }
            watch.is_idle = true;
        }
    }

    /// Gives a watch its batch of this round.
    fn read(&mut self, id: i64) -> Option<SpanEvent> {
        let watch = self.watches.get_mut(&id)?;
        let searched = if let Some(read) = &mut watch.archive_read {
            read.result()?
        } else {
            let upto = watch
                .subscription
                .unread_upto()
                .unwrap_or(0)
                .min(self.target);
            let revisions = (watch.subscription.resume_point(), upto);
            let mut search = watch.batch_size.search(&watch.filter, revisions);
            match self.events.search_recent(&mut search) {
                Ok(false) => {
                    watch.archive_read =
                        Some(
                            self.archive_reads
                                .start(&self.events, search, &self.woken, id),
                        );
                    self.catching_up.insert(id);
                    return None;
                }
                searched => searched.map(|_| search),
            }
        };
        watch.archive_read = None;
        self.conclude(id, searched)
    }

    fn conclude(
        &mut self,
        id: i64,
        searched: Result<ChangeSearch, MissingChanges>,
    ) -> Option<SpanEvent> {
        let oldest = match searched {
            Ok(search) => return self.deliver(id, &search),
            Err(MissingChanges::Gone { oldest }) => oldest,
            Err(MissingChanges::Failed(_)) => self.node.revision() + 1,
        };
        self.cancel(id);
        Some(SpanEvent::Compacted { id, oldest })
    }

    fn deliver(&mut self, id: i64, search: &ChangeSearch) -> Option<SpanEvent> {
        let watch = self.watches.get_mut(&id)?;
        let has_unread = watch.subscription.advance(search.after).is_some();
        let is_behind = has_unread && watch.subscription.resume_point() < self.target;
        watch
            .batch_size
            .set_behind(is_behind, &self.node.0.watches.behind);
        if is_behind {
            self.unfinished.insert(id);
        } else {
            self.catching_up.remove(&id);
            if has_unread {
                self.woken.add(id);
            }
        }
        let sets = search.found.iter().map(|entry| entry.set());
        let changes: Vec<_> = sets
            .flat_map(|set| set.changes.iter().map(|it| (set.revision, it.clone())))
            .collect();
        watch.is_idle &= changes.is_empty();
        (!changes.is_empty()).then(|| SpanEvent::Changes {
            id,
            revision: search.after.min(self.revision),
            changes,
            has_previous: watch.has_previous,
        })
    }
}

impl Drop for SpanStream {
    fn drop(&mut self) {
        let open = &self.node.0.watches.span_watches;
        open.fetch_sub(self.watches.len(), Ordering::Relaxed);
    }
}
