//! History reads: a key's earlier versions, its value at a revision or time, and all changes.
//!
//! History is local to each node (`history`). The read level decides how fresh a result is; the
//! node's retention decides how far back it goes.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

pub use crate::history::{ChangeCursor, ChangeQuery, ScanEnd, Versions};
use crate::history::{History, HistoryError};
use crate::node::{Answer, Node, ReadOptions, ServiceError};
use crate::runtime;
use crate::state::{Change, ChangeSet, Key, Record, StateView};

/// Longest wait for the history to catch up with the applied state.
const CATCH_UP: Duration = Duration::from_secs(2);

/// Maximum concurrent history reads; each reads and decodes pages.
const AT_ONCE: usize = 8;
/// Longest wait for a read permit.
const PERMIT_WAIT: Duration = Duration::from_secs(2);

/// The node's history, once attached, and the limit on concurrent reads.
#[derive(Debug)]
pub(super) struct HistoryAccess {
    history: OnceLock<History>,
    permits: Arc<Semaphore>,
}

impl HistoryAccess {
    pub(in crate::node) fn new() -> Self {
        Self {
            history: OnceLock::new(),
            permits: Arc::new(Semaphore::new(AT_ONCE)),
        }
    }

    /// Waits for a permit to read the history.
    ///
    /// # Errors
    ///
    /// `Overloaded` if the wait times out.
    async fn permit(&self) -> Result<OwnedSemaphorePermit, ServiceError> {
        let permit = self.permits.clone().acquire_owned();
        match runtime::timeout(PERMIT_WAIT, permit).await {
            Ok(Ok(permit)) => Ok(permit),
            Ok(Err(_)) | Err(runtime::Elapsed) => Err(ServiceError::Overloaded),
        }
    }
}

/// A point in the history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HistoryPoint {
    /// The state right after this revision.
    Revision(u64),
    /// The state after the last revision made at or before this Unix time, in milliseconds.
    WallTime(u64),
}

impl Node {
    /// Attaches this node's history. Later calls are ignored.
    pub fn attach_history(&self, history: History) {
        drop(self.0.reads.history.history.set(history));
    }

    /// Returns the wall clock time of the oldest change in this node's history.
    pub(in crate::node) fn oldest_wall_ms(&self) -> Option<u64> {
        self.0.reads.history.history.get()?.oldest_wall_ms()
    }

    /// Returns a key's changes, newest first, optionally only those before revision `before`.
    /// `None` for a key that neither exists nor has history.
    ///
    /// # Errors
    ///
    /// As [`Self::get`]; `RevisionGone` when this node keeps no history; `Overloaded`;
    /// `TooFarBack`. Cancel safe.
    pub async fn versions(
        &self,
        options: &ReadOptions,
        key: &Key,
        before: Option<u64>,
        most: usize,
    ) -> Result<Answer<Option<Versions>>, ServiceError> {
        let answer = self.view(options).await?;
        let exists = answer.value.state.get(key).is_some();
        let (asked, current) = (key.clone(), answer.value.state.get(key).cloned());
        let look =
            move |history: &History| history.versions(&asked, current.as_deref(), before, most);
        let found = self.look_back(&answer.value, 0, look).await?;
        let is_known = exists || before.is_some() || !found.versions.is_empty();
        Ok(Answer {
            value: is_known.then_some(found),
            meta: answer.meta,
        })
    }

    /// Returns an earlier version of a key's record.
    ///
    /// # Errors
    ///
    /// As [`Self::get`]; `RevisionGone` when this node no longer has that version; `NotCaughtUp`
    /// for a future revision; `Overloaded`; `TooFarBack`. Cancel safe.
    pub async fn get_historical(
        &self,
        options: &ReadOptions,
        key: &Key,
        point: HistoryPoint,
    ) -> Result<Answer<Option<Arc<Record>>>, ServiceError> {
        let (answer, requested) = self.view_after(options, point).await?;
        let (asked, current) = (key.clone(), answer.value.state.get(key).cloned());
        let look = move |history: &History| history.value_at(&asked, current.as_ref(), requested);
        let value = self.look_back(&answer.value, requested, look).await?;
        Ok(Answer {
            value,
            meta: answer.meta,
        })
    }

    /// Returns a view that includes a point in the history, and that point's revision.
    ///
    /// # Errors
    ///
    /// As [`Self::get_historical`]. Cancel safe.
    pub async fn view_after(
        &self,
        options: &ReadOptions,
        point: HistoryPoint,
    ) -> Result<(Answer<Arc<StateView>>, u64), ServiceError> {
        match point {
            HistoryPoint::Revision(revision) => {
                let mut options = options.clone();
                options.min_revision = options.min_revision.max(Some(revision));
                let answer = self.view(&options).await?;
                self.refuse_skipped(revision).await?;
                Ok((answer, revision))
            }
            HistoryPoint::WallTime(wall_ms) => {
                let answer = self.view(options).await?;
                let look = move |history: &History| history.revision_at(wall_ms);
                let revision = self.look_back(&answer.value, 0, look).await?;
                // History may be ahead of the view by now.
                let revision = revision.min(answer.value.state.revision());
                Ok((answer, revision))
            }
        }
    }

    /// Returns the changes that `query` selects up to the state's revision, newest first, each as
    /// `show` converts it.
    ///
    /// # Errors
    ///
    /// As [`Self::versions`]. Cancel safe.
    pub async fn changes<T: Send + 'static>(
        &self,
        options: &ReadOptions,
        mut query: ChangeQuery,
        show: fn(&ChangeSet, &Change) -> T,
    ) -> Result<Answer<(Vec<T>, ScanEnd)>, ServiceError> {
        let answer = self.view(options).await?;
        let newest = ChangeCursor::before(answer.value.state.revision() + 1);
        query.before = query.before.min(newest);
        let look = move |history: &History| {
            let mut shown = Vec::new();
            let end = history.scan(&query, |set, change| shown.push(show(set, change)))?;
            Ok((shown, end))
        };
        Ok(Answer {
            value: self.look_back(&answer.value, 0, look).await?,
            meta: answer.meta,
        })
    }

    /// Queries the history, once the history has caught up with `view`.
    async fn look_back<T: Send + 'static>(
        &self,
        view: &Arc<StateView>,
        requested: u64,
        look: impl FnOnce(&History) -> Result<T, HistoryError> + Send + 'static,
    ) -> Result<T, ServiceError> {
        let events = self.0.consensus.published().events().clone();
        let current = view.state.revision();
        let gone = move |oldest| ServiceError::RevisionGone {
            requested,
            oldest,
            current,
        };
        let Some(history) = self.0.reads.history.history.get().cloned() else {
            return Err(gone(events.oldest()));
        };
        if runtime::timeout(CATCH_UP, history.reached(current))
            .await
            .is_err()
        {
            return Err(ServiceError::NotCaughtUp {
                requested: current,
                applied: current,
            });
        }
        let permit = self.0.reads.history.permit().await?;
        let looked = runtime::blocking(move || {
            // Hold the permit until the read ends, even if the request was cancelled.
            let _permit = permit;
            look(&history)
        })
        .await;
        match looked.map_err(|error| ServiceError::Internal(error.to_string()))? {
            Ok(value) => Ok(value),
            Err(HistoryError::Gone { oldest }) => Err(gone(oldest)),
            Err(HistoryError::Behind { taken }) => Err(ServiceError::NotCaughtUp {
                requested: current,
                applied: taken,
            }),
            Err(HistoryError::TooFar { pages }) => Err(ServiceError::TooFarBack { pages }),
            Err(HistoryError::Failed(error)) => {
                tracing::warn!(%error, "history cannot be read: {error}");
                Err(gone(events.oldest()))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_so_many_look_back_at_a_time_and_the_next_waits_for_a_stated_time() {
        let kept = HistoryAccess::new();
        let mut permits = Vec::new();
        for _ in 0..AT_ONCE {
            permits.push(kept.permit().await.unwrap());
        }
        let began = runtime::clock::now();
        assert_eq!(kept.permit().await.unwrap_err(), ServiceError::Overloaded);
        assert!(runtime::clock::since(began) >= PERMIT_WAIT);
        let (next, ()) = tokio::join!(kept.permit(), async {
            runtime::sleep(PERMIT_WAIT / 2).await;
            drop(permits.pop());
        });
        drop(next.unwrap());
    }
}
