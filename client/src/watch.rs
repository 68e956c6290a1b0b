//! A stream of changes that continues on other nodes, and announces every gap.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use conclave_shared::NodeStatus;
use conclave_shared::sse::{SseMessage, SseParser, TooLong};
use conclave_shared::verdict::is_cut_off;
use futures::stream::{self, BoxStream, Stream, StreamExt as _};
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::error::parse;
use crate::{Conclave, Error, ErrorKind, Record, Response, Result};

/// Time without any event after which a node is left. It sends a heartbeat every 2 s.
const SILENCE: Duration = Duration::from_secs(5);
/// Number of heartbeats without a leader after which a node is left. An election is shorter.
const HEARTBEATS_CUT_OFF: u32 = 2;
/// Pause before a stream is opened again.
const PAUSE: Duration = Duration::from_millis(100);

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

/// A change of one key. The changes of a transaction have the same revision.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change {
    /// What has happened to the key.
    pub kind: ChangeKind,
    /// The whole name of the key.
    pub key: String,
    /// The revision of the change. The changes of one transaction share it.
    pub revision: u64,
    /// The new record of a put, unless the watch is without values.
    pub record: Option<Record>,
    /// The event as the node has sent it.
    pub json: String,
}

/// All keys of the watched prefixes.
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
/// revoked token.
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
}

#[derive(Deserialize)]
struct ChangeBody<'a> {
    key: String,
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

    /// Begins with an [`Update::Reset`] that has the present state.
    pub const fn with_state(mut self) -> Self {
        self.options.needs_state = true;
        self
    }

    /// Also yields [`Update::Progress`], the points at which a later watch can resume.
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
        if std::mem::take(&mut self.needs_state) {
            self.read_state().await?;
        }
        loop {
            if let Some(update) = self.ready.pop_front() {
                return Ok(update);
            }
            let open = match node {
                Some(open) => open,
                None => node.insert(self.open().await?),
            };
            let Err(error) = self.read(open).await else {
                continue;
            };
            let shared = &self.cluster.shared;
            (shared.on_retry)(&error);
            shared.members.lock().leave(&open.response.from);
            shared.connections.forget(&open.response.from);
            *node = None;
            while node.is_none() {
                tokio::time::sleep(PAUSE).await;
                match self.open().await {
                    Err(error) if error.kind == ErrorKind::Unavailable => {}
                    opened => *node = Some(opened?),
                }
            }
        }
    }

    /// Lists the prefixes. The stream resumes at the oldest page, so no change is missing.
    async fn read_state(&mut self) -> Result<()> {
        let (mut records, mut revision) = (BTreeMap::new(), u64::MAX);
        for prefix in &self.prefixes {
            let mut listing = match (self.cluster.list(prefix), self.has_values) {
                (listing, true) => listing,
                (listing, false) => listing.without_values(),
            };
            while let Some(page) = listing.next_page().await? {
                revision = revision.min(page.revision);
                records.extend(page.records.into_iter().map(|it| (it.key.clone(), it)));
            }
        }
        let records = records.into_values().collect();
        self.deliver(vec![Update::Reset(State { revision, records })], revision);
        Ok(())
    }

    async fn open(&self) -> Result<NodeStream> {
        let path = "/api/events?types=put,delete,expire&on_compacted=snapshot&heartbeat=2s";
        let mut request = self
            .cluster
            .request("GET", path)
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
        })
    }

    /// Handles the next part of the stream. An error means that the node must be left.
    async fn read(&mut self, node: &mut NodeStream) -> Result<()> {
        let ended = || Error::unavailable("the stream of changes has ended");
        let chunk = node
            .response
            .chunk_within(SILENCE)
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
                    node.check_health(&event)?;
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
                revision,
                record,
                json: event.data,
            }))),
        }
        Ok(())
    }

    /// Fails for a node that has lost its leader: its stream would stay open, without changes.
    fn check_health(&mut self, heartbeat: &SseMessage) -> Result<()> {
        let status = parse::<HeartbeatBody>(heartbeat.data.as_bytes()).map(|it| it.status);
        let is_lost =
            status.is_ok_and(|it| is_cut_off(&it) || it.role == conclave_shared::Role::Removed);
        self.heartbeats_cut_off = if is_lost {
            self.heartbeats_cut_off + 1
        } else {
            0
        };
        match self.heartbeats_cut_off >= HEARTBEATS_CUT_OFF {
            true => Err(Error::unavailable(format!(
                "{} has no leader",
                self.response.from
            ))),
            false => Ok(()),
        }
    }
}
