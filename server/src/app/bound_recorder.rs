//! Keeps the [`LowerBound`] of a running node up to date. No request waits for it, and a failed write
//! stops nothing.

use std::path::PathBuf;
use std::time::Duration;

use conclave_shared::MemberAddress;
use tokio::sync::oneshot;
use tokio_util::task::AbortOnDropHandle;

use crate::node::Node;
use crate::runtime::{self, clock};
use crate::storage::{Identity, LogStore, LowerBound};

/// A new term or membership is recorded within this time.
const POLL: Duration = Duration::from_millis(100);
/// Minimum interval between writes for new entries alone, and after a failed write.
const INTERVAL: Duration = Duration::from_secs(2);
/// Longest wait for the last write when the node stops.
const FINISH_WAIT: Duration = Duration::from_secs(3);

/// Another member's evidence that this node's files are an older copy.
#[derive(Debug, Clone)]
pub(super) struct OlderCopy {
    /// The last entry that this node is known to have acknowledged; 0 if unknown.
    pub(super) confirmed: u64,
    /// The membership of that member.
    pub(super) members: Vec<MemberAddress>,
    pub(super) reason: String,
}

/// The task that writes the bound. Dropping it stops the task.
#[derive(Debug)]
pub(super) struct BoundRecorder {
    finish: oneshot::Sender<Option<OlderCopy>>,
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
        let task = AbortOnDropHandle::new(tokio::spawn(writer.run(finished)));
        Self { finish, task }
    }

    /// Records the end of the closed log. For an older copy, records a bound beyond that end.
    pub(super) async fn finish(self, older_copy: Option<OlderCopy>) {
        let limit = older_copy.as_ref().map_or(FINISH_WAIT, |_| Duration::MAX);
        drop(self.finish.send(older_copy));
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
    async fn run(mut self, mut finished: oneshot::Receiver<Option<OlderCopy>>) {
        let mut due = clock::now();
        let older_copy = loop {
            if let Ok(older_copy) = tokio::time::timeout(POLL, &mut finished).await {
                break older_copy.ok().flatten();
            }
            let bound = self.current();
            let is_urgent = bound.position.term != self.stored.position.term
                || bound.members != self.stored.members;
            if bound != self.stored && (clock::now() >= due || is_urgent && !self.has_failed) {
                due = clock::now() + INTERVAL;
                self.write(bound).await;
            }
        };
        let mut bound = self.current();
        if let Some(copy) = older_copy {
            // The copy may have written entries of its own, beyond the confirmed index.
            bound.position.commit_index = copy.confirmed.max(self.log.next_index());
            bound.older_copy = true;
            bound.members = copy.members;
        }
        if bound != self.stored {
            self.write(bound).await;
        }
    }

    fn current(&self) -> LowerBound {
        let mut bound = self.stored.clone();
        if let Some(position) = self.log.synced_position() {
            bound.position = position;
            bound.older_copy = false;
            let members = self.node.members();
            if !members.is_empty() {
                bound.members = members;
                bound.read_replicas = self.node.read_replicas();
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
                 start may not notice lost log files",
                self.directory.display()
            ),
        }
    }
}
