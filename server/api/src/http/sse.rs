//! Server-Sent Events (WHATWG HTML §9.2): frames, and the response that streams them.
//!
//! Every event has data, because browsers drop events without it. Only the last message of a
//! revision has an id, so a resuming client gets whole revisions.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::Body;
use axum::response::Response;
use bytes::{Bytes, BytesMut};
use conclave_base::runtime;
use conclave_core::events::{Rendering, RingEntry, Selection};
use conclave_core::node::watch::{StatePart, Watch, WatchEvent, WatchRequest};
use conclave_shared::api::events::Lagged;
use conclave_state::{Change, ChangeSet};
use futures::{Stream, stream};
use http::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderName};
use http::{HeaderMap, HeaderValue};
use serde::Serialize;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::error::Failure;
use super::json_text;
use super::request::extract;
use super::request::params::number;
use super::waiting::WaitPolicy;
use crate::serving::{BudgetShare, Edge, RequestBudget};

const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");
const ACCEL: HeaderName = HeaderName::from_static("x-accel-buffering");

/// Size of one chunk passed to the connection, which buffers 16 chunks for a stalled client.
const PIECE_BYTES: usize = 4 << 10;
/// Batches of one stream that the connection may buffer. With two, a client that reads never waits.
const MAX_BUFFERED_BATCHES: usize = 2;

/// Revisions of at least this size are rendered in chunks, separately for each watcher. A prefix
/// delete can be arbitrarily large.
const LARGE_BYTES: usize = 4 << 20;

/// Values above this size need a share of the budget, and are rendered off the connection's thread.
/// Neither applies to changes that other streams share.
const UNRESERVED_BYTES: usize = 64 << 10;
/// They are held as read and as rendered, and base64 adds a third.
const CHANGE_COPIES: usize = 3;
/// Limits the threads that render such values, so that many streams cannot starve consensus.
static RENDER_PERMITS: Semaphore = Semaphore::const_new(4);

/// Tells a client how long to wait before it reconnects, milliseconds.
pub(crate) const RETRY: &[u8] = b"retry: 1000\n\n";

/// Appends one event.
pub(crate) fn event<T: Serialize + ?Sized>(
    out: &mut BytesMut,
    name: &str,
    id: Option<u64>,
    data: &T,
) {
    if let Some(id) = id {
        write_id(out, id);
    }
    out.extend_from_slice(b"event: ");
    out.extend_from_slice(name.as_bytes());
    out.extend_from_slice(b"\ndata: ");
    json_text::write_line(out, data);
    out.extend_from_slice(b"\n");
}

/// Appends an id without data. This updates the client's resume point but fires no event (HTML,
/// "Server-sent events", section 9.2.6).
pub(crate) fn write_resume_point(out: &mut BytesMut, id: u64) {
    write_id(out, id);
    out.extend_from_slice(b"\n");
}

/// Appends a comment, which fires no event.
pub(crate) fn comment(out: &mut BytesMut, text: &str) {
    out.extend_from_slice(b": ");
    // A line break would start a new SSE field.
    let bytes = text.bytes();
    out.extend(bytes.map(|byte| {
        if matches!(byte, b'\r' | b'\n') {
            b' '
        } else {
            byte
        }
    }));
    out.extend_from_slice(b"\n\n");
}

fn write_id(out: &mut BytesMut, id: u64) {
    out.extend_from_slice(b"id: ");
    out.extend_from_slice(itoa::Buffer::new().format(id).as_bytes());
    out.extend_from_slice(b"\n");
}

/// Appends `lagged`, the last event for a client that read too slowly.
pub(crate) fn lagged(out: &mut BytesMut, resume: u64, oldest: u64) {
    let data = Lagged {
        revision: resume,
        oldest,
    };
    event(out, "lagged", None, &data);
}

/// How an API renders watch events.
pub(crate) trait EventFormat: Send + Sync + 'static {
    /// The cache key of this format. Watchers with the same format share rendered changes.
    fn form(&self) -> Rendering;

    /// Appends one change.
    fn write_change(&self, out: &mut BytesMut, set: &ChangeSet, change: &Change, id: Option<u64>);

    /// Appends any event other than a change.
    fn write_event(&self, out: &mut BytesMut, event: &WatchEvent);
}

/// Waits for the node to start, opens a watch and streams its events.
///
/// # Errors
///
/// As [`Node::watch`](conclave_core::node::Node::watch), and `Starting` with [`WaitPolicy::Short`].
pub(crate) async fn open(
    edge: Edge,
    patience: WaitPolicy,
    request: WatchRequest,
    shape: impl EventFormat,
) -> Result<Response, Failure> {
    let watch = edge.watch(request, patience.limit(&edge)).await?;
    Ok(changes(edge, watch, shape))
}

/// Streams a watch's events until the watch ends or the node stops.
fn changes(edge: Edge, watch: Watch, shape: impl EventFormat) -> Response {
    let writer = SseWriter {
        watch,
        shape: Arc::new(shape),
        pieces: [].into(),
        next: 0,
        large: None,
        share: None,
        batch_slots: Arc::new(Semaphore::new(MAX_BUFFERED_BATCHES)),
        batch_slot: None,
        out: BytesMut::from(RETRY),
    };
    response(stream::unfold(
        (Box::pin(edge.draining()), edge, writer),
        |(mut draining, edge, mut writer)| async move {
            let piece = tokio::select! {
                piece = writer.next(edge.budget()) => piece?,
                () = &mut draining => return None,
            };
            // Check the token before each chunk. A revocation is applied before later changes reach
            // watchers, so a revoked token never receives those changes.
            let is_allowed = !edge.refuses_stream();
            is_allowed.then_some((piece, (draining, edge, writer)))
        },
    ))
}

/// Turns watch events into body chunks.
struct SseWriter<S> {
    watch: Watch,
    shape: Arc<S>,
    /// The chunks being sent, shared with watchers of the same changes. `next` is the index of the
    /// first unsent chunk.
    pieces: Arc<[Bytes]>,
    next: usize,
    /// The large revision being sent.
    large: Option<LargeRevision>,
    /// The memory of the changes being sent, or of those that were put back.
    share: Option<BudgetShare>,
    batch_slots: Arc<Semaphore>,
    /// The slot of the present or next batch.
    batch_slot: Option<OwnedSemaphorePermit>,
    /// Pending output other than changes, such as heartbeats. It is sent first.
    out: BytesMut,
}

/// Attaches `guard` to a chunk. The connection drops both once the chunk is written.
pub(crate) fn guarded(piece: Bytes, guard: impl Send + 'static) -> Bytes {
    Bytes::from_owner(GuardedPiece {
        piece,
        _guard: guard,
    })
}

struct GuardedPiece<G> {
    piece: Bytes,
    _guard: G,
}

impl<G> AsRef<[u8]> for GuardedPiece<G> {
    fn as_ref(&self) -> &[u8] {
        &self.piece
    }
}

/// A revision that is sent in several chunks.
struct LargeRevision {
    entry: Arc<RingEntry>,
    /// Number of changes already written.
    written: usize,
}

impl<S: EventFormat> SseWriter<S> {
    async fn next(&mut self, budget: &RequestBudget) -> Option<Bytes> {
        loop {
            if let Some(piece) = self.piece() {
                return Some(piece);
            }
            if let Some(large) = self.large.take() {
                return Box::pin(self.next_part(large)).await;
            }
            if self.batch_slot.is_none() {
                self.batch_slot = self.batch_slots.clone().acquire_owned().await.ok();
            }
            match self.watch.next().await {
                // A stream that catches up never has to wait. Without yielding, it would hold up the
                // other connections of its thread.
                Ok(Some(WatchEvent::Changes(selection))) => {
                    let is_all = selection.is_all();
                    self.begin(selection, budget).await?;
                    if !is_all {
                        tokio::task::yield_now().await;
                    }
                }
                Ok(Some(WatchEvent::State(part))) => {
                    Box::pin(self.begin_state(part, budget)).await?;
                    tokio::task::yield_now().await;
                }
                Ok(Some(event)) => self.shape.write_event(&mut self.out, &event),
                Ok(None) => return None,
                Err(error) => {
                    tracing::error!(%error, "a change stream ended: {error}");
                    return None;
                }
            }
        }
    }

    async fn begin(&mut self, selection: Arc<Selection>, budget: &RequestBudget) -> Option<()> {
        // Checking the first entry is enough: a large revision is never batched with others.
        let large = selection
            .entries()
            .first()
            .filter(|it| it.bytes() >= LARGE_BYTES);
        let largest_part = large.and_then(|it| it.set().changes.iter().map(value_bytes).max());
        let (bytes, spare) = (
            selection.own_bytes().max(largest_part.unwrap_or(0)),
            self.share.take(),
        );
        if bytes > UNRESERVED_BYTES {
            self.share = budget.try_reserve_for_stream(CHANGE_COPIES * bytes, spare);
            if self.share.is_none() {
                if self.watch.put_back(&selection) {
                    return Some(());
                }
                drop(selection);
                self.share = Some(Box::pin(budget.reserve_for_stream(CHANGE_COPIES * bytes)).await);
                return Some(());
            }
        }
        if let Some(entry) = large.cloned() {
            self.large = Some(LargeRevision { entry, written: 0 });
        } else {
            let make = move |shape: &S| selection.form(shape.form(), |it| pieces(it, shape));
            self.pieces = run_rendering(&self.shape, bytes, make).await?;
            self.next = 0;
        }
        Some(())
    }

    async fn begin_state(&mut self, part: StatePart, budget: &RequestBudget) -> Option<()> {
        let bytes = part.keys.iter().map(|(_, record)| record.value.len()).sum();
        self.share = None;
        if bytes > UNRESERVED_BYTES {
            self.share = Some(budget.reserve_for_stream(CHANGE_COPIES * bytes).await);
        }
        let make = move |shape: &S| {
            let mut out = BytesMut::new();
            shape.write_event(&mut out, &WatchEvent::State(part));
            out.freeze()
        };
        let piece = run_rendering(&self.shape, bytes, make).await?;
        if !piece.is_empty() {
            (self.pieces, self.next) = ([piece].into(), 0);
        }
        Some(())
    }

    fn piece(&mut self) -> Option<Bytes> {
        if !self.out.is_empty() {
            return Some(std::mem::take(&mut self.out).freeze());
        }
        let mut piece = self.pieces.get(self.next)?.clone();
        self.next += 1;
        if self.next == self.pieces.len() {
            self.pieces = [].into();
            piece = guarded(piece, self.batch_slot.take());
            if let Some(share) = self.share.take() {
                return Some(share.hold(piece));
            }
        }
        Some(piece)
    }

    async fn next_part(&mut self, mut large: LargeRevision) -> Option<Bytes> {
        let bytes = large.next_bytes().unwrap_or(0);
        let make = move |shape: &S| (large.write_part(shape), large);
        let (part, large) = run_rendering(&self.shape, bytes, make).await?;
        self.large = large.next_bytes().map(|_| large);
        Some(match self.share.take_if(|_| self.large.is_none()) {
            Some(share) => share.hold(part),
            None => part,
        })
    }
}

impl LargeRevision {
    /// Returns the size of the next change's values; `None` when all changes are written.
    fn next_bytes(&self) -> Option<usize> {
        self.entry.set().changes.get(self.written).map(value_bytes)
    }

    /// Renders the next chunk. A large value always begins a chunk. Only the last message has the
    /// id, so a client that disconnects midway gets the whole revision again.
    fn write_part(&mut self, shape: &impl EventFormat) -> Bytes {
        let mut out = BytesMut::new();
        while let Some(bytes) = self.next_bytes()
            && (out.is_empty() || (out.len() < PIECE_BYTES && bytes <= UNRESERVED_BYTES))
        {
            write_change(&mut out, self.entry.set(), self.written, shape);
            self.written += 1;
        }
        out.freeze()
    }
}

/// Runs `make`, which renders values of `bytes`. Returns `None` if it panics on another thread.
///
/// Yielding is not enough for large values: tokio runs up to 61 tasks before it polls the sockets.
async fn run_rendering<S: EventFormat, T: Send + 'static>(
    shape: &Arc<S>,
    bytes: usize,
    make: impl FnOnce(&S) -> T + Send + 'static,
) -> Option<T> {
    if bytes <= UNRESERVED_BYTES {
        return Some(make(shape));
    }
    let (turn, shape) = (RENDER_PERMITS.acquire().await, shape.clone());
    let made = runtime::blocking(move || {
        let _turn = turn;
        make(&shape)
    });
    made.await.ok()
}

fn value_bytes(change: &Change) -> usize {
    let records = change
        .of_key()
        .into_iter()
        .flat_map(|it| [it.record, it.previous]);
    records.flatten().map(|record| record.value.len()).sum()
}

/// Packs whole revisions into chunks of at most [`PIECE_BYTES`]. A larger revision gets its own
/// chunk.
fn pieces(selection: &Selection, shape: &impl EventFormat) -> Vec<Bytes> {
    let mut pieces = Vec::new();
    let mut out = BytesMut::new();
    for entry in selection.entries() {
        let revision = render(entry, shape);
        if out.len() + revision.len() > PIECE_BYTES && !out.is_empty() {
            pieces.push(std::mem::take(&mut out).freeze());
        }
        if revision.len() >= PIECE_BYTES {
            pieces.push(revision);
            continue;
        }
        if out.is_empty() {
            out = BytesMut::with_capacity(PIECE_BYTES);
        }
        out.extend_from_slice(&revision);
    }
    if !out.is_empty() {
        pieces.push(out.freeze());
    }
    pieces
}

/// Renders one revision, once for all watchers that share the entry.
fn render(entry: &RingEntry, shape: &impl EventFormat) -> Bytes {
    entry.form(shape.form(), |set| {
        let mut out = BytesMut::new();
        (0..set.changes.len()).for_each(|at| write_change(&mut out, set, at, shape));
        out.freeze()
    })
}

/// Appends one change of a revision. The last one carries the id.
fn write_change(out: &mut BytesMut, set: &ChangeSet, at: usize, shape: &impl EventFormat) {
    let id = (at + 1 == set.changes.len()).then_some(set.revision);
    shape.write_change(out, set, &set.changes[at], id);
}

/// Responds with a stream of events. The first chunk is sent immediately.
pub(crate) fn response(pieces: impl Stream<Item = Bytes> + Send + 'static) -> Response {
    use futures::StreamExt as _;
    let mut response = Response::new(Body::from_stream(pieces.map(Ok::<_, Infallible>)));
    let headers = response.headers_mut();
    let kind = HeaderValue::from_static("text/event-stream; charset=utf-8");
    headers.insert(CONTENT_TYPE, kind);
    let uncached = HeaderValue::from_static("no-store, no-transform");
    headers.insert(CACHE_CONTROL, uncached);
    headers.insert(ACCEL, HeaderValue::from_static("no"));
    response
}

/// Returns the revision after which a stream resumes. `Last-Event-ID`, which a browser sends when
/// it reconnects, overrides the parameter `since`.
pub(crate) fn resume_point(
    headers: &HeaderMap,
    since: Option<u64>,
) -> Result<Option<u64>, Failure> {
    let last = extract::header(headers, &LAST_EVENT_ID)?;
    match last.as_deref().map(str::trim) {
        None | Some("") => Ok(since),
        Some(text) => number("Last-Event-ID", text).map(Some),
    }
}
