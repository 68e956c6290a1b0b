//! `GET /api/diff`: the keys of a prefix that differ between two revisions.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use conclave_core::node::read::differences::{ComparedKey, RevisionComparison};
use conclave_core::node::read::history::HistoryPoint;
use conclave_core::node::read::listing::Cursor;
use conclave_core::node::read::member_history::HistoryScope;
use conclave_core::node::{Answer, ReadOptions};
use conclave_shared::api::folders::{DiffPage, KeyDiff};
use conclave_shared::plan::PlanAction;
use conclave_shared::{ReadLevel, limits};
use conclave_state::{Key, Record};
use http::{StatusCode, Uri};

use super::points;
use crate::gateway::{DataReader, ReadNeed};
use crate::http::error::Failure;
use crate::http::render;
use crate::http::request::extract;
use crate::http::request::params::Params;
use crate::serving::Edge;

struct DiffQuery {
    prefix: String,
    from: HistoryPoint,
    to: Option<HistoryPoint>,
    start: Key,
    limit: usize,
    has_values: bool,
    options: ReadOptions,
    scope: HistoryScope,
}

pub(crate) async fn diff(State(edge): State<Edge>, uri: Uri) -> Result<Response, Failure> {
    let query = DiffQuery::parse(Params::parse(uri.query())?)?;
    let node = edge
        .reader(ReadNeed::Keys(&query.prefix), &query.options)
        .await?
        .with_history(query.scope);
    points::dated(&node, query.respond(&edge, &node).await).await
}

impl DiffQuery {
    fn parse(mut params: Params<'_>) -> Result<Self, Failure> {
        let mut point = |name| {
            params
                .take(name)?
                .map(|text| points::parse(name, &text))
                .transpose()
        };
        let (mut from, mut to, mut start) = (point("from")?, point("to")?, Key::LEAST);
        let mut options = extract::read_options(&mut params)?;
        let scope = HistoryScope::of(options.level);
        if let Some(text) = params.take("cursor")? {
            // The first page has fixed both revisions, so any node continues, without a leader.
            let (first, cursor) = decode_cursor(&text).ok_or_else(|| {
                Failure::invalid("`cursor` is not valid; use `next` from the previous page")
            })?;
            [from, to] = [first, cursor.revision].map(|it| Some(HistoryPoint::Revision(it)));
            (start, options) = (cursor.start, ReadOptions::level(ReadLevel::Stale));
        }
        let query = Self {
            prefix: points::checked_prefix(params.take("prefix")?)?,
            from: from.ok_or_else(|| {
                Failure::invalid("`from` is missing: give a revision, a time or an age")
            })?,
            to,
            start,
            limit: extract::limit(&mut params)?.unwrap_or(limits::PAGE_ENTRIES_DEFAULT),
            has_values: !params.is_on("keys")?,
            options,
            scope,
        };
        params.finish().map(|()| query)
    }

    async fn respond(self, edge: &Edge, node: &DataReader) -> Result<Response, Failure> {
        let Answer { value: view, meta } =
            points::view_with(node, &self.options, &[Some(self.from), self.to]).await?;
        let from = points::resolve(node, &view, self.from).await?;
        let to = match self.to {
            Some(point) => points::resolve(node, &view, point).await?,
            None => view.state.revision(),
        };
        let comparison = RevisionComparison {
            prefix: self.prefix,
            start: self.start,
            from,
            to,
            seen: None,
            max_keys: self.limit,
        };
        let turn = edge.budget().page_turn().await?;
        let page = node.compare(view, comparison).await?;
        turn.render(move || {
            let keys = page
                .keys
                .into_iter()
                .filter_map(|it| key_diff(it, self.has_values, meta.log_time_ms));
            let next = page.next.map(|start| encode_cursor(from, to, start));
            render::json_with_meta(
                StatusCode::OK,
                &DiffPage {
                    from,
                    to,
                    keys: keys.collect(),
                    next,
                },
                &meta,
            )
        })
        .await
    }
}

fn encode_cursor(from: u64, revision: u64, start: Key) -> String {
    let cursor = Cursor {
        revision,
        start,
        is_past: true,
    };
    format!("{from}.{}", cursor.encode())
}

fn decode_cursor(text: &str) -> Option<(u64, Cursor)> {
    let (from, cursor) = text.split_once('.')?;
    from.parse().ok().zip(Cursor::decode(cursor))
}

fn key_diff(
    ComparedKey { key, from, to, .. }: ComparedKey,
    has_values: bool,
    now_ms: u64,
) -> Option<KeyDiff> {
    let (change, skipped) = match PlanAction::of(&key, from.as_deref(), to.as_deref()) {
        PlanAction::Keep => return None,
        PlanAction::Skip(change) => (change, true),
        PlanAction::Write(change) => (change, false),
    };
    let shown = |record: Arc<Record>| {
        let mut envelope = render::envelope(&key, &record, now_ms);
        if !has_values {
            (envelope.value, envelope.value_base64) = (None, None);
            envelope.value_bytes = Some(record.value.len() as u64);
        }
        envelope
    };
    Some(KeyDiff {
        key: key.to_string(),
        key_base64: key.base64(),
        change,
        skipped,
        before: from.map(shown),
        after: to.map(shown),
    })
}
