//! Rejoins the cluster under a new id when the data directory is an older copy, such as a restored
//! disk image. Such a directory lacks log entries that the node has acknowledged.

use std::time::Duration;

use super::moving::change_identity;
use crate::app::bootstrap;
use crate::app::bootstrap::join::JoinOptions;
use crate::app::parts::NodeParts;
use crate::app::running::RunningNode;
use crate::config::HostPort;
use crate::node::{MissingEntries, Node};

/// Delay after a failed rejoin.
const AGAIN: Duration = Duration::from_secs(60);

/// Completes when the node's files are found to be an older copy. Backs off first if the last
/// rejoin `failed`.
pub(in crate::app) async fn found(node: &Node, failed: bool) -> MissingEntries {
    if failed {
        tokio::time::sleep(AGAIN).await;
    }
    node.older_copy().await
}

/// Moves the data files to a `left-N` folder and rejoins as a new member. If the join fails,
/// restarts with the old files. Returns the running node and whether it rejoined.
///
/// # Errors
///
/// A disk error, after which no node is running.
pub(in crate::app) async fn rejoin(
    parts: &NodeParts<'_>,
    started: RunningNode,
    missing: MissingEntries,
) -> anyhow::Result<(RunningNode, bool)> {
    let MissingEntries { confirmed, last } = missing;
    let status = started.node.status();
    let others = status
        .members
        .iter()
        .filter(|member| member.id != status.id);
    let addresses = others.filter_map(|member| member.http.parse::<HostPort>().ok());
    let targets: Vec<_> = addresses.collect();
    tracing::warn!(
        "the data directory is an older copy: its log ends at entry {last}, but this node had \
         acknowledged entry {confirmed} to the leader. Rejoining as a new member"
    );
    let text = "its data directory is an older copy, so it is rejoining as a new member";
    parts.gateway.detach(text.to_owned());
    parts.presence.elsewhere(text);
    started.stop(parts.peers, "it is rejoining").await;
    let through = JoinOptions {
        replaces: true,
        ..JoinOptions::new(&targets, parts.config.join_timeout)
    };
    match change_identity(parts, through, None).await? {
        Ok(started) => Ok((started, true)),
        Err(error) => {
            tracing::error!(
                "cannot rejoin the cluster: {error:#}. The cluster needs a majority of its voters \
                 without this node: start the other nodes. Retrying in {AGAIN:?}"
            );
            Ok((bootstrap::restart_previous(parts).await?, false))
        }
    }
}
