//! Snapshots that shorten the next start: one after a quiet time, and one before a clean stop.

use std::sync::atomic::Ordering;
use std::time::Duration;

use conclave_base::runtime;

use super::Node;

/// A node is quiet after this long without a change of a key, a lock or a member.
const QUIET_TIME: Duration = Duration::from_secs(10);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Node {
    /// Considers one snapshot in each quiet time. Ticks and renewals neither end nor start one.
    pub(super) async fn snapshot_when_quiet(self) {
        let (mut seen, mut quiet_for) = (0, Duration::ZERO);
        loop {
            runtime::sleep(CHECK_INTERVAL).await;
            let changes = self.0.consensus.published().applied_changes();
            let is_quiet = std::mem::replace(&mut seen, changes) == changes;
            quiet_for = if is_quiet {
                quiet_for + CHECK_INTERVAL
            } else {
                Duration::ZERO
            };
            if quiet_for == QUIET_TIME {
                self.snapshot_for_next_start().await;
            }
        }
    }

    /// Takes a snapshot if that halves the next start. Waits for the history without a timeout. Cancel
    /// safe. Ends this node's ticks, because its clients can no longer renew their leases and locks.
    pub async fn snapshot_before_stop(&self) {
        self.0.is_stopping.store(true, Ordering::Relaxed);
        self.snapshot_for_next_start().await;
    }

    async fn snapshot_for_next_start(&self) {
        let (consensus, published) = (&self.0.consensus, self.0.consensus.published());
        let is_worthwhile = published.snapshot_halves_start()
            && published.snapshot_backlog().0 >= self.0.options.raft.restart_snapshot_log_bytes
            && !self.is_removed();
        if !is_worthwhile || consensus.syncs().stalled_for().is_some() {
            return;
        }
        let has_room = consensus.disk().status().is_some() && consensus.has_room_for_snapshot();
        // Replaying the log may repair a diverged state. A snapshot would keep that state.
        if !has_room || self.check_replicas().await.is_err() {
            return;
        }
        published
            .events()
            .archived(published.position().applied_index)
            .await;
        match self.snapshot().await {
            Ok(index) => {
                tracing::info!("took a snapshot at log index {index}, to shorten the next start")
            }
            Err(error) => {
                tracing::warn!(%error, "cannot take a snapshot for the next start: {error}")
            }
        }
    }
}
