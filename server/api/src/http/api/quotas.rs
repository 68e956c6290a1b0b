//! `/api/quotas`: the limits on the space that the keys of a prefix take.

use axum::extract::{Request, State};
use axum::response::Response;
use conclave_core::node::Answer;
use conclave_shared::api::access::ADMIN_KEYS;
use conclave_shared::api::quotas::{QuotaChanged, QuotaList, SetQuota};
use conclave_state::{Op, Outcome};
use http::request::Parts;
use http::{StatusCode, Uri};

use crate::gateway::{ReadNeed, quota_info};
use crate::http::error::Failure;
use crate::http::render;
use crate::http::request::body;
use crate::http::request::extract::{self, WriteFrame};
use crate::http::request::params::{Params, bounded, decode_path};
use crate::serving::Edge;

const QUOTAS: &str = "/api/quotas/";

/// `GET /api/quotas?prefix=`: the quotas that can refuse a key of the prefix.
pub(crate) async fn list(State(edge): State<Edge>, uri: Uri) -> Result<Response, Failure> {
    let mut params = Params::parse(uri.query())?;
    let prefix = bounded("prefix", params.take("prefix")?)?.unwrap_or_default();
    let options = extract::read_options(&mut params)?;
    params.finish()?;
    let node = edge.reader(ReadNeed::Keys(&prefix), &options).await?;
    let Answer { value: view, meta } = node.view(&options).await?;
    let quotas = view.state.quotas().iter();
    let overlapping =
        quotas.filter(|it| it.prefix.starts_with(&prefix) || prefix.starts_with(&*it.prefix));
    let list = QuotaList {
        revision: view.state.revision(),
        quotas: overlapping.map(|it| quota_info(&it)).collect(),
    };
    render::json_with_meta(StatusCode::OK, &list, &meta)
}

/// `PUT /api/quotas/{prefix} {"limit_bytes"}`.
pub(crate) async fn set(State(edge): State<Edge>, request: Request) -> Result<Response, Failure> {
    let (head, body) = request.into_parts();
    let (prefix, frame) = parse_change(&head)?;
    if prefix.starts_with(ADMIN_KEYS) {
        return Err(Failure::invalid(format!(
            "keys below `{ADMIN_KEYS}` count against no quota"
        )));
    }
    let SetQuota { limit_bytes } = body::read_json(&edge, &head.headers, body).await?;
    change(&edge, &frame, prefix, Some(limit_bytes)).await
}

/// `DELETE /api/quotas/{prefix}`.
pub(crate) async fn remove(
    State(edge): State<Edge>,
    request: Request,
) -> Result<Response, Failure> {
    let (prefix, frame) = parse_change(&request.into_parts().0)?;
    change(&edge, &frame, prefix, None).await
}

/// The empty prefix stands for all keys, so it must be given, as `?prefix=`.
fn parse_change(head: &Parts) -> Result<(String, WriteFrame), Failure> {
    let mut params = Params::parse(head.uri.query())?;
    let in_path = head.uri.path().strip_prefix(QUOTAS);
    let in_path = in_path.map(decode_path).transpose()?;
    let Some(prefix) = bounded("prefix", in_path.xor(params.take("prefix")?))? else {
        return Err(Failure::invalid(
            "give the prefix once: in the path, or as `?prefix=`",
        ));
    };
    let frame = WriteFrame::parse(&head.headers, &mut params)?;
    extract::no_ttl(&head.headers)?;
    params.finish()?;
    Ok((prefix, frame))
}

async fn change(
    edge: &Edge,
    frame: &WriteFrame,
    prefix: String,
    limit_bytes: Option<u64>,
) -> Result<Response, Failure> {
    let op = Op::SetQuota {
        prefix: prefix.clone(),
        limit_bytes,
    };
    let answer = edge.write(frame.request(op), None).await?;
    let Answer { value, meta } = render::applied(&prefix, answer)?;
    if value != Outcome::QuotaChanged {
        return Err(render::unexpected(&value));
    }
    render::json_with_meta(
        StatusCode::OK,
        &QuotaChanged {
            prefix,
            limit_bytes,
        },
        &meta,
    )
}
