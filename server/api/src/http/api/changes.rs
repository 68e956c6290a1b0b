//! `GET /api/history`: earlier changes, newest first.

use axum::extract::State;
use axum::response::Response;
use conclave_core::events::Filter;
use conclave_core::node::read::history::{ChangeCursor, ChangeQuery};
use conclave_shared::api::history::{ChangePage, RecordedEvent};
use conclave_shared::limits;
use conclave_state::{Change, ChangeSet};
use http::{StatusCode, Uri};

use super::events::{key_event, lock_event, member_event, prefixes, types};
use super::history::wall_time;
use crate::gateway::ReadNeed;
use crate::http::error::Failure;
use crate::http::render;
use crate::http::request::extract;
use crate::http::request::params::{Params, number};
use crate::serving::Edge;

/// `GET /api/history?before=&from=&to=&prefix=&types=&client=&limit=&level=`.
pub(crate) async fn changes(State(edge): State<Edge>, uri: Uri) -> Result<Response, Failure> {
    let mut params = Params::parse(uri.query())?;
    let query = query(&mut params)?;
    let options = extract::read_options(&mut params)?;
    params.finish()?;
    let node = edge
        .reader(ReadNeed::Changes(&query.filter), &options)
        .await?;
    let turn = edge.budget().page_turn().await?;
    let answer = node.changes(&options, query, recorded).await?;
    let (events, end) = answer.value;
    let page = ChangePage {
        revision: answer.meta.revision,
        events,
        next: end.next.map(|next| match next.changes {
            0 => next.revision.to_string(),
            changes => format!("{}.{changes}", next.revision),
        }),
        oldest: end.oldest,
        oldest_wall_time_ms: end.oldest_wall_ms,
    };
    let render = move || render::json_with_meta(StatusCode::OK, &page, &answer.meta);
    turn.render(render).await
}

fn query(params: &mut Params<'_>) -> Result<ChangeQuery, Failure> {
    let mut time = |name| {
        let text = params.take(name)?;
        text.map(|text| wall_time(name, &text)).transpose()
    };
    let times = time("from")?.unwrap_or(0)..=time("to")?.unwrap_or(u64::MAX);
    if times.is_empty() {
        return Err(Failure::invalid("`from` is later than `to`"));
    }
    let before = params.take("before")?;
    let (kinds, _leader) = types(params.take("types")?.as_deref())?;
    Ok(ChangeQuery {
        before: before.map_or(Ok(ChangeCursor::before(u64::MAX)), |text| cursor(&text))?,
        times,
        filter: Filter::prefixes(kinds, prefixes(params)?),
        client: params
            .take("client")?
            .filter(|it| !it.is_empty())
            .map(Into::into),
        limit: extract::limit(params)?.unwrap_or(limits::PAGE_ENTRIES_DEFAULT),
    })
}

/// Parses `REVISION`, or `REVISION.CHANGES` for a position inside a revision.
fn cursor(text: &str) -> Result<ChangeCursor, Failure> {
    let (revision, changes) = text.split_once('.').unwrap_or((text, "0"));
    Ok(ChangeCursor {
        revision: number("before", revision)?,
        changes: usize::try_from(number("before", changes)?).unwrap_or(usize::MAX),
    })
}

fn recorded(set: &ChangeSet, change: &Change, _position: usize) -> RecordedEvent {
    match change {
        Change::Put {
            key,
            record,
            previous,
        } => RecordedEvent::Put(key_event(key, Some(record), previous.as_deref(), set)),
        Change::Delete { key, previous } => {
            RecordedEvent::Delete(key_event(key, None, Some(previous), set))
        }
        Change::Expire { key, previous } => {
            RecordedEvent::Expire(key_event(key, None, Some(previous), set))
        }
        Change::Lock(change) => RecordedEvent::Lock(lock_event(change, set)),
        Change::Members { before, after } => {
            RecordedEvent::Member(member_event(before, after, set))
        }
    }
}
