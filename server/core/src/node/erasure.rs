//! Removes from this node what the cluster has erased.
//!
//! Applying the erasure hides the earlier changes from new readers. This task then takes them from the
//! open streams, and deletes every file that may hold one: the history's older segments, the older
//! snapshot, the log's older files, and the older files of the multi-master keys.
//!
//! Nothing records the progress on disk. Each step finds out from the files whether it is done, so a
//! start simply runs all steps again. The task never gives up, and the status says what stops it.

use std::error::Error;
use std::time::Duration;

use conclave_base::runtime;
use conclave_shared::api::cluster::DiskState;
use conclave_shared::api::history::ErasureStatus;
use futures::future::BoxFuture;

use super::Node;

/// Time for open streams to pass the floor, and for followers to get the log that will be purged.
const GRACE_TIME: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

type Obstacle = Box<dyn Error + Send + Sync>;

/// Removes the deleted and replaced values from a node's multi-master files, or returns the obstacle.
pub type MultiEraser = Box<dyn Fn(Node) -> BoxFuture<'static, Result<(), String>> + Send + Sync>;

/// How far this process has come.
#[derive(Debug, Clone, Default)]
pub(super) struct ErasureProgress {
    finished: u64,
    set_aside: Vec<String>,
    obstacle: Option<String>,
}

impl Node {
    /// Attaches the last step of an erasure. Later calls are ignored.
    pub fn attach_multi_eraser(&self, eraser: MultiEraser) {
        drop(self.0.multi_eraser.set(eraser));
    }

    /// Returns the last revision whose changes are erased, or 0.
    #[must_use]
    pub fn erased_revision(&self) -> u64 {
        self.0.consensus.published().events().erased()
    }

    fn erasure_floor(&self) -> u64 {
        let published = self.0.consensus.published();
        published.read(|view| view.state.erased_index())
    }

    pub(super) fn erasure_status(&self) -> Option<ErasureStatus> {
        let floor = self.erasure_floor();
        let progress = self.0.erasure.lock().clone();
        (floor > 0).then_some(ErasureStatus {
            floor,
            finished: progress.finished,
            set_aside: progress.set_aside,
            obstacle: progress.obstacle,
        })
    }

    /// Carries out each erasure that the state has. Runs until dropped.
    pub(super) async fn keep_erasing(self) {
        let published = self.0.consensus.published();
        loop {
            let finished = self.0.erasure.lock().finished;
            published.erased_above(finished).await;
            let (floor, revision) =
                published.read(|it| (it.state.erased_index(), it.state.erased_revision()));

            // The sooner a new log file begins, the fewer later entries are purged with the old ones.
            // A failure shows again below.
            drop(self.separate_log(floor).await);
            runtime::sleep(GRACE_TIME).await;
            published.events().drop_erased(revision);
            self.delete_files_until_done(floor).await;
        }
    }

    /// Also returns when a later erasure has been applied, which includes this one.
    async fn delete_files_until_done(&self, floor: u64) {
        loop {
            let pause = match self.delete_files(floor).await {
                Ok(Some(set_aside)) => {
                    tracing::info!("this node has erased its history up to log index {floor}");
                    *self.0.erasure.lock() = ErasureProgress {
                        finished: floor,
                        set_aside,
                        obstacle: None,
                    };
                    return;
                }
                Ok(None) => {
                    self.0.erasure.lock().obstacle = None;
                    CHECK_INTERVAL
                }
                Err(obstacle) => {
                    self.note_obstacle(&obstacle.to_string());
                    RETRY_INTERVAL
                }
            };
            if self.erasure_floor() > floor {
                return;
            }
            runtime::sleep(pause).await;
        }
    }

    fn note_obstacle(&self, text: &str) {
        let before = self.0.erasure.lock().obstacle.replace(text.to_owned());
        if before.as_deref() != Some(text) {
            tracing::warn!("this node's files may still have erased values: {text}");
        }
    }

    /// Does what can be done now. Returns the folders that were set aside, once all files are gone.
    async fn delete_files(&self, floor: u64) -> Result<Option<Vec<String>>, Obstacle> {
        let consensus = &self.0.consensus;

        // A failed write would disable the history.
        if consensus.disk().state() == DiskState::Full {
            return Err("the disk is full".into());
        }
        let events = consensus.published().events().clone();
        let history = runtime::blocking(move || events.delete_erased()).await?;

        // A disabled history must not keep the log's values too.
        let is_log_gone = self.purge_erased_log(floor).await?;
        history?;
        if !is_log_gone {
            return Ok(None);
        }

        // The log is purged beyond the floor, so the current snapshot is a later one.
        let files = &consensus.erasable_files;
        let set_aside = files.delete_older_snapshots().await?;
        if let Some(erase_multi) = self.0.multi_eraser.get() {
            erase_multi(self.clone()).await?;
        }
        Ok(Some(set_aside))
    }

    async fn separate_log(&self, floor: u64) -> std::io::Result<Option<u64>> {
        let consensus = &self.0.consensus;
        let purged = consensus.progress().purged;
        consensus.erasable_files.separate_log(floor, purged).await
    }

    /// Takes the next step towards deleting the log's older files. Returns true once they are gone.
    async fn purge_erased_log(&self, floor: u64) -> Result<bool, Obstacle> {
        let consensus = &self.0.consensus;
        let Some(last) = self.separate_log(floor).await? else {
            return Ok(true);
        };

        // Replaying the log may repair a diverged state. A snapshot would keep that state.
        if self.has_diverged() {
            return Err("its data has diverged; replace the node".into());
        }
        consensus.erase_log(last);
        if consensus.progress().snapshot >= last {
            return Ok(false);
        }
        if consensus.published().position().applied_index < last {
            return Err(format!("it has not applied the log up to index {last}").into());
        }
        if !consensus.has_room_for_snapshot() {
            return Err("the disk has no room for a snapshot".into());
        }
        self.snapshot().await?;
        Ok(false)
    }
}
