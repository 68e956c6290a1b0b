//! Reads the archive for single watches of a stream, in tasks of their own. The stream itself is not
//! polled while its client does not read, and would keep a turn that other streams wait for.

use std::sync::Arc;

use conclave_base::runtime::{self, Task};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use crate::events::{ChangeSearch, Events, MissingChanges, WokenWatches};

/// Batches of one stream that are being read, or wait to be sent.
const BATCHES_PER_STREAM: usize = 2;

type SearchResult = Result<ChangeSearch, MissingChanges>;

/// The turns of one stream.
#[derive(Debug)]
pub(super) struct ArchiveReads(Arc<Semaphore>);

/// One read; dropping it cancels it.
#[derive(Debug)]
pub(super) struct ArchiveRead {
    result: oneshot::Receiver<(SearchResult, Option<OwnedSemaphorePermit>)>,
    _task: Task,
}

impl Default for ArchiveReads {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(BATCHES_PER_STREAM)))
    }
}

impl ArchiveReads {
    /// Starts a search. Watch `id` is woken when the result is ready.
    pub(super) fn start(
        &self,
        events: &Events,
        search: ChangeSearch,
        woken: &Arc<WokenWatches>,
        id: i64,
    ) -> ArchiveRead {
        let (turns, events, woken) = (self.0.clone(), events.clone(), woken.clone());
        let (sender, result) = oneshot::channel();
        let _task = runtime::spawn(async move {
            let turn = turns.acquire_owned().await.ok();
            drop(sender.send((Box::pin(events.search_archive(search)).await, turn)));
            woken.add(id);
        });
        ArchiveRead { result, _task }
    }
}

impl ArchiveRead {
    pub(super) async fn wait(&mut self) -> SearchResult {
        (&mut self.result).await.map_err(std::io::Error::other)?.0
    }

    /// Returns `None` while the search runs.
    pub(super) fn result(&mut self) -> Option<SearchResult> {
        self.result.try_recv().ok().map(|(result, _turn)| result)
    }
}
