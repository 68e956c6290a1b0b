//! Downloads of a whole backup, and of its two parts. `conclave backup` takes the parts, so that it
//! can save the Raft state even if the multi-master keys are damaged.

use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::Response;
use conclave_base::runtime;
use conclave_core::node::read::backup::Backup;
use conclave_core::node::{Answer, ServiceError};
use conclave_shared::ReadLevel;
use futures::stream;
use http::header::{
    ACCEPT, CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_TYPE, USER_AGENT,
};
use http::{HeaderMap, HeaderValue, Method};

use crate::backup_file::{BackupContents, SNAPSHOT_ONLY};
use crate::http::error::Failure;
use crate::http::headers;
use crate::http::request::params::Params;
use crate::multi::state_file;
use crate::serving::Edge;
use crate::serving::browser::cross_site;

/// `GET /api/cluster/snapshot?level=`: streams this node's multi-master keys, and a snapshot as fresh
/// as a read at that level. The default level is `consistent`.
pub(crate) async fn download(
    State(edge): State<Edge>,
    request: Request,
) -> Result<Response, Failure> {
    // Snapshots are expensive, so cross-site requests are refused.
    cross_site::check_claim(&edge, request.headers())?;
    let mut params = Params::parse(request.uri().query())?;
    let is_snapshot_only = asks_for_snapshot_only(request.headers(), &params);
    let level = match params.take("level")? {
        None => ReadLevel::Consistent,
        Some(word) => word
            .parse()
            .map_err(|error| Failure::invalid(format!("{error}")))?,
    };
    params.finish()?;
    let Answer {
        value: snapshot,
        meta,
    } = edge.backup(level).await?;
    let (length, mut body) = if is_snapshot_only {
        (snapshot.bytes(), stream(snapshot))
    } else {
        let multi = edge.multi_backup().await?;
        let contents = BackupContents { multi, snapshot };
        let length = contents.measure().await;
        let length = length.map_err(|error| ServiceError::Internal(error.to_string()))?;
        (length, Body::from_stream(contents.chunks()))
    };
    if *request.method() == Method::HEAD {
        body = Body::empty();
    }
    let mut response = attachment(body, "attachment; filename=\"conclave.snap\"");
    headers::put(response.headers_mut(), &meta);
    response.headers_mut().insert(CONTENT_LENGTH, length.into());
    Ok(response)
}

fn asks_for_snapshot_only(headers: &HeaderMap, params: &Params<'_>) -> bool {
    // Up to 0.9.0, `conclave backup` expects that without asking. It always names a level.
    let agent = headers.get(USER_AGENT).map(HeaderValue::as_bytes);
    let minor_version = agent.and_then(|it| it.strip_prefix(b"conclave/0."));
    let is_old_command = matches!(minor_version, Some([_, b'.', ..])) && params.has("level");
    is_old_command || headers.get(ACCEPT).is_some_and(|it| it == SNAPSHOT_ONLY)
}

/// `GET /api/multi/snapshot`: streams this node's multi-master keys as a state file.
pub(crate) async fn download_multi(
    State(edge): State<Edge>,
    request: Request,
) -> Result<Response, Failure> {
    cross_site::check_claim(&edge, request.headers())?;
    Params::parse(request.uri().query())?.finish()?;
    let permit = edge.multi_backup().await?;
    let records = (state_file::records((*permit).clone()), permit);
    let body = stream::try_unfold(records, |(mut records, permit)| async move {
        let next = runtime::blocking(move || (records.next(), records));
        let (record, records) = next.await?;
        Ok::<_, std::io::Error>(
            record
                .transpose()?
                .map(|record| (record, (records, permit))),
        )
    });
    let disposition = "attachment; filename=\"conclave.snap.multi\"";
    Ok(attachment(Body::from_stream(body), disposition))
}

fn attachment(body: Body, disposition: &'static str) -> Response {
    let mut response = Response::new(body);
    let head = response.headers_mut();
    head.insert(CACHE_CONTROL, headers::NO_STORE);
    head.insert(
        CONTENT_TYPE,
        HeaderValue::from_static(crate::http::render::BINARY),
    );
    head.insert(CONTENT_DISPOSITION, HeaderValue::from_static(disposition));
    response
}

/// An error aborts the response, which is then shorter than its `Content-Length`.
fn stream(backup: Backup) -> Body {
    Body::from_stream(stream::try_unfold(backup, |mut backup| async move {
        let chunk = backup.next_chunk().await?;
        Ok::<_, std::io::Error>(chunk.map(|chunk| (chunk, backup)))
    }))
}
