//! A whole prefix as NDJSON, with a key on each line.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::Body;
use axum::response::Response;
use bytes::{Bytes, BytesMut};
use conclave_core::node::{Answer, AnswerMeta};
use conclave_state::StateView;
use conclave_state::{Key, KeySource};
use futures::stream;
use http::HeaderMap;
use http::header::{ACCEPT, CONTENT_TYPE, HeaderValue};

use super::{CHUNK_BYTES, Query};
use crate::http::render::envelope_ref;
use crate::http::{headers, json_text};

pub(super) fn accepts_lines(headers: &HeaderMap) -> bool {
    let accepts = headers
        .get_all(ACCEPT)
        .iter()
        .filter_map(|accept| accept.to_str().ok());
    accepts.flat_map(|accept| accept.split(',')).any(|range| {
        let essence = range.split(';').next().unwrap_or_default().trim();
        essence.eq_ignore_ascii_case("application/x-ndjson")
    })
}

/// Streams the keys with the prefix as NDJSON, from one immutable view. Chunks are rendered on
/// demand, so a slow client keeps only the view and one chunk in memory. Counts the keys first, which
/// walks them all.
pub(super) fn stream_lines(answer: Answer<Arc<StateView>>, query: Query) -> Response {
    let Answer { value: view, meta } = answer;
    let from = query.start.as_bytes().max(query.prefix.as_bytes());
    let count = view
        .state
        .keys_from(from)
        .take_while(|(key, _)| key.starts_with(&query.prefix))
        .count();
    let start = Some(query.start.clone());
    let lines = stream::unfold((view, query, start), |(view, query, start)| async move {
        let (chunk, next) = chunk_of_lines(&view.state, view.state.log_time_ms(), &query, &start?);
        (!chunk.is_empty()).then(|| (Ok::<_, Infallible>(chunk), (view, query, next)))
    });
    let mut response = lines_response(Body::from_stream(lines), &meta);

    // Behind a proxy that uses HTTP/1.0, a broken stream ends like a whole one.
    response.headers_mut().insert(headers::COUNT, count.into());
    response
}

pub(super) fn lines_response(lines: Body, meta: &AnswerMeta) -> Response {
    let mut response = Response::new(lines);
    let head = response.headers_mut();
    headers::put(head, meta);
    head.insert(
        CONTENT_TYPE,
        HeaderValue::from_static("application/x-ndjson; charset=utf-8"),
    );
    response
}

pub(super) fn chunk_of_lines(
    keys: &impl KeySource,
    now_ms: u64,
    query: &Query,
    start: &[u8],
) -> (Bytes, Option<Key>) {
    let mut chunk = BytesMut::with_capacity(CHUNK_BYTES);
    let from = start.max(query.prefix.as_bytes());
    for (key, handle) in keys
        .keys_from(from)
        .take_while(|(key, _)| key.starts_with(&query.prefix))
    {
        if chunk.len() >= CHUNK_BYTES {
            return (chunk.into(), Some(key.into_owned()));
        }
        let Some(record) = keys.record(handle) else {
            break;
        };
        let line = envelope_ref(&key, &record, query.show, now_ms);
        json_text::write_line(&mut chunk, &line);
    }
    (chunk.into(), None)
}
