//! Batches that only read, at the present revision or at past ones.
//!
//! Missing history gives "compacted", never a wrong answer.

use conclave_shared::ReadLevel;
use conclave_state::{
    Allowance, Batch, BatchLimit, BatchOutcome, RangeQuery, Rejection, State, StateView,
};

use super::member_history::HistoryScope;
use super::past::off_thread;
use crate::events::{Events, FetchReplaced};
use crate::node::{Answer, Node, ReadOptions, ServiceError};

/// A batch that looks at more keys runs on a view, because applying waits for a reader of the state.
const MAX_QUICK_VISITS: usize = 256;
/// Keys that a [long](Batch::is_long) batch may look at. Each of its ranges could cover all keys.
const MAX_LONG_READ_VISITS: usize = 10_000_000;

impl Node {
    /// Runs a batch that does not write. Its records may take `bytes`. A `stale` read waits briefly
    /// for the writes that this node has answered. A batch that needs more than a few look-ups first waits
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
        let options = ReadOptions::level(level);
        if level == ReadLevel::Stale {
            self.wait_for_answered_writes().await;
        }
        let quick = Allowance {
            visits: MAX_QUICK_VISITS,
            bytes,
        };
        let newest = batch.ranges().filter_map(|query| query.revision).max();
        let events = self.0.consensus.published().events();
        let try_quickly = |view: &StateView| {
            let read = (newest.is_none() && batch.entries() <= MAX_QUICK_VISITS)
                .then(|| run(&view.state, (events, None), &batch, quick));
            let read = read.filter(|it| *it != Err(BatchLimit::Visited.into()));
            read.ok_or_else(|| Box::new(view.state.clone()))
        };
        let Answer { value, mut meta } = self.read_here(&options, level, try_quickly).await?;
        let read = match value {
            Ok(read) => read,
            Err(mut state) => {
                if level == ReadLevel::Stale && newest > Some(state.revision().max(1)) {
                    // Only the leader knows whether the revision is in the future.
                    let current =
                        Box::pin(self.view(&ReadOptions::level(ReadLevel::Consistent))).await?;
                    (*state, meta) = (current.value.state.clone(), current.meta);
                }
                turn.await?;
                let all = Allowance {
                    visits: if batch.is_long() {
                        MAX_LONG_READ_VISITS
                    } else {
                        usize::MAX
                    },
                    bytes,
                };
                if let Some(newest) = newest {
                    let scope = HistoryScope::of(level);
                    Box::pin(self.read_past_batch(scope, state, (batch, newest), all)).await?
                } else {
                    let events = events.clone();
                    off_thread(move || run(&state, (&events, None), &batch, all)).await?
                }
            }
        };
        Ok(Answer { value: read, meta })
    }

    /// Runs a batch whose ranges name revisions, of which `newest` is the highest.
    async fn read_past_batch(
        &self,
        scope: HistoryScope,
        state: Box<State>,
        (batch, newest): (Batch, u64),
        allowance: Allowance,
    ) -> Result<Result<BatchOutcome, Rejection>, ServiceError> {
        let current = state.revision();
        let read = move |events: &Events, fetch: Option<&FetchReplaced>| {
            match run(&state, (events, fetch), &batch, allowance) {
                // What a client has compacted is refused, whoever has it.
                Err(Rejection::Compacted) if newest >= state.compacted() => {
                    Err(ServiceError::RevisionGone {
                        requested: newest,
                        oldest: events.oldest(),
                        current,
                    })
                }
                result => Ok(result),
            }
        };
        match self.with_history(scope, current, read).await {
            Err(ServiceError::RevisionGone { .. }) => Ok(Err(Rejection::Compacted)),
            result => result,
        }
    }
}

/// Runs a batch. Blocks if it reads a past revision.
fn run(
    state: &State,
    (events, fetch): (&Events, Option<&FetchReplaced>),
    batch: &Batch,
    allowance: Allowance,
) -> Result<BatchOutcome, Rejection> {
    let read_past = |query: &RangeQuery, revision: u64, left: &mut Allowance| {
        if revision > state.revision().max(1) {
            return Err(Rejection::FutureRevision);
        }
        if revision < state.compacted() {
            return Err(Rejection::Compacted);
        }
        if revision >= state.revision() {
            return Ok(query.run(state, left)?);
        }
        let read = events.read_past(fetch, state, &query.span, revision, |keys| {
            query.run_past(keys, left)
        });
        let result = read.map_err(|_missing| Rejection::Compacted)??;
        left.visits = left
            .visits
            .checked_sub(result.count as usize)
            .ok_or(BatchLimit::Visited)?;
        Ok(result)
    };
    state.read_batch(batch, read_past, allowance)
}
