//! Starts a node from its data directory: it resumes, joins, bootstraps with other nodes, or forms
//! a cluster alone.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use tokio::sync::{mpsc, oneshot};

use super::join::JoinOptions;
use super::presence::Presence;
use super::start::{RunningNode, start_node};
use super::{copied, gather, join, strangers};
use crate::clock;
use crate::config::{Config, FormationMode, HostPort};
use crate::discovery::Discovery;
use crate::formation::{DirectoryId, SeekerState};
use crate::http::Edge;
use crate::metrics::Metrics;
use crate::multi::Multi;
use crate::network::{InviteHandler, PeerServer};
use crate::node::Invitation;
use crate::raft::{ClusterId, Member};
use crate::runtime;
use crate::storage::{DataDirectory, DirectoryError, Formation, Identity, Storage};

/// How long to wait, after a failed join request, for a membership that contains this node anyway.
const SHOWN: Duration = Duration::from_secs(5);

/// How long the tasks of a stopped node may take to close its log.
const LET_GO: Duration = Duration::from_secs(5);
const LET_GO_PAUSE: Duration = Duration::from_millis(10);

/// The components that exist before the node has an identity.
pub(super) struct NodeParts<'a> {
    pub(super) config: &'a Config,
    pub(super) directory: Option<&'a DataDirectory>,
    pub(super) peers: &'a PeerServer,
    pub(super) edge: &'a Edge,
    pub(super) metrics: &'a Metrics,
    pub(super) multi: &'a Multi,
    pub(super) presence: &'a Presence,
    pub(super) discovery: Option<&'a Discovery>,
}

/// An invitation and the channel for its result.
struct PendingInvite {
    invitation: Invitation,
    reply: oneshot::Sender<Result<(), String>>,
}

/// The contents of the data directory at startup.
pub(super) struct StartupData {
    /// `None` if the node has no identity yet.
    pub(super) identity: Option<Identity>,
    /// The directory id from before a failed join.
    directory: Option<DirectoryId>,
    pub(super) storage: Storage,
}

/// Opens the storage and reads the node's identity.
pub(super) async fn find(
    config: &Config,
    directory: Option<&DataDirectory>,
    metrics: &Metrics,
) -> anyhow::Result<StartupData> {
    let Some(directory) = directory else {
        return Ok(StartupData {
            identity: None,
            directory: None,
            storage: Storage::in_memory(),
        });
    };
    let name = config.name_given.then_some(config.name.as_str());
    let mut identity = directory.identity(name)?;
    let mut known = None;
    if let Some(removed) = identity.take_if(|it| it.formation == Formation::Removed) {
        let group = gather::group(config);
        let seeks = !config.join.is_empty() || group.is_some_and(|group| group.needs_others());
        if !seeks || !was_never_added(directory, &removed, metrics).await? {
            return Err(DirectoryError::Removed {
                path: directory.path().to_owned(),
                name: removed.name,
                cluster: removed.cluster,
            }
            .into());
        }
        // If the process restarts before the node has a new id, these files are moved back.
        let left = directory
            .set_aside()
            .context("cannot move the files of an unfinished join to a `left-N` folder")?;
        tracing::warn!(
            "cluster {} never added this node: moved its files to `{}`, joining again",
            removed.cluster,
            left.display()
        );
        known = removed.directory;
    }
    let storage = open(directory, metrics).await?;
    // If a join was interrupted before the first log entry, the node has never voted or
    // acknowledged anything. Its id is then safe to discard, and the next join assigns a new one.
    let unused =
        |identity: &Identity| identity.formation == Formation::Joined && storage.log.is_unused();
    if identity.is_none() && !storage.log.is_unused() {
        return Err(DirectoryError::IdentityLost(directory.path().to_owned()).into());
    }
    if identity.as_ref().is_some_and(unused) {
        if let Some(invited) = &identity
            && config.join.is_empty()
            && gather::group(config).is_none()
        {
            anyhow::bail!(
                "data directory `{}` was invited to cluster {} as `{}`, but the join was never \
                 finished. Start the node with -join and a member's address, or with its previous \
                 flags. The directory holds no data, so you can also empty it",
                directory.path().display(),
                invited.cluster,
                invited.name
            );
        }
        return Ok(StartupData {
            directory: identity.and_then(|identity| identity.directory),
            identity: None,
            storage,
        });
    }
    Ok(StartupData {
        identity,
        directory: known,
        storage,
    })
}

/// Opens the storage, retrying while the log is in use. This process holds the directory lock, so
/// only tasks of a node that has just stopped can have the log open.
async fn open(directory: &DataDirectory, metrics: &Metrics) -> io::Result<Storage> {
    let until = clock::now() + LET_GO;
    loop {
        match Storage::open(directory, metrics.clone()) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock && clock::now() < until => {
                tokio::time::sleep(LET_GO_PAUSE).await;
            }
            opened => return opened,
        }
    }
}

/// Returns true if a removed node was only ever invited: it never saw itself in a committed
/// membership, and no membership in its log makes it a voter. No quorum depends on its data.
async fn was_never_added(
    directory: &DataDirectory,
    removed: &Identity,
    metrics: &Metrics,
) -> anyhow::Result<bool> {
    if !removed.unconfirmed {
        return Ok(false);
    }
    let storage = open(directory, metrics).await?;
    Ok(storage.log.never_voted(removed.id).await?)
}

/// Resumes, joins or forms a cluster, and starts the node in it.
pub(super) async fn form(parts: &NodeParts<'_>, found: StartupData) -> anyhow::Result<RunningNode> {
    let NodeParts {
        config, directory, ..
    } = parts;
    let group = gather::group(config);
    let storage = found.storage;
    if let Some(identity) = found.identity {
        if !config.join.is_empty() || group.is_some() {
            tracing::info!(
                "this node is already a member: -join and -cluster are only used to locate peers"
            );
        }
        return resume(parts, storage, identity).await;
    }
    let kept = match directory {
        Some(directory) => directory.seeking()?,
        None => None,
    };
    // Keep the directory id. Other nodes may be pledged to it (see `formation`), and only a reply
    // with the same id frees them to form or join another cluster.
    let kept = kept.or_else(|| Some(SeekerState::again(found.directory?, &member(config))));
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
    if !config.join.is_empty() {
        parts.edge.set_starting(format!(
            "waiting to join through {}",
            join::list(&config.join)
        ));
        parts
            .presence
            .elsewhere("it was started with -join and is waiting to be added");
        let through = JoinOptions::new(&config.join, config.join_timeout);
        let joined = join(parts, storage, through, own).await;
        return joined.map_err(|failed| failed.error);
    }
    if let Some(group) = group {
        return gather::gather(parts, group, kept, storage).await;
    }
    let identity = Identity {
        cluster: ClusterId::random(),
        id: 1,
        name: config.name.clone(),
        formation: Formation::Formed,
        directory: own,
        founding: None,
        unconfirmed: false,
    };
    tracing::info!(cluster = %identity.cluster, "forming a new cluster {}", identity.cluster);
    keep(*directory, &identity)?;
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
    let is_unfinished = identity.unconfirmed;
    let mut started = start(parts, storage, identity).await?;
    let through = members_named(config);
    if is_unfinished && !through.is_empty() {
        let finish = join::finish(config.clone(), through, started.node.clone());
        started.tasks.push(runtime::spawn(finish));
    } else if let Err(error) = strangers::refuse(config, &started.node).await {
        started.stop(parts.peers, "it is stopping").await;
        return Err(error);
    } else {
        let warn = strangers::warn(config.clone(), started.node.clone());
        started.tasks.push(runtime::spawn(warn));
    }
    Ok(started)
}

/// Returns the peer addresses from `-join` or `-cluster`.
pub(super) fn members_named(config: &Config) -> Vec<HostPort> {
    match &config.forming {
        _ if !config.join.is_empty() => config.join.clone(),
        FormationMode::List(list) => list
            .iter()
            .filter(|one| **one != config.http)
            .cloned()
            .collect(),
        FormationMode::Alone | FormationMode::Discover { .. } => Vec::new(),
    }
}

/// Restarts the node with its previous identity after a failed move or rejoin. Unlike a normal
/// start, this also starts a removed node, because that node was running before.
///
/// # Errors
///
/// As [`form`].
pub(super) async fn back(parts: &NodeParts<'_>) -> anyhow::Result<RunningNode> {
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
    again(parts).await
}

/// Reads the data directory again and starts the node from it.
///
/// # Errors
///
/// As [`form`].
pub(super) async fn again(parts: &NodeParts<'_>) -> anyhow::Result<RunningNode> {
    let found = find(parts.config, parts.directory, parts.metrics).await?;
    form(parts, found).await
}

/// Persists an identity before it is used (invariant 10 in `docs/architecture.md`). Afterwards the
/// previous identity can no longer be restored.
pub(super) fn keep(directory: Option<&DataDirectory>, identity: &Identity) -> anyhow::Result<()> {
    let Some(directory) = directory else {
        return Ok(());
    };
    directory
        .write_identity(identity)
        .context("cannot write the node's identity")?;
    directory
        .end_move()
        .context("cannot finish the move to another cluster")
}

/// Starts the node with this identity.
pub(super) async fn start(
    parts: &NodeParts<'_>,
    storage: Storage,
    identity: Identity,
) -> anyhow::Result<RunningNode> {
    let http = parts.config.http.to_string();
    if let Some(directory) = parts.directory
        && directory.last_address().as_ref() != Some(&http)
        && let Err(error) = directory.note_address(&http)
    {
        // Not fatal: a node must be able to start on a full disk.
        tracing::warn!(%error, "cannot record this node's address in the data directory: {error}");
    }
    let keeping = (parts.metrics, parts.multi);
    let started = start_node(parts.config, storage, identity, parts.peers, keeping).await?;
    parts.presence.runs(&started.node);
    Ok(started)
}

/// Requests to join, persists the identity from the invitation, and starts the node with it.
///
/// # Errors
///
/// The cluster refuses this node, or the join times out.
pub(super) async fn join(
    parts: &NodeParts<'_>,
    storage: Storage,
    through: JoinOptions<'_>,
    directory: Option<DirectoryId>,
) -> Result<RunningNode, NotJoined> {
    let (invite, mut invitations) = mpsc::channel::<PendingInvite>(1);
    parts
        .peers
        .wait_for_invitation(member(parts.config), take_invitations(invite));
    let until = clock::now() + through.limit;
    let asking = join::ask(parts.config, through);
    tokio::pin!(asking);
    let first = tokio::select! {
        biased;
        invited = invitations.recv() => Ok((invited, false)),
        answer = &mut asking => match answer {
            // A cluster always invites a node before adding it.
            Ok(()) => Ok((invitations.recv().await, true)),
            Err(error) => Err(error.into()),
        },
    };
    let (invited, has_answered) = match first {
        Ok((Some(invited), has_answered)) => (invited, has_answered),
        Ok((None, _)) => return Err(NotJoined::before(storage, "the Raft listener stopped")),
        Err(error) => {
            return Err(NotJoined {
                error,
                storage: Some(storage),
            });
        }
    };
    let PendingInvite { invitation, reply } = invited;
    let leader = invitation.leader.clone();
    let adopted = adopt(parts, storage, invitation, directory).await;
    let started = adopted.map_err(NotJoined::after)?;
    // If the leader has gone meanwhile, the join is retried below or at the next start.
    drop(reply.send(Ok(())));
    if !has_answered {
        // Also watch the membership: someone else's join request may have added this node, or the
        // response may be lost.
        let again = |limit| join::ask(parts.config, JoinOptions { limit, ..through });
        let answer = join::ask_on(asking, started.node.added(), again, until).await;
        if let Err(error) = answer
            && tokio::time::timeout(SHOWN, started.node.added())
                .await
                .is_err()
        {
            let why = "its join was not finished";
            parts.presence.elsewhere(why);
            started.stop(parts.peers, why).await;
            return Err(NotJoined::after(error.into()));
        }
    }
    tracing::info!(%leader, "joined through `{leader}` and catching up");
    Ok(started)
}

pub(super) struct NotJoined {
    pub(super) error: anyhow::Error,
    /// The unchanged storage, if nothing was written.
    pub(super) storage: Option<Storage>,
}

impl NotJoined {
    fn before(storage: Storage, why: &'static str) -> Self {
        Self {
            error: anyhow::anyhow!(why),
            storage: Some(storage),
        }
    }

    const fn after(error: anyhow::Error) -> Self {
        Self {
            error,
            storage: None,
        }
    }
}

fn take_invitations(invite: mpsc::Sender<PendingInvite>) -> InviteHandler {
    let gone = || "the node has abandoned this join".to_owned();
    Arc::new(move |invitation| {
        let invite = invite.clone();
        Box::pin(async move {
            let (reply, replied) = oneshot::channel();
            invite
                .send(PendingInvite { invitation, reply })
                .await
                .map_err(|_closed| gone())?;
            replied.await.map_err(|_closed| gone())?
        })
    })
}

async fn adopt(
    parts: &NodeParts<'_>,
    storage: Storage,
    invitation: Invitation,
    directory: Option<DirectoryId>,
) -> anyhow::Result<RunningNode> {
    let identity = Identity {
        cluster: invitation.cluster,
        id: invitation.id,
        name: parts.config.name.clone(),
        formation: Formation::Joined,
        directory,
        founding: None,
        unconfirmed: true,
    };
    keep(parts.directory, &identity)?;
    parts.presence.member(&identity);
    start(parts, storage, identity).await
}

/// Returns this node's membership entry.
pub(super) fn member(config: &Config) -> Member {
    Member {
        name: config.name.clone(),
        http: config.http.to_string(),
        raft: config.raft.to_string(),
    }
}
