//! The service `Election`. Its own errors have code 2 and etcd's texts, which clients match.

use std::collections::VecDeque;
use std::sync::Arc;

use conclave_core::node::ReadOptions;
use conclave_core::node::watch::CallNeeds;
use conclave_core::node::watch::spans::SpanEvent;
use conclave_shared::ReadLevel;
use conclave_state::{Batch, BatchOutcome, Change, Key, Operand, Record, Span, Step, StepResult};
use futures::{TryFutureExt as _, stream};
use tonic::Status;

use super::call::{EncodedReply, EtcdCall, REPLY_COPIES, ReplyStream, RequestStream, header};
use super::keys::{self, key_value};
use super::messages::cluster::EmptyResponse;
use super::messages::keys::{DeleteRangeRequest, PutRequest};
use super::messages::locks::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ReturnedLeaderKey,
};
use super::queue::{self, QueueRequest, QueueWatch};
use super::{error, steps};
use crate::gateway::ReadNeed;
use crate::serving::{BudgetShare, SMALL_BYTES};

/// A leader's key and record, and the revision at which it had them.
type LeaderRecord = (Key, Arc<Record>, u64);

pub(super) async fn campaign(
    call: &EtcdCall,
    request: CampaignRequest,
) -> Result<EncodedReply, Status> {
    let (CampaignRequest { name, lease, value }, stamp) = (request, call.stamp()?);
    let request = QueueRequest {
        name: name.clone(),
        lease,
        value: Some(value),
    };
    let (entry, revision) = queue::wait_for_turn(call, request).await?;
    call.reply(&CampaignResponse {
        header: header(call.stamp().unwrap_or(stamp), revision),
        leader: Some(LeaderKey {
            name,
            key: entry.key,
            rev: entry.create_revision,
            lease: entry.lease,
        }),
    })
}

pub(super) async fn proclaim(
    call: &EtcdCall,
    request: ProclaimRequest,
) -> Result<EncodedReply, Status> {
    let leader = required(request.leader)?;
    let put = PutRequest {
        key: leader.key.clone(),
        value: request.value,
        lease: queue::lease_or_default(call, leader.lease).await?,
        ..PutRequest::default()
    };
    let (reply, has_run) = run_as_leader(call, &leader, steps::put(&put)?).await?;
    has_run
        .then_some(reply)
        .ok_or_else(|| Status::unknown("election: not leader"))
}

pub(super) async fn resign(
    call: &EtcdCall,
    request: ProclaimRequest,
) -> Result<EncodedReply, Status> {
    let leader = required(request.leader)?;
    let delete = DeleteRangeRequest {
        key: leader.key.clone(),
        ..DeleteRangeRequest::default()
    };
    Ok(run_as_leader(call, &leader, steps::delete(&delete)?)
        .await?
        .0)
}

fn required(leader: Option<ReturnedLeaderKey>) -> Result<ReturnedLeaderKey, Status> {
    leader.ok_or_else(|| Status::unknown("\"leader\" field must be provided"))
}

/// Runs a step if the leader's key still exists, and returns whether it did.
async fn run_as_leader(
    call: &EtcdCall,
    leader: &ReturnedLeaderKey,
    step: Step,
) -> Result<(EncodedReply, bool), Status> {
    let steps = queue::only_if(&leader.key, Operand::CreateRevision(leader.rev), vec![step]);
    let stamp = call.stamp()?;
    let outcome = keys::execute(call, steps).await?;
    let reply = call.reply(&EmptyResponse {
        header: header(stamp, outcome.revision),
    })?;
    Ok((
        reply,
        outcome.results.first() == Some(&StepResult::If { succeeded: true }),
    ))
}

pub(super) async fn leader(
    call: &EtcdCall,
    request: LeaderRequest,
) -> Result<EncodedReply, Status> {
    let oldest = Step::Range(queue::oldest(queue::span(&request.name)));
    let outcome = Box::pin(read_despite_lag(call, oldest)).await?;
    let (key, record) = queue::found(&outcome, 0)
        .cloned()
        .ok_or_else(|| Status::unknown("election: no leader"))?;
    let share = call.reserve_reply(record.value.len()).await?;
    leader_reply(call, (key, record, outcome.revision), share).await
}

/// Runs a consistent read on this node, or at the leader if this node's state is old.
async fn read_despite_lag(call: &EtcdCall, step: Step) -> Result<BatchOutcome, Status> {
    let batch = Batch::new(vec![step.clone()]).map_err(error::invalid_batch)?;
    let node = call.edge.local_reader(ReadNeed::AnyData)?;
    tokio::select! {
        biased;
        () = node.until_state_is_old() => {}
        read = keys::execute(call, vec![step]) => return read,
    }
    let options = ReadOptions::level(ReadLevel::Consistent);
    let node = call.edge.reader(ReadNeed::Batch(&batch), &options).await?;
    node.read_at_leader(batch).await.map_err(error::of_service)
}

async fn leader_reply(
    call: &EtcdCall,
    (key, record, revision): LeaderRecord,
    share: BudgetShare,
) -> Result<EncodedReply, Status> {
    let response = LeaderResponse {
        header: header(call.stamp()?, revision),
        kv: Some(key_value(&key, &record)),
    };
    call.large_reply((record.value.len(), share), || response)
        .await
}

pub(super) fn observe(call: &EtcdCall, requests: RequestStream) -> Result<ReplyStream, Status> {
    let (own, watch) = (call.clone(), QueueWatch::new(call)?);
    let open = async move {
        let LeaderRequest { name } = own.only_request(requests).await?;
        let observer = ElectionObserver {
            call: own,
            queue: queue::span(&name),
            watch,
            has_leader: false,
            changes: VecDeque::new(),
        };
        Ok(stream::try_unfold(observer, |mut observer| async {
            Ok(Some((observer.next_reply().await?, observer)))
        }))
    };
    call.guarded(CallNeeds::NewChanges, open.try_flatten_stream())
}

/// Reports each leader and its proclamations. As in etcd, a leader that has come and gone while the
/// observer was behind is left out.
struct ElectionObserver {
    call: EtcdCall,
    queue: Span,
    watch: QueueWatch,
    /// The watch follows a leader's key.
    has_leader: bool,
    changes: VecDeque<(u64, Change)>,
}

impl ElectionObserver {
    async fn next_reply(&mut self) -> Result<EncodedReply, Status> {
        let leader = if self.has_leader
            && let Some(proclaimed) = self.next_put().await
        {
            proclaimed
        } else {
            Box::pin(self.next_leader()).await?
        };
        let bytes = leader.1.value.len();
        let share = if bytes > SMALL_BYTES {
            self.call
                .edge
                .budget()
                .reserve_for_stream(REPLY_COPIES * bytes)
                .await
        } else {
            BudgetShare::default()
        };
        leader_reply(&self.call, leader, share).await
    }

    /// Returns the next change that the watch has, if that is a put.
    async fn next_put(&mut self) -> Option<LeaderRecord> {
        if self.changes.is_empty()
            && let SpanEvent::Changes { changes, .. } = self.watch.next().await
        {
            self.changes = changes.into();
        }
        match self.changes.pop_front()? {
            (revision, Change::Put { key, record, .. }) => Some((key, record, revision)),
            _ => None,
        }
    }

    async fn next_leader(&mut self) -> Result<LeaderRecord, Status> {
        let (key, record, revision) = loop {
            let call = &self.call;
            let oldest = Step::Range(queue::oldest(self.queue.clone()));
            let outcome = queue::patiently(|| keys::execute(call, vec![oldest.clone()])).await?;
            if let Some((key, record)) = queue::found(&outcome, 0).cloned() {
                break (key, record, outcome.revision);
            }
            self.follow(self.queue.clone(), outcome.revision).await?;
            if let Some(first) = self.next_put().await {
                break first;
            }
        };
        self.follow(Span::Key(key.to_vec().into()), revision)
            .await?;
        self.has_leader = true;
        Ok((key, record, revision))
    }

    async fn follow(&mut self, span: Span, revision: u64) -> Result<(), Status> {
        self.changes.clear();
        self.watch.follow(&[span], revision).await
    }
}
