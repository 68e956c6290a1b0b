//! Moving a node into another cluster while the process runs: `POST /cluster/join`.
//!
//! A node may move only if it was removed, or is the sole member and holds no keys or locks. Its
//! data files are first moved to a `left-N` folder, and are restored if the join fails.

use std::time::Duration;

use anyhow::Context as _;
use conclave_core::formation::DirectoryId;
use conclave_core::node::{JoinOutcome, Node, ReadOptions, ServiceError};
use conclave_core::storage::{DataDirectory, Storage};
use conclave_shared::ReadLevel;

use crate::config::{FormationMode, HostPort};
use crate::identity::bootstrap;
use crate::identity::bootstrap::join::JoinOptions;
use crate::identity::http_client::{GetFailure, HttpFailure};
use crate::identity::loopback;
use crate::identity::parts::NodeParts;
use crate::identity::peer_status::{who_is_at_http, who_is_at_raft};
use crate::running::RunningNode;

/// Longest wait for one peer's answer.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

type MoveResult = Result<JoinOutcome, ServiceError>;

/// Moves the node to another cluster, rolling back on failure. Returns the node that is running
/// afterwards.
///
/// # Errors
///
/// A disk error, after which no node is running.
pub(crate) async fn carry_out(
    parts: &NodeParts<'_>,
    started: RunningNode,
    peers: &[String],
) -> anyhow::Result<(RunningNode, MoveResult)> {
    if is_there(parts, &started.node, peers).await {
        let joined = joined(&started.node);
        return Ok((started, Ok(joined)));
    }
    let targets = match check(parts, &started.node, peers).await {
        Ok(targets) => targets,
        Err(refusal) => return Ok((started, Err(refusal))),
    };
    let node = started.node.clone();
    let own = parts.presence.directory();
    if let Some(directory) = parts.directory
        && node.is_removed()
    {
        // `watch_over` normally records the removal, but is no longer running. A rollback needs the
        // record to restart the node as a removed member.
        let marked = directory.mark_removed();
        marked.context("cannot record this node's removal")?;
    }
    tracing::info!("leaving the current cluster to join {}", peers.join(", "));
    let text = format!("it is joining the cluster of {}", peers.join(", "));
    parts.gateway.detach(text.clone());
    parts.presence.elsewhere(&text);
    started
        .stop(parts.peers, "it is joining another cluster")
        .await;
    // Check again: a write may have arrived between the first check and the stop.
    if let Err(refusal) = may_go(&node) {
        return Ok((bootstrap::restart_previous(parts).await?, Err(refusal)));
    }
    drop(node);
    let through = JoinOptions::new(&targets, parts.config.join_timeout);
    match change_identity(parts, through, own).await? {
        Ok(started) => {
            let joined = joined(&started.node);
            Ok((started, Ok(joined)))
        }
        Err(error) => {
            let refusal = ServiceError::MembershipConflict(format!("{error:#}"));
            Ok((bootstrap::restart_previous(parts).await?, Err(refusal)))
        }
    }
}

/// Moves a stopped node's data files to a `left-N` folder and joins a cluster as a new member. If
/// the join fails, restores the files and returns the reason as the inner error.
///
/// # Errors
///
/// A disk error, after which no node is running.
async fn change_identity(
    parts: &NodeParts<'_>,
    through: JoinOptions<'_>,
    own: Option<DirectoryId>,
) -> anyhow::Result<anyhow::Result<RunningNode>> {
    let left = match parts.directory {
        Some(directory) => Some(
            directory
                .set_aside()
                .context("cannot move the old data files to a `left-N` folder")?,
        ),
        None => None,
    };
    let storage = match parts.directory {
        Some(directory) => bootstrap::open(directory, None, parts.metrics).await?,
        None => Storage::in_memory(),
    };
    let joining = Box::pin(bootstrap::invitation::join(parts, &storage, through, own));
    let joined = loopback::watch(parts, through.targets, joining).await;
    match joined {
        Ok(started) => Ok(Ok(started)),
        Err(failed) => {
            storage.log.close().await;
            parts.peers.wait("it is returning to its previous cluster");
            if let (Some(directory), Some(left)) = (parts.directory, left) {
                directory
                    .bring_back(&left)
                    .context("cannot restore the old data files from the `left-N` folder")?;
            }
            Ok(Err(failed.into()))
        }
    }
}

/// Rolls back an interrupted move, and returns whether there was one. This is safe because the node
/// has not yet used its identity in the other cluster.
pub(crate) fn undo(directory: &DataDirectory) -> anyhow::Result<bool> {
    let undone = directory.undo_move();
    undone.context("cannot undo a move to another cluster")
}

fn joined(node: &Node) -> JoinOutcome {
    let status = node.status();
    JoinOutcome {
        id: status.id,
        cluster_id: status.cluster_id,
        leader: status.raft_leader.unwrap_or_default(),
    }
}

/// Checks that moving the node loses no data.
fn may_go(node: &Node) -> Result<(), ServiceError> {
    // A removed node only holds a copy of data that its former cluster still has.
    if node.is_removed() {
        return Ok(());
    }
    let status = node.status();
    let refuse = |why: String| Err(ServiceError::MembershipConflict(why));
    if status.members.len() > 1 {
        let others = status.members.len() - 1;
        return refuse(format!(
            "this node's cluster has {others} other members: leave it first"
        ));
    }
    match (status.keys, status.locks) {
        (0, 0) => Ok(()),
        (keys, locks) => refuse(format!(
            "this node holds {keys} keys and {locks} locks, which joining another cluster would lose"
        )),
    }
}

/// Returns whether all `peers` already belong to this node's cluster.
async fn is_there(parts: &NodeParts<'_>, node: &Node, peers: &[String]) -> bool {
    if node.is_removed() {
        return false;
    }
    let own = node.status().cluster_id;
    for peer in peers {
        let Ok(target) = peer.parse() else {
            return false;
        };
        if !matches!(who(parts, &target).await, Ok(Some(cluster)) if cluster == own) {
            return false;
        }
    }
    true
}

/// Validates the move before anything is changed. Returns the peers to join through.
async fn check(
    parts: &NodeParts<'_>,
    node: &Node,
    peers: &[String],
) -> Result<Vec<HostPort>, ServiceError> {
    if !node.is_removed() {
        // Right after startup, the newest writes may be in the log but not yet applied.
        node.view(&ReadOptions::level(ReadLevel::Consistent))
            .await?;
    }
    may_go(node)?;
    let seeks = !parts.config.join.is_empty() || parts.config.forming != FormationMode::Alone;
    if parts.directory.is_none() && seeks {
        let why = "this node runs with -inmem and cannot roll back if the other cluster refuses it: \
                   restart it with -join";
        return Err(ServiceError::MembershipConflict(why.to_owned()));
    }
    let own = node.status().cluster_id;
    let mut targets = Vec::new();
    let mut problem = String::new();
    for peer in peers {
        let target: HostPort = peer
            .parse()
            .map_err(|error: crate::config::InvalidAddress| {
                ServiceError::InvalidArgument(error.to_string())
            })?;
        match who(parts, &target).await {
            // A removed node may return to its former cluster, as a new member.
            Ok(Some(cluster)) if cluster != own || node.is_removed() => targets.push(target),
            Ok(Some(_)) => problem = format!("{peer} is a member of this node's own cluster"),
            Ok(None) => problem = format!("{peer} is not a member of any cluster"),
            Err(error) => problem = format!("{peer}: {error}"),
        }
    }
    match targets.is_empty() {
        true => Err(ServiceError::MembershipConflict(problem)),
        false => Ok(targets),
    }
}

/// Returns the cluster of the node at an HTTP or Raft address.
async fn who(parts: &NodeParts<'_>, target: &HostPort) -> Result<Option<String>, String> {
    let raft = match who_is_at_http(parts.config, target, RESPONSE_TIMEOUT).await {
        Ok(here) => here.raft,
        Err(GetFailure::Http(HttpFailure::NoHttp | HttpFailure::RaftPort(_))) => target.to_string(),
        Err(failure) => return Err(failure.to_string()),
    };
    match who_is_at_raft(parts.config, &raft, RESPONSE_TIMEOUT).await {
        Ok(reply) => Ok(reply.cluster().map(|cluster| cluster.to_string())),
        Err(error) => Err(error.to_string()),
    }
}
