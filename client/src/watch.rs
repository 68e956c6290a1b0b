//! A stream of changes that continues on other nodes, and announces every gap.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use conclave_shared::NodeStatus;
use conclave_shared::api::events::Progress;
use conclave_shared::sse::{SseMessage, SseParser, TooLong};
use conclave_shared::verdict::is_cut_off;
use futures::stream::{self, BoxStream, Stream, StreamExt as _};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::binary_key::decode_key;
use crate::error::parse;
use crate::outage::OutageReports;
use crate::{Availability, Conclave, Error, ErrorCause, Listing, Record, Response, Result};

/// Time without any event after which a node is left. It sends a heartbeat every 2 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// Number of heartbeats without a leader after which a node is left. An election is shorter.
const MAX_LEADERLESS_HEARTBEATS: u32 = 2;
/// Pause before a stream is opened again.
const RECONNECT_DELAY: Duration = Duration::from_millis(100);
/// Most listings in a row whose revision leaves the history before they end.
const MAX_LISTINGS: usize = 3;

/// An item of a [`Watch`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Update {
    /// One key has changed.
    Change(Box<Change>),
    /// The whole state of the prefixes. It replaces everything that came before.
    Reset(State),
    /// With [`Watch::with_progress`]: everything up to this revision has been delivered.
    Progress(u64),
}

/// What happened to a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ChangeKind {
    /// The key was created or got a new value.
    Put,
    /// The key was deleted.
    Delete,
    /// The key has expired.
    Expire,
}

impl fmt::Display for ChangeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Put => "put",
            Self::Delete => "delete",
            Self::Expire => "expire",
        })
    }
}

/// A change of one key. The changes of a transaction have the same revision, and come one after the
/// other. A copy of the keys is whole only at an [`Update::Progress`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change {
    /// What has happened to the key.
    pub kind: ChangeKind,
    /// The whole name of the key.
    pub key: String,
    /// The key, if it is not UTF-8. `key` is then only for display, and may equal another key.
    pub binary_key: Option<Bytes>,
    /// The revision of the change. The changes of one transaction share it.
    pub revision: u64,
    /// The new record of a put, unless the watch is without values.
    pub record: Option<Record>,
    /// The event as the node has sent it.
    pub json: String,
}

impl Change {
    /// Returns the exact key, whether it is text or not.
    #[must_use]
    pub fn key_bytes(&self) -> &[u8] {
        self.binary_key.as_deref().unwrap_or(self.key.as_bytes())
    }
}

/// All keys of the watched prefixes, at one revision.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct State {
    /// The revision after which the watch continues.
    pub revision: u64,
    /// The keys, which replace all that the watch has shown before.
    pub records: Vec<Record>,
}

/// A stream of the changes below some prefixes. It opens when it is first polled.
///
/// Once open, it waits for the cluster without a time limit. It ends only after an error, such as a
/// revoked token. If the cluster was built anew meanwhile, an [`Update::Reset`] follows.
#[must_use]
pub struct Watch {
    options: Watcher,
    updates: Option<BoxStream<'static, Result<Update>>>,
}

#[derive(Debug, Clone)]
struct Watcher {
    cluster: Conclave,
    prefixes: Vec<String>,
    /// Everything up to this revision is in `ready`, or was delivered.
    revision: Option<u64>,
    /// The cluster that `revision` belongs to.
    cluster_id: Arc<Mutex<Option<String>>>,
    waits_for_cluster: bool,
    outages: OutageReports,
    needs_state: bool,
    has_values: bool,
    has_progress: bool,
    ready: VecDeque<Update>,
}

/// The stream from one node.
struct NodeStream {
    response: Response,
    parser: SseParser,
    /// The updates of an incomplete revision.
    pending: Vec<Update>,
    heartbeats_cut_off: u32,
    /// The node has reported that it has no leader, or is behind.
    may_lack_changes: bool,
}

#[derive(Deserialize)]
struct ChangeBody<'a> {
    key: String,
    key_base64: Option<String>,
    revision: u64,
    #[serde(borrow)]
    record: Option<&'a RawValue>,
}

#[derive(Deserialize)]
struct HeartbeatBody {
    status: NodeStatus,
}

impl Conclave {
    /// Watches the keys that start with `prefix`. Without [`Watch::resume`] or
    /// [`Watch::with_state`], the watch begins when its stream opens.
    pub fn watch(&self, prefix: &str) -> Watch {
        let options = Watcher {
            cluster: self.clone(),
            prefixes: vec![prefix.to_owned()],
            revision: None,
            cluster_id: Arc::default(),
            waits_for_cluster: false,
            outages: OutageReports::default(),
            needs_state: false,
            has_values: true,
            has_progress: false,
            ready: VecDeque::new(),
        };
        Watch {
            options,
            updates: None,
        }
    }
}

impl Watch {
    /// Watches one more prefix; 32 in all at most.
    pub fn and(mut self, prefix: &str) -> Self {
        self.options.prefixes.push(prefix.to_owned());
        self
    }

    /// Begins after this revision. If those changes are no longer kept, an [`Update::Reset`] comes first.
    pub const fn resume(mut self, revision: u64) -> Self {
        self.options.revision = Some(revision);
        self
    }

    /// Names the cluster that the revision of [`resume`](Self::resume) is from. On any other cluster,
    /// an [`Update::Reset`] comes first.
    pub fn of_cluster(self, id: &str) -> Self {
        *self.options.cluster_id.lock() = Some(id.to_owned());
        self
    }

    /// Returns the id of the cluster that the last update is from. Store it beside the revision.
    #[must_use]
    pub fn cluster_id(&self) -> Option<String> {
        self.options.cluster_id.lock().clone()
    }

    /// Also waits without a time limit if the cluster is away at the start.
    pub const fn wait_for_cluster(mut self) -> Self {
        self.options.waits_for_cluster = true;
        self
    }

    /// Calls `handler` when the cluster is away during a wait, and when it is back.
    pub fn on_outage(self, handler: impl Fn(Availability) + Send + Sync + 'static) -> Self {
        self.options.outages.set_handler(handler);
        self
    }

    /// Begins with an [`Update::Reset`] that has the present state.
    pub const fn with_state(mut self) -> Self {
        self.options.needs_state = true;
        self
    }

    /// Also yields [`Update::Progress`], the points at which a transaction is complete, and a later
    /// watch can resume.
    pub const fn with_progress(mut self) -> Self {
        self.options.has_progress = true;
        self
    }

    /// Leaves the values out.
    pub const fn without_values(mut self) -> Self {
        self.options.has_values = false;
        self
    }
}

impl Stream for Watch {
    type Item = Result<Update>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self { options, updates } = self.get_mut();
        let updates = updates.get_or_insert_with(|| {
            let next = |(mut watcher, mut node): (Watcher, Option<NodeStream>)| async move {
                let update = watcher.next(&mut node).await?;
                Ok(Some((update, (watcher, node))))
            };
            stream::try_unfold((options.clone(), None), next)
                .fuse()
                .boxed()
        });
        updates.poll_next_unpin(context)
    }
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Watch")
            .field(&self.options.prefixes)
            .finish()
    }
}

impl Watcher {
    async fn next(&mut self, node: &mut Option<NodeStream>) -> Result<Update> {
        loop {
            if let Some(update) = self.ready.pop_front() {
                return Ok(update);
            }
            let Some(open) = node else {
                match Box::pin(self.connect()).await {
                    Err(error) if error.is_retryable() && self.waits_for_cluster => {
                        self.outages.report(Availability::Away);
                        tokio::time::sleep(RECONNECT_DELAY).await;
                    }
                    connected => *node = connected?,
                }
                continue;
            };
            let Err(error) = self.read(open).await else {
                continue;
            };
            let shared = &self.cluster.shared;
            (shared.on_retry)(&error);
            shared.members.lock().leave(&open.response.from);
            shared.connections.forget(&open.response.from);
            *node = None;
            tokio::time::sleep(RECONNECT_DELAY).await;
        }
    }

    /// Opens a stream. If the state is needed first, reads that instead and returns `None`.
    async fn connect(&mut self) -> Result<Option<NodeStream>> {
        let node = self.outages.during(Duration::ZERO, self.open()).await?;
        let status = match self
            .cluster
            .status_of(&node.response.from, IDLE_TIMEOUT)
            .await
        {
            // A proxy may pass on the stream's route alone.
            Err(error) if error.known_cause() == Some(ErrorCause::NotANode) => Ok(None),
            response => response.map(|it| it.json::<NodeStatus>().ok()),
        };
        // The stream has opened, so a node that fails now is replaced like any other.
        self.waits_for_cluster |= status.is_err() || !self.needs_state;
        let status = status?;
        let has_leader = !status.as_ref().is_some_and(is_cut_off);
        let known = self.cluster_id.lock().clone();
        let found = status.map(|it| it.cluster_id).or(known.clone());
        if known.is_some() && known != found {
            // Stale reads must not wait for a revision of the earlier cluster.
            self.cluster.shared.written.store(0, Ordering::Relaxed);
            self.needs_state = true;
        }
        let node = (!self.needs_state).then_some(node);
        if self.needs_state {
            self.read_state().await?;
            (self.needs_state, self.waits_for_cluster) = (false, true);
        }
        if has_leader {
            self.outages.report(Availability::Back);
        }
        *self.cluster_id.lock() = found;
        Ok(node)
    }

    /// Lists the prefixes, and starts over if the listing's revision is gone.
    async fn read_state(&mut self) -> Result<()> {
        for _ in 0..MAX_LISTINGS {
            match self.list().await {
                Ok(Some(state)) => {
                    let revision = state.revision;
                    self.deliver(vec![Update::Reset(state)], revision);
                    return Ok(());
                }
                Err(error) if error.code() != Some("revision_gone") => return Err(error),
                Ok(None) | Err(_) => {}
            }
        }
        Err(Error::unavailable(
            "the keys cannot be listed at one revision: the nodes keep too little history",
        ))
    }

    /// Lists all prefixes at the revision of the first page. Returns `None` if that is not possible.
    async fn list(&self) -> Result<Option<State>> {
        let (mut records, mut first) = (BTreeMap::new(), None);
        for prefix in &self.prefixes {
            let (mut listing, mut is_first_page) = (self.listing(prefix), true);
            while let Some(page) =
                (self.outages.during(Duration::ZERO, listing.next_page())).await?
            {
                let revision = *first.get_or_insert(page.revision);
                if revision == page.revision {
                    let named = |record: Record| (record.key_bytes().to_vec(), record);
                    records.extend(page.records.into_iter().map(named));
                } else if is_first_page && revision > 0 {
                    // One transaction may change several of the prefixes.
                    listing = self.listing(prefix).revision(revision);
                } else {
                    return Ok(None);
                }
                is_first_page = false;
            }
        }
        let records = records.into_values().collect();
        Ok(first.map(|revision| State { revision, records }))
    }

    fn listing(&self, prefix: &str) -> Listing {
        let listing = self.cluster.list(prefix);
        if self.has_values {
            listing
        } else {
            listing.without_values()
        }
    }

    async fn open(&self) -> Result<NodeStream> {
        let path = "/api/events?types=put,delete,expire&on_compacted=snapshot&heartbeat=2s";
        let mut request = self
            .cluster
            .request("GET", path)
            // A `stale` watch must begin in an outage too. `check_health` leaves a node that is cut off.
            .query("require_leader", false)
            .query("values", self.has_values);
        for prefix in &self.prefixes {
            request = request.query("prefix", prefix);
        }
        if let Some(revision) = self.revision {
            request = request.query("since", revision);
        }
        Ok(NodeStream {
            response: request.download().send().await?,
            parser: SseParser::default(),
            pending: Vec::new(),
            heartbeats_cut_off: 0,
            may_lack_changes: false,
        })
    }

    /// Handles the next part of the stream. An error means that the node must be left.
    async fn read(&mut self, node: &mut NodeStream) -> Result<()> {
        let ended = || Error::unavailable("the stream of changes has ended");
        let chunk = node
            .response
            .chunk_within(IDLE_TIMEOUT)
            .await?
            .ok_or_else(ended)?;
        let too_long = |TooLong| Error::unavailable("an event is larger than 32 MiB");
        for event in node.parser.push(&chunk).map_err(too_long)? {
            // The revision up to which everything has been sent.
            let id = event.id.as_ref().and_then(|id| id.parse().ok());
            match event.event.as_str() {
                "put" => node.add(ChangeKind::Put, event)?,
                "delete" => node.add(ChangeKind::Delete, event)?,
                "expire" => node.add(ChangeKind::Expire, event)?,
                "reset" => {
                    let (revision, records) = (0, Vec::new());
                    node.pending = vec![Update::Reset(State { revision, records })];
                }
                "hb" => {
                    self.cluster.search_members(&node.response.from);
                    node.check_health(&event)
                        .inspect_err(|_| self.outages.report(Availability::Away))?;
                    if node.heartbeats_cut_off == 0 {
                        self.outages.report(Availability::Back);
                    }
                }
                "progress" => {
                    node.may_lack_changes = parse::<Progress>(event.data.as_bytes())?.no_leader;
                }
                "lagged" => return Err(ended()),
                _ => {}
            }
            if let Some(revision) = id {
                if let [Update::Reset(state)] = &mut node.pending[..] {
                    state.revision = revision;
                }
                self.deliver(std::mem::take(&mut node.pending), revision);
            }
        }
        Ok(())
    }

    fn deliver(&mut self, updates: Vec<Update>, revision: u64) {
        let is_new = !updates.is_empty() || self.revision != Some(revision);
        self.ready.extend(updates);
        self.ready
            .extend((self.has_progress && is_new).then_some(Update::Progress(revision)));
        self.revision = Some(revision);
    }
}

impl NodeStream {
    fn add(&mut self, kind: ChangeKind, event: SseMessage) -> Result<()> {
        let body: ChangeBody<'_> = parse(event.data.as_bytes())?;
        let record = body.record.map(|it| Record::parse(it.get())).transpose()?;
        let (key, revision) = (body.key, body.revision);
        match &mut self.pending[..] {
            [Update::Reset(state)] => state.records.extend(record),
            _ => self.pending.push(Update::Change(Box::new(Change {
                kind,
                key,
                binary_key: body.key_base64.as_deref().map(decode_key).transpose()?,
                revision,
                record,
                json: event.data,
            }))),
        }
        Ok(())
    }

    /// Fails for a node that has lost its leader, or is behind: its stream would stay open, without changes.
    fn check_health(&mut self, heartbeat: &SseMessage) -> Result<()> {
        let status = parse::<HeartbeatBody>(heartbeat.data.as_bytes()).map(|it| it.status);
        let is_lost =
            status.is_ok_and(|it| is_cut_off(&it) || it.role == conclave_shared::Role::Removed);
        self.heartbeats_cut_off = if is_lost || self.may_lack_changes {
            self.heartbeats_cut_off + 1
        } else {
            0
        };
        match self.heartbeats_cut_off >= MAX_LEADERLESS_HEARTBEATS {
            true => Err(Error::unavailable(format!(
                "{} has no leader, or is behind",
                self.response.from
            ))),
            false => Ok(()),
        }
    }
}
