//! `/api/locks`: locks held by a session.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::response::Response;
use conclave_core::node::locks::ClaimRequest;
use conclave_core::node::{Answer, WriteRequest};
use conclave_shared::api::lock::DEFAULT_TTL_MS;
use conclave_shared::{
    AcquireLock, LockGrant, LockHolder, LockInfo, LockList, LockReleased, LockWaiter, RenewLock,
    limits,
};
use conclave_state::{
    Guard, Holder, Lock, LockLimit, LockName, Op, Outcome, Rejection, Release, SessionId,
};
use http::header::ACCEPT;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};

use super::lock_connection::hold;
use crate::gateway::{Need, ReadNeed};
use crate::http::error::Failure;
use crate::http::render;
use crate::http::request::body;
use crate::http::request::extract::{self, WriteFrame};
use crate::http::request::params::{Params, decode_path, number};
use crate::http::waiting;
use crate::serving::Edge;
use crate::serving::browser::origin::is_from_a_browser;

const LOCKS: &str = "/api/locks/";
const RENEW: &str = "/renew";
/// A page ends with the lock that brings it to this many holders and waiters.
const MAX_PAGE_CLAIMS: usize = 10_000;

/// Returns the lock name from the path (with `/` escaped as `%2F`) or from `?name=`. Giving both is
/// an error.
fn name(uri: &Uri, suffix: &str, params: &mut Params<'_>) -> Result<Option<LockName>, Failure> {
    let rest = uri.path().strip_prefix(LOCKS).unwrap_or_default();
    let rest = rest.strip_suffix(suffix).unwrap_or(rest);
    let in_query = params.take("name")?;
    match (rest, in_query) {
        ("", None) => Ok(None),
        ("", Some(text)) => extract::to_lock_name(&text).map(Some),
        (text, None) => extract::to_lock_name(&decode_path(text)?).map(Some),
        (_, Some(_)) => Err(Failure::invalid(
            "the lock is given in the path and as `?name=`; give it once",
        )),
    }
}

fn required_name(uri: &Uri, suffix: &str, params: &mut Params<'_>) -> Result<LockName, Failure> {
    name(uri, suffix, params)?
        .ok_or_else(|| Failure::invalid("no lock: give it in the path or as `?name=`"))
}

fn session(text: &str) -> Result<SessionId, Failure> {
    number("session", text).map(SessionId)
}

/// `GET /api/locks` and `GET|HEAD /api/locks/{name}`: lists locks or shows one. As in Tansu, a GET
/// can also acquire the lock; see `is_claim`.
pub(crate) async fn read(State(edge): State<Edge>, request: Request) -> Result<Response, Failure> {
    let (parts, _) = request.into_parts();
    let mut params = Params::parse(parts.uri.query())?;
    let only_shows = params.is_on("show")?;
    let Some(name) = name(&parts.uri, "", &mut params)? else {
        return list(&edge, params).await;
    };
    if parts.method == Method::GET && !only_shows && is_claim(&parts.headers) {
        return hold(&edge, name, &parts, params).await;
    }
    let options = extract::read_options(&mut params)?;
    params.finish()?;
    let answer = edge
        .reader(ReadNeed::Locks(&name), &options)
        .await?
        .view(&options)
        .await?;
    let state = &answer.value.state;
    let shown = match state.locks().get(&name) {
        Some(lock) => info(&name, lock, state.log_time_ms()),
        None => LockInfo {
            name: name.to_string(),
            token: None,
            holder: None,
            holders: Vec::new(),
            held_ms: None,
            ttl_ms: None,
            next: Vec::new(),
        },
    };
    render::json_with_meta(StatusCode::OK, &shown, &answer.meta)
}

/// Returns whether a GET acquires the lock instead of reading it. That is the case if it asks for
/// an event stream, or if a non-browser client accepts any type, as curl does. A browser's plain
/// `fetch`, image load or prefetch must never acquire a lock.
fn is_claim(headers: &HeaderMap) -> bool {
    if waiting::names_event_stream(headers) {
        return true;
    }
    let accepted: Vec<&[u8]> = headers
        .get_all(ACCEPT)
        .iter()
        .map(HeaderValue::as_bytes)
        .collect();
    matches!(&accepted[..], [] | [b"*/*"]) && !is_from_a_browser(headers)
}

async fn list(edge: &Edge, mut params: Params<'_>) -> Result<Response, Failure> {
    let prefix = params.take("prefix")?.unwrap_or_default().into_owned();
    let start = params.take("start")?.unwrap_or_default().into_owned();
    let limit = extract::limit(&mut params)?.unwrap_or(limits::PAGE_ENTRIES_DEFAULT);
    let options = extract::read_options(&mut params)?;
    params.finish()?;
    let answer = edge
        .reader(ReadNeed::Locks(&prefix), &options)
        .await?
        .view(&options)
        .await?;
    // Each lock may have many waiters: keep rendering off the connection thread.
    let render = move || {
        let list = page(&answer.value.state, &prefix, &start, limit);
        render::json_with_meta(StatusCode::OK, &list, &answer.meta)
    };
    edge.budget().page_turn().await?.render(render).await
}

fn page(state: &conclave_state::State, prefix: &str, start: &str, limit: usize) -> LockList {
    let mut list = LockList {
        revision: state.revision(),
        locks: Vec::new(),
        next: None,
    };
    let from = start.max(prefix);
    let locks = state.locks().from(from);
    let mut claims = 0;
    for (name, lock) in locks.take_while(|(name, _)| name.starts_with(prefix)) {
        if list.locks.len() == limit || claims >= MAX_PAGE_CLAIMS {
            list.next = Some(name.to_string());
            break;
        }
        claims += lock.holders.len() + lock.waiters.len();
        list.locks.push(info(name, lock, state.log_time_ms()));
    }
    list
}

fn info(name: &LockName, lock: &Lock, now_ms: u64) -> LockInfo {
    let holder = |Holder { claim, token, .. }: &Holder| LockHolder {
        owner: claim.owner.to_string(),
        session: claim.session.to_string(),
        node: claim.node.to_string(),
        token: *token,
        ttl_ms: claim.deadline_ms.saturating_sub(now_ms),
        limit: Some(claim.limit.get().into()),
        held_ms: Some(now_ms.saturating_sub(claim.since_ms)),
    };
    let waiter = |(at, claim): (usize, &conclave_state::Claim)| LockWaiter {
        owner: claim.owner.to_string(),
        session: claim.session.to_string(),
        node: claim.node.to_string(),
        position: at as u64 + 1,
        waiting_ms: now_ms.saturating_sub(claim.since_ms),
        limit: claim.limit.get().into(),
    };
    let oldest = holder(lock.oldest());
    LockInfo {
        name: name.to_string(),
        token: Some(oldest.token),
        held_ms: oldest.held_ms,
        ttl_ms: Some(oldest.ttl_ms),
        holder: Some(oldest),
        holders: lock.holders.iter().map(holder).collect(),
        next: lock.waiters.iter().enumerate().map(waiter).collect(),
    }
}

/// `POST /api/locks/{name}`.
pub(crate) async fn acquire(
    State(edge): State<Edge>,
    request: Request,
) -> Result<Response, Failure> {
    let (Parts { uri, headers, .. }, body) = request.into_parts();
    let mut params = Params::parse(uri.query())?;
    let lock = required_name(&uri, "", &mut params)?;
    let frame = WriteFrame::parse(&headers, &mut params)?;
    extract::no_ttl(&headers)?;
    params.finish()?;
    edge.refuse_early(Need::Lock(&lock))?;
    let input: AcquireLock = body::read_optional_json(&edge, &headers, body).await?;
    let mut request = frame.request(Op::Tick);
    request.client = edge.given_label(request.client);
    let claim = claim(lock.clone(), &input, request.client.as_deref())?;
    drop(input);
    // A stopping node ends waiting requests. Their sessions stay queued until the TTL expires.
    let answer = edge.acquire(claim, request).await?;
    granted(&lock, answer)
}

fn claim(
    lock: LockName,
    input: &AcquireLock,
    label: Option<&str>,
) -> Result<ClaimRequest, Failure> {
    let ttl_ms = input.ttl_ms.unwrap_or(DEFAULT_TTL_MS);
    if !limits::LOCK_TTL_MS.contains(&ttl_ms) {
        return Err(Failure::invalid(format!(
            "`ttl_ms` is {ttl_ms}; expected 500 ms to 1 hour"
        )));
    }
    let wait_ms = input.wait_ms.unwrap_or(0);
    if wait_ms > limits::LOCK_WAIT_MS {
        let most = limits::LOCK_WAIT_MS;
        return Err(Failure::invalid(format!(
            "`wait_ms` is {wait_ms}, above the limit of {most}"
        )));
    }
    let owner = input.owner.as_deref().or(label);
    Ok(ClaimRequest {
        lock,
        owner: checked_owner(owner)?,
        ttl_ms,
        limit: input.limit.and(Some(checked_limit(input.limit)?)),
        session: input.session.as_deref().map(session).transpose()?,
        names_owner: input.owner.is_some(),
        wait: Duration::from_millis(wait_ms),
    })
}

pub(super) fn checked_owner(owner: Option<&str>) -> Result<Arc<str>, Failure> {
    let owner = owner.unwrap_or("anonymous");
    match (1..=limits::LOCK_OWNER_BYTES).contains(&owner.len()) {
        true => Ok(owner.into()),
        false => {
            let most = limits::LOCK_OWNER_BYTES;
            Err(Failure::invalid(format!(
                "`owner` must be 1 to {most} bytes long"
            )))
        }
    }
}

pub(super) fn checked_limit(limit: Option<u64>) -> Result<LockLimit, Failure> {
    let (limit, most) = (limit.unwrap_or(1), limits::LOCK_HOLDERS);
    LockLimit::new(limit).ok_or_else(|| {
        Failure::invalid(format!("`limit` is {limit}; expected 1 to {most} holders"))
    })
}

/// Makes the operation fail with `lock_lost` if the request names an owner, and the session has another.
/// A default owner is not compared, because it changes with the token and the client's label.
fn naming_owner(op: Op, owner: Option<&str>) -> Result<Op, Failure> {
    if owner.is_none() {
        return Ok(op);
    }
    Ok(op.naming_owner(checked_owner(owner)?))
}

/// Responds with the grant, or with an error that names the holder.
fn granted(lock: &LockName, answer: Answer<Outcome>) -> Result<Response, Failure> {
    let Answer { value, meta } = render::applied(lock, answer)?;
    match value {
        Outcome::LockGranted {
            session,
            token,
            ttl_ms,
        } => {
            let grant = LockGrant {
                name: lock.to_string(),
                session: session.to_string(),
                token,
                ttl_ms,
            };
            render::json_with_meta(StatusCode::OK, &grant, &meta)
        }
        Outcome::LockQueued {
            session,
            position,
            holder,
        } => {
            let queued = (Some(session), position);
            Err(render::lock_held(lock, holder.as_ref(), queued, meta))
        }
        other => Err(render::unexpected(&other)),
    }
}

/// `POST /api/locks/{name}/renew {"session", "owner"}`.
pub(crate) async fn renew(State(edge): State<Edge>, request: Request) -> Result<Response, Failure> {
    let (Parts { uri, headers, .. }, body) = request.into_parts();
    let mut params = Params::parse(uri.query())?;
    let lock = required_name(&uri, RENEW, &mut params)?;
    let frame = WriteFrame::parse(&headers, &mut params)?;
    params.finish()?;
    edge.refuse_early(Need::Lock(&lock))?;
    let input: RenewLock = body::read_json(&edge, &headers, body).await?;
    let session = session(&input.session)?;
    let op = Op::RenewLock {
        lock: lock.clone(),
        session,
    };
    let request = frame.request(naming_owner(op, input.owner.as_deref())?);
    let answer = edge.write(request, None).await?;
    granted(&lock, answer)
}

/// `DELETE /api/locks/{name}?session=&token=&owner=`, or `?force=true&token=`.
pub(crate) async fn release(
    State(edge): State<Edge>,
    request: Request,
) -> Result<Response, Failure> {
    let (Parts { uri, headers, .. }, _) = request.into_parts();
    let mut params = Params::parse(uri.query())?;
    let lock = required_name(&uri, "", &mut params)?;
    let frame = WriteFrame::parse(&headers, &mut params)?;
    let by_session = params.take("session")?.map(|text| session(&text));
    let by_session = by_session.transpose()?;
    let token = params.take_number("token")?;
    let force = params.is_on("force")?;
    let owner = params.take("owner")?;
    params.finish()?;
    if owner.is_some() && by_session.is_none() {
        return Err(Failure::invalid("`owner` needs `session`"));
    }
    let by = match (by_session, token, force) {
        (None, _, true) => Release::Break,
        (None, None, false) => {
            return Err(Failure::invalid(
                "a release needs `session`, `token` or both; `force=true` breaks the lock",
            ));
        }
        (_, _, true) => {
            return Err(Failure::invalid(
                "`force=true` takes no `session`; name the holder with `token`",
            ));
        }
        (session, token, false) => Release::Claim { session, token },
    };
    let op = Op::ReleaseLock {
        lock: lock.clone(),
        by,
    };
    let op = naming_owner(op, owner.as_deref())?;
    let answer = match token.filter(|_| force) {
        Some(token) => {
            break_grant(
                &edge,
                frame.request(op),
                Guard {
                    lock: lock.clone(),
                    token,
                },
            )
            .await?
        }
        None => edge.write(frame.request(op), None).await?,
    };
    let Answer { value, meta } = render::applied(&lock, answer)?;
    let Outcome::LockReleased { revision } = value else {
        return Err(render::unexpected(&value));
    };
    let released = LockReleased {
        name: lock.to_string(),
        revision,
    };
    render::json_with_meta(StatusCode::OK, &released, &meta)
}

/// Ends the claim of the holder of `grant`. The grant becomes the request's guard, which every data
/// format can express.
async fn break_grant(
    edge: &Edge,
    mut request: WriteRequest,
    grant: Guard,
) -> Result<Answer<Outcome>, Failure> {
    if request.guard.is_some() {
        // A command has only one guard.
        return Err(Failure::invalid(
            "`force=true` takes `token` or the header `Conclave-Lock`, not both",
        ));
    }
    request.guard = Some(grant);
    let mut answer = edge.write(request, None).await?;
    let token = match answer.value {
        Outcome::Rejected(Rejection::TokenSuperseded { token }) => Some(token),
        Outcome::Rejected(Rejection::LockNotHeld) => None,
        _ => return Ok(answer),
    };
    answer.value = Outcome::Rejected(Rejection::LockLost { token });
    Ok(answer)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claims(pairs: &[(&'static str, &str)]) -> bool {
        let mut headers = HeaderMap::new();
        for (name, value) in pairs {
            headers.append(*name, value.parse().unwrap());
        }
        is_claim(&headers)
    }

    #[test]
    fn only_lock_clients_claim() {
        assert!(claims(&[]));
        assert!(claims(&[("accept", "*/*"), ("user-agent", "curl/8.5.0")]));
        assert!(claims(&[("accept", "text/event-stream")]));
        assert!(claims(&[("accept", "a/b, text/event-stream;q=1")]));
        let event_source = [("accept", "text/event-stream"), ("sec-fetch-mode", "cors")];
        assert!(claims(&event_source));
        for looking in [
            &[("accept", "application/json")][..],
            &[("accept", "*/*"), ("sec-fetch-mode", "cors")],
            &[("accept", "image/avif,*/*")],
            &[("sec-purpose", "prefetch")],
            &[("accept", "*/*"), ("referer", "http://a/")],
            &[("accept", "*/*"), ("accept-language", "en")],
            &[("accept", "*/*"), ("user-agent", "Mozilla/5.0 (X11)")],
            &[("accept", "text/html,*/*;q=0.8")],
            &[("accept", "text/event-stream;q=0")],
        ] {
            assert!(!claims(looking), "{looking:?}");
        }
    }

    #[test]
    fn a_page_is_bounded_in_claims() {
        let mut state = conclave_state::State::restore(0, 0, 0);
        for number in 0..12 {
            let claim = |index: u64| conclave_state::Claim {
                session: SessionId(number * 1_000 + index),
                owner: "owner".into(),
                node: "node".into(),
                ttl_ms: 1,
                deadline_ms: 1,
                since_ms: 0,
                limit: LockLimit::ONE,
            };
            let mut lock = Lock::held(claim(1), number + 1);
            lock.waiters.extend((2..=1_000).map(claim));
            let name = LockName::try_from(format!("{number:02}").as_str()).unwrap();
            state.restore_lock(&name, lock);
        }
        let first = page(&state, "", "", 1_000);
        assert_eq!((first.locks.len(), first.next.as_deref()), (10, Some("10")));
        let second = page(&state, "", "10", 1_000);
        assert_eq!((second.locks.len(), second.next), (2, None));
    }

    #[test]
    fn a_lock_is_named_once() {
        let find = |uri: &str, suffix| {
            let uri: Uri = uri.parse().unwrap();
            name(&uri, suffix, &mut Params::parse(uri.query())?)
        };
        let found = |uri: &str, suffix| find(uri, suffix).unwrap().map(|name| name.to_string());
        assert_eq!(found("/api/locks/a%2Fb", ""), Some("a/b".to_owned()));
        assert_eq!(found("/api/locks/a/renew", RENEW), Some("a".to_owned()));
        assert_eq!(found("/api/locks?name=a/b", ""), Some("a/b".to_owned()));
        assert_eq!(found("/api/locks", ""), None);
        let long = "x".repeat(257);
        for wrong in [
            "/api/locks/a?name=b".to_owned(),
            "/api/locks?name=".to_owned(),
            format!("/api/locks/{long}"),
            "/api/locks/%FF".to_owned(),
        ] {
            assert!(find(&wrong, "").is_err(), "{wrong}");
        }
    }
}
