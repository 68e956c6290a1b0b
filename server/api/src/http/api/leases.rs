//! `/api/leases`: grants, shows, renews and revokes leases.

use axum::extract::{Request, State};
use axum::response::Response;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use conclave_core::node::{Answer, ReadOptions, ServiceError};
use conclave_shared::api::lease::{GrantLease, LeaseGrant, LeaseInfo, LeaseList, LeaseRevoked};
use conclave_shared::{ErrorCode, ReadLevel, limits};
use conclave_state::{Lease, LeaseAccess, LeaseId, LeaseRefusal, Op, Outcome};
use http::{StatusCode, Uri};

use crate::gateway::{Need, ReadNeed};
use crate::http::error::Failure;
use crate::http::render;
use crate::http::request::body;
use crate::http::request::extract::{self, WriteFrame};
use crate::http::request::params::{Params, decode_path};
use crate::serving::Edge;

const LEASES: &str = "/api/leases/";
/// Keys that a listing shows of each lease.
const MAX_LISTED_KEYS: usize = 3;
/// A page ends once its keys have this many bytes. JSON and Base64 can make them seven times as long.
const PAGE_KEY_BYTES: usize = 1 << 20;

/// `POST /api/leases {"ttl_ms"}`.
pub(crate) async fn grant(State(edge): State<Edge>, request: Request) -> Result<Response, Failure> {
    let (parts, body) = request.into_parts();
    let mut params = Params::parse(parts.uri.query())?;
    let frame = WriteFrame::parse(&parts.headers, &mut params)?;
    params.finish()?;
    edge.refuse_early(Need::AnyWrite)?;
    let GrantLease { ttl_ms, id } = body::read_json(&edge, &parts.headers, body).await?;
    if !limits::LEASE_TTL_MS.contains(&ttl_ms) {
        return Err(Failure::invalid(format!(
            "a `ttl_ms` of {ttl_ms} is not between 500 ms and 365 days"
        )));
    }
    let id = id.as_deref().map(extract::lease_id).transpose()?;
    let op = Op::GrantLease {
        id,
        ttl_ms,
        owner: None,
    };
    let answer = render::applied("", edge.write(frame.request(op), None).await?)?;
    let Outcome::LeaseGranted { id, ttl_ms } = answer.value else {
        return Err(render::unexpected(&answer.value));
    };
    let id = id.to_string();
    render::json_with_meta(
        StatusCode::CREATED,
        &LeaseGrant { id, ttl_ms },
        &answer.meta,
    )
}

/// `POST /api/leases/{id}/renew`.
pub(crate) async fn renew(State(edge): State<Edge>, uri: Uri) -> Result<Response, Failure> {
    Params::parse(uri.query())?.finish()?;
    let id = id_in(uri.path().strip_suffix("/renew").unwrap_or_default())?;
    let Answer {
        value: ttl_ms,
        meta,
    } = edge.renew_lease(id).await?;
    let id = id.to_string();
    render::json_with_meta(StatusCode::OK, &LeaseGrant { id, ttl_ms }, &meta)
}

/// `DELETE /api/leases/{id}`.
pub(crate) async fn revoke(
    State(edge): State<Edge>,
    request: Request,
) -> Result<Response, Failure> {
    let (parts, _) = request.into_parts();
    let mut params = Params::parse(parts.uri.query())?;
    let frame = WriteFrame::parse(&parts.headers, &mut params)?;
    let key_count = params.take_number("key_count")?;
    params.finish()?;
    let id = id_in(parts.uri.path())?;
    if let Some(expected) = key_count {
        check_key_count(&edge, id, expected).await?;
    }
    let op = Op::RevokeLease(LeaseAccess { id, user: None });
    let answer = render::applied("", edge.write(frame.request(op), None).await?)?;
    let Outcome::LeaseRevoked { revision, keys } = answer.value else {
        return Err(render::unexpected(&answer.value));
    };
    let revoked = LeaseRevoked {
        id: id.to_string(),
        revision,
        count: keys,
    };
    render::json_with_meta(StatusCode::OK, &revoked, &answer.meta)
}

/// The log has no conditional revocation, so a key that is attached during the request is not noticed.
async fn check_key_count(edge: &Edge, id: LeaseId, expected: u64) -> Result<(), Failure> {
    let options = ReadOptions::level(ReadLevel::Consistent);
    let view = edge
        .reader(ReadNeed::AnyData, &options)
        .await?
        .view(&options)
        .await?
        .value;
    let count = view.state.lease_key_count(id) as u64;
    // A repeated request finds the lease gone, and gets its first outcome from the log.
    if count == expected || view.state.leases().get(id).is_none() {
        return Ok(());
    }
    let detail = format!("the lease's number of keys is {count} now, not {expected}");
    Err(Failure::new(ErrorCode::PreconditionFailed, detail).with_count(count))
}

/// `GET /api/leases/{id}`.
pub(crate) async fn show(State(edge): State<Edge>, uri: Uri) -> Result<Response, Failure> {
    let mut params = Params::parse(uri.query())?;
    let options = extract::read_options(&mut params)?;
    params.finish()?;
    let id = id_in(uri.path())?;
    let node = edge.reader(ReadNeed::AnyData, &options).await?;
    let Answer { value: view, meta } = node.view(&options).await?;
    let caller = edge.clone();
    let render = move || match view.state.leases().get(id) {
        Some(lease) => {
            let shown = info(&view.state, (id, lease), &caller, limits::LEASE_KEYS);
            render::json_with_meta(StatusCode::OK, &shown, &meta)
        }
        None => Err(Failure::from(ServiceError::from(LeaseRefusal::Gone(id))).with_meta(meta)),
    };
    edge.budget().page_turn().await?.render(render).await
}

/// `GET /api/leases`.
pub(crate) async fn list(State(edge): State<Edge>, uri: Uri) -> Result<Response, Failure> {
    let mut params = Params::parse(uri.query())?;
    let options = extract::read_options(&mut params)?;
    let start = LeaseId(params.take_number("start")?.unwrap_or(0));
    let limit = extract::limit(&mut params)?.unwrap_or(limits::PAGE_ENTRIES_DEFAULT);
    params.finish()?;
    let node = edge.reader(ReadNeed::AnyData, &options).await?;
    let Answer { value: view, meta } = node.view(&options).await?;
    let caller = edge.clone();
    let render = move || {
        let state = &view.state;
        let mut leases = state.leases().from(start);
        let (mut shown, mut key_bytes) = (Vec::new(), 0);
        while shown.len() < limit
            && key_bytes < PAGE_KEY_BYTES
            && let Some(lease) = leases.next()
        {
            let lease = info(state, lease, &caller, MAX_LISTED_KEYS);
            key_bytes += lease.keys.iter().flatten().map(String::len).sum::<usize>();
            shown.push(lease);
        }
        let page = LeaseList {
            leases: shown,
            count: state.leases().len() as u64,
            next_start: leases.next().map(|(id, _)| id.to_string()),
        };
        render::json_with_meta(StatusCode::OK, &page, &meta)
    };
    edge.budget().page_turn().await?.render(render).await
}

fn id_in(path: &str) -> Result<LeaseId, Failure> {
    extract::lease_id(&decode_path(path.strip_prefix(LEASES).unwrap_or_default())?)
}

fn info(
    state: &conclave_state::State,
    (id, lease): (LeaseId, &Lease),
    caller: &Edge,
    most_keys: usize,
) -> LeaseInfo {
    let keys = || state.lease_keys(id).take(most_keys);
    let shows_keys = caller.may_use_lease(state, id, lease);
    let shows_base64 = shows_keys && keys().any(|key| key.as_text().is_none());
    LeaseInfo {
        id: id.to_string(),
        ttl_ms: lease.remaining_ms(state.log_time_ms()),
        granted_ttl_ms: lease.ttl_ms,
        owner: lease.owner.as_deref().map(str::to_owned),
        key_count: state.lease_key_count(id) as u64,
        keys: shows_keys.then(|| keys().map(|key| key.shown().into_owned()).collect()),
        keys_base64: shows_base64.then(|| {
            keys()
                .map(|key| BASE64_STANDARD.encode(key.as_bytes()))
                .collect()
        }),
    }
}
