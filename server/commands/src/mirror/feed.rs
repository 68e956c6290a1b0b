//! Keeps a folder's keys in memory, always as they were at one revision.

use std::io;
use std::time::Duration;

use conclave_base::runtime::clock;
use conclave_client::{Conclave, ErrorCause, Update};
use conclave_shared::NodeStatus;
use futures::{FutureExt as _, StreamExt as _};
use tokio::sync::watch::{Receiver, Ref, Sender, channel};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::MirrorFiles;
use crate::folders::read_folder;
use crate::notices::Notices;
use crate::say;
use crate::tool::{Status, ToolError};
use crate::watch::BURST_TIMEOUTS;

/// Pause before a failed read of the folder is repeated.
const READ_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Time for which a proxy is asked for a status that it does not pass on.
const PROXY_WAIT: Duration = Duration::from_secs(1);
/// Most reads of a folder while the cluster's id changes.
const MAX_READS: usize = 3;

const STALE_NOTE: &str = "the first files are one node's copy, and may be old";

#[derive(Default)]
pub(super) struct MirroredFolder {
    /// The cluster's id and the folder's name, each on a line.
    pub(super) origin: String,
    pub(super) revision: u64,
    pub(super) keys: MirrorFiles,
}

impl MirroredFolder {
    pub(super) async fn read(cluster: &Conclave, folder: &str) -> Result<Self, ToolError> {
        // A listing does not name its cluster, so the id must be the same before and after it.
        let mut id = cluster_id(cluster).await?;
        for _ in 0..MAX_READS {
            let (revision, keys) = read_folder(cluster, folder).await?;
            let before = std::mem::replace(&mut id, cluster_id(cluster).await?);
            if before != id {
                continue;
            }
            // Without an id, only the changes that follow this listing count as the same cluster's.
            let id = id.unwrap_or_else(|| format!("unknown-{}", clock::wall_ms()));
            let keys = keys
                .into_iter()
                .filter_map(|(key, value)| Some((name_in(folder, &key)?, value.bytes.into())));
            return Ok(Self {
                origin: format!("{id}\n{folder}\n"),
                revision,
                keys: keys.collect(),
            });
        }
        Err(ToolError::new(
            Status::Unavailable,
            "the addresses lead to several clusters; check --addr",
        ))
    }

    /// Reads a node's own copy if the cluster is away. `stale` is a client of that level.
    pub(super) async fn read_or_stale(
        cluster: &Conclave,
        stale: Option<&Conclave>,
        folder: &str,
    ) -> Result<Self, ToolError> {
        let read = Self::read(cluster, folder).await;
        if let (Err(error), Some(stale)) = (&read, stale)
            && error.status == Status::Unavailable
            && let Some(state) = Self::read_stale(stale, folder).await
        {
            say(&format!("warning: {STALE_NOTE}: {error}"));
            return Ok(state);
        }
        read
    }

    /// The consistent read reports errors. A copy without keys is of no use to a program.
    async fn read_stale(stale: &Conclave, folder: &str) -> Option<Self> {
        let read = Box::pin(Self::read(stale, folder)).await;
        read.ok().filter(|it| !it.keys.is_empty())
    }

    async fn read_when_available(
        cluster: &Conclave,
        folder: &str,
        notices: &Notices,
    ) -> Result<Self, ToolError> {
        loop {
            match Self::read(cluster, folder).await {
                Err(error) if error.status == Status::Unavailable => {
                    notices
                        .begin_trouble(&format!("cannot read the folder; still trying: {error}"));
                    sleep(READ_RETRY_DELAY).await;
                }
                result => return result.inspect(|_| notices.end_outage()),
            }
        }
    }
}

/// Returns `None` behind a proxy that does not pass on the status.
async fn cluster_id(cluster: &Conclave) -> Result<Option<String>, ToolError> {
    let request = cluster.request("GET", "/api/status");
    let response = match request.clone().timeout(PROXY_WAIT).send().await {
        Ok(response) => response,
        Err(error) if error.known_cause() == Some(ErrorCause::NotANode) => return Ok(None),
        Err(_) => request.send().await?,
    };
    Ok(response.json::<NodeStatus>().ok().map(|it| it.cluster_id))
}

fn name_in(folder: &str, key: &[u8]) -> Option<Vec<u8>> {
    key.strip_prefix(folder.as_bytes()).map(Vec::from)
}

/// A task that follows the folder. Changes do not queue up: only the newest state is kept.
pub(super) struct FolderFeed {
    state: Receiver<MirroredFolder>,
    task: JoinHandle<Result<(), ToolError>>,
}

impl FolderFeed {
    /// With `stale`, a client of that level, the first state is a node's own copy if the cluster is away.
    pub(super) fn start(
        cluster: &Conclave,
        stale: Option<Conclave>,
        folder: String,
        notices: &Notices,
    ) -> Self {
        let (cluster, notices) = (cluster.clone(), notices.clone());
        let (sender, state) = channel(MirroredFolder::default());
        let task = tokio::spawn(async move {
            let mut following = follow(&cluster, &folder, &notices, &sender).boxed();
            let mut first_state = sender.subscribe();
            tokio::select! {
                biased;
                ended = &mut following => return ended,
                _ = first_state.changed() => {}
                Some(state) = stale_in_outage(stale, &folder, &notices) => {
                    say(STALE_NOTE);
                    sender.send_replace(state);
                }
            }
            following.await
        });
        Self { state, task }
    }

    /// Waits at most `limit` for a change, and then for the end of its burst. Returns whether one came.
    pub(super) async fn next_burst(&mut self, limit: Duration) -> Result<bool, ToolError> {
        let Ok(changed) = timeout(limit, self.state.changed()).await else {
            return Ok(false);
        };
        if changed.is_err() {
            (&mut self.task)
                .await
                .map_err(|error| ToolError::system(io::Error::other(error)))??;
            return Err(ToolError::new(Status::Unavailable, "the watch has ended"));
        }
        let burst = async {
            while let Ok(Ok(())) = timeout(BURST_TIMEOUTS.0, self.state.changed()).await {}
        };
        drop(timeout(BURST_TIMEOUTS.1, burst).await);
        Ok(true)
    }

    pub(super) fn state(&mut self) -> Ref<'_, MirroredFolder> {
        self.state.borrow_and_update()
    }
}

/// Waits until the cluster is away and a node has a copy of the folder.
async fn stale_in_outage(
    stale: Option<Conclave>,
    folder: &str,
    notices: &Notices,
) -> Option<MirroredFolder> {
    let stale = stale?;
    loop {
        sleep(READ_RETRY_DELAY).await;
        if notices.is_in_trouble()
            && let Some(state) = MirroredFolder::read_stale(&stale, folder).await
        {
            return Some(state);
        }
    }
}

async fn follow(
    cluster: &Conclave,
    folder: &str,
    notices: &Notices,
    state: &Sender<MirroredFolder>,
) -> Result<(), ToolError> {
    let watch = cluster.watch(folder).with_state().with_progress();
    let mut watch = watch.wait_for_cluster().on_outage(notices.on_outage());
    let mut pending = Vec::new();
    while let Some(update) = watch.next().await {
        match update? {
            // The keys of a reset may be from a node that is behind.
            Update::Reset(unused) => {
                drop(unused);
                state.send_replace(
                    MirroredFolder::read_when_available(cluster, folder, notices).await?,
                );
            }
            Update::Change(change) if change.revision > state.borrow().revision => {
                pending.push(change)
            }
            Update::Progress(_) if !pending.is_empty() => state.send_modify(|state| {
                for change in pending.drain(..) {
                    state.revision = change.revision;
                    match (name_in(folder, change.key_bytes()), change.record) {
                        (Some(name), Some(record)) => drop(state.keys.insert(name, record.value)),
                        (Some(name), None) => drop(state.keys.remove(&name)),
                        (None, _) => {}
                    }
                }
            }),
            _ => {}
        }
    }
    Ok(())
}
