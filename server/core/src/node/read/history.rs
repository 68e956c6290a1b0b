//! History reads: a key's earlier versions, its value at a revision or time, and all changes.
//!
//! Each node keeps its own history (`history`). The read level decides how fresh a result is. Where
//! this node's history ends, a read goes on in another member's (`member_history.rs`).

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use conclave_base::runtime;
use conclave_shared::ReadLevel;
use conclave_state::{Change, ChangeSet, Key, Record, StateView};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::member_history::{HistoryNeed, HistoryScope};
use super::questions::{HistoryQuestion, encoded, one_answer, single_change};
pub use crate::history::{ChangeCursor, ChangeQuery, ScanEnd, Versions};
use crate::history::{History, HistoryError};
use crate::node::{Answer, Node, ReadOptions, ServiceError};

/// Longest wait for the history to catch up with the applied state.
const CATCH_UP_WAIT: Duration = Duration::from_secs(2);

/// Maximum concurrent history reads; each reads and decodes pages.
const MAX_CONCURRENT_READS: usize = 8;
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
            permits: Arc::new(Semaphore::new(MAX_CONCURRENT_READS)),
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

/// A [`HistoryQuestion`] that only the stored history can answer. Each variant names the type of its
/// answer.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum StoredQuestion {
    /// `Versions`.
    Versions { key: Key, before: u64, most: usize },
    /// `Option<Arc<Record>>`.
    Value { key: Key, revision: u64 },
    /// `u64`: the revision at that time.
    Revision { wall_ms: u64 },
    /// `(Vec<ChangeSet>, ScanEnd)`, with each change in a set of its own.
    Changes(ChangeQuery),
}

/// Converts a change. Gets the fields of its set, but not the set's changes, and its position among them.
pub type ShowChange<T> = fn(&ChangeSet, &Change, usize) -> T;

/// What other members add to a page that has reached the start of this node's history.
enum OlderChanges<T> {
    Nothing,
    /// A member has older changes, which were not read.
    OnNextPage,
    Found(T),
}

/// Returns a change in a set of its own, and the cursor at which a scan finds it first.
fn with_cursor(set: &ChangeSet, change: &Change, position: usize) -> (ChangeSet, ChangeCursor) {
    let cursor = ChangeCursor {
        revision: set.revision,
        changes: position + 1,
    };
    (single_change(set, change), cursor)
}

fn shown_page<T>((sets, end): (Vec<ChangeSet>, ScanEnd), show: ShowChange<T>) -> (Vec<T>, ScanEnd) {
    let shown = sets
        .iter()
        .filter_map(|set| Some(show(set, set.changes.first()?, 0)));
    (shown.collect(), end)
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

    /// Trims the history up to the present state, in the background.
    pub(in crate::node) fn trim_whole_history(&self) {
        let Some(history) = self.0.reads.history.history.get().cloned() else {
            return;
        };
        let node = self.clone();
        runtime::detach(async move {
            let revision = node.0.consensus.published().read(|it| it.state.revision());
            history.reached(revision).await;
            tracing::warn!("history up to revision {revision} is deleted, because it may be wrong");
            drop(runtime::blocking(move || history.trim_all()).await);
        });
    }

    /// Returns a key's changes, newest first, optionally only those before revision `before`, and
    /// whether the key exists.
    ///
    /// # Errors
    ///
    /// As [`Self::get`]; `RevisionGone` when no history is kept; `Overloaded`; `TooFarBack`. Cancel
    /// safe.
    pub async fn versions(
        &self,
        scope: HistoryScope,
        options: &ReadOptions,
        key: &Key,
        before: Option<u64>,
        most: usize,
    ) -> Result<Answer<(Versions, bool)>, ServiceError> {
        let Answer { value: view, meta } = self.view(options).await?;
        let (asked, current) = (key.clone(), view.state.get(key).cloned());
        let exists = current.is_some();
        let look =
            move |history: &History| history.versions(&asked, current.as_ref(), before, most);
        let question = |bound: u64, most| {
            let (key, before) = (key.clone(), before.map_or(bound, |it| it.min(bound)));
            HistoryQuestion::Stored(StoredQuestion::Versions { key, before, most })
        };
        let mut found = match self.look_back(&view, 0, look).await {
            Ok(found) => found,
            Err(failure) => {
                let next = view.state.revision() + 1;
                let need = (scope, HistoryNeed::before(next));
                self.ask_instead(failure, need, question(next, most))
                    .await?
            }
        };
        if !found.more {
            // Trimming may have passed the last version during the read.
            let last = found.versions.last().map_or(u64::MAX, |it| it.revision);
            let (bound, count) = (found.oldest.min(last), found.versions.len());
            let question = question(bound, most.saturating_sub(count));
            match self.older(scope, bound, (count, most), question).await? {
                OlderChanges::Nothing => {}
                OlderChanges::OnNextPage => found.more = true,
                OlderChanges::Found(older) => found.append(older),
            }
        }
        if found.more
            && let Some(start) = self.members_history_start(scope)
        {
            found.oldest = found.oldest.min(start.revision);
        }
        let value = (found, exists);
        Ok(Answer { value, meta })
    }

    /// Returns an earlier version of a key's record.
    ///
    /// # Errors
    ///
    /// As [`Self::get`]; `RevisionGone` when that version is no longer kept; `NotCaughtUp` for a
    /// future revision; `Overloaded`; `TooFarBack`. Cancel safe.
    pub async fn get_historical(
        &self,
        scope: HistoryScope,
        options: &ReadOptions,
        key: &Key,
        point: HistoryPoint,
    ) -> Result<Answer<Option<Arc<Record>>>, ServiceError> {
        let (Answer { value: view, meta }, revision) =
            self.view_after(scope, options, point).await?;
        let (asked, current) = (key.clone(), view.state.get(key).cloned());
        let look = move |history: &History| history.value_at(&asked, current.as_ref(), revision);
        let value = match self.look_back(&view, revision, look).await {
            Ok(value) => value,
            Err(failure) => {
                let (key, need) = (key.clone(), HistoryNeed::between(revision, revision));
                let question = HistoryQuestion::Stored(StoredQuestion::Value { key, revision });
                self.ask_instead(failure, (scope, need), question).await?
            }
        };
        Ok(Answer { value, meta })
    }

    /// Returns a view that includes a point in the history, and that point's revision.
    ///
    /// # Errors
    ///
    /// As [`Self::get_historical`]. Cancel safe.
    pub async fn view_after(
        &self,
        scope: HistoryScope,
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
                let current = answer.value.state.revision();
                let look = move |history: &History| history.revision_at(wall_ms);
                let revision = match self.look_back(&answer.value, 0, look).await {
                    Ok(revision) => revision,
                    Err(failure) => {
                        let oldest = self.0.reads.history.history.get().and_then(History::oldest);
                        let need = HistoryNeed::before(oldest.unwrap_or(current + 1));
                        let question =
                            HistoryQuestion::Stored(StoredQuestion::Revision { wall_ms });
                        self.ask_instead(failure, (scope, need), question).await?
                    }
                };
                // History may be ahead of the view by now.
                Ok((answer, revision.min(current)))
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
        scope: HistoryScope,
        options: &ReadOptions,
        mut query: ChangeQuery,
        show: ShowChange<T>,
    ) -> Result<Answer<(Vec<T>, ScanEnd)>, ServiceError> {
        let Answer { value: view, meta } = self.view(options).await?;
        let next = view.state.revision() + 1;
        query.before = query.before.min(ChangeCursor::before(next));
        let own_query = query.clone();
        let look = move |history: &History| {
            let mut shown = Vec::new();
            let end = history.scan(&own_query, |set, change, at| {
                shown.push(show(set, change, at))
            })?;
            Ok((shown, end))
        };
        let (mut shown, mut end) = match self.look_back(&view, 0, look).await {
            Ok(page) => page,
            Err(failure) => {
                let question = HistoryQuestion::Stored(StoredQuestion::Changes(query.clone()));
                let need = (scope, HistoryNeed::before(next));
                shown_page(self.ask_instead(failure, need, question).await?, show)
            }
        };
        let from_ms = *query.times.start();
        let has_all = end.oldest_wall_ms.is_some_and(|oldest| oldest < from_ms);
        if end.next.is_none() && !has_all {
            let (filled, before) = ((shown.len(), query.limit), ChangeCursor::before(end.oldest));
            query.before = query.before.min(before);
            query.limit = query.limit.saturating_sub(shown.len());
            let rest = query.before;
            let question = HistoryQuestion::Stored(StoredQuestion::Changes(query));
            match self.older(scope, end.oldest, filled, question).await? {
                OlderChanges::Nothing => {}
                OlderChanges::OnNextPage => end.next = Some(rest),
                OlderChanges::Found(page) => {
                    let (older, older_end) = shown_page(page, show);
                    shown.extend(older);
                    end = older_end;
                }
            }
        }
        if (end.next.is_some() || has_all)
            && let Some(start) = self.members_history_start(scope)
            && start.revision < end.oldest
        {
            (end.oldest, end.oldest_wall_ms) = (start.revision, start.wall_ms);
        }
        let value = (shown, end);
        Ok(Answer { value, meta })
    }

    /// Continues a page that has all changes from the revision `oldest` on. It has `count` of `limit`
    /// entries.
    async fn older<T: DeserializeOwned>(
        &self,
        scope: HistoryScope,
        oldest: u64,
        (count, limit): (usize, usize),
        question: HistoryQuestion,
    ) -> Result<OlderChanges<T>, ServiceError> {
        let need = HistoryNeed::before(oldest);
        if !self.has_member_for(scope, need).await {
            return Ok(OlderChanges::Nothing);
        }
        if count >= limit {
            return Ok(OlderChanges::OnNextPage);
        }
        match Box::pin(self.ask_members_for_history(need, question)).await {
            Ok(older) => Ok(older.map_or(OlderChanges::Nothing, OlderChanges::Found)),
            // The client may need no more than it gets here.
            Err(_) if count > 0 => Ok(OlderChanges::OnNextPage),
            Err(failure) => Err(failure),
        }
    }

    /// Returns the encoded answer to a member's question.
    pub(super) async fn stored_for_peer(
        &self,
        question: StoredQuestion,
    ) -> Result<Bytes, ServiceError> {
        let (scope, stale) = (HistoryScope::Node, &ReadOptions::level(ReadLevel::Stale));
        match question {
            StoredQuestion::Versions { key, before, most } => {
                let found = self
                    .versions(scope, stale, &key, Some(before), most)
                    .await?;
                encoded(found.value.0).await
            }
            StoredQuestion::Value { key, revision } => {
                let point = HistoryPoint::Revision(revision);
                let found = self.get_historical(scope, stale, &key, point).await?;
                encoded(found.value).await
            }
            StoredQuestion::Revision { wall_ms } => {
                let point = HistoryPoint::WallTime(wall_ms);
                let (_, revision) = self.view_after(scope, stale, point).await?;
                encoded(revision).await
            }
            StoredQuestion::Changes(query) => {
                let found = self.changes(scope, stale, query, with_cursor).await?;
                let (changes, mut end) = found.value;
                let sets = one_answer(changes.iter().map(|(set, _)| set.clone()));
                if let Some((_, cursor)) = changes.get(sets.len()) {
                    end.next = Some(*cursor);
                }
                encoded((sets, end)).await
            }
        }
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
        if runtime::timeout(CATCH_UP_WAIT, history.reached(current))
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
        for _ in 0..MAX_CONCURRENT_READS {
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
