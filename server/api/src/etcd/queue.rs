//! The queue behind locks and elections, on the keys of `etcdctl lock` and `elect`. Each caller puts
//! `NAME/LEASE` under its lease, and the oldest key below `NAME/` is first.
//!
//! A waiter watches this node's state. While that state is old, the node polls the leader for it.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use conclave_base::runtime::clock;
use conclave_core::metrics::RequestedWait;
use conclave_core::node::locks::{KeyTurn, QueuedKey};
use conclave_core::node::watch::CallNeeds;
use conclave_core::node::watch::spans::{SpanEvent, SpanStream, SpanWatch};
use conclave_core::node::{ReadOptions, Routing, ServiceError, WriteRequest};
use conclave_shared::ReadLevel;
use conclave_state::{
    Batch, BatchOutcome, Comparison, Key, Op, Operand, Outcome, RangeDetail, RangeQuery, Record,
    Rejection, Relation, RequestId, SortField, Span, Step, StepResult, StoredOutcome,
};
use tokio::sync::oneshot;
use tonic::{Code, Status};

use super::call::EtcdCall;
use super::messages::keys::PutRequest;
use super::{error, keys, steps};
use crate::gateway::{GatewayError, Need, ReadNeed};

/// TTL of the lease that a caller without one gets, as in etcd.
const DEFAULT_TTL_MS: u64 = 60_000;
/// Pause before a step is repeated that found no leader or no memory.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// How long a node tries to remove the key of a caller that has left, and how long an error waits
/// for that.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(600);
const REMOVAL_WAIT: Duration = Duration::from_secs(1);
/// How long a stopping node waits to learn whether a new caller is first. This wait and
/// [`REMOVAL_WAIT`] must fit in `STOP_ETCD_WAIT`, or the caller's key stays in the queue.
const FIRST_READ_WAIT: Duration = Duration::from_millis(500);

/// A call that joins a queue.
pub(super) struct QueueRequest {
    pub(super) name: Bytes,
    pub(super) lease: i64,
    /// `None` keeps the value of a key that exists.
    pub(super) value: Option<Bytes>,
}

/// A caller's key in a queue.
#[derive(Debug, Clone)]
pub(super) struct QueueEntry {
    queue: Span,
    pub(super) key: Bytes,
    pub(super) lease: i64,
    pub(super) create_revision: u64,
    /// The revision of this call's put. A later call with the same lease takes the key over.
    mod_revision: u64,
    /// The queue was empty before this call's put, so the caller is first without a further read.
    was_queue_empty: bool,
}

/// Returns the keys of a lock or an election.
pub(super) fn span(name: &[u8]) -> Span {
    Span::Range {
        start: [name, b"/"].concat().into(),
        end: Some([name, b"0"].concat().into()),
    }
}

/// Returns a query for the oldest key of a span.
pub(super) fn oldest(span: Span) -> RangeQuery {
    RangeQuery {
        limit: Some(1),
        order: SortField::CreateRevision,
        ..RangeQuery::of(span)
    }
}

/// Returns the first record that the step at this position has read.
pub(super) fn found(outcome: &BatchOutcome, step: usize) -> Option<&(Key, Arc<Record>)> {
    match outcome.results.get(step)? {
        StepResult::Range(range) => range.records.first(),
        StepResult::Put { previous } => previous.as_ref(),
        StepResult::If { .. } | StepResult::Deleted { .. } => None,
    }
}

/// Returns steps that run `then` if a key has this revision.
pub(super) fn only_if(key: &Bytes, operand: Operand, then: Vec<Step>) -> Vec<Step> {
    let comparison = Comparison {
        span: Span::Key(key.clone()),
        relation: Relation::Equal,
        operand,
    };
    let condition = Step::If {
        comparisons: vec![comparison],
        then: then.len(),
        or_else: 0,
    };
    [condition].into_iter().chain(then).collect()
}

/// Repeats a step that is safe to repeat, through elections. The caller limits the wait.
pub(super) async fn patiently<T, E: Into<Status>, Attempt: Future<Output = Result<T, E>>>(
    attempt: impl Fn() -> Attempt,
) -> Result<T, Status> {
    loop {
        match attempt().await.map_err(Into::<Status>::into) {
            Err(status) if matches!(status.code(), Code::Unavailable | Code::ResourceExhausted) => {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            result => return result,
        }
    }
}

/// Watches keys of a queue that the caller has read. It counts as one stream of the node.
pub(super) struct QueueWatch {
    stream: SpanStream,
    ids: Vec<i64>,
}

impl QueueWatch {
    pub(super) fn new(call: &EtcdCall) -> Result<Self, Status> {
        let stream = call
            .edge
            .local_reader(ReadNeed::AnyData)?
            .span_stream()
            .map_err(error::of_service)?;
        Ok(Self {
            stream,
            ids: Vec::new(),
        })
    }

    /// Watches only these spans, after `revision`.
    pub(super) async fn follow(&mut self, spans: &[Span], revision: u64) -> Result<(), Status> {
        for id in self.ids.drain(..) {
            self.stream.cancel(id);
        }
        for span in spans.iter().cloned() {
            let selects = SpanWatch {
                span,
                has_puts: true,
                has_deletes: true,
                has_previous: false,
                has_progress: false,
            };
            let added = self.stream.add(None, Some(revision + 1), selects).await;
            let (id, _) = added.map_err(|refusal| error::own(Code::ResourceExhausted, refusal))?;
            self.ids.push(id);
        }
        Ok(())
    }

    pub(super) async fn next(&mut self) -> SpanEvent {
        loop {
            match self.stream.next_event() {
                Some(event) => return event,
                None => self.stream.changed().await,
            }
        }
    }
}

/// Joins a queue and waits until the caller is first. Returns its entry, and the revision at which
/// it was first. If this fails or the future is dropped, the key is removed.
pub(super) async fn wait_for_turn(
    call: &EtcdCall,
    request: QueueRequest,
) -> Result<(QueueEntry, u64), Status> {
    call.edge
        .authorize(Need::Write(span(&request.name).common_prefix()))?;
    let interruption = call.interruption(CallNeeds::Leader)?;
    let ((joined, entry), (keep, kept)) = (oneshot::channel(), oneshot::channel::<()>());
    // A separate task sees the put's outcome even if the caller leaves meanwhile.
    let owner = tokio::spawn(Box::pin(own_entry(call.clone(), request, joined, kept)));
    let turn = async {
        let entry = entry.await.map_err(error::internal)??;
        let revision = Box::pin(entry.until_first(call, interruption)).await?;
        Ok::<_, Status>((entry, revision))
    };
    match turn.await {
        Ok((entry, revision)) => keep
            .send(())
            .map(|()| (entry, revision))
            .map_err(|()| error::stopped()),
        Err(status) => {
            drop(keep);
            // A node that stops takes writes only until its calls have ended.
            drop(tokio::time::timeout(REMOVAL_WAIT, owner).await);
            Err(status)
        }
    }
}

/// Puts a caller's key, and removes it again unless `kept` gets its message.
async fn own_entry(
    call: EtcdCall,
    request: QueueRequest,
    joined: oneshot::Sender<Result<QueueEntry, Status>>,
    kept: oneshot::Receiver<()>,
) {
    let put = QueueEntry::put(&call, request).await;
    drop(call.take_request_share());
    let (mut entry, unsettled) = match put {
        Ok(put) => put,
        Err(status) => return drop(joined.send(Err(status))),
    };
    drop(joined.send(if unsettled.is_none() {
        Ok(entry.clone())
    } else {
        Err(error::timed_out())
    }));
    let key = Key::bound(&entry.key);
    let removed = async {
        if let Some(id) = unsettled {
            let settle = patiently(|| call.edge.settle(id.clone(), None, Routing::Forward));
            let settled = tokio::time::timeout(REMOVAL_TIMEOUT, settle)
                .await
                .ok()?
                .ok()?;
            let StoredOutcome::Batch { revision } = settled.value.settled else {
                return Some(());
            };
            (entry.create_revision, entry.mod_revision) = (revision, revision);
        }
        let removal = call
            .edge
            .cleanup(Op::Batch(Batch::new(entry.removal()).ok()?))
            .ok()?;
        if kept.await.is_ok() {
            return Some(());
        }
        let attempt = || async { removal.run().await.map_err(error::of_service) };
        let removed = tokio::time::timeout(REMOVAL_TIMEOUT, patiently(attempt)).await;
        removed.ok()?.ok()
    };
    if removed.await.is_none() {
        tracing::warn!("the key {key:?} of a waiter that has left may stay until its lease ends");
    }
}

/// Grants a lease if the caller has named none.
pub(super) async fn lease_or_default(call: &EtcdCall, lease: i64) -> Result<i64, Status> {
    if lease != 0 {
        return Ok(lease);
    }
    let grant = Op::GrantLease {
        id: None,
        ttl_ms: DEFAULT_TTL_MS,
        owner: None,
    };
    // No wait for this node: its lag must not fail a lock.
    match call.edge.write(WriteRequest::own(grant), None).await?.value {
        Outcome::Rejected(rejection) => Err(error::rejected(rejection)),
        Outcome::LeaseGranted { id, .. } => Ok(id.0.cast_signed()),
        _ => Err(error::internal("unexpected outcome of a lease grant")),
    }
}

fn session_expired() -> Status {
    Status::unknown("mutex: session is expired")
}

/// Returns the steps that create a caller's key, or write it again.
fn put_steps(key: &Bytes, lease: i64, value: Option<Bytes>) -> Result<Vec<Step>, Status> {
    let keeps_value = value.is_none();
    let mut put = PutRequest {
        key: key.clone(),
        value: value.unwrap_or_default(),
        lease,
        prev_kv: true,
        ..PutRequest::default()
    };
    let create = steps::put(&put)?;
    if !keeps_value {
        return Ok(vec![create]);
    }
    put.ignore_value = true;
    let is_new = Comparison {
        span: Span::Key(key.clone()),
        relation: Relation::Equal,
        operand: Operand::CreateRevision(0),
    };
    let choice = Step::If {
        comparisons: vec![is_new],
        then: 1,
        or_else: 1,
    };
    Ok(vec![choice, create, steps::put(&put)?])
}

impl QueueEntry {
    /// Puts the key. One that exists keeps its place. If the outcome is unknown, the entry has no
    /// revisions, and comes with the id of the request.
    async fn put(
        call: &EtcdCall,
        request: QueueRequest,
    ) -> Result<(Self, Option<RequestId>), Status> {
        let QueueRequest { name, lease, value } = request;
        let lease = lease_or_default(call, lease).await?;
        let suffix = format!(
            "/{}{:x}",
            if lease < 0 { "-" } else { "" },
            lease.unsigned_abs()
        );
        let key = Bytes::from([&name, suffix.as_bytes()].concat());
        // A range has the create revision 0 only if it is empty. The test visits one key at most.
        let is_empty = Comparison {
            span: span(&name),
            relation: Relation::Equal,
            operand: Operand::CreateRevision(0),
        };
        let mut steps = vec![Step::If {
            comparisons: vec![is_empty],
            then: 0,
            or_else: 0,
        }];
        steps.extend(put_steps(&key, lease, value)?);
        // No wait for this node: its lag must not fail a lock, or hide the revisions of the key.
        let write = WriteRequest::own(Op::Batch(Batch::new(steps).map_err(error::invalid_batch)?));
        let mut entry = Self {
            queue: span(&name),
            key,
            lease,
            create_revision: 0,
            mod_revision: 0,
            was_queue_empty: false,
        };
        match call
            .edge
            .write(write, None)
            .await
            .map(|answer| answer.value)
        {
            Ok(Outcome::Batch(outcome)) => {
                entry.mod_revision = outcome.revision;
                entry.was_queue_empty = matches!(
                    outcome.results.first(),
                    Some(StepResult::If { succeeded: true })
                );
                let previous = found(&outcome, outcome.results.len().saturating_sub(1));
                entry.create_revision =
                    previous.map_or(outcome.revision, |(_, it)| it.create_revision);
                Ok((entry, None))
            }
            Err(GatewayError::Service(ServiceError::OutcomeUnknown { request_id, .. })) => {
                Ok((entry, Some(request_id)))
            }
            Ok(Outcome::Rejected(full @ Rejection::QuotaExceeded { .. })) => {
                Err(error::rejected(full))
            }
            // etcd's services pass on only the text of such an error.
            Ok(Outcome::Rejected(rejection)) => {
                Err(Status::unknown(error::rejected(rejection).message()))
            }
            Ok(_) => Err(error::internal("unexpected outcome of a put")),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the steps that read the own key and the one ahead of it, at one revision.
    fn position(&self) -> Vec<Step> {
        let own = RangeQuery {
            create_revisions: self.create_revision..=self.create_revision,
            ..RangeQuery::of(Span::Key(self.key.clone()))
        };
        let ahead = RangeQuery {
            is_descending: true,
            create_revisions: 0..=self.create_revision - 1,
            ..oldest(self.queue.clone())
        };
        [own, ahead]
            .map(|query| {
                Step::Range(RangeQuery {
                    detail: RangeDetail::Keys,
                    ..query
                })
            })
            .into()
    }

    async fn until_first(
        &self,
        call: &EtcdCall,
        interruption: impl Future<Output = Status>,
    ) -> Result<u64, Status> {
        if self.was_queue_empty {
            return Ok(self.mod_revision);
        }
        let node = call.edge.local_reader(ReadNeed::AnyData)?;
        let read_when_current = || async {
            while !node.is_state_current() {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            keys::execute(call, self.position()).await
        };
        // A quick read is not interrupted, so a node that stops still answers a caller that is first.
        let mut read = pin!(keys::execute(call, self.position()));
        let quick_read = tokio::time::timeout(FIRST_READ_WAIT, read.as_mut()).await;
        let wait = async {
            let mut first_read = match quick_read {
                Ok(outcome) => outcome.ok(),
                Err(_elapsed) => read.await.ok(),
            };
            let mut watch = None;
            loop {
                let outcome = match first_read.take() {
                    Some(outcome) => outcome,
                    None => patiently(read_when_current).await?,
                };
                found(&outcome, 0).ok_or_else(session_expired)?;
                let Some((ahead, _)) = found(&outcome, 1) else {
                    if node.is_state_current() {
                        return Ok(outcome.revision);
                    }
                    // The read has waited for this node, and the key may have gone meanwhile.
                    continue;
                };
                let watch = match &mut watch {
                    Some(watch) => watch,
                    none => none.insert(QueueWatch::new(call)?),
                };
                watch.stream.is_urgent = true;
                let keys = [ahead.to_vec().into(), self.key.clone()].map(Span::Key);
                watch.follow(&keys, outcome.revision).await?;
                let _wait = RequestedWait::begin();
                watch.next().await;
            }
        };
        tokio::select! {
            biased;
            first_at = wait => first_at,
            status = interruption => Err(status),
            first_at = self.until_first_at_leader(call) => first_at,
        }
    }

    /// Completes only if this node has polled the leader, which it does while its state is old.
    async fn until_first_at_leader(&self, call: &EtcdCall) -> Result<u64, Status> {
        let node = call.edge.local_reader(ReadNeed::AnyData)?;
        let waiter = QueuedKey {
            queue: self.queue.clone(),
            key: self.key.clone(),
            create_revision: self.create_revision,
        };
        let poll = || async {
            match node.polled_turn(waiter.clone()).await {
                KeyTurn::First { revision } => Ok(revision),
                KeyTurn::Gone => Err(session_expired()),
            }
        };
        let revision = poll().await?;

        // This node may not have applied a revocation of the caller's token. A reader checks for one.
        let (options, began) = (ReadOptions::level(ReadLevel::Consistent), clock::now());
        Box::pin(patiently(|| call.edge.reader(ReadNeed::AnyData, &options))).await?;

        // The key may have gone during a long check.
        if clock::since(began) > RETRY_INTERVAL {
            return poll().await;
        }
        Ok(revision)
    }

    /// Returns the steps that remove this call's key. Calls with the same lease share one key, so the
    /// key stays if a later call has written it, or if an earlier call created it and it heads the queue.
    fn removal(&self) -> Vec<Step> {
        let is_first = Comparison {
            span: self.queue.clone(),
            relation: Relation::Greater,
            operand: Operand::CreateRevision(self.create_revision.cast_signed() - 1),
        };
        let unless_first = Step::If {
            comparisons: vec![is_first],
            then: 0,
            or_else: 1,
        };
        let mut steps =
            Vec::from_iter((self.create_revision < self.mod_revision).then_some(unless_first));
        steps.push(Step::Delete {
            span: Span::Key(self.key.clone()),
            return_previous: false,
        });
        let steps = only_if(
            &self.key,
            Operand::ModRevision(self.mod_revision.cast_signed()),
            steps,
        );
        only_if(
            &self.key,
            Operand::CreateRevision(self.create_revision.cast_signed()),
            steps,
        )
    }
}
