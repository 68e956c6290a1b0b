//! `?restore=<rev>`: writes an earlier version of a key again, with its deadline or its lease.

use axum::response::Response;
use conclave_core::node::read::history::HistoryPoint;
use conclave_core::node::{Answer, ReadOptions};
use conclave_shared::{ErrorCode, ReadLevel};
use conclave_state::{
    Change, Key, Lifetime, Put, Record, Rejection, RequestId, State, StoredOutcome,
};

use super::deadlines::{DeadlineClock, has_ttl};
use crate::gateway::{DataReader, ReadNeed};
use crate::http::error::Failure;
use crate::http::render;
use crate::serving::Edge;

/// Passes the version of `revision` to `write`, which sends it under the request id `id`.
pub(super) async fn restore<F: Future<Output = Result<Response, Failure>>>(
    edge: &Edge,
    (key, revision): (&Key, u64),
    id: Option<&RequestId>,
    write: impl Fn(Put) -> F,
) -> Result<Response, Failure> {
    let options = ReadOptions::level(ReadLevel::Consistent);
    let node = edge
        .reader(ReadNeed::Keys(key.leading_text()), &options)
        .await?;
    let point = HistoryPoint::Revision(revision);
    let Answer { value, meta } = node.get_historical(&options, key, point).await?;
    let Some(record) = value else {
        let detail = format!("there was no key `{key}` at revision {revision}");
        return Err(Failure::new(ErrorCode::KeyNotFound, detail).with_meta(meta));
    };
    let put = |lifetime| Put {
        key: key.clone(),
        value: record.shared_value(),
        content_type: record.content_type().clone(),
        lifetime,
    };
    let view = node.view(&options).await?.value;
    let result = match lifetime(&node, &view.state, &record, revision).await? {
        Some(lifetime) => write(put(lifetime)).await,
        None => Err(ended(key, &record, revision).with_meta(meta)),
    };
    let (failure, id) = match (result, id) {
        (Err(failure), _) if failure.code() == ErrorCode::LeaseGone => {
            return Err(ended(key, &record, revision));
        }
        (Err(failure), Some(id)) if has_ttl(&record) && may_be_retry(&failure) => (failure, id),
        (result, _) => return result,
    };
    match first_lifetime(edge, &node, key, id).await? {
        Some(lifetime) => write(put(lifetime)).await,
        None => Err(failure),
    }
}

/// Returns `None` if the version's TTL has ended, or its lease's id has passed to another lease.
async fn lifetime(
    node: &DataReader,
    state: &State,
    record: &Record,
    revision: u64,
) -> Result<Option<Lifetime>, Failure> {
    if has_ttl(record) {
        let clock = DeadlineClock::of_revision(node, state, revision).await?;
        return Ok(clock.lifetime(record));
    }
    let Some(id) = record.lease() else {
        return Ok(Some(Lifetime::Forever));
    };
    // The state machine refuses a lease that is gone, but a client of etcd may grant its id again.
    let lease = state.leases().get(id);
    let is_another = lease.is_some_and(|it| it.created > record.mod_revision);
    Ok((!is_another).then_some(Lifetime::Lease(id)))
}

fn ended(key: &Key, record: &Record, revision: u64) -> Failure {
    let (code, what) = match record.lease() {
        Some(id) => (ErrorCode::LeaseGone, format!("lease {id}")),
        None => (ErrorCode::KeyNotFound, "TTL".to_owned()),
    };
    let detail = format!(
        "the {what} that `{key}` had at revision {revision} has ended, so that version is not \
         restored; to keep its value, get it at that revision and put it again"
    );
    Failure::new(code, detail)
}

/// Each attempt finds less of the TTL left, so a retry looks like another request, or comes too late.
fn may_be_retry(failure: &Failure) -> bool {
    matches!(
        failure.code(),
        ErrorCode::IdempotencyKeyReused | ErrorCode::KeyNotFound
    )
}

/// Returns the lifetime that the first request with this id gave to the key, or fails as it did.
async fn first_lifetime(
    edge: &Edge,
    node: &DataReader,
    key: &Key,
    id: &RequestId,
) -> Result<Option<Lifetime>, Failure> {
    let Answer { value, mut meta } = edge.request_outcome(id, None).await?;
    let rejection = match value.map(|first| first.settled) {
        Some(StoredOutcome::Put(stamps)) => {
            let Some(entry) = node.changes_at(stamps.mod_revision).await? else {
                return Ok(None);
            };
            let clock = DeadlineClock::at(entry.set().log_time_ms);
            let mut changes = entry.set().changes.iter().filter_map(Change::of_key);
            let record = changes.find(|it| it.key == key).and_then(|it| it.record);
            // A put without a TTL was another request, although its value may be the same.
            let record = record.filter(|it| has_ttl(it));
            return Ok(record.and_then(|it| clock.lifetime(it)));
        }
        Some(StoredOutcome::PreconditionFailed) => Rejection::PreconditionFailed { current: None },
        Some(StoredOutcome::TokenSuperseded { token }) => Rejection::TokenSuperseded { token },
        Some(StoredOutcome::LockNotHeld) => Rejection::LockNotHeld,
        Some(StoredOutcome::QuotaExceeded) => Rejection::QuotaExceeded { quota: None },
        _ => return Ok(None),
    };
    (meta.request_id, meta.replayed) = (Some(id.clone()), true);
    Err(render::rejected(key, rejection, meta))
}
