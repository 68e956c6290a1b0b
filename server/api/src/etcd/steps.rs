//! Turns the requests of the service `KV` into the steps of a batch.

use std::ops::RangeInclusive;

use bytes::Bytes;
use conclave_state::{
    Comparison, Key, LeaseId, Lifetime, Operand, Put, PutStep, RangeDetail, RangeQuery, Relation,
    SortField, Span, Step,
};
use tonic::{Code, Status};

use super::error::{invalid, own};
use super::messages::keys::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};

/// etcd's values have no content type.
pub(super) const CONTENT_TYPE: &str = "application/octet-stream";

/// Returns the span of a key and a range end. An end of one zero byte means that there is none.
pub(super) fn span(key: &Bytes, end: &Bytes) -> Span {
    match &end[..] {
        [] => Span::Key(key.clone()),
        other => Span::Range {
            start: key.clone(),
            end: (other != [0]).then(|| end.clone()),
        },
    }
}

fn required(key: &Bytes) -> Result<&Bytes, Status> {
    match key.is_empty() {
        true => Err(invalid("key is not provided")),
        false => Ok(key),
    }
}

/// Returns a number that the protocol leaves out by 0 or less.
pub(super) fn positive(number: i64) -> Option<u64> {
    u64::try_from(number).ok().filter(|number| *number > 0)
}

/// Returns the bounds of a revision. 0 means that there is no bound.
fn bounds(least: i64, most: i64) -> RangeInclusive<u64> {
    let most = if most == 0 {
        u64::MAX
    } else {
        positive(most).unwrap_or(0)
    };
    positive(least).unwrap_or(0)..=most
}

pub(super) fn range(request: &RangeRequest) -> Result<Step, Status> {
    let span = span(required(&request.key)?, &request.range_end);
    let order = match (request.sort_order, request.sort_target) {
        (0..=2, 0) => SortField::Key,
        (0..=2, 1) => SortField::Version,
        (0..=2, 2) => SortField::CreateRevision,
        (0..=2, 3) => SortField::ModRevision,
        (0..=2, 4) => SortField::Value,
        _ => return Err(invalid("invalid sort option")),
    };
    Ok(Step::Range(RangeQuery {
        span,
        limit: positive(request.limit),
        order,
        is_descending: request.sort_order == 2,
        create_revisions: bounds(request.min_create_revision, request.max_create_revision),
        mod_revisions: bounds(request.min_mod_revision, request.max_mod_revision),
        detail: match (request.count_only, request.keys_only) {
            (true, _) => RangeDetail::Count,
            (false, true) => RangeDetail::Keys,
            (false, false) => RangeDetail::Records,
        },
        revision: positive(request.revision),
    }))
}

pub(super) fn put(request: &PutRequest) -> Result<Step, Status> {
    let key = required(&request.key)?;
    if request.ignore_value && !request.value.is_empty() {
        return Err(invalid("value is provided"));
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(invalid("lease is provided"));
    }
    Ok(Step::Put(PutStep {
        put: Put {
            key: Key::from_bytes(key).map_err(|error| own(Code::InvalidArgument, error))?,
            value: request.value.clone(),
            content_type: conclave_state::shared(CONTENT_TYPE),
            lifetime: match request.lease {
                0 => Lifetime::Forever,
                id => Lifetime::Lease(LeaseId(id.cast_unsigned())),
            },
        },
        keeps_value: request.ignore_value,
        keeps_lease: request.ignore_lease,
        return_previous: request.prev_kv,
    }))
}

pub(super) fn delete(request: &DeleteRangeRequest) -> Result<Step, Status> {
    Ok(Step::Delete {
        span: span(required(&request.key)?, &request.range_end),
        return_previous: request.prev_kv,
    })
}

/// Appends a transaction's `If` and its branches. Decoding has limited the depth of the request.
pub(super) fn transaction(request: &TxnRequest, steps: &mut Vec<Step>) -> Result<(), Status> {
    let comparisons = request
        .compare
        .iter()
        .map(comparison)
        .collect::<Result<_, _>>()?;
    let (mut then, mut or_else) = (Vec::new(), Vec::new());
    for (ops, branch) in [
        (&request.success, &mut then),
        (&request.failure, &mut or_else),
    ] {
        ops.iter().try_for_each(|op| operation(op, branch))?;
    }
    steps.push(Step::If {
        comparisons,
        then: then.len(),
        or_else: or_else.len(),
    });
    steps.extend(then.into_iter().chain(or_else));
    Ok(())
}

fn operation(op: &RequestOp, steps: &mut Vec<Step>) -> Result<(), Status> {
    steps.push(
        match (
            &op.request_range,
            &op.request_put,
            &op.request_delete_range,
            &op.request_txn,
        ) {
            (Some(request), None, None, None) => range(request)?,
            (None, Some(request), None, None) => put(request)?,
            (None, None, Some(request), None) => delete(request)?,
            (None, None, None, Some(request)) => return transaction(request, steps),
            _ => {
                return Err(own(
                    Code::InvalidArgument,
                    "an operation must have exactly one request",
                ));
            }
        },
    );
    Ok(())
}

fn comparison(compare: &Compare) -> Result<Comparison, Status> {
    let unknown = |what| {
        own(
            Code::InvalidArgument,
            format_args!("a comparison has an unknown {what}"),
        )
    };
    Ok(Comparison {
        span: span(required(&compare.key)?, &compare.range_end),
        relation: match compare.result {
            0 => Relation::Equal,
            1 => Relation::Greater,
            2 => Relation::Less,
            3 => Relation::NotEqual,
            _ => return Err(unknown("result")),
        },
        operand: match compare.target {
            0 => Operand::Version(compare.version),
            1 => Operand::CreateRevision(compare.create_revision),
            2 => Operand::ModRevision(compare.mod_revision),
            3 => Operand::Value(compare.value.clone()),
            4 => Operand::Lease(compare.lease),
            _ => return Err(unknown("target")),
        },
    })
}
