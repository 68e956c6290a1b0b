//! Listings with `revision=` or `at=`. Each page reads the history, so no view is pinned.

use axum::body::Body;
use axum::response::Response;
use conclave_core::node::read::history::HistoryPoint;
use conclave_core::node::read::member_history::HistoryScope;
use conclave_core::node::{Answer, ReadOptions};
use conclave_state::Span;
use futures::future::ready;
use futures::{StreamExt as _, stream};

use super::lines::{chunk_of_lines, lines_response};
use super::{ListedAt, Query};
use crate::gateway::{GatewayError, ReadNeed};
use crate::http::api::history;
use crate::http::error::Failure;
use crate::http::request::params::Params;
use crate::serving::Edge;

/// Returns the point in the history that a request lists; `None` for the present.
pub(super) fn point(
    params: &mut Params<'_>,
    query: &Query,
) -> Result<Option<HistoryPoint>, Failure> {
    match (history::moment(params)?, &query.cursor) {
        (point, None) => Ok(point),
        (Some(HistoryPoint::Revision(revision)), Some(cursor)) if revision != cursor.revision => {
            Err(Failure::invalid(format!(
                "`revision` is {revision}, but `cursor` continues a listing at revision {}",
                cursor.revision
            )))
        }
        (point, Some(cursor)) => {
            Ok((cursor.is_past || point.is_some())
                .then_some(HistoryPoint::Revision(cursor.revision)))
        }
    }
}

pub(super) async fn list(
    edge: &Edge,
    query: Query,
    (point, mut options): (HistoryPoint, ReadOptions),
    as_lines: bool,
) -> Result<Response, Failure> {
    if as_lines {
        query.check_streamable()?;
    }
    let scope = HistoryScope::of(options.level);
    if query.cursor.is_some() {
        // The first page has fixed the revision, so later ones need no leader.
        options = ReadOptions::level(conclave_shared::ReadLevel::Stale);
    }
    let node = edge.reader(ReadNeed::Keys(&query.prefix), &options).await?;
    let node = node.with_history(scope);
    let (
        Answer {
            value: view,
            mut meta,
        },
        revision,
    ) = node.view_after(&options, point).await?;
    meta.revision = revision;
    let at = ListedAt {
        revision,
        is_past: true,
        ..ListedAt::of(&view)
    };
    let past = (Span::of_prefix(&query.prefix), revision);
    if !as_lines {
        let turn = edge.budget().page_turn().await?;
        let page = node
            .read_past(view, past, move |keys| query.respond(keys, at, &meta))
            .await?;
        return turn.render(|| page).await;
    }
    let (edge, first_key) = (edge.clone(), query.start.clone());
    let mut chunks = Box::pin(stream::try_unfold(Some(first_key), move |start| {
        let (edge, view, past, query) = (edge.clone(), view.clone(), past.clone(), query.clone());
        async move {
            let Some(start) = start else { return Ok(None) };
            let node = edge.local_reader(ReadNeed::Keys(&query.prefix))?;
            let node = node.with_history(scope);
            let chunk = node.read_past(view, past, move |keys| {
                chunk_of_lines(keys, at.now_ms, &query, &start)
            });
            Ok::<_, GatewayError>(Some(chunk.await?))
        }
    }));
    // A failure of the first chunk gets its status. A later one breaks off the response.
    let first = chunks.next().await.transpose()?.unwrap_or_default();
    let lines = stream::once(ready(Ok(first))).chain(chunks);
    Ok(lines_response(Body::from_stream(lines), &meta))
}
