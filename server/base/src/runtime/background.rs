//! Turns for work that must not delay requests, such as sending changes to many watchers.
//!
//! tokio has no priorities: a request would wait for all streams that were woken before it. So
//! streams wait in a queue of their thread. A few run at a time, and sockets are polled in between.

use std::cell::RefCell;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};

use crate::runtime::clock;

/// Turns between two polls of the sockets. While requests make that time long, one turn is given for
/// each `TIME_PER_TURN` of it, so that streams do not starve.
const MIN_TURNS: usize = 8;
const MAX_TURNS: usize = 64;
const TIME_PER_TURN: Duration = Duration::from_micros(100);
/// A queue that was busy for `MAX_BUSY_TIME` pauses, so that other threads get the core.
const MAX_BUSY_TIME: Duration = Duration::from_millis(2);
const YIELD_TIME: Duration = Duration::from_millis(1);
/// Each stream waits for one turn at most. Beyond this limit, a turn comes at once.
const MAX_WAITING_TURNS: usize = 1 << 20;

thread_local! {
    static QUEUE: RefCell<Option<mpsc::Sender<oneshot::Sender<()>>>> = const { RefCell::new(None) };
}

/// A place in the queue. Nothing is held during the turn, so a stalled stream blocks no other.
#[derive(Debug)]
pub struct BackgroundTurn(oneshot::Receiver<()>);

impl BackgroundTurn {
    /// Joins this thread's queue.
    #[must_use]
    pub fn request() -> Self {
        let (signal, turn) = oneshot::channel();
        QUEUE.with_borrow_mut(|queue| {
            // A queue ends with its runtime, and tests start several on one thread.
            queue.take_if(|it| it.is_closed());
            let queue = queue.get_or_insert_with(|| {
                let (queue, waiting) = mpsc::channel(MAX_WAITING_TURNS);
                super::detach(give_turns(waiting));
                queue
            });
            drop(queue.try_send(signal));
        });
        Self(turn)
    }
}

impl Future for BackgroundTurn {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        Pin::new(&mut self.0).poll(cx).map(drop)
    }
}

async fn give_turns(mut waiting: mpsc::Receiver<oneshot::Sender<()>>) {
    let (mut signals, mut busy_since, mut turns) = (Vec::new(), None, MIN_TURNS);
    while waiting.recv_many(&mut signals, turns).await > 0 {
        let began = clock::now();
        let since = busy_since.take().unwrap_or(began);
        // Dropping a signal wakes its task.
        signals.clear();
        // Unlike `super::yield_now`, this returns only after the sockets were polled.
        tokio::task::yield_now().await;
        turns = (clock::since(began).div_duration_f32(TIME_PER_TURN) as usize)
            .clamp(MIN_TURNS, MAX_TURNS);
        if clock::since(since) >= MAX_BUSY_TIME {
            super::sleep(YIELD_TIME).await;
        } else if !waiting.is_empty() {
            busy_since = Some(since);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_request_overtakes_waiting_streams_and_a_stalled_one_blocks_nothing() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client =
            Arc::new(std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap());
        let (socket, _) = listener.accept().await.unwrap();
        let _stalled = Vec::from_iter((0..100).map(|_| BackgroundTurn::request()));
        let done = Arc::new(AtomicUsize::new(0));
        let streams = Vec::from_iter((0..1_000).map(|_| {
            let (done, client) = (done.clone(), client.clone());
            tokio::spawn(async move {
                BackgroundTurn::request().await;
                if done.fetch_add(1, Ordering::Relaxed) == 500 {
                    (&*client).write_all(b"request").unwrap();
                }
            })
        }));
        let request = tokio::spawn(async move {
            socket.readable().await.unwrap();
            done.load(Ordering::Relaxed)
        });
        let done_before = request.await.unwrap();
        assert!(done_before <= 500 + 3 * MAX_TURNS, "{done_before}");
        futures::future::try_join_all(streams).await.unwrap();
    }
}
