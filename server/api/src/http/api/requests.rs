//! `/api/requests/{id}`: the outcome of a write whose response was lost.

use axum::extract::{Request, State};
use axum::response::Response;
use conclave_core::node::ServiceError;
use conclave_security::security::TOKEN_NAME_BYTES;
use conclave_shared::{FirstOutcome, RequestOutcome, RequestStatus};
use conclave_state::{RequestId, SettledRequest, StoredOutcome};
use http::StatusCode;

use crate::http::error::Failure;
use crate::http::render;
use crate::http::request::extract;
use crate::http::request::params::{Params, decode_path};
use crate::serving::Edge;

const REQUESTS: &str = "/api/requests/";

/// `GET /api/requests/{id}`: looks up a write's outcome with a `consistent` read.
pub(crate) async fn look_up(
    State(edge): State<Edge>,
    request: Request,
) -> Result<Response, Failure> {
    let id = id(request.uri().path())?;
    let owner = owner(&mut Params::parse(request.uri().query())?)?;
    let answer = edge.request_outcome(&id, owner.as_deref()).await?;
    let body = match &answer.value {
        Some(settled) => render(settled),
        None => RequestOutcome {
            request_id: id.to_string(),
            status: RequestStatus::Unknown,
            outcome: None,
        },
    };
    render::json_with_meta(StatusCode::OK, &body, &answer.meta)
}

/// `DELETE /api/requests/{id}`: withdraws a write. Afterwards the write either has been applied or
/// never will be.
pub(crate) async fn settle(
    State(edge): State<Edge>,
    request: Request,
) -> Result<Response, Failure> {
    let uri = request.uri();
    let mut params = Params::parse(uri.query())?;
    let routing = extract::routing(&mut params)?;
    let owner = owner(&mut params)?;
    params.finish()?;
    let id = id(uri.path())?;
    let answer = edge.settle(id, owner.as_deref(), routing).await?;
    render::json_with_meta(StatusCode::OK, &render(&answer.value), &answer.meta)
}

fn id(path: &str) -> Result<RequestId, Failure> {
    let text = decode_path(path.strip_prefix(REQUESTS).unwrap_or_default())?;
    extract::request_id(&text)
}

/// Consumes `owner`, the name of the token that has sent the request.
fn owner(params: &mut Params<'_>) -> Result<Option<String>, Failure> {
    let Some(owner) = params.take("owner")? else {
        return Ok(None);
    };
    if !(1..=TOKEN_NAME_BYTES).contains(&owner.len()) {
        return Err(Failure::invalid(format!(
            "`owner` must be the name of a token: 1 to {TOKEN_NAME_BYTES} bytes"
        )));
    }
    Ok(Some(owner.into_owned()))
}

fn render(request: &SettledRequest) -> RequestOutcome {
    let (status, revision, keys) = match request.settled {
        StoredOutcome::Put(stamps) => {
            let status = if stamps.version == 1 { 201 } else { 200 };
            (status, Some(stamps.mod_revision), None)
        }
        StoredOutcome::PutMany { revision, keys }
        | StoredOutcome::LeaseRevoked { revision, keys }
        | StoredOutcome::DeletedPrefix { revision, keys } => (200, Some(revision), Some(keys)),
        StoredOutcome::LeaseGranted { .. } => (201, None, None),
        StoredOutcome::LeaseRefused(refusal) => {
            (ServiceError::from(refusal).code().status(), None, None)
        }
        StoredOutcome::Deleted { revision } | StoredOutcome::Batch { revision } => {
            (200, Some(revision), None)
        }
        StoredOutcome::Incremented { version, .. } => {
            let status = if version == 1 { 201 } else { 200 };
            (status, Some(request.index), None)
        }
        StoredOutcome::NodeAllocated { .. }
        | StoredOutcome::QuotaChanged
        | StoredOutcome::HistoryErased { .. } => (200, None, None),
        StoredOutcome::QuotaExceeded => (507, None, None),
        StoredOutcome::KeyNotFound | StoredOutcome::QuotaNotFound => (404, None, None),
        StoredOutcome::PreconditionFailed => (412, None, None),
        StoredOutcome::TooManyKeys { keys } => (413, None, Some(keys)),
        StoredOutcome::ResultsTooLong { .. } | StoredOutcome::TooManyQuotas => (413, None, None),
        StoredOutcome::Transaction { revision, .. } | StoredOutcome::LockReleased { revision } => {
            (200, Some(revision), None)
        }
        // Queueing counts as applied. The response was 423 unless the lock was granted during the
        // wait.
        StoredOutcome::LockGranted { .. } | StoredOutcome::LockQueued { .. } => {
            (200, Some(request.index), None)
        }
        StoredOutcome::ConditionFailed { .. }
        | StoredOutcome::LockLost { .. }
        | StoredOutcome::SeveralHolders { .. }
        | StoredOutcome::NotANumber
        | StoredOutcome::Overflow => (409, None, None),
        StoredOutcome::TokenSuperseded { .. } => (412, None, None),
        StoredOutcome::LockHeld { .. } | StoredOutcome::LockNotHeld => (423, None, None),
        StoredOutcome::LockQueueFull => (429, None, None),
        StoredOutcome::Withdrawn => {
            return RequestOutcome {
                request_id: request.id.to_string(),
                status: RequestStatus::NotApplied,
                outcome: None,
            };
        }
    };
    RequestOutcome {
        request_id: request.id.to_string(),
        status: match status {
            ..400 => RequestStatus::Applied,
            _ => RequestStatus::NotApplied,
        },
        outcome: Some(FirstOutcome {
            status,
            revision,
            keys,
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_the_rest_of_the_path() {
        assert_eq!(id("/api/requests/a%2Fb").unwrap().as_str(), "a/b");
        assert_eq!(id("/api/requests/%22a%22").unwrap().as_str(), "a");
        for path in ["/api/requests/", "/api/requests/a%20b", "/api/requests/%FF"] {
            assert!(id(path).is_err(), "{path}");
        }
    }
}
