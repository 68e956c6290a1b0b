//! `conclave token revoke`. It writes ordinary keys, so it works in every data format.

use std::time::Duration;

use conclave_base::runtime::clock;
use conclave_base::util::text::escape_controls;
use conclave_client::Conclave;
use conclave_commands::tool::{Report, Status, ToolError};
use conclave_security::security::{revocation_key, token_name};
use conclave_shared::api::login::hash_revocation_key;
use conclave_shared::api::tokens::{TokenChanged, TokenList, TokenState};
use conclave_shared::{ClusterStatus, MemberStatus};
use serde_json::json;

use super::{RevokeFlags, connect, recorded};

/// How long `revoke` waits for all members to apply the revocation.
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) async fn revoke(flags: &RevokeFlags, say: fn(&str)) -> Result<Report, ToolError> {
    let name = &flags.name;
    if name == "root" && !flags.common_name {
        return Err(ToolError::new(
            Status::Usage,
            "the name root is reserved for nodes and tools, which cannot be revoked; add \
             -common-name to revoke the client certificates of that name",
        ));
    }
    let client = connect(&flags.addr, &flags.access.credentials)?;
    if let Err(reason) = token_name(name) {
        say(&format!(
            "warning: this revokes only client certificates: {reason}"
        ));
    }
    let outcome = write_revocation(&client, name).await.map_err(|reason| {
        let text = format!("cannot revoke `{name}`: {reason}");
        ToolError::new(Status::Unavailable, text)
    })?;
    let mut lines = vec![format!("revoked the name `{name}`; {outcome}")];

    // Only a list from after the revocation has all tokens that the name has created.
    match recorded::list(&client).await {
        Ok(list) => {
            lines.extend(unknown_name_note(&list, name));
            lines.extend(created_tokens_note(&list, name));
        }
        Err(reason) => lines.push(format!(
            "check the spelling, and the tokens that `{name}` has created: the list of tokens \
             could not be read: {reason}"
        )),
    }
    Ok(Report::new(lines.join("\n")))
}

/// Revokes a name, and says which members refuse it now.
async fn write_revocation(client: &Conclave, name: &str) -> conclave_client::Result<String> {
    // A log-in also needs the key of its hash. The route writes both keys at once, which matters
    // if the first one ends the caller's own token.
    if token_name(name).is_ok() && hash_revocation_key(name).is_some() {
        let request = client.request("POST", &format!("/api/tokens/{name}/revoke"));
        let changed: TokenChanged = request.send().await?.json()?;
        return Ok(refusal_outcome(&changed.members_behind));
    }
    // Unlike the route, a plain put also works without a token, and for the common name root.
    let value = json!({"revoked_ms": clock::wall_ms()}).to_string();
    let put = client.put(&revocation_key(name), value);
    let written = put.content_type("application/json").send().await?;
    Ok(match wait_for_members(client, written.revision).await {
        Ok(behind) => refusal_outcome(&behind),
        Err(reason) => format!("the members could not be checked: {reason}"),
    })
}

/// Says which members still accept a name that has been revoked.
pub(super) fn refusal_outcome(members_behind: &[String]) -> String {
    if members_behind.is_empty() {
        return "every member refuses it now".to_owned();
    }
    format!(
        "these members accept it until they catch up: {}",
        members_behind.join(", ")
    )
}

/// Returns true if the revocation of `revoked` also ends the tokens of `name`.
fn is_ended_by(name: &str, revoked: &str) -> bool {
    let hash = hash_revocation_key(revoked);
    name == revoked || (hash.is_some() && hash == hash_revocation_key(name))
}

fn unknown_name_note(list: &TokenList, revoked: &str) -> Option<String> {
    let recorded = list.recorded.iter().map(|it| &it.name);
    let seen = list.seen.iter().map(|it| &it.name);
    let certificates = list.certificates.iter().map(|it| &it.name);
    let mut names = recorded.chain(seen).chain(certificates);
    if names.any(|name| is_ended_by(name, revoked)) {
        return None;
    }
    Some(format!(
        "check the spelling: `{revoked}` is not recorded, and no responding member has seen it in \
         use since its start"
    ))
}

/// Names the valid tokens that `revoked` has created or replaced. Its holder may have copies of them.
pub(super) fn created_tokens_note(list: &TokenList, revoked: &str) -> Option<String> {
    let mut names = Vec::new();
    for token in &list.recorded {
        if token.state == TokenState::Active && is_ended_by(&token.created_by, revoked) {
            names.push(token.name.as_str());
        }
    }
    if names.is_empty() {
        return None;
    }
    Some(format!(
        "`{revoked}` has created or replaced these tokens, which stay valid: {}\n\
         end each with conclave token create NAME --replace, or with conclave token delete NAME",
        escape_controls(&names.join(", "))
    ))
}

/// Waits for all members to apply `revision`, and returns those that have not.
async fn wait_for_members(
    client: &Conclave,
    revision: u64,
) -> conclave_client::Result<Vec<String>> {
    let began = clock::now();
    loop {
        let behind = members_behind(client, revision).await;
        if behind.as_ref().is_ok_and(Vec::is_empty) || clock::since(began) >= APPLY_TIMEOUT {
            return behind;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the names of the members that are unreachable or have not applied `revision`.
async fn members_behind(client: &Conclave, revision: u64) -> conclave_client::Result<Vec<String>> {
    let cluster: ClusterStatus = client.request("GET", "/api/cluster").send().await?.json()?;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_name_of_a_login_ends_other_names() {
        let ada = "ada--abcdefgh234567ab";
        assert!(is_ended_by("lovelace--abcdefgh234567ab", ada));
        assert!(is_ended_by("jobs", "jobs"));
        assert!(!is_ended_by("ada--abcdefgh234567ac", ada));
        assert!(!is_ended_by("ada", ada));
        assert!(!is_ended_by("jobs", "cron"));
    }
}
