//! Batches that only read, at the present revision or at past ones.
//!
//! The state has one version of each key. For a past revision, the changes since then are undone on
//! a copy. Missing history gives "compacted", never a wrong answer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use conclave_shared::ReadLevel;

use crate::events::EventBatch;
use crate::node::{Answer, Node, ReadOptions, ServiceError};
use crate::runtime;
use crate::state::{
    Allowance, Batch, BatchLimit, BatchOutcome, Change, EarlierStates, Key, Record, Rejection,
    Span, State, StateView,
};

/// A batch that looks at more keys runs on a view, because applying waits for a reader of the state.
const QUICK_VISITS: usize = 256;
/// Maximum bytes of history that one batch scans to read at past revisions.
const SCANNED_BYTES: usize = 256 << 20;
/// Change sets, and their bytes, that are scanned without a pause.
const TAKE: usize = 256;
const TAKE_BYTES: usize = 1 << 20;
/// Longest wait for the changes of a view, which are published just after it.
const PUBLISH_WAIT: Duration = Duration::from_secs(2);

/// The records that keys had at a past revision; `None` for a key that did not exist.
type EarlierRecords = BTreeMap<Key, Option<Arc<Record>>>;

/// What the past revisions of one batch may still cost.
struct HistoryBudget {
    scanned_bytes: usize,
    kept: Allowance,
}

impl Node {
    /// Runs a batch that does not write. Its records may take `bytes`. Even a `stale` read sees the
    /// writes that this node has answered. A batch that needs more than a few look-ups first waits
    /// for `turn`, which limits how many run at once.
    ///
    /// # Errors
    ///
    /// As [`Self::get`]. Cancel safe.
    pub async fn read_batch(
        &self,
        level: ReadLevel,
        batch: Batch,
        bytes: usize,
        turn: impl Future<Output = Result<(), ServiceError>> + Send,
    ) -> Result<Answer<Result<BatchOutcome, Rejection>>, ServiceError> {
        let options = ReadOptions {
            min_revision: self.answered_index().filter(|_| level == ReadLevel::Stale),
            ..ReadOptions::level(level)
        };
        let quick = Allowance {
            visits: QUICK_VISITS,
            bytes,
        };
        let newest = batch.ranges().filter_map(|query| query.revision).max();
        let try_quickly = |view: &StateView| {
            let read = newest
                .is_none()
                .then(|| view.state.read_batch(&batch, &EarlierStates::new(), quick));
            let read = read.filter(|it| *it != Err(BatchLimit::Visited.into()));
            read.ok_or_else(|| Box::new(view.state.clone()))
        };
        let read = self.read_here(&options, level, try_quickly);
        let Answer { value, mut meta } = self.bounded(&options, read).await?;
        let read = match value {
            Ok(read) => read,
            Err(mut state) => {
                if level == ReadLevel::Stale && newest > Some(state.revision().max(1)) {
                    // Only the leader knows whether the revision is in the future.
                    let current = self
                        .view(&ReadOptions::level(ReadLevel::Consistent))
                        .await?;
                    (*state, meta) = (current.value.state.clone(), current.meta);
                }
                turn.await?;
                let earlier = Box::pin(self.earlier_states(&state, &batch, bytes)).await?;
                let all = Allowance {
                    visits: usize::MAX,
                    bytes,
                };
                off_thread(move || state.read_batch(&batch, &earlier, all)).await?
            }
        };
        Ok(Answer { value: read, meta })
    }

    async fn earlier_states(
        &self,
        state: &State,
        batch: &Batch,
        bytes: usize,
    ) -> Result<EarlierStates, ServiceError> {
        let mut spans: BTreeMap<u64, Vec<&Span>> = BTreeMap::new();
        for query in batch.ranges() {
            if let Some(revision) = query.revision {
                spans.entry(revision).or_default().push(&query.span);
            }
        }
        let mut budget = HistoryBudget {
            scanned_bytes: SCANNED_BYTES,
            kept: Allowance { visits: 0, bytes },
        };
        let mut states = EarlierStates::new();
        for (revision, spans) in spans {
            let records = if revision > state.revision().max(1) {
                Err(Rejection::FutureRevision)
            } else if revision < state.compacted() {
                Err(Rejection::Compacted)
            } else {
                self.records_at(revision, state.revision(), &spans, &mut budget)
                    .await?
            };
            let earlier = match records {
                Ok(records) if records.is_empty() => Ok(state.clone()),
                Ok(records) => {
                    let state = state.clone();
                    Ok(off_thread(move || state.with_records(records)).await?)
                }
                Err(rejection) => Err(rejection),
            };
            states.insert(revision, earlier);
        }
        Ok(states)
    }

    /// Returns the records at revision `after` of the keys that have changed since, up to `upto`.
    async fn records_at(
        &self,
        mut after: u64,
        upto: u64,
        spans: &[&Span],
        budget: &mut HistoryBudget,
    ) -> Result<Result<EarlierRecords, Rejection>, ServiceError> {
        let events = self.0.consensus.published().events();
        let mut records = EarlierRecords::new();
        while after < upto {
            let entries = match events.take(after, TAKE, TAKE_BYTES).await {
                Ok(EventBatch::Changes(entries)) => entries,
                Ok(EventBatch::UpTo(applied)) if applied >= upto => break,
                Ok(EventBatch::UpTo(applied)) => {
                    let waited = runtime::timeout(PUBLISH_WAIT, events.changed(after)).await;
                    let requested = upto;
                    waited.map_err(|_late| ServiceError::NotCaughtUp { requested, applied })?;
                    continue;
                }
                Ok(EventBatch::Gone { .. }) => return Ok(Err(Rejection::Compacted)),
                Err(error) => {
                    tracing::warn!(%error, "history cannot be read: {error}");
                    return Ok(Err(Rejection::Compacted));
                }
            };
            for entry in &entries {
                after = entry.revision();
                if after > upto {
                    break;
                }
                let Some(left) = budget.scanned_bytes.checked_sub(entry.bytes()) else {
                    return Ok(Err(Rejection::Compacted));
                };
                budget.scanned_bytes = left;
                if let Err(limit) =
                    undo(&entry.set().changes, spans, &mut records, &mut budget.kept)
                {
                    return Ok(Err(limit.into()));
                }
            }
            runtime::yield_now().await;
        }
        Ok(Ok(records))
    }
}

/// Adds the previous records of the changed keys. A key's first change has the wanted record.
fn undo(
    changes: &[Change],
    spans: &[&Span],
    records: &mut EarlierRecords,
    kept: &mut Allowance,
) -> Result<(), BatchLimit> {
    for change in changes.iter().filter_map(Change::of_key) {
        if spans.iter().any(|span| span.contains(change.key)) && !records.contains_key(change.key) {
            if let Some(previous) = change.previous {
                kept.keep(change.key, previous)?;
            }
            records.insert(change.key.clone(), change.previous.cloned());
        }
    }
    Ok(())
}

async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ServiceError> {
    let done = runtime::blocking(work).await;
    done.map_err(|error| ServiceError::Internal(error.to_string()))
}
