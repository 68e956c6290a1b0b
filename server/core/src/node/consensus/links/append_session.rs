//! Pipelines append requests over one connection.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use conclave_base::runtime::{self, clock};
use futures::future::{BoxFuture, OptionFuture};
use futures::{SinkExt, Stream, StreamExt};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::{AppendReplies, AppendReply, AppendRequest, AppendSink, RpcError, broken, unreachable};
use crate::node::consensus::QueuedProposals;

/// Maximum in-flight requests per append connection.
const MAX_IN_FLIGHT: usize = 64;
/// Longest wait of a commit index for the entries that are about to follow it. It ends only if
/// applying is slow, or those proposals are refused.
const MAX_COMMIT_DELAY: Duration = Duration::from_millis(1);

/// When each unanswered request was issued, oldest first.
#[derive(Debug, Clone, Default)]
pub struct PendingAppends(Arc<Mutex<VecDeque<Instant>>>);

impl PendingAppends {
    /// Returns when the oldest unanswered request was issued.
    #[must_use]
    pub fn oldest(&self) -> Option<Instant> {
        self.0.lock().front().copied()
    }

    /// Returns the number of unanswered requests.
    pub(super) fn count(&self) -> usize {
        self.0.lock().len()
    }
}

/// Returns whether a request has only a commit index, which covers every sent entry. The leader's
/// running batch then ends, and its next one starts.
fn ends_batch(request: &AppendRequest) -> bool {
    request.entries.is_empty() && request.leader_commit >= request.prev_log_id
}

/// Returns whether a request has only a commit index, and a request with entries is about to carry
/// that index too. Waiting for it saves one request per follower and batch.
fn is_followed_by_entries(request: &AppendRequest, queued: &QueuedProposals) -> bool {
    // A proposal that is only expected does not count. It may come from a follower's client that
    // waits for this very commit, as the next holder of a lock does.
    ends_batch(request) && !queued.is_empty()
}

/// Sends openraft's append requests until the input stream ends or the connection breaks.
async fn send_appends(
    input: impl Stream<Item = AppendRequest> + Unpin,
    mut sink: AppendSink,
    window: Arc<Semaphore>,
    pending: PendingAppends,
    queued: QueuedProposals,
) {
    let mut input = input.fuse();
    // Reuse one timer: registering a new earliest timer would wake the runtime.
    let mut alone = std::pin::pin!(tokio::time::sleep(MAX_COMMIT_DELAY));
    while let Ok(permit) = window.acquire().await {
        permit.forget();
        let Some(mut request) = input.next().await else {
            break;
        };
        let now = clock::now();
        pending.0.lock().push_back(now);
        if is_followed_by_entries(&request, &queued) {
            alone.as_mut().reset((now + MAX_COMMIT_DELAY).into());
            tokio::select! {
                biased;
                // The next request carries the commit index too, so it replaces the empty one.
                next = input.next() => request = next.unwrap_or(request),
                () = alone.as_mut() => {}
            }
        } else if ends_batch(&request) {
            // The batch's writers are answered first. No time passes unless this thread has work.
            runtime::yield_until_idle().await;
        }
        if let Err(error) = sink.send(request).await {
            if error.kind() == io::ErrorKind::InvalidInput {
                tracing::error!(%error, "log entries cannot be sent to a member: {error}");
            } else {
                tracing::debug!(%error, "append connection ended");
            }
            break;
        }
    }
    // Signal end of stream. An error only means that the peer has already disconnected.
    drop(sink.close().await);
}

/// One append connection. Sends only while openraft polls for a reply, in the same task.
pub struct AppendSession {
    replies: AppendReplies,
    /// `None` when everything was sent.
    sender: Option<BoxFuture<'static, ()>>,
    window: Arc<Semaphore>,
    pending: PendingAppends,
}

impl AppendSession {
    pub fn new(
        input: impl Stream<Item = AppendRequest> + Send + Unpin + 'static,
        sink: AppendSink,
        replies: AppendReplies,
        pending: PendingAppends,
        queued: QueuedProposals,
    ) -> Self {
        let window = Arc::new(Semaphore::new(MAX_IN_FLIGHT));
        let sender = send_appends(input, sink, window.clone(), pending.clone(), queued);
        Self {
            replies,
            sender: Some(Box::pin(sender)),
            window,
            pending,
        }
    }

    /// Returns the replies, which end after the first error or refusal.
    pub fn into_replies(self) -> impl Stream<Item = Result<AppendReply, RpcError>> {
        futures::stream::unfold(Some(self), |session| async { session?.next().await })
    }

    /// Returns the next reply for openraft, plus the session if more replies can follow.
    async fn next(mut self) -> Option<(Result<AppendReply, RpcError>, Option<Self>)> {
        let reply = match self.receive().await {
            Some(Ok(reply)) => reply,
            Some(Err(error)) => return Some((Err(broken(error)), None)),
            None => {
                // A peer with a full disk closes the connection. Report an error, or openraft would
                // keep the entries that it considers in flight.
                let ended = unreachable(io::ErrorKind::UnexpectedEof.into());
                return self.pending.oldest().map(|_| (Err(ended), None));
            }
        };
        self.window.add_permits(1);
        self.pending.0.lock().pop_front();
        let session = reply.is_ok().then_some(self);
        Some((Ok(reply), session))
    }

    /// Keeps sending requests until a reply arrives. Returns `None` when the connection closes.
    async fn receive(&mut self) -> Option<io::Result<AppendReply>> {
        loop {
            let sender = OptionFuture::from(self.sender.as_mut());
            // Poll replies first, so that a reply that has already arrived is handled before the
            // next request is issued.
            tokio::select! {
                biased;
                reply = self.replies.next() => return reply,
                Some(()) = sender => self.sender = None,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::channel::mpsc;
    use futures::stream;

    use super::*;
    use crate::raft::{Entry, LogId, Payload, Vote};

    /// Returns a request that follows entry 5.
    fn request(entries: u64, committed: u64) -> AppendRequest {
        let log_id = |index| LogId::new_term_index(3, index);
        let blank = |index| Entry {
            log_id: log_id(index),
            payload: Payload::Blank,
        };
        AppendRequest {
            vote: Vote::new_committed(3, 1),
            prev_log_id: Some(log_id(5)),
            entries: (6..6 + entries).map(blank).collect(),
            leader_commit: Some(log_id(committed)),
        }
    }

    fn waits(entries: u64, committed: u64, proposals: usize) -> bool {
        let queued = QueuedProposals::default();
        let _counted: Vec<_> = (0..proposals).map(|_| queued.count_one()).collect();
        is_followed_by_entries(&request(entries, committed), &queued)
    }

    /// Returns whether a request is sent before a chain of tasks has run, as applying and answering are.
    async fn overtakes_answer(request: AppendRequest) -> bool {
        let (sink, mut sent) = mpsc::channel(1);
        tokio::spawn(send_appends(
            stream::iter([request]),
            Box::pin(sink.sink_map_err(io::Error::other)),
            Arc::new(Semaphore::new(MAX_IN_FLIGHT)),
            PendingAppends::default(),
            QueuedProposals::default(),
        ));
        let answer = tokio::spawn(async move {
            for _ in 0..3 {
                runtime::yield_now().await;
            }
            let is_sent = futures::poll!(sent.next()).is_ready();
            assert!(is_sent || sent.next().await.is_some(), "it is never sent");
            is_sent
        });
        answer.await.unwrap()
    }

    #[tokio::test]
    async fn writers_are_answered_before_a_commit_index_is_sent() {
        assert!(!overtakes_answer(request(0, 5)).await);
        assert!(overtakes_answer(request(1, 5)).await, "entries never wait");
    }

    #[test]
    fn a_commit_index_waits_only_for_proposals_that_the_leader_has() {
        assert!(waits(0, 5, 1));
        assert!(!waits(0, 5, 0), "the next write may depend on this commit");
        assert!(!waits(0, 4, 1), "a later batch is still running");
        assert!(!waits(1, 5, 1), "entries never wait");
    }
}
