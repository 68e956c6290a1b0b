//! `/api/login`: exchanges the proof of an identity provider for an access token.

use axum::extract::{Request, State};
use axum::response::Response;
use conclave_security::login::{LoginError, LoginProof};
use conclave_shared::api::login::LoginRequest;
use http::StatusCode;
use http::request::Parts;

use crate::gateway::LoginFailure;
use crate::http::access::tls_required;
use crate::http::error::Failure;
use crate::http::render;
use crate::http::request::body;
use crate::http::request::params::Params;
use crate::serving::Edge;

/// `GET /api/login`.
pub(crate) async fn offer(State(edge): State<Edge>, head: Parts) -> Result<Response, Failure> {
    check_head(&edge, &head)?;
    render::json(StatusCode::OK, &edge.login_offer().await?)
}

/// `POST /api/login {"jwt"}` or `{"code", "verifier", "redirect_uri"}`.
pub(crate) async fn log_in(
    State(edge): State<Edge>,
    request: Request,
) -> Result<Response, Failure> {
    let (head, body) = request.into_parts();
    check_head(&edge, &head)?;
    let request: LoginRequest = body::read_json(&edge, &head.headers, body).await?;
    let proof = LoginProof::try_from(request)?;
    let key = edge.options().security.as_ref().map(|it| &it.token_key);
    match Box::pin(edge.log_in(&proof, key)).await {
        Ok((grant, entitlement)) => {
            edge.record_login(&entitlement, &grant);
            render::json(StatusCode::OK, &grant)
        }
        Err(LoginFailure::Login(error)) => {
            edge.record_failed_login(&error);
            Err(error.into())
        }
        Err(LoginFailure::Service(error)) => Err(error.into()),
    }
}

/// The other routes without a token also serve plain HTTP, but proofs and tokens are secrets.
fn check_head(edge: &Edge, head: &Parts) -> Result<(), Failure> {
    let caller = edge.caller();
    if caller.is_some_and(|it| !it.is_tls && !it.address.is_loopback()) {
        return Err(tls_required(edge, &head.headers));
    }
    Params::parse(head.uri.query())?.finish()
}

impl From<LoginError> for Failure {
    fn from(error: LoginError) -> Self {
        Self::new(error.code(), error.to_string())
    }
}
