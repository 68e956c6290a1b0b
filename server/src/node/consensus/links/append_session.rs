//! Pipelines append requests over one connection.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::{BoxFuture, OptionFuture};
use futures::{SinkExt, Stream, StreamExt};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::{AppendReplies, AppendReply, AppendRequest, AppendSink, RpcError, broken, unreachable};
use crate::runtime::clock;

/// Maximum in-flight requests per append connection.
const IN_FLIGHT: usize = 64;
/// How long a busy leader holds a request that only updates the commit index, so that a request with
/// entries can replace it. That saves one request per follower and batch.
const COMMIT_ALONE: Duration = Duration::from_millis(1);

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

/// Decides whether a commit index waits for entries. A quiet leader sends it at once, because
/// watchers, reads and writes on the follower wait for it.
#[derive(Debug, Default)]
struct CommitPace {
    /// When the last request was sent, if it had only a commit index.
    commit_sent: Option<Instant>,
    /// Entries have followed a commit index at once, and no hold has timed out since.
    is_busy: bool,
}

impl CommitPace {
    /// Notes a request, and returns whether to hold it.
    fn holds(&mut self, has_entries: bool, now: Instant) -> bool {
        if let Some(sent) = self.commit_sent.take() {
            self.is_busy = has_entries && now - sent < COMMIT_ALONE / 2;
        }
        if !has_entries && !self.is_busy {
            self.commit_sent = Some(now);
        }
        !has_entries && self.is_busy
    }

    /// Notes that no request has replaced a held one in time.
    const fn hold_timed_out(&mut self) {
        self.is_busy = false;
    }
}

/// Sends openraft's append requests until the input stream ends or the connection breaks.
async fn send_appends(
    input: impl Stream<Item = AppendRequest> + Unpin,
    mut sink: AppendSink,
    window: Arc<Semaphore>,
    pending: PendingAppends,
) {
    let mut input = input.fuse();
    // Reuse one timer: registering a new earliest timer would wake the runtime.
    let mut alone = std::pin::pin!(tokio::time::sleep(COMMIT_ALONE));
    let mut pace = CommitPace::default();
    while let Ok(permit) = window.acquire().await {
        permit.forget();
        let Some(mut request) = input.next().await else {
            break;
        };
        let now = clock::now();
        pending.0.lock().push_back(now);
        if pace.holds(!request.entries.is_empty(), now) {
            alone.as_mut().reset((now + COMMIT_ALONE).into());
            tokio::select! {
                biased;
                // The next request carries the commit index too, so it replaces the empty one.
                Some(next) = input.next() => request = next,
                () = alone.as_mut() => pace.hold_timed_out(),
            }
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
pub(crate) struct AppendSession {
    replies: AppendReplies,
    /// `None` when everything was sent.
    sender: Option<BoxFuture<'static, ()>>,
    window: Arc<Semaphore>,
    pending: PendingAppends,
}

impl AppendSession {
    pub(crate) fn new(
        input: impl Stream<Item = AppendRequest> + Send + Unpin + 'static,
        sink: AppendSink,
        replies: AppendReplies,
        pending: PendingAppends,
    ) -> Self {
        let window = Arc::new(Semaphore::new(IN_FLIGHT));
        let sender = send_appends(input, sink, window.clone(), pending.clone());
        Self {
            replies,
            sender: Some(Box::pin(sender)),
            window,
            pending,
        }
    }

    /// Returns the replies, which end after the first error or refusal.
    pub(crate) fn into_replies(self) -> impl Stream<Item = Result<AppendReply, RpcError>> {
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
    use super::*;

    /// Returns how many of 100 commit indexes are held, if entries follow each after `gap_us`.
    fn held(gap_us: u64) -> usize {
        let (mut pace, mut now) = (CommitPace::default(), clock::now());
        let holds = |_: &u64| {
            assert!(!pace.holds(true, now), "entries never wait");
            let holds = pace.holds(false, now);
            now += Duration::from_micros(gap_us);
            holds
        };
        (0..100).filter(holds).count()
    }

    #[test]
    fn only_a_busy_leader_holds_a_commit_index() {
        assert_eq!(held(20_000), 0);
        assert_eq!(held(900), 0);
        assert_eq!(held(100), 99);
    }

    #[test]
    fn a_leader_is_quiet_again_after_a_hold_has_timed_out() {
        let (mut pace, now) = (CommitPace::default(), clock::now());
        let mut put_is_held = || pace.holds(true, now) || pace.holds(false, now);
        assert!(!put_is_held());
        assert!(put_is_held());
        pace.hold_timed_out();
        assert!(!pace.holds(true, now));
        assert!(!pace.holds(false, now));
    }
}
