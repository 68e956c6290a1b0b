//! Runs reads of past revisions off the connection's thread, a limited number at a time.

use std::sync::Arc;
use std::time::Duration;

use crate::events::{Events, MissingChanges, PastKeys};
use crate::node::{Node, ServiceError};
use crate::runtime;
use crate::state::{Span, StateView};

/// Reads that may run at once. Each occupies a thread, even on a hung disk.
pub(super) const CONCURRENT_READS: usize = 8;
const TURN_WAIT: Duration = Duration::from_secs(20);
/// Longest wait for the changes of a view, which are published just after it.
const PUBLISH_WAIT: Duration = Duration::from_secs(2);

impl Node {
    /// Passes the keys of a span, as they were at `revision`, to `read`. `view` is of that revision
    /// or a later one.
    ///
    /// # Errors
    ///
    /// `RevisionGone`, `Overloaded`. Cancel safe.
    pub async fn read_past<T: Send + 'static>(
        &self,
        view: Arc<StateView>,
        (span, revision): (Span, u64),
        read: impl FnOnce(&PastKeys<'_>) -> T + Send + 'static,
    ) -> Result<T, ServiceError> {
        let current = view.state.revision();
        let read = move |events: &Events| {
            events
                .read_past(&view.state, &span, revision, read)
                .map_err(|missing| revision_gone(events, &missing, revision, current))
        };
        self.with_changes_upto(current, read).await?
    }

    /// Runs a blocking read once the changes up to `revision` are published.
    pub(super) async fn with_changes_upto<T: Send + 'static>(
        &self,
        revision: u64,
        read: impl FnOnce(&Events) -> T + Send + 'static,
    ) -> Result<T, ServiceError> {
        let events = self.0.consensus.published().events().clone();
        while let Some(applied) = Some(events.applied()).filter(|applied| *applied < revision) {
            let waited = runtime::timeout(PUBLISH_WAIT, events.changed(applied)).await;
            waited.map_err(|_late| ServiceError::NotCaughtUp {
                requested: revision,
                applied,
            })?;
            runtime::yield_now().await;
        }
        let turn = self.0.reads.past_turns.clone().acquire_owned();
        let turn = runtime::timeout(TURN_WAIT, turn)
            .await
            .map_err(|_late| ServiceError::Overloaded)?;
        off_thread(move || {
            let _turn = turn;
            read(&events)
        })
        .await
    }
}

pub(super) fn revision_gone(
    events: &Events,
    missing: &MissingChanges,
    requested: u64,
    current: u64,
) -> ServiceError {
    let oldest = match missing {
        MissingChanges::Gone { oldest } => *oldest,
        MissingChanges::Failed(_) => events.oldest(),
    };
    ServiceError::RevisionGone {
        requested,
        oldest,
        current,
    }
}

pub(super) async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ServiceError> {
    let done = runtime::blocking(work).await;
    done.map_err(|error| ServiceError::Internal(error.to_string()))
}
