//! A copy of a data directory that is started beside its original: two nodes would have one id.

use std::time::Duration;

use anyhow::bail;
use serde::Deserialize;

use super::client;
use super::form::Parts;
use crate::clock;
use crate::config::HostPort;
use crate::storage::Identity;

/// Longest wait for an answer, and the time between two questions.
const ANSWER: Duration = Duration::from_secs(1);

/// What `GET /api/status` says of who a node is.
#[derive(Debug, Deserialize)]
struct Who {
    id: u64,
    cluster_id: String,
}

/// Waits while a node with this identity answers at the address that the directory had last. A node that has moved does
/// not answer there any more.
///
/// # Errors
///
/// The other node still answers after `-join-timeout`.
pub(super) async fn wait_for_original(
    parts: &Parts<'_>,
    identity: &Identity,
) -> anyhow::Result<()> {
    let Some(directory) = parts.directory else {
        return Ok(());
    };
    let here = parts.config.http.to_string();
    let last = directory.last_address();
    if last.as_ref() == Some(&here) {
        return Ok(());
    }
    let limit = parts.config.join_timeout;
    let until = clock::now() + limit;
    let mut is_told = false;
    if let Some(last) = last.and_then(|last| last.parse::<HostPort>().ok()) {
        while is_same(&last, identity).await {
            let name = &identity.name;
            if clock::now() >= until {
                bail!(
                    "the data directory is a copy: `{name}` runs at {last} and would also run at \
                     {here}. Stop one of them. To add a member, start it with an empty data \
                     directory and -join {last}"
                );
            }
            if !is_told {
                tracing::warn!(
                    "`{name}` is still running at {last}: waiting up to {limit:?} for it to stop"
                );
                parts
                    .edge
                    .set_starting(format!("waiting until `{name}` has stopped at {last}"));
                is_told = true;
            }
            tokio::time::sleep(ANSWER).await;
        }
    }
    Ok(())
}

/// Returns whether the node at an address has the identity. This process does not answer such a request yet.
async fn is_same(address: &HostPort, identity: &Identity) -> bool {
    let asked = client::send(address, "/api/status", None);
    let Ok(Ok((_, body))) = tokio::time::timeout(ANSWER, asked).await else {
        return false;
    };
    let who: Result<Who, _> = serde_json::from_slice(&body);
    who.is_ok_and(|who| who.id == identity.id && who.cluster_id == identity.cluster.to_string())
}
