//! Writes of one key or one prefix.

use axum::extract::{Request, State};
use axum::response::Response;
use conclave_base::runtime;
use conclave_core::node::{ReadOptions, RevisionList};
use conclave_shared::api::keys::{KeyDeleted, PrefixDeleted};
use conclave_shared::{ReadLevel, WriteResult, limits};
use conclave_state::{Key, Op, Outcome, Put, TextKey, listing};
use http::StatusCode;
use http::request::Parts;

use super::counter;
use crate::gateway::{Need, ReadNeed};
use crate::http::api::{KEYS, restore};
use crate::http::error::Failure;
use crate::http::render;
use crate::http::request::extract::{self, WriteFrame};
use crate::http::request::params::{Params, number};
use crate::http::request::{body, conditions, form};
use crate::serving::Edge;

/// `PUT|POST /api/keys/{key}`.
pub(crate) async fn put(State(edge): State<Edge>, request: Request) -> Result<Response, Failure> {
    let (head, body) = request.into_parts();
    let (uri, headers) = (&head.uri, &head.headers);
    let mut params = Params::parse(uri.query())?;
    let key = extract::native_key(uri.path(), KEYS, &mut params)?.ok_or_else(extract::no_key)?;
    if params.has("add") {
        // Boxed, so that it does not enlarge the future of every put.
        return Box::pin(counter::add(&edge, key, (&head, body), params)).await;
    }
    let return_previous = params.is_on("prev")?;
    // Validate before waiting for the body. A form may add parameters, which are checked later.
    let frame = WriteFrame::parse(headers, &mut params)?;
    if let Some(revision) = params.take("restore")? {
        extract::no_ttl(headers)?;
        let (condition, revisions) = conditions::of_write(headers, &mut params)?;
        params.finish()?;
        edge.authorize(Need::Write(key.leading_text()))?;
        let version = (&key, number("restore", &revision)?);
        let write = |put| {
            let op = Op::Put {
                put,
                condition: condition.clone(),
                return_previous,
            };
            write_put(&edge, &frame, &key, op, revisions.clone())
        };
        let id = frame.request(Op::Tick).request_id;
        // Boxed, so that the rare case does not enlarge the future of every put.
        return Box::pin(restore::restore(&edge, version, id.as_ref(), write)).await;
    }
    check_writable(&edge, "a put", &key)?;
    let (body, _share) = body::read(&edge, headers, body).await?;
    let submitted = form::submitted(headers, body, &mut params)?;
    let ttl_ms = extract::ttl(headers, &mut params)?;
    let lifetime = extract::ttl_or_lease(ttl_ms, params.take("lease")?.as_deref())?;
    let (condition, revisions) = conditions::of_write(headers, &mut params)?;
    params.finish()?;
    let put = Put {
        key: key.clone(),
        value: submitted.value,
        content_type: submitted.content_type,
        lifetime,
    };
    let op = Op::Put {
        put,
        condition,
        return_previous,
    };
    write_put(&edge, &frame, &key, op, revisions).await
}

/// Refuses a key that `request` may not create, before the body is read.
pub(super) fn check_writable(edge: &Edge, request: &str, key: &Key) -> Result<(), Failure> {
    let text = extract::text_for(request, key)?;
    if text.len() > limits::KEY_BYTES {
        TextKey::try_from(text)?;
    }
    Ok(edge.refuse_early(Need::Write(text))?)
}

async fn write_put(
    edge: &Edge,
    frame: &WriteFrame,
    key: &Key,
    op: Op,
    revisions: Option<RevisionList>,
) -> Result<Response, Failure> {
    let answer = edge.write(frame.request(op), revisions).await?;
    let answer = render::applied(key, answer)?;
    let Outcome::Put { stamps, previous } = &answer.value else {
        return Err(render::unexpected(&answer.value));
    };
    let created = stamps.version == 1;
    let result = WriteResult {
        key: key.to_string(),
        revision: stamps.mod_revision,
        create_revision: stamps.create_revision,
        version: stamps.version,
        created,
        previous: previous
            .as_ref()
            .map(|record| render::envelope(key, record, answer.meta.log_time_ms)),
    };
    let status = if created {
        StatusCode::CREATED
    } else {
        StatusCode::OK
    };
    render::json_with_stamps(status, &result, &answer.meta, *stamps)
}

/// `DELETE /api/keys/{key}`.
pub(crate) async fn delete(
    State(edge): State<Edge>,
    request: Request,
) -> Result<Response, Failure> {
    let (Parts { uri, headers, .. }, _) = request.into_parts();
    let mut params = Params::parse(uri.query())?;
    let key = extract::native_key(uri.path(), KEYS, &mut params)?.ok_or_else(extract::no_key)?;
    let frame = WriteFrame::parse(&headers, &mut params)?;
    extract::no_ttl(&headers)?;
    let is_recursive = params.is_on("recursive")?;
    let is_dry_run = params.is_on("dry_run")?;
    let return_previous = params.is_on("prev")?;
    let (condition, revisions) = conditions::of_write(&headers, &mut params)?;
    params.finish()?;
    if is_recursive && (return_previous || !condition.is_empty() || revisions.is_some()) {
        return Err(Failure::invalid(
            "a recursive delete takes no condition and no `prev`",
        ));
    }
    if is_recursive {
        extract::text_for("a recursive delete", &key)?;
    }
    match (is_recursive, is_dry_run) {
        (false, true) => Err(Failure::invalid("`dry_run` needs `recursive=true`")),
        (true, true) => count_prefix(&edge, &frame, &key).await,
        (true, false) => delete_prefix(&edge, &frame, &key).await,
        (false, false) => {
            let op = Op::Delete {
                key: key.clone(),
                condition,
                return_previous,
            };
            delete_key(&edge, &frame, &key, op, revisions).await
        }
    }
}

async fn delete_key(
    edge: &Edge,
    frame: &WriteFrame,
    key: &Key,
    op: Op,
    revisions: Option<RevisionList>,
) -> Result<Response, Failure> {
    let answer = edge.write(frame.request(op), revisions).await?;
    let answer = render::applied(key, answer)?;
    let Outcome::Deleted { revision, previous } = &answer.value else {
        return Err(render::unexpected(&answer.value));
    };
    let previous = previous
        .as_ref()
        .map(|record| render::envelope(key, record, answer.meta.log_time_ms));
    let deleted = KeyDeleted {
        key: key.shown(),
        key_base64: key.base64(),
        revision: *revision,
        previous,
    };
    render::json_with_meta(StatusCode::OK, &deleted, &answer.meta)
}

async fn delete_prefix(edge: &Edge, frame: &WriteFrame, prefix: &Key) -> Result<Response, Failure> {
    let op = Op::DeletePrefix {
        prefix: prefix.to_string(),
    };
    let answer = edge.write(frame.request(op), None).await?;
    let answer = render::applied(prefix, answer)?;
    let Outcome::DeletedPrefix { revision, keys } = answer.value else {
        return Err(render::unexpected(&answer.value));
    };
    let deleted = PrefixDeleted {
        prefix: prefix.shown(),
        revision,
        count: keys,
        dry_run: None,
        limit: None,
    };
    render::json_with_meta(StatusCode::OK, &deleted, &answer.meta)
}

async fn count_prefix(edge: &Edge, frame: &WriteFrame, prefix: &Key) -> Result<Response, Failure> {
    let options = ReadOptions::level(ReadLevel::Consistent);
    // A dry run needs the same permissions as the real delete, so it also reveals a missing one.
    let deletion = frame.request(Op::DeletePrefix {
        prefix: prefix.to_string(),
    });
    let node = edge.reader(ReadNeed::DryRun(&deletion), &options).await?;
    let answer = node.view(&options).await?;
    node.check_revocations_kept(&deletion.op, &answer.value.state)?;
    let (view, text) = (answer.value, prefix.to_string());
    let revision = view.state.revision();
    // Counting scans the whole prefix: keep it off the connection thread.
    let counted = runtime::blocking(move || listing::count(&view.state, &text)).await;
    let count = counted.map_err(|error| Failure::internal(&error))?;
    let limit = Some(limits::RECURSIVE_DELETE_KEYS);
    let deleted = PrefixDeleted {
        prefix: prefix.shown(),
        revision,
        count,
        dry_run: Some(true),
        limit,
    };
    render::json_with_meta(StatusCode::OK, &deleted, &answer.meta)
}
