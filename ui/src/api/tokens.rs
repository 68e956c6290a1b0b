//! The list of who has access, and changes of tokens.
//!
//! A change has no request id, so it is sent once. If its outcome is unknown, the list shows
//! whether it was applied.

use conclave_shared::api::tokens::{CreateToken, SetPermissions, TokenChanged};
use gloo_net::http::Method;

use super::http::FetchRequest;
use crate::model::{
    address::escape,
    failure::ApiError,
    tokens::{AccessListing, AccessTable, TokenAction},
};

/// Reads who has access.
///
/// # Errors
///
/// If there is no response, or the tab's token lacks `admin`.
pub(crate) async fn list() -> Result<AccessTable, ApiError> {
    let listing: AccessListing = FetchRequest::get("/api/tokens").json().await?;
    Ok(listing.into())
}

/// Changes the token that `token` names, with those of its other fields that the action needs.
///
/// # Errors
///
/// If the node refuses or the outcome is unknown; see [`ApiError::may_be_applied`].
pub(crate) async fn change(
    action: TokenAction,
    token: CreateToken,
) -> Result<TokenChanged, ApiError> {
    let target = format!("/api/tokens/{}", escape(&token.name));
    let request = match action {
        TokenAction::Create | TokenAction::Replace => {
            FetchRequest::new(Method::POST, "/api/tokens".to_owned()).json_body(&token)
        }
        TokenAction::Change => {
            FetchRequest::new(Method::PUT, target).json_body(&SetPermissions { allow: token.allow })
        }
        TokenAction::Revoke => FetchRequest::new(Method::POST, target + "/revoke"),
        TokenAction::Delete => FetchRequest::new(Method::DELETE, target),
    };
    request.json().await
}
