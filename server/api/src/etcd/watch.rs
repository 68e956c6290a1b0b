//! The service `Watch`: translates the requests and the messages of one stream.

use std::collections::{BTreeSet, VecDeque};
use std::future::pending;

use bytes::Bytes;
use conclave_core::node::watch::CallNeeds;
use conclave_core::node::watch::spans::{SpanEvent, SpanStream, SpanWatch, WatchRefusal};
use conclave_shared::{ErrorCode, limits};
use conclave_state::{Change, KeyChange, Rejection, Span};
use futures::{FutureExt as _, StreamExt as _, stream};
use tonic::{Code, Status};

use super::call::{EncodedReply, EtcdCall, REPLY_COPIES, ReplyStream, RequestStream, header};
use super::error::StatusCause;
use super::keys::{RECORD_BYTES, key_value};
use super::messages::keys::KeyValue;
use super::messages::watch::{
    KeyEvent, NO_DELETE, NO_PUT, WatchCreateRequest, WatchResponse, WatchStreamRequest,
};
use super::{error, steps};
use crate::gateway::{GatewayError, Need, ReadNeed};
use crate::serving::{BudgetShare, SMALL_BYTES};

/// The id of a message that belongs to no single watch.
const NO_WATCH: i64 = -1;
/// Size from which a watch with `fragment` continues in another message.
const FRAGMENT_BYTES: usize = limits::ETCD_REQUEST_BYTES;
/// Bytes of an encoded event besides its key and its records, at most.
const EVENT_BYTES: usize = 24;

struct EtcdWatch {
    call: EtcdCall,
    /// `None` once the client has ended its side. The watches continue.
    requests: Option<RequestStream>,
    watches: SpanStream,
    /// The ids of the watches with `fragment`.
    fragmenting: BTreeSet<i64>,
    unsent: Option<Box<UnsentChanges>>,
}

/// Changes of one watch that are sent before anything else.
struct UnsentChanges {
    id: i64,
    revision: u64,
    changes: VecDeque<(u64, Change)>,
    has_previous: bool,
    /// Covers all changes, and leaves with the last message.
    share: BudgetShare,
}

pub(super) fn watch(call: &EtcdCall, requests: RequestStream) -> Result<ReplyStream, Status> {
    let watch = EtcdWatch {
        call: call.clone(),
        requests: Some(requests),
        watches: call
            .edge
            .local_reader(ReadNeed::AnyData)?
            .span_stream()
            .map_err(error::of_service)?,
        fragmenting: BTreeSet::new(),
        unsent: None,
    };
    call.guarded(
        CallNeeds::NewChanges,
        stream::unfold(watch, |mut watch| async {
            Some((watch.next().await.map_err(resumable), watch))
        }),
    )
}

/// etcd's Go client gives up its watches after "no leader", and resumes them after another code 14.
fn resumable(status: Status) -> Status {
    if StatusCause::of(&status) == Some(StatusCause::NoLeader) {
        error::own(
            Code::Unavailable,
            "this node is starting, stopping or behind",
        )
    } else {
        status
    }
}

async fn next_request(requests: &mut Option<RequestStream>) -> Result<Bytes, Status> {
    if let Some(open) = requests
        && let Some(request) = open.next().await
    {
        return request;
    }
    *requests = None;
    pending().await
}

impl EtcdWatch {
    async fn next(&mut self) -> Result<EncodedReply, Status> {
        if let Some(unsent) = self.unsent.take() {
            return self.send_changes(*unsent).await;
        }
        loop {
            let request = match next_request(&mut self.requests).now_or_never() {
                Some(request) => request,
                None => match self.watches.next_event() {
                    Some(event) => match self.reserve(event).await {
                        Some((event, share)) => return self.send(event, share).await,
                        None => continue,
                    },
                    None => tokio::select! {
                        request = next_request(&mut self.requests) => request,
                        () = self.watches.changed() => continue,
                    },
                },
            };
            if let Some(response) = self.handle(&request?).await? {
                return self.call.reply(&response);
            }
        }
    }

    fn response(&self, watch_id: i64, revision: Option<u64>) -> Result<WatchResponse, Status> {
        let stamp = self.call.stamp()?;
        Ok(WatchResponse {
            header: header(stamp, revision.unwrap_or(stamp.revision)),
            watch_id,
            ..WatchResponse::default()
        })
    }

    async fn handle(&mut self, bytes: &[u8]) -> Result<Option<WatchResponse>, Status> {
        let request: WatchStreamRequest = self.call.encoding.decode(bytes)?;
        if let Some(create) = request.create_request {
            let response = match self.create(&create).await? {
                Ok((id, revision)) => {
                    self.fragmenting.extend(create.fragment.then_some(id));
                    self.response(id, Some(revision))?
                }
                Err(cancel_reason) => WatchResponse {
                    canceled: true,
                    cancel_reason,
                    ..self.response(NO_WATCH, None)?
                },
            };
            return Ok(Some(WatchResponse {
                created: true,
                ..response
            }));
        }
        if let Some(cancel) = request.cancel_request
            && self.watches.cancel(cancel.watch_id)
        {
            self.fragmenting.remove(&cancel.watch_id);
            return Ok(Some(WatchResponse {
                canceled: true,
                ..self.response(cancel.watch_id, None)?
            }));
        }
        if request.progress_request.is_some() {
            self.watches.request_progress();
        }
        Ok(None)
    }

    /// Returns the new watch's id and the present revision, or the reason for refusing the watch.
    async fn create(
        &mut self,
        request: &WatchCreateRequest,
    ) -> Result<Result<(i64, u64), String>, Status> {
        if request.start_revision < 0 {
            return Ok(Err(error::rejected(Rejection::Compacted)
                .message()
                .to_owned()));
        }
        let span = steps::span(&request.key, &request.range_end);
        if matches!(&span, Span::Range { start, end: Some(end) } if end <= start) {
            return Ok(Err("mvcc: watcher range is empty".to_owned()));
        }
        match self.call.edge.authorize(Need::Read(span.common_prefix())) {
            Err(GatewayError::Forbidden(_)) => {
                self.call.edge.record_stream_refusal(ErrorCode::Forbidden);
                let denied = error::denied();
                return Ok(Err(format!(
                    "rpc error: code = PermissionDenied desc = {}",
                    denied.message()
                )));
            }
            authorized => authorized?,
        }
        let selects = SpanWatch {
            span,
            has_puts: !request.filters.contains(&NO_PUT),
            has_deletes: !request.filters.contains(&NO_DELETE),
            has_previous: request.prev_kv,
            has_progress: request.progress_notify,
        };
        let id = (request.watch_id != 0).then_some(request.watch_id);
        let added = self
            .watches
            .add(id, steps::positive(request.start_revision), selects)
            .await;
        Ok(added.map_err(|refusal| match refusal {
            WatchRefusal::IdInUse => {
                "mvcc: duplicate watch ID provided on the WatchStream".to_owned()
            }
            WatchRefusal::TooMany => format!("conclave: {refusal}"),
        }))
    }

    /// Reserves the memory for an event's message. If that needs a wait, the changes are read again
    /// afterwards: those from disk would stay in memory meanwhile, once for each stream.
    async fn reserve(&mut self, event: SpanEvent) -> Option<(SpanEvent, BudgetShare)> {
        let (bytes, budget) = (message_bytes(&event), self.call.edge.budget());
        if bytes <= SMALL_BYTES || bytes > self.call.reply_limit() {
            return Some((event, BudgetShare::default()));
        }
        let mut share = Box::pin(budget.reserve_for_stream(REPLY_COPIES * bytes));
        match share.as_mut().now_or_never() {
            Some(share) => Some((event, share)),
            None => Box::pin(self.watches.read_again_after(event, share)).await,
        }
    }

    async fn send(&mut self, event: SpanEvent, share: BudgetShare) -> Result<EncodedReply, Status> {
        let bytes = message_bytes(&event);
        let (id, revision, changes, has_previous) = match event {
            SpanEvent::Changes {
                id,
                revision,
                changes,
                has_previous,
            } => (id, revision, changes, has_previous),
            SpanEvent::Compacted { id, oldest } => return self.compacted(id, oldest),
            SpanEvent::Progress { id, revision } => {
                return self
                    .call
                    .reply(&self.response(id.unwrap_or(NO_WATCH), Some(revision))?);
            }
        };
        if bytes > self.call.reply_limit() {
            // A revision must fit in memory. This answer makes the client read the keys again.
            self.watches.cancel(id);
            return self.compacted(id, revision + 1);
        }
        let changes = changes.into();
        self.send_changes(UnsentChanges {
            id,
            revision,
            changes,
            has_previous,
            share,
        })
        .await
    }

    /// Sends all changes, or their next fragment.
    async fn send_changes(&mut self, mut unsent: UnsentChanges) -> Result<EncodedReply, Status> {
        let mut response = self.response(unsent.id, Some(unsent.revision))?;
        let (has_previous, may_split) =
            (unsent.has_previous, self.fragmenting.contains(&unsent.id));
        let (mut count, mut bytes) = (0, 0);
        for (_, change) in &unsent.changes {
            let with_change = bytes + event_bytes(change, has_previous);
            if may_split && count > 0 && with_change > FRAGMENT_BYTES {
                response.fragment = true;
                break;
            }
            (count, bytes) = (count + 1, with_change);
        }
        let (changes, share) = if response.fragment {
            let first = unsent.changes.drain(..count).collect();
            self.unsent = Some(Box::new(unsent));
            (first, BudgetShare::default())
        } else {
            (unsent.changes, unsent.share)
        };
        let build = move || {
            let events = changes
                .iter()
                .filter_map(|(at, change)| key_event(*at, change, has_previous));
            WatchResponse {
                events: events.collect(),
                ..response
            }
        };
        self.call.large_reply((bytes, share), build).await
    }

    fn compacted(&mut self, id: i64, oldest: u64) -> Result<EncodedReply, Status> {
        self.fragmenting.remove(&id);
        self.call.reply(&WatchResponse {
            canceled: true,
            compact_revision: oldest,
            ..self.response(id, None)?
        })
    }
}

fn message_bytes(event: &SpanEvent) -> usize {
    let SpanEvent::Changes {
        changes,
        has_previous,
        ..
    } = event
    else {
        return 0;
    };
    changes
        .iter()
        .map(|(_, change)| event_bytes(change, *has_previous))
        .sum()
}

fn event_bytes(change: &Change, has_previous: bool) -> usize {
    change.of_key().map_or(
        0,
        |KeyChange {
             key,
             record,
             previous,
         }| {
            let records = record.into_iter().chain(previous.filter(|_| has_previous));
            let each = records.map(|it| RECORD_BYTES + key.len() + it.value.len());
            EVENT_BYTES + key.len() + each.sum::<usize>()
        },
    )
}

fn key_event(revision: u64, change: &Change, has_previous: bool) -> Option<KeyEvent> {
    let KeyChange {
        key,
        record,
        previous,
    } = change.of_key()?;
    let deleted = || KeyValue {
        key: Bytes::copy_from_slice(key.as_bytes()),
        mod_revision: revision,
        ..KeyValue::default()
    };
    Some(KeyEvent {
        is_delete: record.is_none(),
        kv: Some(record.map_or_else(deleted, |record| key_value(key, record))),
        prev_kv: previous
            .filter(|_| has_previous)
            .map(|record| key_value(key, record)),
    })
}
