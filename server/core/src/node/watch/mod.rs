//! Change streams: the events that a watcher receives, their order and their cost.
//!
//! Each watcher tracks the last revision that it has sent, its resume point. It reads later changes
//! from `events` and sends them as fast as its client reads. It never blocks writes and buffers
//! only one batch (see `batch_size`). Its guarantees are etcd's: ordered, unique, reliable,
//! atomic, resumable, bookmarkable (etcd, "API guarantees", watch APIs). [`WatchEvent::Reset`] or
//! [`WatchEvent::Lagged`] reports every gap.

mod archive_reads;
mod batch_size;
pub mod heartbeat;
mod leader_contact;
mod resume;
mod round_pace;
mod slots;
pub mod spans;
mod state_parts;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::{Duration, Instant};

use conclave_base::runtime::{self, BackgroundTurn, clock};
use conclave_shared::NodeStatus;
use conclave_state::StateView;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use smol_str::SmolStr;

use super::{Node, ServiceError};
use crate::events::{Events, Filter, MissingChanges, Selection, Subscription, WokenWatches};
use crate::metrics::WatcherGauge;
use crate::raft::ClusterId;
use batch_size::{BatchSize, WatchesBehind};
use heartbeat::ClusterSample;
pub use leader_contact::CallNeeds;
pub(super) use leader_contact::follow_leader_contact;
use state_parts::StateCursor;
pub use state_parts::StatePart;

/// Time limit for sending the full state after a `Reset`, because the view being sent keeps old
/// data in memory. A slower client gets `Lagged`.
const STATE_TIMEOUT: Duration = Duration::from_secs(120);
/// A client that has received no event id for this long is sent a progress event as a resume point.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// Longest interval between checks for a new leader.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// What a client wants to watch.
#[derive(Debug, Clone)]
pub struct WatchRequest {
    pub filter: Filter,
    /// Starts after this revision; `None` starts with the next change.
    pub since: Option<u64>,
    /// Sends the current state instead when `since` has been compacted.
    pub reset_when_gone: bool,
    /// Sends an event on every leader change.
    pub leader: bool,
    /// Ends the stream after [`WatchEvent::NoLeader`], and refuses it while there is no leader.
    pub requires_leader: bool,
    /// Sends the node and cluster status at this interval.
    pub heartbeat: Option<Duration>,
}

/// An event sent to a watcher.
#[derive(Debug)]
pub enum WatchEvent {
    /// The first event, with the initial resume point.
    Hello(WatchStart),
    /// Changes in revision order; there is at least one.
    Changes(Arc<Selection>),
    /// Everything up to this revision has been sent.
    Progress(u64),
    /// As `Progress`, but the node has lost its leader or is behind, and may lack newer changes.
    NoLeader(u64),
    /// The changes after `since` are no longer kept: the matching state follows, as of `revision`.
    Reset { revision: u64, oldest: u64 },
    /// One part of the state that follows a `Reset`.
    State(StatePart),
    /// The state is complete; changes after this revision follow.
    Synced(u64),
    /// The leader has changed or was lost.
    Leader { leader: Option<SmolStr>, term: u64 },
    /// This node's current status and the most recently collected cluster status.
    Heartbeat(Box<NodeStatus>, Arc<ClusterSample>),
    /// The last event: the changes after `resume` were compacted before the client read them, or
    /// `resume` is ahead of the cluster.
    Lagged { resume: u64, oldest: u64 },
}

/// The starting point of a stream.
#[derive(Debug, Clone)]
pub struct WatchStart {
    pub node: Arc<str>,
    pub cluster: ClusterId,
    pub leader: Option<SmolStr>,
    pub term: u64,
    /// The revision of the node's state.
    pub revision: u64,
    /// The resume point if the connection closes before any further event.
    pub resume_point: u64,
    /// The oldest available revision.
    pub oldest: u64,
}

/// One client's stream.
pub struct Watch {
    node: Node,
    events: Events,
    request: WatchRequest,
    stage: WatchStage,
    /// Every change up to this revision was sent or filtered out.
    sent_upto: u64,
    subscription: Subscription,
    batch_size: BatchSize,
    woken: Arc<WokenWatches>,
    /// When the client was last sent an event id.
    id_given: Instant,
    /// The client is up to date; new changes are batched until this time.
    gathers_until: Option<Instant>,
    heartbeat_due: Instant,
    /// The cluster status query in progress. An unreachable member makes it slow, so changes do not
    /// wait for it.
    sampling: Option<BoxFuture<'static, Arc<ClusterSample>>>,
    /// The result of the cluster status query, to be sent next.
    sample: Option<Arc<ClusterSample>>,
    /// Whether the resume point is outside this cluster's history. `None` until a quorum can decide.
    is_foreign: Option<bool>,
    leader: (Option<SmolStr>, u64),
    /// The last progress event was `NoLeader`.
    is_loss_reported: bool,
    _counted: WatcherGauge,
}

enum WatchStage {
    Hello(WatchStart),
    /// The resume point is unavailable, so the next event is `Reset`.
    Reset,
    /// The state is being sent, since this time.
    State(Box<StateCursor>, Instant),
    Follow,
    Ended,
}

/// What a node's watchers share.
#[derive(Default)]
pub(super) struct WatchState {
    /// The cluster status for heartbeats. The lock is held while a new one is collected.
    heartbeat: tokio::sync::Mutex<Option<Arc<ClusterSample>>>,
    facts_changed: tokio::sync::Notify,
    leaderless_since: parking_lot::Mutex<Option<Instant>>,
    is_leader_lost: AtomicBool,
    has_started: AtomicBool,
    /// Number of watches in all streams of `spans`.
    span_watches: AtomicUsize,
    behind: WatchesBehind,
}

impl WatchState {
    /// Wakes the streams, because the leader has changed or is lost.
    pub(super) fn wake(&self) {
        self.facts_changed.notify_waiters();
    }
}

impl std::fmt::Debug for Watch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Watch")
            .field("request", &self.request)
            .field("sent_upto", &self.sent_upto)
            .finish_non_exhaustive()
    }
}

impl Node {
    fn count_watcher(&self) -> Result<WatcherGauge, ServiceError> {
        let (metrics, most) = (&self.0.options.metrics, self.0.options.max_streams as u64);
        match metrics.watchers() < most {
            true => Ok(metrics.watcher()),
            false => Err(ServiceError::TooManyStreams { most }),
        }
    }

    /// Streams the changes applied on this node, from now on or after revision `since`.
    ///
    /// # Errors
    ///
    /// An error with the code `revision_gone` if `since` is unavailable, unless the client requested
    /// a reset instead. `TooManyStreams` at the stream limit. `Removed` on a removed node, unless
    /// the client requested heartbeats. `NoLeader` if the stream requires one. `Starting` on a node
    /// without data. Cancel safe.
    pub async fn watch(&self, request: WatchRequest) -> Result<Watch, ServiceError> {
        if self.is_removed() && request.heartbeat.is_none() {
            return Err(ServiceError::Removed);
        }
        self.check_has_data()?;
        let counted = self.count_watcher()?;
        if request.requires_leader && !self.gets_new_changes().await {
            return Err(self.no_leader(
                "the stream requires a working leader, and a node that is not behind; \
                 use another node, or add `require_leader=false`",
            ));
        }
        let events = self.0.consensus.published().events().clone();
        let facts = self.facts();
        let leader = self.working_leader(&facts);
        let sent_upto = request.since.unwrap_or_else(|| events.applied());
        let hello = WatchStart {
            node: self.0.name.clone(),
            cluster: self.0.options.cluster,
            leader: leader.clone(),
            term: facts.term,
            revision: self.0.consensus.published().position().revision,
            resume_point: sent_upto,
            oldest: events.oldest(),
        };
        let is_foreign = match self.check_resume_point(request.since, &hello).await {
            Ok(is_checked) => is_checked.then_some(false),
            Err(_unavailable) if request.reset_when_gone => Some(true),
            Err(error) => return Err(error),
        };
        let now = clock::now();
        let woken = Arc::default();
        Ok(Watch {
            subscription: events.subscribe(&request.filter, sent_upto, &woken, 0),
            batch_size: BatchSize::default(),
            woken,
            node: self.clone(),
            events,
            stage: WatchStage::Hello(hello),
            is_foreign,
            sent_upto,
            id_given: now,
            gathers_until: None,
            heartbeat_due: now,
            sampling: None,
            sample: None,
            leader: (leader, facts.term),
            request,
            is_loss_reported: false,
            _counted: counted,
        })
    }
}

impl Watch {
    /// Waits for the next event; `None` after the last.
    ///
    /// Not cancel safe: dropping the future can lose changes.
    ///
    /// # Errors
    ///
    /// The history on disk cannot be read.
    pub async fn next(&mut self) -> Result<Option<WatchEvent>, ServiceError> {
        match std::mem::replace(&mut self.stage, WatchStage::Follow) {
            WatchStage::Hello(hello) => {
                if self.is_foreign == Some(true) {
                    self.stage = WatchStage::Reset;
                }
                Ok(Some(WatchEvent::Hello(hello)))
            }
            WatchStage::Reset => Ok(Some(self.reset())),
            WatchStage::State(cursor, began) => Ok(Some(self.tell_state(cursor, began))),
            // A removed node receives no more changes. Only streams with heartbeats stay open.
            WatchStage::Follow if self.node.is_removed() && self.request.heartbeat.is_none() => {
                self.stage = WatchStage::Ended;
                Ok(None)
            }
            WatchStage::Follow => self.follow().await.map(Some),
            WatchStage::Ended => {
                self.stage = WatchStage::Ended;
                Ok(None)
            }
        }
    }

    /// Takes back the changes that were just returned. They come again. Returns true if they may
    /// come in smaller batches.
    pub fn put_back(&mut self, changes: &Selection) -> bool {
        self.subscription.rewind(changes.after());
        self.batch_size.shrink()
    }

    fn reset(&mut self) -> WatchEvent {
        let published = self.node.0.consensus.published();
        let view = published.read(StateView::clone);
        let revision = view.applied_index;
        let filter = &self.request.filter;
        self.subscription = self.events.subscribe(filter, revision, &self.woken, 0);
        self.stage = WatchStage::State(Box::new(StateCursor::new(view, filter)), clock::now());
        WatchEvent::Reset {
            revision,
            oldest: self.events.oldest(),
        }
    }

    /// Returns the next part of the state, or `Synced` after the last.
    fn tell_state(&mut self, mut cursor: Box<StateCursor>, began: Instant) -> WatchEvent {
        // The frozen state may have a value that was overwritten and then erased.
        let is_erased = cursor.view.state.revision() < self.events.erased();
        if is_erased || clock::since(began) > STATE_TIMEOUT {
            return self.lag(self.events.oldest());
        }
        let Some(part) = cursor.next_part(&self.request.filter) else {
            self.sent_upto = cursor.view.applied_index;
            self.is_foreign = Some(false);
            self.id_given = clock::now();
            return WatchEvent::Synced(self.sent_upto);
        };
        self.stage = WatchStage::State(cursor, began);
        WatchEvent::State(part)
    }

    /// Ends the stream because its resume point is compacted or ahead of the cluster.
    fn lag(&mut self, oldest: u64) -> WatchEvent {
        self.stage = WatchStage::Ended;
        WatchEvent::Lagged {
            resume: self.sent_upto,
            oldest,
        }
    }

    async fn follow(&mut self) -> Result<WatchEvent, ServiceError> {
        let mut was_idle = false;
        loop {
            self.woken.take();
            let unread_upto = self.subscription.unread_upto();
            self.sent_upto = self.subscription.resume_point();
            if let Some(event) = self.due() {
                return Ok(event);
            }
            if self.gathers_until.is_some_and(|until| clock::now() < until) {
                self.wait().await;
                continue;
            }
            self.gathers_until = None;
            let Some(mut upto) = unread_upto else {
                was_idle = true;
                if self.is_foreign.is_none() {
                    self.is_foreign = self.node.is_ahead_of_all(Some(self.sent_upto)).await;
                }
                match self.is_foreign {
                    Some(true) if self.request.reset_when_gone => return Ok(self.reset()),
                    Some(true) => return Ok(self.lag(self.events.oldest())),
                    Some(false) | None => self.wait().await,
                }
                continue;
            };
            let slots = self.node.slots();
            if slots.is_some() {
                BackgroundTurn::request().await;
                upto = self.subscription.unread_upto().unwrap_or(upto);
            }
            let before = slots
                .filter(|_| !was_idle)
                .map(|slots| slots.began(clock::now()));
            let search = self
                .batch_size
                .search(&self.request.filter, (self.sent_upto, upto));
            match self.events.select(search, before).await {
                Ok(selection) => {
                    self.subscription.advance(selection.resume_point());
                    self.batch_size
                        .set_behind(!selection.is_all(), &self.node.0.watches.behind);
                    if selection.is_all() {
                        self.gathers_until = slots.map(|slots| slots.end(clock::now()));
                    }
                    if !selection.entries().is_empty() {
                        self.id_given = clock::now();
                        return Ok(WatchEvent::Changes(selection));
                    }
                    runtime::yield_now().await;
                }
                Err(MissingChanges::Gone { oldest }) => return Ok(self.lag(oldest)),
                Err(error) => return Err(ServiceError::Internal(error.to_string())),
            }
        }
    }

    /// Returns the leader and the term, if the client wants them and they have changed.
    fn new_leader(&self) -> Option<(Option<SmolStr>, u64)> {
        let facts = self.request.leader.then(|| self.node.facts())?;
        let now = (self.node.working_leader(&facts), facts.term);
        (now != self.leader).then_some(now)
    }

    /// Returns an event that must be sent before any further change.
    fn due(&mut self) -> Option<WatchEvent> {
        if let Some((leader, term)) = self.new_leader() {
            self.leader = (leader.clone(), term);
            return Some(WatchEvent::Leader { leader, term });
        }
        let now = clock::now();
        if let Some(interval) = self.request.heartbeat
            && now >= self.heartbeat_due
            && self.sampling.is_none()
        {
            self.heartbeat_due = now + interval;
            self.sampling = Some(self.node.heartbeat());
        }
        if self.sample.is_none()
            && let Some(sampling) = &mut self.sampling
        {
            self.sample = sampling.now_or_never();
        }
        if let Some(sample) = self.sample.take() {
            self.sampling = None;
            let status = Box::new(self.node.status());
            return Some(WatchEvent::Heartbeat(status, sample));
        }
        let is_lost = self.node.is_leader_lost();
        if is_lost == self.is_loss_reported && now.duration_since(self.id_given) < PROGRESS_INTERVAL
        {
            return None;
        }
        self.id_given = now;
        self.is_loss_reported = is_lost;
        if !is_lost {
            return Some(WatchEvent::Progress(self.sent_upto));
        }
        if self.request.requires_leader {
            self.stage = WatchStage::Ended;
        }
        Some(WatchEvent::NoLeader(self.sent_upto))
    }

    /// Waits until an event may be ready.
    async fn wait(&mut self) {
        let mut until = self.id_given + PROGRESS_INTERVAL;
        if self.request.heartbeat.is_some() && self.sampling.is_none() {
            until = until.min(self.heartbeat_due);
        }
        let mut limit = until.saturating_duration_since(clock::now());
        if self.request.leader && self.leader.0.is_none() {
            limit = limit.min(LEADER_CHECK_INTERVAL);
        }
        if self.is_foreign.is_none() {
            limit = limit.min(LEADER_CHECK_INTERVAL / 10);
        }
        let gathers_until = self.gathers_until;
        let facts_changed = self.node.0.watches.facts_changed.notified();
        if self.new_leader().is_some() || self.node.is_leader_lost() != self.is_loss_reported {
            return;
        }
        let sampling = &mut self.sampling;
        let sample = async {
            match sampling {
                Some(sampling) => sampling.await,
                None => std::future::pending().await,
            }
        };
        let changes = async {
            match gathers_until {
                Some(end) => runtime::sleep(end.saturating_duration_since(clock::now())).await,
                None => self.woken.any().await,
            }
        };
        let something = async {
            tokio::select! {
                sample = sample => self.sample = Some(sample),
                () = changes => {}
                () = facts_changed => {}
            }
        };
        // A timeout is not an error: it means that a periodic check or event is due.
        let (Ok(()) | Err(runtime::Elapsed)) = runtime::timeout(limit, something).await;
    }
}
