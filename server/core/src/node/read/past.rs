//! Runs reads of past revisions off the connection's thread, a limited number at a time.

use std::sync::Arc;
use std::time::Duration;

use conclave_base::runtime;
use conclave_state::{Span, StateView};
use futures::future::try_join;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use super::member_history::{HistoryNeed, HistoryScope};
use super::questions::HistoryQuestion;
use crate::events::{
    Events, FetchReplaced, MissingChanges, PastKeys, ReplacedQuery, ReplacedWindow,
};
use crate::node::{Node, ServiceError};

/// Reads that may run at once. Each occupies a thread, even on a hung disk.
pub(super) const CONCURRENT_READS: usize = 8;
const PERMIT_WAIT: Duration = Duration::from_secs(20);
/// Longest wait for the changes of a view, which are published just after it.
const PUBLISH_WAIT: Duration = Duration::from_secs(2);

/// A query, and where its window goes; `None` if no member has the changes.
type WindowRequest = (ReplacedQuery, oneshot::Sender<Option<ReplacedWindow>>);

impl Node {
    /// Passes the keys of a span, as they were at `revision`, to `read`. `view` is of that revision
    /// or a later one.
    ///
    /// # Errors
    ///
    /// `RevisionGone`, `Overloaded`, or `NotCaughtUp` of the member that has the history. Cancel safe.
    pub async fn read_past<T: Send + 'static>(
        &self,
        scope: HistoryScope,
        view: Arc<StateView>,
        (span, revision): (Span, u64),
        read: impl Fn(&PastKeys<'_>) -> T + Send + 'static,
    ) -> Result<T, ServiceError> {
        let current = view.state.revision();
        let read = move |events: &Events, fetch: Option<&FetchReplaced>| {
            events
                .read_past(fetch, &view.state, &span, revision, &read)
                .map_err(|missing| revision_gone(events, &missing, revision, current))
        };
        self.with_history(scope, current, read).await
    }

    /// Runs a blocking read of the revisions before `current` on this node's changes. If some are
    /// missing, runs it again with a function that gets them from other members.
    pub(super) async fn with_history<T: Send + 'static>(
        &self,
        scope: HistoryScope,
        current: u64,
        read: impl Fn(&Events, Option<&FetchReplaced>) -> Result<T, ServiceError> + Send + 'static,
    ) -> Result<T, ServiceError> {
        let attempt = move |events: &Events| (read(events, None), read);
        let (result, read) = self.with_changes_upto(current, attempt).await?;
        let (gone, need) = match result {
            Err(gone @ ServiceError::RevisionGone { requested, .. }) => {
                (gone, HistoryNeed::between(requested, current))
            }
            result => return result,
        };
        // The simulation runs a blocking read inline, where it cannot wait for a member.
        if runtime::IS_SIMULATED || !self.has_member_for(scope, need).await {
            return Err(self.with_members_start(scope, gone));
        }
        let result = Box::pin(self.read_from_members(read)).await;
        result.map_err(|failure| self.with_members_start(scope, failure))
    }

    /// Runs `read` on a thread, and asks the members for each window that it needs. If the request is
    /// cancelled, the read fails at its next window.
    async fn read_from_members<T: Send + 'static>(
        &self,
        read: impl Fn(&Events, Option<&FetchReplaced>) -> Result<T, ServiceError> + Send + 'static,
    ) -> Result<T, ServiceError> {
        let turn = take_turn(&self.0.reads.member_past_turns).await?;
        let events = self.0.consensus.published().events().clone();
        let (sender, mut queries) = mpsc::channel::<WindowRequest>(1);
        let reading = off_thread(move || {
            let _turn = turn;
            let fetch: &FetchReplaced = &move |query: ReplacedQuery| -> Option<ReplacedWindow> {
                let (reply, replied) = oneshot::channel();
                sender.blocking_send((query, reply)).ok()?;
                replied.blocking_recv().ok()?
            };
            read(&events, Some(fetch))
        });
        let asking = async move {
            while let Some((query, reply)) = queries.recv().await {
                let need = HistoryNeed::between(query.revision, query.upto);
                let window = self.ask_members_for_history(need, HistoryQuestion::Replaced(query));
                // Sending fails only if the read has panicked.
                drop(reply.send(window.await?));
            }
            Ok::<(), ServiceError>(())
        };
        try_join(reading, asking).await?.0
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
        let turn = take_turn(&self.0.reads.past_turns).await?;
        off_thread(move || {
            let _turn = turn;
            read(&events)
        })
        .await
    }
}

/// Waits for one of a limited number of turns.
pub(super) async fn take_turn(
    turns: &Arc<Semaphore>,
) -> Result<OwnedSemaphorePermit, ServiceError> {
    match runtime::timeout(PERMIT_WAIT, turns.clone().acquire_owned()).await {
        Ok(Ok(turn)) => Ok(turn),
        Ok(Err(_)) | Err(runtime::Elapsed) => Err(ServiceError::Overloaded),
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
