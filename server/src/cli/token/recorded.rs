//! The commands for recorded tokens, which call `/api/tokens`.
//!
//! A change has no request id, so it is sent once. If its outcome is unknown, the list shows whether
//! it was applied.

use conclave_base::runtime::clock;
use conclave_client::{Conclave, ErrorKind, Request};
use conclave_commands::token_list::{permissions_text, state_text};
use conclave_commands::tool::{Report, Status, ToolError};
use conclave_shared::api::access::{Permission, RecordedClaims};
use conclave_shared::api::tokens::{
    CreateToken, SetPermissions, TokenChanged, TokenList, TokenState,
};
use serde::Serialize;

use super::offline::signing_secret;
use super::revocation::{created_tokens_note, refusal_outcome};
use super::{CreateFlags, NodeFlags, token_report};

const ROUTE: &str = "/api/tokens";

pub(super) async fn list(client: &Conclave) -> conclave_client::Result<TokenList> {
    client.request("GET", ROUTE).send().await?.json()
}

pub(super) async fn create(flags: &CreateFlags, say: fn(&str)) -> Result<Report, ToolError> {
    if flags.certificate.is_some() {
        let text = "a certificate is always made offline: give -secret FILE, and neither --addr, \
                    -token nor -c";
        return Err(ToolError::new(Status::Usage, text));
    }
    let body = CreateToken {
        name: flags.name.clone(),
        allow: flags.allow.clone(),
        ttl_ms: flags.ttl.map(clock::millis),
        replace: flags.replace,
    };
    let request = flags.node.connect()?.request("POST", ROUTE);
    let if_unknown = "if conclave token list shows the name, repeat the command with --replace";
    let changed = send(with_json(request, &body), if_unknown).await?;
    let token = changed.token.ok_or_else(|| {
        let text = "the node has recorded the name, but its response has no token";
        ToolError::new(Status::Busy, text)
    })?;
    if !changed.members_behind.is_empty() {
        let effect = if flags.replace {
            "accept the old token"
        } else {
            "may refuse the token"
        };
        let behind = changed.members_behind.join(", ");
        say(&format!(
            "warning: these members {effect} until they catch up: {behind}"
        ));
    }
    Ok(token_report(&token))
}

pub(super) async fn set(
    name: &str,
    allow: &[Permission],
    node: &NodeFlags,
) -> Result<Report, ToolError> {
    let body = SetPermissions {
        allow: allow.to_vec(),
    };
    let request = node.connect()?.request("PUT", &format!("{ROUTE}/{name}"));
    let changed = send(with_json(request, &body), "repeat the command").await?;
    let outcome = match changed.members_behind.as_slice() {
        [] => "every member applies them now".to_owned(),
        behind => format!(
            "these members apply the old ones until they catch up: {}",
            behind.join(", ")
        ),
    };
    Ok(Report::new(format!(
        "`{name}` has the permissions {}; {outcome}",
        permissions_text(allow)
    )))
}

pub(super) async fn delete(name: &str, node: &NodeFlags) -> Result<Report, ToolError> {
    let client = node.connect()?;
    let request = client.request("DELETE", &format!("{ROUTE}/{name}"));
    let if_unknown = "if conclave token list shows the name as recorded, repeat the command";
    let changed = send(request, if_unknown).await?;
    let outcome = refusal_outcome(&changed.members_behind);
    let mut lines = vec![format!(
        "deleted the token `{name}`, and revoked its name; {outcome}"
    )];
    // The token is deleted, so an error only costs the note.
    let remaining = list(&client).await.unwrap_or_default();
    lines.extend(created_tokens_note(&remaining, name));
    Ok(Report::new(lines.join("\n")))
}

/// Signs the id of a record with the secret of `-secret`. The cluster is only read.
pub(super) async fn reissue(
    name: &str,
    node: &NodeFlags,
    say: fn(&str),
) -> Result<Report, ToolError> {
    let Some(path) = &node.access.credentials.secret else {
        let text = "reissue signs with the new secret: add -secret FILE";
        return Err(ToolError::new(Status::Usage, text));
    };
    let secret = signing_secret(path, say)?;
    let tokens = list(&node.connect()?).await?;
    let Some(record) = tokens.recorded.iter().find(|it| it.name == name) else {
        let text = format!(
            "no token `{name}` is recorded; for an offline token, run conclave token create with \
             the new secret"
        );
        return Err(ToolError::new(Status::No, text));
    };
    if record.state != TokenState::Active {
        let state = state_text(record.state);
        let text =
            format!("the token `{name}` is {state}, and a new signature would not change that");
        return Err(ToolError::new(Status::No, text));
    }
    let claims = RecordedClaims {
        name: record.name.clone(),
        id: record.id.clone(),
    };
    let token = secret.token_key().sign_recorded(&claims);
    Ok(token_report(token.expose()))
}

fn with_json(request: Request, body: &impl Serialize) -> Request {
    let json = serde_json::to_vec(body).expect("the body has only texts, numbers and flags");
    request
        .header("content-type", "application/json")
        .body(json)
}

/// Sends a change. `if_unknown` is the advice for an unknown outcome.
async fn send(request: Request, if_unknown: &str) -> Result<TokenChanged, ToolError> {
    match request.send().await {
        Ok(response) => Ok(response.json()?),
        Err(error) if error.kind() == ErrorKind::OutcomeUnknown => {
            let text = format!("the outcome is unknown: {error}; {if_unknown}");
            Err(ToolError::new(Status::Busy, text))
        }
        Err(error) => Err(error.into()),
    }
}
