//! `conclave token`: creates and revokes access tokens.

use std::time::Duration;

use conclave_shared::api::access::{Permission, TokenClaims};
use conclave_shared::{ClusterStatus, MemberStatus, WriteResult};

use super::{Report, Status, ToolError, secret};
use crate::client::ToolClient;
use crate::clock;
use crate::config::{HostPort, TokenCommand};
use crate::security::revocation_key;

/// Time limit for one request, long enough to wait out an election.
const REQUEST: Duration = Duration::from_secs(15);
/// How long `revoke` waits for all members to apply the revocation.
const APPLIED_WITHIN: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(50);

pub(super) async fn run(command: &TokenCommand, say: fn(&str)) -> Result<Report, ToolError> {
    match command {
        TokenCommand::Create {
            name,
            allow,
            ttl,
            secret,
        } => {
            allow
                .iter()
                .filter_map(likely_mistake)
                .for_each(|warning| say(&warning));
            let claims = TokenClaims {
                name: name.clone(),
                allow: allow.clone(),
                expires: ttl.map(|ttl| {
                    clock::wall_ms()
                        .saturating_add(clock::millis(ttl))
                        .div_ceil(1_000)
                }),
            };
            let token = secret::read(secret)?.token_key().sign(&claims);
            let token = token.map_err(|reason| ToolError::new(Status::Usage, reason))?;
            Ok(Report::new(token.expose().to_owned()))
        }
        TokenCommand::Revoke {
            name,
            at,
            credentials,
        } => revoke(&secret::client(credentials)?, name, at).await,
    }
}

/// Returns a warning for a prefix that is valid but probably a mistake, such as `jobs/*` or
/// `/jobs`.
fn likely_mistake(permission: &Permission) -> Option<String> {
    let (Permission::Read(prefix) | Permission::Write(prefix) | Permission::Lock(prefix)) =
        permission
    else {
        return None;
    };
    let reason = if prefix.ends_with('*') {
        "`*` is not a wildcard here; leave it out to match everything with this prefix"
    } else if prefix.starts_with('/') && !matches!(permission, Permission::Lock(_)) {
        "keys never start with `/`"
    } else if [",read:", ",write:", ",lock:"]
        .iter()
        .any(|next| prefix.contains(next))
    {
        "this is one prefix; separate permissions with spaces"
    } else {
        return None;
    };
    Some(format!("warning: `{permission}`: {reason}"))
}

async fn revoke(client: &ToolClient, name: &str, node: &HostPort) -> Result<Report, ToolError> {
    if client.0.is_none() {
        return Err(ToolError::new(
            Status::Usage,
            format!("revoking needs admin access: {}", secret::HOW_TO_LOG_IN),
        ));
    }
    let failed = |reason| {
        ToolError::new(
            Status::Unavailable,
            format!("cannot revoke `{name}` at {node}: {reason}"),
        )
    };
    let path = format!("/api/keys?key={}", revocation_key(name));
    let value = serde_json::json!({"revoked_ms": clock::wall_ms()});
    let response = client.send(node, &path, Some(&value), REQUEST).await;
    let response = response.map_err(|failure| failed(failure.to_string()))?;
    let written: WriteResult = response.json().await.map_err(failed)?;
    let began = clock::now();
    let behind = loop {
        let behind = members_behind(client, node, written.revision).await;
        if behind.as_ref().is_ok_and(Vec::is_empty) || clock::since(began) >= APPLIED_WITHIN {
            break behind;
        }
        tokio::time::sleep(POLL).await;
    };
    let outcome = match behind {
        Ok(behind) if behind.is_empty() => "every member refuses it now".to_owned(),
        Ok(behind) => format!(
            "these members accept it until they catch up: {}",
            behind.join(", ")
        ),
        Err(reason) => format!("the members could not be checked: {reason}"),
    };
    Ok(Report::new(format!(
        "revoked the name `{name}` (check the spelling: the cluster has no list of tokens); {outcome}"
    )))
}

/// Returns the names of the members that are unreachable or have not applied `revision`.
async fn members_behind(
    client: &ToolClient,
    node: &HostPort,
    revision: u64,
) -> Result<Vec<String>, String> {
    let response = client.send(node, "/api/cluster", None, REQUEST).await;
    let cluster: ClusterStatus = response
        .map_err(|failure| failure.to_string())?
        .json()
        .await?;
    let is_behind = |member: &MemberStatus| {
        member
            .status
            .as_ref()
            .is_none_or(|status| status.revision < revision)
    };
    Ok(cluster
        .members
        .into_iter()
        .filter(is_behind)
        .map(|member| member.address.node)
        .collect())
}
