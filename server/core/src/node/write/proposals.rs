//! Batches proposals, so that the cost of a quorum round, its disk syncs and its task wake-ups is
//! paid once per batch.
//!
//! [`BatchPace`] spaces the batches, and proposals that arrive meanwhile form the next. A single
//! writer is never delayed, and batches grow with the number of writers. Proposals enter the log in
//! the order of this queue: `revocations.rs` and the expiry of keys rely on that.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use conclave_base::runtime::{self, ReplySlot, Task};
use conclave_state::Command;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use tokio::sync::{mpsc, oneshot};

use super::admission::WritePermit;
use crate::node::consensus::{AppliedProposal, CountedProposal, ProposeError, QueuedProposals};
use crate::node::pace::BatchPace;

/// Maximum proposals queued for the next batch. `admission.rs` limits their total size.
const MAX_QUEUED_PROPOSALS: usize = 65_536;
/// Maximum proposals per batch.
const MAX_BATCH_PROPOSALS: usize = 512;

const QUEUED: u8 = 0;
const SUBMITTED: u8 = 1;
const WITHDRAWN: u8 = 2;

/// The outcomes of a batch, in proposal order.
pub(in crate::node) type Outcomes = BoxStream<'static, Result<AppliedProposal, ProposeError>>;

struct QueuedProposal {
    command: Command,
    writer: Proposer,
    /// Resolves the race between submitting the proposal and withdrawing it on timeout.
    stage: Arc<AtomicU8>,
    _counted: CountedProposal,
}

/// The caller waiting for an outcome, and the capacity reserved until then.
struct Proposer {
    answer: ReplySlot<Result<AppliedProposal, ProposeError>>,
    permit: WritePermit,
}

/// Batches proposals in a background task. Dropping this value stops the task.
#[derive(Debug)]
pub(super) struct Proposals {
    queue: mpsc::Sender<QueuedProposal>,
    queued: QueuedProposals,
    _task: Task,
}

impl Proposals {
    /// Starts batching. `submit` passes a batch to Raft and returns a stream of its outcomes.
    pub(super) fn new(
        pace: BatchPace,
        queued: QueuedProposals,
        submit: impl Fn(Vec<Command>) -> BoxFuture<'static, Outcomes> + Send + Sync + 'static,
    ) -> Self {
        let (queue, waiting) = mpsc::channel(MAX_QUEUED_PROPOSALS);
        Self {
            queue,
            queued,
            _task: runtime::spawn(gather(pace, submit, waiting)),
        }
    }

    /// Proposes a command and waits at most `limit` for the outcome. Holds `permit` until the outcome
    /// is known.
    ///
    /// Dropping the future does not withdraw the proposal.
    pub(super) async fn propose(
        &self,
        command: Command,
        permit: WritePermit,
        limit: impl Fn() -> Duration + Send,
    ) -> Result<AppliedProposal, ProposeError> {
        let (answer, outcome) = ReplySlot::new();
        let stage = Arc::new(AtomicU8::new(QUEUED));
        let waiting = QueuedProposal {
            command,
            writer: Proposer { answer, permit },
            stage: stage.clone(),
            _counted: self.queued.count_one(),
        };
        if self.queue.try_send(waiting).is_err() {
            return Err(ProposeError::Busy);
        }
        match runtime::timeout_growing(limit, outcome).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(oneshot::error::RecvError { .. })) => {
                Err(ProposeError::Unknown("this node is stopping".to_owned()))
            }
            Err(limit) => match advance(&stage, WITHDRAWN) {
                true => Err(ProposeError::Busy),
                false => Err(ProposeError::Unknown(format!(
                    "not committed within {limit:?}"
                ))),
            },
        }
    }
}

/// Marks a queued proposal as submitted or withdrawn; false if it was no longer queued.
fn advance(stage: &AtomicU8, to: u8) -> bool {
    stage
        .compare_exchange(QUEUED, to, Ordering::AcqRel, Ordering::Acquire)
        .is_ok()
}

async fn gather(
    mut pace: BatchPace,
    submit: impl Fn(Vec<Command>) -> BoxFuture<'static, Outcomes>,
    mut waiting: mpsc::Receiver<QueuedProposal>,
) {
    let mut gathered = Vec::new();
    while waiting.recv_many(&mut gathered, MAX_BATCH_PROPOSALS).await > 0 {
        // Yield, so that forwarded writes that have already arrived can join this batch.
        runtime::yield_now().await;
        let room = MAX_BATCH_PROPOSALS - gathered.len();
        gathered.extend(std::iter::from_fn(|| waiting.try_recv().ok()).take(room));
        let (commands, writers): (Vec<_>, Vec<_>) = gathered
            .drain(..)
            .filter(|one| advance(&one.stage, SUBMITTED))
            .map(|one| (one.command, one.writer))
            .unzip();
        if commands.is_empty() {
            continue;
        }
        // Always terminates, because Raft reports an outcome for every proposal.
        let outcomes = submit(commands).await;
        pace.run(settle(outcomes, writers)).await;
    }
}

async fn settle(outcomes: Outcomes, writers: Vec<Proposer>) {
    // The stream ends early when Raft stops, or when the proposals are abandoned.
    let mut outcomes = outcomes.fuse();
    let mut replies = Vec::with_capacity(writers.len());
    for writer in writers {
        let outcome = std::future::poll_fn(|cx| {
            let next = outcomes.poll_next_unpin(cx);
            // Known outcomes never wait for later ones.
            if next.is_pending() {
                runtime::reply_to_all(replies.drain(..));
            }
            next
        })
        .await;
        let outcome = outcome.unwrap_or_else(|| {
            Err(ProposeError::Unknown(
                "raft has stopped, or the disk is stalled".to_owned(),
            ))
        });
        if outcome.is_ok() {
            writer.permit.committed();
        }
        replies.push((writer.answer, outcome));
    }
    runtime::reply_to_all(replies);
}

#[cfg(test)]
mod tests {
    use conclave_state::{Op, Outcome, RequestId};
    use futures::stream;
    use parking_lot::Mutex;
    use tokio::sync::Semaphore;

    use super::*;

    fn command() -> Command {
        Command {
            log_time_ms: 0,
            wall_time_ms: 0,
            request_id: RequestId::new("r").unwrap(),
            taken_at: 0,
            origin: "n".into(),
            client: None,
            guard: None,
            op: Op::AllocateNode { name: "n".into() },
        }
    }

    fn pace() -> BatchPace {
        BatchPace::new(Duration::from_secs(1))
    }

    fn applied(index: u64) -> AppliedProposal {
        AppliedProposal {
            index,
            term: 1,
            outcome: Outcome::Nothing,
        }
    }

    #[tokio::test]
    async fn what_arrives_while_a_batch_is_under_way_is_the_next_batch() {
        let gate = Arc::new(Semaphore::new(0));
        let sizes = Arc::new(Mutex::new(Vec::new()));
        let proposals = Arc::new(Proposals::new(pace(), QueuedProposals::default(), {
            let (gate, sizes) = (gate.clone(), sizes.clone());
            move |commands| {
                sizes.lock().push(commands.len());
                let gate = gate.clone();
                Box::pin(async move {
                    let outcomes = stream::iter(0..commands.len() as u64).then(move |index| {
                        let gate = gate.clone();
                        async move {
                            gate.acquire().await.unwrap().forget();
                            Ok(applied(index))
                        }
                    });
                    Box::pin(outcomes) as Outcomes
                })
            }
        }));
        let propose = |proposals: &Arc<Proposals>| {
            let proposals = proposals.clone();
            tokio::spawn(async move {
                proposals
                    .propose(command(), WritePermit::default(), || Duration::MAX)
                    .await
            })
        };
        let mut writers = vec![propose(&proposals)];
        while sizes.lock().is_empty() {
            tokio::task::yield_now().await;
        }
        for _ in 0..20 {
            writers.push(propose(&proposals));
        }
        for _ in 0..50 {
            tokio::task::yield_now().await; // all of them are queued now
        }
        gate.add_permits(100);
        for writer in writers {
            assert!(writer.await.unwrap().is_ok());
        }
        assert_eq!(*sizes.lock(), [1, 20]);
    }

    #[tokio::test]
    async fn a_raft_that_stops_within_a_batch_leaves_its_rest_unknown() {
        let gate = Arc::new(Semaphore::new(0));
        let proposals = Arc::new(Proposals::new(pace(), QueuedProposals::default(), {
            let gate = gate.clone();
            move |_commands| {
                let gate = gate.clone();
                // Like Raft's own stream, this stream must not be polled after it ends.
                let once = stream::unfold(true, move |goes_on| {
                    let gate = gate.clone();
                    async move {
                        gate.acquire().await.unwrap().forget();
                        goes_on.then_some((Ok(applied(1)), false))
                    }
                });
                Box::pin(async { Box::pin(once) as Outcomes })
            }
        }));
        let propose = |proposals: &Arc<Proposals>| {
            let proposals = proposals.clone();
            tokio::spawn(async move {
                proposals
                    .propose(command(), WritePermit::default(), || Duration::MAX)
                    .await
            })
        };
        let first = propose(&proposals);
        gate.add_permits(1);
        assert!(first.await.unwrap().is_ok());
        let batch: Vec<_> = (0..3).map(|_| propose(&proposals)).collect();
        gate.add_permits(100);
        for writer in batch {
            let outcome = writer.await.unwrap();
            assert!(
                matches!(&outcome, Ok(_) | Err(ProposeError::Unknown(_))),
                "{outcome:?}"
            );
        }
    }

    #[tokio::test]
    async fn a_proposal_given_up_in_the_queue_was_certainly_not_made() {
        let made = Arc::new(Mutex::new(0));
        let proposals = Proposals::new(pace(), QueuedProposals::default(), {
            let made = made.clone();
            move |commands| {
                *made.lock() += commands.len();
                Box::pin(async { Box::pin(stream::pending()) as Outcomes })
            }
        });
        let limit = || Duration::from_millis(1);
        let first = proposals
            .propose(command(), WritePermit::default(), limit)
            .await;
        assert!(matches!(first, Err(ProposeError::Unknown(_))), "{first:?}");
        let next = proposals
            .propose(command(), WritePermit::default(), limit)
            .await;
        assert!(matches!(next, Err(ProposeError::Busy)), "{next:?}");
        assert_eq!(*made.lock(), 1);
    }

    #[tokio::test]
    async fn a_writer_that_gives_up_frees_no_room() {
        let proposals = Proposals::new(pace(), QueuedProposals::default(), |_commands| {
            Box::pin(async { Box::pin(stream::pending()) as Outcomes })
        });
        let all = Arc::new(Semaphore::new(1));
        let room = all.clone().try_acquire_owned().unwrap();
        let limit = || Duration::from_millis(1);
        let permit = WritePermit {
            memory: Some(Arc::new(room)),
            share: None,
        };
        let outcome = proposals.propose(command(), permit, limit);
        assert!(outcome.await.is_err());
        assert_eq!(all.available_permits(), 0, "the proposal is still pending");
    }
}
