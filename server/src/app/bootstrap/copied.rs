//! Detects a copied data directory whose original is still running, which would give two nodes the
//! same id.

use std::time::Duration;

use anyhow::bail;
use serde::Deserialize;

use crate::app::http_client;
use crate::app::parts::NodeParts;
use crate::config::HostPort;
use crate::runtime::clock;
use crate::storage::Identity;

/// Request timeout and polling interval.
const ANSWER: Duration = Duration::from_secs(1);

/// The identity fields of `GET /api/status`.
#[derive(Debug, Deserialize)]
struct StatusIdentity {
    id: u64,
    cluster_id: String,
}

/// Waits while a node with this identity runs at the HTTP address recorded in the data directory.
/// If this node has only changed its address, the old address is unreachable and the wait ends.
///
/// # Errors
///
/// The other node still answers after `-join-timeout`.
pub(super) async fn wait_for_original(
    parts: &NodeParts<'_>,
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
    let mut has_warned = false;
    if let Some(last) = last.and_then(|last| last.parse::<HostPort>().ok()) {
        while is_same(parts, &last, identity).await {
            let name = &identity.name;
            if clock::now() >= until {
                bail!(
                    "the data directory is a copy: `{name}` runs at {last} and would also run at \
                     {here}. Stop one of them. To add a member, start it with an empty data \
                     directory and -join {last}"
                );
            }
            if !has_warned {
                tracing::warn!(
                    "`{name}` is still running at {last}: waiting up to {limit:?} for it to stop"
                );
                parts
                    .gateway
                    .set_starting(format!("waiting until `{name}` has stopped at {last}"));
                has_warned = true;
            }
            tokio::time::sleep(ANSWER).await;
        }
    }
    Ok(())
}

/// Returns whether the node at `address` has this identity. It cannot be this process, which serves
/// no status yet.
async fn is_same(parts: &NodeParts<'_>, address: &HostPort, identity: &Identity) -> bool {
    let asked = http_client::send(address, "/api/status", None, parts.config.security.as_ref());
    let Ok(Ok((_, body))) = tokio::time::timeout(ANSWER, asked).await else {
        return false;
    };
    let who: Result<StatusIdentity, _> = serde_json::from_slice(&body);
    who.is_ok_and(|who| who.id == identity.id && who.cluster_id == identity.cluster.to_string())
}
