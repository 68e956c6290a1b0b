//! Reads a node's identity from its data directory, and saves a new one.

use std::io;
use std::time::Duration;

use anyhow::Context as _;

use crate::app::parts::group;
use crate::config::Config;
use crate::formation::DirectoryId;
use crate::metrics::Metrics;
use crate::runtime::clock;
use crate::storage::{DataDirectory, DirectoryError, Formation, Identity, Storage};

/// How long the tasks of a stopped node may take to close its log.
const LOG_CLOSE_WAIT: Duration = Duration::from_secs(5);
const LOG_CLOSE_PAUSE: Duration = Duration::from_millis(10);

/// The contents of the data directory at startup.
pub(in crate::app) struct StartupData {
    /// `None` if the node has no identity yet.
    pub(in crate::app) identity: Option<Identity>,
    /// The directory id from before a failed join.
    pub(super) directory: Option<DirectoryId>,
    pub(in crate::app) storage: Storage,
}

/// Opens the storage and reads the node's identity.
pub(in crate::app) async fn load(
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
        let group = group(config);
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
            && group(config).is_none()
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
pub(super) async fn open(directory: &DataDirectory, metrics: &Metrics) -> io::Result<Storage> {
    let until = clock::now() + LOG_CLOSE_WAIT;
    loop {
        match Storage::open(directory, metrics.clone()) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock && clock::now() < until => {
                tokio::time::sleep(LOG_CLOSE_PAUSE).await;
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
    let never_voted = storage.log.never_voted(removed.id).await?;
    storage.log.close().await;
    Ok(never_voted)
}

/// Persists an identity before it is used (invariant 10 in `docs/architecture.md`). Afterwards the
/// previous identity can no longer be restored.
pub(super) fn save_identity(
    directory: Option<&DataDirectory>,
    identity: &Identity,
) -> anyhow::Result<()> {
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
