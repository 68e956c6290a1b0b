//! The service `KV`. Every call but `Compact` runs one batch.

use std::sync::Arc;
use std::vec;

use bytes::Bytes;
use conclave_core::node::{NodeStamp, ReadOptions, ServiceError};
use conclave_shared::ReadLevel;
use conclave_state::{
    Batch, BatchLimit, BatchOutcome, Key, Op, Outcome, Record, Rejection, Step, StepResult,
};
use prost::Message;
use serde::Serialize;
use tonic::{Code, Status};

use super::call::{EncodedReply, EtcdCall, header};
use super::messages::cluster::{EmptyResponse, ResponseHeader};
use super::messages::keys::{
    CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, KeyValue, PutRequest, PutResponse,
    RangeRequest, RangeResponse, RequestOp, ResponseOp, TxnRequest, TxnResponse,
};
use super::{error, steps};
use crate::gateway::{GatewayError, ReadNeed};
use crate::serving::PageTurn;

/// Bytes of an encoded record besides its key and its value, at most.
pub(super) const RECORD_BYTES: usize = 48;
/// Bytes of an encoded result besides its records.
const RESULT_BYTES: usize = 24;

pub(super) async fn range(call: &EtcdCall, request: RangeRequest) -> Result<EncodedReply, Status> {
    let steps = vec![steps::range(&request)?];
    run(call, steps, request.serializable, |mut results| {
        let response = results.next(None).response_range.unwrap_or_default();
        RangeResponse {
            header: results.header(),
            ..response
        }
    })
    .await
}

pub(super) async fn put(call: &EtcdCall, request: PutRequest) -> Result<EncodedReply, Status> {
    run(call, vec![steps::put(&request)?], false, |mut results| {
        let response = results.next(None).response_put.unwrap_or_default();
        PutResponse {
            header: results.header(),
            ..response
        }
    })
    .await
}

pub(super) async fn delete_range(
    call: &EtcdCall,
    request: DeleteRangeRequest,
) -> Result<EncodedReply, Status> {
    run(
        call,
        vec![steps::delete(&request)?],
        false,
        |mut results| {
            let response = results.next(None).response_delete_range.unwrap_or_default();
            DeleteRangeResponse {
                header: results.header(),
                ..response
            }
        },
    )
    .await
}

pub(super) async fn txn(call: &EtcdCall, request: TxnRequest) -> Result<EncodedReply, Status> {
    let mut steps = Vec::new();
    steps::transaction(&request, &mut steps)?;
    let is_stale = |op: &RequestOp| op.request_range.as_ref().is_some_and(|it| it.serializable);
    let is_serializable =
        steps.len() > 1 && request.success.iter().chain(&request.failure).all(is_stale);
    let request = shape_of(request);
    run(call, steps, is_serializable, move |mut results| {
        let response = results
            .next(Some(&request))
            .response_txn
            .unwrap_or_default();
        TxnResponse {
            header: results.header(),
            ..response
        }
    })
    .await
}

/// Drops the keys and values of a transaction, whose response may have to wait for memory.
fn shape_of(request: TxnRequest) -> TxnRequest {
    let shape = |op: RequestOp| RequestOp {
        request_txn: op.request_txn.map(|it| Box::new(shape_of(*it))),
        ..RequestOp::default()
    };
    TxnRequest {
        success: request.success.into_iter().map(shape).collect(),
        failure: request.failure.into_iter().map(shape).collect(),
        ..TxnRequest::default()
    }
}

pub(super) async fn compact(
    call: &EtcdCall,
    request: CompactionRequest,
) -> Result<EncodedReply, Status> {
    let (stamp, revision) = (
        call.stamp()?,
        steps::positive(request.revision).unwrap_or(0),
    );
    let answer = call.write(Op::Compact { revision }).await?;
    call.reply(&EmptyResponse {
        header: header(stamp, answer.meta.revision),
    })
}

/// Runs steps as a batch, and responds with what `respond` makes of their results.
async fn run<T: Message + Serialize>(
    call: &EtcdCall,
    steps: Vec<Step>,
    is_serializable: bool,
    respond: impl FnOnce(StepResults) -> T + Send + 'static,
) -> Result<EncodedReply, Status> {
    let batch = Batch::new(steps).map_err(error::invalid_batch)?;
    let may_write = batch.may_write();
    // Taken first: after a write, no error may say that it was not applied.
    let mut stamp = call.stamp()?;
    let level = if is_serializable {
        ReadLevel::Stale
    } else {
        ReadLevel::Consistent
    };
    let mut turn = None;
    let (outcome, term) = match may_write {
        true => write(call, batch).await?,
        false => read(call, batch, level, &mut turn).await?,
    };
    stamp.term = stamp.term.max(term);
    let bytes = outcome.results.iter().map(returned_bytes).sum();
    let share = match call.reserve_reply(bytes).await {
        // The batch has been applied, so its result is sent even without a share.
        Err(_overloaded) if may_write => Default::default(),
        share => share?,
    };
    drop(turn);
    let results = StepResults {
        stamp,
        revision: outcome.previous_revision,
        last_revision: outcome.revision,
        rest: outcome.results.into_iter(),
    };
    let reply = call
        .large_reply((bytes, share), move || respond(results))
        .await?;
    let level = (!may_write).then_some(level);
    Ok(EncodedReply { level, ..reply })
}

/// Runs the steps of a lock or an election, which return few records. Reads are consistent.
pub(super) async fn execute(call: &EtcdCall, steps: Vec<Step>) -> Result<BatchOutcome, Status> {
    let batch = Batch::new(steps).map_err(error::invalid_batch)?;
    let (outcome, _term) = if batch.may_write() {
        write(call, batch).await?
    } else {
        read(call, batch, ReadLevel::Consistent, &mut None).await?
    };
    Ok(outcome)
}

async fn write(call: &EtcdCall, batch: Batch) -> Result<(BatchOutcome, u64), Status> {
    let answer = call.write(Op::Batch(batch)).await?;
    match answer.value {
        // A replayed outcome has no results.
        Outcome::Batch(outcome) if !answer.meta.replayed => Ok((outcome, answer.meta.term)),
        _ => Err(error::timed_out()),
    }
}

/// A large read takes `turn`, which stands for its memory until the size of its answer is known.
async fn read(
    call: &EtcdCall,
    batch: Batch,
    level: ReadLevel,
    turn: &mut Option<PageTurn>,
) -> Result<(BatchOutcome, u64), Status> {
    let node = call
        .edge
        .reader(ReadNeed::Batch(&batch), &ReadOptions::level(level))
        .await;
    // etcd's health checks take the refusal of a linearizable read as proof of a quorum.
    if level != ReadLevel::Stale && matches!(node, Err(GatewayError::Forbidden(_))) {
        Box::pin(call.edge.confirm_quorum()).await?;
    }
    let node = node?;
    let limit = call.reply_limit();
    let take_turn = async {
        drop(call.take_request_share());
        let taken = Box::pin(call.edge.budget().page_turn()).await;
        *turn = Some(taken.map_err(|_waited| ServiceError::Overloaded)?);
        Ok(())
    };
    let answer = node
        .read_batch(level, batch, limit, take_turn)
        .await
        .map_err(error::of_service)?;
    match answer.value {
        Ok(outcome) => Ok((outcome, answer.meta.term)),
        Err(Rejection::BatchTooLarge(BatchLimit::Returned)) => Err(error::own(
            Code::ResourceExhausted,
            format_args!(
                "the answer is above this node's limit of {limit} bytes; read it in pages, with a limit"
            ),
        )),
        Err(Rejection::BatchTooLarge(BatchLimit::Visited)) => Err(error::own(
            Code::InvalidArgument,
            "the ranges of this long transaction cover too many keys; read them in several requests",
        )),
        Err(rejection) => Err(error::rejected(rejection)),
    }
}

fn returned_bytes(result: &StepResult) -> usize {
    let records = match result {
        StepResult::If { .. } => &[],
        StepResult::Range(range) => &range.records[..],
        StepResult::Put { previous } => previous.as_slice(),
        StepResult::Deleted { previous, .. } => previous,
    };
    records
        .iter()
        .map(|(key, record)| RECORD_BYTES + key.len() + record.value.len())
        .fold(RESULT_BYTES, usize::saturating_add)
}

pub(super) fn key_value(key: &Key, record: &Arc<Record>) -> KeyValue {
    KeyValue {
        key: Bytes::copy_from_slice(key.as_bytes()),
        create_revision: record.create_revision,
        mod_revision: record.mod_revision,
        version: record.version,
        value: record.shared_value(),
        lease: record.lease().map_or(0, |id| id.0.cast_signed()),
    }
}

fn key_values(records: &[(Key, Arc<Record>)]) -> Vec<KeyValue> {
    records
        .iter()
        .map(|(key, record)| key_value(key, record))
        .collect()
}

/// The results of a batch, which become responses one by one.
struct StepResults {
    stamp: NodeStamp,
    /// The revision that the next step has seen: the batch's own once a step has changed a key.
    revision: u64,
    last_revision: u64,
    rest: vec::IntoIter<StepResult>,
}

impl StepResults {
    fn header(&self) -> Option<ResponseHeader> {
        header(self.stamp, self.last_revision)
    }

    /// Returns the next response. For a transaction, `request` tells how many results are its own.
    fn next(&mut self, request: Option<&TxnRequest>) -> ResponseOp {
        let mut op = ResponseOp::default();
        let result = self.rest.next();
        if matches!(
            result,
            Some(StepResult::Put { .. } | StepResult::Deleted { keys: 1.., .. })
        ) {
            self.revision = self.last_revision;
        }
        let header = |revision: u64| {
            Some(ResponseHeader {
                revision: revision.max(1),
                ..ResponseHeader::default()
            })
        };
        match result {
            Some(StepResult::Range(range)) => {
                let (kvs, more, count) = (key_values(&range.records), range.more, range.count);
                op.response_range = Some(RangeResponse {
                    header: header(self.revision),
                    kvs,
                    more,
                    count,
                });
            }
            Some(StepResult::Put { previous }) => {
                let prev_kv = previous.map(|(key, record)| key_value(&key, &record));
                op.response_put = Some(PutResponse {
                    header: header(self.revision),
                    prev_kv,
                });
            }
            Some(StepResult::Deleted { keys, previous }) => {
                let (header, prev_kvs) = (header(self.revision), key_values(&previous));
                op.response_delete_range = Some(DeleteRangeResponse {
                    header,
                    deleted: keys,
                    prev_kvs,
                });
            }
            Some(StepResult::If { succeeded }) => {
                let ops = request
                    .into_iter()
                    .flat_map(|it| if succeeded { &it.success } else { &it.failure });
                let responses = ops.map(|op| self.next(op.request_txn.as_deref())).collect();
                op.response_txn = Some(TxnResponse {
                    header: header(self.revision),
                    succeeded,
                    responses,
                });
            }
            None => {}
        }
        op
    }
}
