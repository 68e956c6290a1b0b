//! Starts a node from its data directory: it resumes, joins, bootstraps with other nodes, or forms
//! a cluster alone.

mod candidates;
mod copied;
mod gather;
mod identity;
pub(super) mod invitation;
pub(super) mod join;
pub(super) mod presence;
mod restored;
mod wrong_cluster;

use super::parts::{NodeParts, group, member, members_named};
use super::running::{RunningNode, start};
use crate::formation::{DirectoryId, Group, SeekerState};
use crate::raft::ClusterId;
use crate::runtime;
use crate::storage::{Formation, Identity, Storage};
use identity::{open, save_identity};
use join::JoinOptions;

pub(super) use identity::{StartupData, load};

/// How a node gets into a cluster. A `DirectoryId` is present if an earlier, unfinished start has
/// already given the data directory an id.
enum Start {
    /// The data directory has an identity.
    Resume(Identity),
    /// `-join` names members.
    Join(Option<DirectoryId>),
    /// `-cluster` or `-discover` names nodes that may have no cluster yet.
    Gather(Group, Option<SeekerState>),
    /// The node founds a cluster alone.
    Found(Option<DirectoryId>),
}

impl Start {
    fn choose(
        parts: &NodeParts<'_>,
        identity: Option<Identity>,
        earlier: Option<DirectoryId>,
    ) -> anyhow::Result<Self> {
        let (config, group) = (parts.config, group(parts.config));
        if let Some(identity) = identity {
            if !config.join.is_empty() || group.is_some() {
                tracing::info!(
                    "this node is already a member: -join and -cluster are only used to locate peers"
                );
            }
            return Ok(Self::Resume(identity));
        }
        let kept = match parts.directory {
            Some(directory) => directory.seeking()?,
            None => None,
        };
        // Keep the directory id. Other nodes may be pledged to it (see `formation`), and only a reply
        // with the same id frees them to form or join another cluster.
        let kept = kept.or_else(|| Some(SeekerState::again(earlier?, &member(config))));
        if let Some(pledged) = kept
            .as_ref()
            .filter(|kept| group.is_none() && !kept.leads())
        {
            anyhow::bail!(
                "the data directory is pledged to `{}` at {}, which may count it as a founding \
                 member: start with -cluster or -discover as before, or use an empty directory",
                pledged.pledge.name,
                pledged.pledge.raft
            );
        }
        let own = kept.as_ref().map(|kept| kept.directory);
        Ok(match group {
            _ if !config.join.is_empty() => Self::Join(own),
            Some(group) => Self::Gather(group, kept),
            None => Self::Found(own),
        })
    }
}

/// Resumes, joins or forms a cluster, and starts the node in it.
pub(super) async fn run(
    parts: &NodeParts<'_>,
    mut data: StartupData,
) -> anyhow::Result<RunningNode> {
    loop {
        let storage = data.storage;
        let gathered = match Start::choose(parts, data.identity, data.directory)? {
            Start::Resume(identity) => return resume(parts, storage, identity).await,
            Start::Join(own) => return join_named(parts, storage, own).await,
            Start::Found(own) => return found(parts, storage, own).await,
            Start::Gather(group, kept) => gather::gather(parts, group, kept, storage).await?,
        };
        match gathered {
            Some(started) => return Ok(started),
            // Loading discards the unused id of the failed join.
            None => data = load(parts.config, parts.directory, parts.metrics).await?,
        }
    }
}

async fn join_named(
    parts: &NodeParts<'_>,
    storage: Storage,
    own: Option<DirectoryId>,
) -> anyhow::Result<RunningNode> {
    let config = parts.config;
    let waiting = format!("waiting to join through {}", join::list(&config.join));
    parts.gateway.set_starting(waiting);
    parts
        .presence
        .elsewhere("it was started with -join and is waiting to be added");
    let through = JoinOptions::new(&config.join, config.join_timeout);
    let joined = invitation::join(parts, storage, through, own).await;
    joined.map_err(|failed| failed.error)
}

async fn found(
    parts: &NodeParts<'_>,
    storage: Storage,
    own: Option<DirectoryId>,
) -> anyhow::Result<RunningNode> {
    let identity = Identity {
        format: parts.config.initial_format,
        cluster: ClusterId::random(),
        id: 1,
        name: parts.config.name.clone(),
        formation: Formation::Formed,
        directory: own,
        founding: None,
        unconfirmed: false,
    };
    tracing::info!(cluster = %identity.cluster, "forming a new cluster {}", identity.cluster);
    save_identity(parts.directory, &identity)?;
    parts.presence.member(&identity);
    start(parts, storage, identity).await
}

/// Resumes as the member recorded in the data directory.
async fn resume(
    parts: &NodeParts<'_>,
    storage: Storage,
    identity: Identity,
) -> anyhow::Result<RunningNode> {
    copied::wait_for_original(parts, &identity).await?;
    parts.presence.member(&identity);
    let config = parts.config;
    let (is_unfinished, is_restored) = (identity.unconfirmed, restored::is_restored(&identity));
    let mut started = start(parts, storage, identity).await?;
    let through = members_named(config);
    if is_unfinished && !through.is_empty() {
        let finish = join::finish(config.clone(), through, started.node.clone());
        started.tasks.push(runtime::spawn(finish));
    } else if is_restored && !through.is_empty() && wrong_cluster::starts_alone(&started.node).await
    {
        started.tasks.push(restored::guard(parts, &started.node));
    } else if let Err(error) = wrong_cluster::refuse(config, &started.node).await {
        started.stop(parts.peers, "it is stopping").await;
        return Err(error);
    } else {
        let warn = wrong_cluster::warn(config.clone(), started.node.clone());
        started.tasks.push(runtime::spawn(warn));
    }
    Ok(started)
}

/// Restarts the node with its previous identity after a failed move or rejoin. Unlike a normal
/// start, this also starts a removed node, because that node was running before.
///
/// # Errors
///
/// As [`run`].
pub(super) async fn restart_previous(parts: &NodeParts<'_>) -> anyhow::Result<RunningNode> {
    if let Some(directory) = parts.directory
        && let Some(identity) = directory.identity(None)?
        && identity.formation == Formation::Removed
    {
        let storage = open(directory, parts.metrics).await?;
        parts.presence.member(&identity);
        let started = start(parts, storage, identity).await?;
        started.node.note_removed();
        return Ok(started);
    }
    restart(parts).await
}

/// Reads the data directory again and starts the node from it.
///
/// # Errors
///
/// As [`run`].
async fn restart(parts: &NodeParts<'_>) -> anyhow::Result<RunningNode> {
    let data = load(parts.config, parts.directory, parts.metrics).await?;
    run(parts, data).await
}
