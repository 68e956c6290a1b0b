//! Keeps the [`LowerBound`] of a running node up to date. No request waits for it, and a failed write
//! stops nothing.

use std::path::PathBuf;
use std::time::Duration;

use conclave_base::runtime::{self, clock};
use conclave_core::node::Node;
use conclave_core::storage::{Identity, LogStore, LowerBound};
use futures::FutureExt as _;
use tokio::sync::oneshot;
use tokio_util::task::AbortOnDropHandle;

/// A new term, membership or verdict of divergence is recorded within this time.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Minimum interval between writes for new entries alone, and after a failed write.
const MIN_WRITE_INTERVAL: Duration = Duration::from_secs(2);
/// Longest wait for the last write when the node stops.
pub(super) const FINISH_WAIT: Duration = Duration::from_secs(3);

/// The task that writes the bound. Dropping it stops the task.
#[derive(Debug)]
pub(super) struct BoundRecorder {
    finish: oneshot::Sender<()>,
    task: AbortOnDropHandle<()>,
}

impl BoundRecorder {
    pub(super) fn start(
        directory: PathBuf,
        identity: &Identity,
        node: Node,
        log: LogStore,
    ) -> Self {
        let stored = LowerBound::of(&directory, identity);
        let stored = stored.unwrap_or_else(|| LowerBound::empty(identity));
        let writer = BoundWriter {
            directory,
            node,
            log,
            stored,
            has_failed: false,
        };
        let (finish, finished) = oneshot::channel();
        let task = AbortOnDropHandle::new(tokio::spawn(writer.run(finished).boxed()));
        Self { finish, task }
    }

    /// Records the end of the closed log, and waits up to `limit` for that.
    pub(super) async fn finish(self, limit: Duration) {
        drop(self.finish);
        drop(tokio::time::timeout(limit, self.task).await);
    }
}

struct BoundWriter {
    directory: PathBuf,
    node: Node,
    log: LogStore,
    stored: LowerBound,
    has_failed: bool,
}

impl BoundWriter {
    async fn run(mut self, mut finished: oneshot::Receiver<()>) {
        let mut due = clock::now();
        loop {
            tokio::select! {
                biased;
                _ = &mut finished => break,
                () = runtime::sleep_aligned(POLL_INTERVAL) => {}
            }
            let bound = self.current();
            let is_urgent = bound.position.term != self.stored.position.term
                || bound.members != self.stored.members
                || bound.diverged_at != self.stored.diverged_at;
            if bound != self.stored && (clock::now() >= due || is_urgent && !self.has_failed) {
                due = clock::now() + MIN_WRITE_INTERVAL;
                self.write(bound).await;
            }
        }
        let bound = self.current();
        if bound != self.stored {
            self.write(bound).await;
        }
    }

    fn current(&self) -> LowerBound {
        let mut bound = self.stored.clone();
        bound.diverged_at = self.node.diverged_at();
        if let Some(position) = self.log.synced_position() {
            bound.position = position;
            bound.older_copy = false;
            let members = self.node.members();
            if !members.is_empty() {
                bound.members = members;
                bound.read_replicas = self.node.read_replicas();
                bound.in_memory = self.node.members_in_memory();
            }
        }
        bound
    }

    async fn write(&mut self, bound: LowerBound) {
        let directory = self.directory.clone();
        let write = move || bound.write(&directory).map(|()| bound);
        let written = runtime::blocking(write).await.flatten();
        let had_failed = std::mem::replace(&mut self.has_failed, written.is_err());
        match written {
            Ok(bound) => self.stored = bound,
            Err(_) if had_failed => {}
            Err(error) => tracing::warn!(
                "cannot write the file `lower-bound` in `{}`: {error}. Until that works, a later \
                 start may not notice lost log files, or forget a divergence",
                self.directory.display()
            ),
        }
    }
}
