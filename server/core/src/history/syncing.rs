//! Makes the history durable while it changes, so that a start after a crash rebuilds little. The writer
//! goes on during a sync.

use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

use conclave_base::runtime;
use conclave_base::util::bulk_sync::SYNC_STEP_BYTES;

use super::page::{self, SyncPoint};
use super::{History, HistoryInner, SPACE_CHECK_INTERVAL};
use crate::events::Archive as _;

/// Time from a change to its sync, unless a step's worth of pages is stored sooner.
const SYNC_DELAY: Duration = Duration::from_secs(2);

impl History {
    /// Syncs until the history is disabled. `sync_commit` makes the log's commit record of a revision
    /// durable, so that no start finds the history ahead of the state.
    pub async fn keep_synced<F: Future<Output = io::Result<()>>>(
        self,
        has_room: impl Fn() -> bool,
        sync_commit: impl Fn(u64) -> F,
    ) {
        let Some(mut synced) = self.taken().filter(|_| self.0.path.is_some()) else {
            return;
        };
        loop {
            self.reached(synced + 1).await;
            let (Ok(()) | Err(runtime::Elapsed)) =
                runtime::timeout(SYNC_DELAY, self.step_stored()).await;
            while !has_room() {
                runtime::sleep(SPACE_CHECK_INTERVAL).await;
            }
            let (closing, syncing) = (self.0.clone(), self.0.clone());
            let round = async {
                let point = runtime::blocking(move || closing.sync_point()).await??;
                let revision = point.revision;
                sync_commit(revision).await?;
                runtime::blocking(move || syncing.sync_to(&point)).await??;
                io::Result::Ok(revision)
            };
            // The history and the log report their own failures.
            let Ok(revision) = round.await else { return };
            synced = revision;
        }
    }

    async fn step_stored(&self) {
        loop {
            let progress = self.0.progress.notified();
            if self
                .0
                .store()
                .is_ok_and(|store| store.segments.unsynced_bytes() >= SYNC_STEP_BYTES)
            {
                return;
            }
            progress.await;
        }
    }
}

impl HistoryInner {
    /// Makes all archived changes durable.
    pub(super) fn sync(&self) -> io::Result<()> {
        self.sync_to(&self.sync_point()?)
    }

    fn sync_point(&self) -> io::Result<SyncPoint> {
        let mut writer = self.writer.lock();
        self.using(|store| {
            self.close_page(store, &mut writer)?;
            Ok(SyncPoint {
                revision: self.taken.load(Ordering::Acquire),
                end: store.segments.end(),
                pins: writer.pins.clone(),
            })
        })
    }

    /// Syncs the pages, and then records the point in the index.
    fn sync_to(&self, point: &SyncPoint) -> io::Result<()> {
        let mut synced = self.synced.lock();
        if point.revision < *synced {
            return Ok(());
        }
        self.using(|store| {
            store.segments.sync()?;
            page::note_synced(&store.index, point)?;
            store.index.sync()
        })?;
        *synced = point.revision;
        Ok(())
    }
}
