//! The list of who has access, and changes of tokens.
//!
//! A change has no request id, so it is sent once. If its outcome is unknown, the list shows
//! whether it was applied.

use conclave_shared::api::tokens::{CreateToken, SetPermissions, TokenChanged};
use gloo_net::http::Method;

use super::http::FetchRequest;
use crate::{
    browser::now_ms,
    model::{
        address::escape,
        failure::ApiError,
        tokens::{AccessListing, AccessTable, TokenAction, revocation_keys},
    },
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
        TokenAction::Revoke => return revoke(token.name).await,
        TokenAction::Delete => FetchRequest::new(Method::DELETE, target),
    };
    request.json().await
}

/// Writes the keys that revoke a name, as `conclave token revoke` does.
async fn revoke(name: String) -> Result<TokenChanged, ApiError> {
    let value = format!(r#"{{"revoked_ms":{}}}"#, now_ms() as u64);
    for key in revocation_keys(&name) {
        let request = FetchRequest::new(Method::PUT, format!("/api/keys?key={}", escape(&key)));
        let request = request.header("content-type", "application/json");
        request.text(&value).send().await?;
    }
    Ok(TokenChanged {
        name,
        token: None,
        members_behind: Vec::new(),
    })
}
