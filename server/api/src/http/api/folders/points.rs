//! Parses the prefix, revisions and times of a diff or rollback request, and reports missing history.

use std::borrow::Cow;
use std::sync::Arc;

use conclave_base::runtime::clock;
use conclave_core::events::Filter;
use conclave_core::node::read::history::{ChangeCursor, ChangeQuery, HistoryPoint};
use conclave_core::node::{Answer, ReadOptions, ServiceError};
use conclave_shared::api::access::ADMIN_KEYS;
use conclave_shared::{ErrorCode, ReadLevel, plan};
use conclave_state::Span;
use conclave_state::StateView;

use crate::gateway::DataReader;
use crate::http::api::history;
use crate::http::error::Failure;
use crate::http::request::params::{bounded, number};

/// How far a client's or a leader's clock may be ahead of this node's.
const MAX_CLOCK_SKEW_MS: u64 = 5 * 60 * 1_000;

pub(super) fn checked_prefix(text: Option<Cow<'_, str>>) -> Result<String, Failure> {
    let prefix = bounded("prefix", text)?.unwrap_or_default();
    if plan::is_reserved(prefix.as_bytes()) {
        return Err(Failure::invalid(format!(
            "the keys below `{ADMIN_KEYS}` are never compared or rolled back"
        )));
    }
    Ok(prefix)
}

/// Parses a revision, a time or an age.
pub(super) fn parse(name: &str, text: &str) -> Result<HistoryPoint, Failure> {
    if text == "now" {
        return Ok(HistoryPoint::WallTime(clock::wall_ms() + MAX_CLOCK_SKEW_MS));
    }
    if let Ok(revision) = number(name, text) {
        return Ok(HistoryPoint::Revision(revision));
    }
    let time = history::time_or_age(name, text);
    if time.is_some_and(|ms| ms > clock::wall_ms() + MAX_CLOCK_SKEW_MS) {
        return Err(Failure::invalid(format!(
            "`{name}` is `{text:.64}`, which is in the future; check its time zone"
        )));
    }
    time.map(HistoryPoint::WallTime).ok_or_else(|| {
        Failure::invalid(format!(
            "`{name}` is `{text:.64}`; expected a revision, a time such as 2026-01-31T12:00:00Z, or an age such as 10m"
        ))
    })
}

/// Returns a view that includes the points. Unlike `min_revision`, it does not wait for a future revision.
pub(super) async fn view_with(
    node: &DataReader,
    options: &ReadOptions,
    points: &[Option<HistoryPoint>],
) -> Result<Answer<Arc<StateView>>, Failure> {
    let revisions = points.iter().map(|point| match point {
        Some(HistoryPoint::Revision(revision)) => *revision,
        Some(HistoryPoint::WallTime(_)) | None => 0,
    });
    let newest = revisions.max().unwrap_or(0);
    let mut answer = node.view(options).await?;
    if newest > answer.value.applied_index {
        answer = node
            .view(&ReadOptions::level(ReadLevel::Consistent))
            .await?;
    }
    if newest > answer.value.applied_index {
        let detail = format!(
            "revision {newest} is ahead of the cluster's latest revision, {}",
            answer.meta.revision
        );
        return Err(Failure::new(ErrorCode::RevisionGone, detail).with_meta(answer.meta));
    }
    Ok(answer)
}

/// Returns the revision of a point that `view` includes.
pub(super) async fn resolve(
    node: &DataReader,
    view: &StateView,
    point: HistoryPoint,
) -> Result<u64, Failure> {
    let mut found = node
        .view_after(&ReadOptions::level(ReadLevel::Stale), point)
        .await;
    if let Err(ServiceError::RevisionGone { oldest, .. }) = &mut found {
        // Times are looked up on disk, but the changes in memory may reach further back.
        *oldest = node.oldest_revision();
    }
    Ok(found?.1.min(view.state.revision()))
}

/// Adds the time at which the history begins to an error about missing history.
pub(super) async fn dated<T>(node: &DataReader, result: Result<T, Failure>) -> Result<T, Failure> {
    let failure = match result {
        Err(failure) if failure.code() == ErrorCode::RevisionGone => failure,
        result => return result,
    };
    let nothing = ChangeQuery {
        before: ChangeCursor::before(0),
        times: 0..=u64::MAX,
        filter: Filter::span([], Span::EMPTY),
        client: None,
        limit: 0,
    };
    let scan = node
        .changes(&ReadOptions::level(ReadLevel::Stale), nothing, |_, _, _| ())
        .await;
    if let Ok(Answer {
        value: (_, end), ..
    }) = scan
        && let Some(wall_ms) = end.oldest_wall_ms
    {
        return Err(failure.with_oldest_time(end.oldest, wall_ms));
    }
    Err(failure)
}
