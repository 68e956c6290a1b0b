//! `/api/tokens` and `/api/whoami`: who has access, and the tokens that the cluster records.

use axum::extract::{Request, State};
use axum::response::Response;
use conclave_shared::ErrorCode;
use conclave_shared::api::tokens::{CreateToken, SetPermissions};
use http::{StatusCode, Uri};

use crate::gateway::TokenFailure;
use crate::http::error::Failure;
use crate::http::render;
use crate::http::request::body;
use crate::http::request::params::{Params, decode_path};
use crate::serving::Edge;

const TOKENS: &str = "/api/tokens/";

/// `GET /api/whoami`.
pub(crate) async fn whoami(State(edge): State<Edge>, uri: Uri) -> Result<Response, Failure> {
    Params::parse(uri.query())?.finish()?;
    render::json(StatusCode::OK, &edge.own_access()?)
}

/// `GET /api/tokens`.
pub(crate) async fn list(State(edge): State<Edge>, uri: Uri) -> Result<Response, Failure> {
    Params::parse(uri.query())?.finish()?;
    render::json(StatusCode::OK, &edge.token_list().await?)
}

/// `POST /api/tokens {"name", "allow", "ttl_ms", "replace"}`.
pub(crate) async fn create(
    State(edge): State<Edge>,
    request: Request,
) -> Result<Response, Failure> {
    let (head, body) = request.into_parts();
    Params::parse(head.uri.query())?.finish()?;
    let request: CreateToken = body::read_json(&edge, &head.headers, body).await?;
    let key = edge.options().security.as_ref().map(|it| &it.token_key);
    let created = Box::pin(edge.create_token(&request, key)).await?;
    render::json(StatusCode::CREATED, &created)
}

/// `PUT /api/tokens/{name} {"allow"}`.
pub(crate) async fn set(State(edge): State<Edge>, request: Request) -> Result<Response, Failure> {
    let (head, body) = request.into_parts();
    let name = name_in(&head.uri)?;
    let SetPermissions { allow } = body::read_json(&edge, &head.headers, body).await?;
    let changed = Box::pin(edge.set_token(&name, allow)).await?;
    render::json(StatusCode::OK, &changed)
}

/// `POST /api/tokens/{name}/revoke`.
pub(crate) async fn revoke(State(edge): State<Edge>, uri: Uri) -> Result<Response, Failure> {
    let changed = Box::pin(edge.revoke_token(&name_in(&uri)?)).await?;
    render::json(StatusCode::OK, &changed)
}

/// `DELETE /api/tokens/{name}`.
pub(crate) async fn delete(State(edge): State<Edge>, uri: Uri) -> Result<Response, Failure> {
    let changed = Box::pin(edge.delete_token(&name_in(&uri)?)).await?;
    render::json(StatusCode::OK, &changed)
}

fn name_in(uri: &Uri) -> Result<String, Failure> {
    Params::parse(uri.query())?.finish()?;
    let rest = uri.path().strip_prefix(TOKENS).unwrap_or_default();
    let name = rest.split_once('/').map_or(rest, |(name, _)| name);
    Ok(decode_path(name)?.into_owned())
}

impl From<TokenFailure> for Failure {
    fn from(failure: TokenFailure) -> Self {
        match failure {
            TokenFailure::NameTaken(detail) => Self::new(ErrorCode::NameTaken, detail),
            TokenFailure::NotFound(_) => Self::new(ErrorCode::TokenNotFound, failure.to_string()),
            TokenFailure::Gateway(error) => error.into(),
        }
    }
}
