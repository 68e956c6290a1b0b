//! The async runtime below `raft`, `storage` and `node`, chosen when the crate is compiled.
//!
//! Normally tokio. The `simulation` feature gives each task seeded random numbers, so that the same
//! state machine, read path and forwarding run reproducibly on tokio's paused clock. Those modules
//! must get tasks, timers and threads only from here.
//!
//! tokio compiles about a hundred functions for each type of task. So tasks are boxed here, which
//! gives them one type and shortens the build. `boxed()` does the same where a module spawns directly.

mod aligned;
mod background;
pub mod clock;
mod replies;

use std::any::Any;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{AbortHandle, abortable};
use openraft_rt::AsyncRuntime;

pub use aligned::sleep_aligned;
pub use background::BackgroundTurn;
pub use replies::{ReplySlot, reply_to_all};

/// Whether clocks are virtual and random numbers seeded. The program does not compile if they are.
pub const IS_SIMULATED: bool = cfg!(feature = "simulation");

/// The runtime type for openraft.
#[cfg(not(feature = "simulation"))]
pub type Runtime = openraft_rt_tokio::TokioRuntime;
/// The runtime type for openraft.
#[cfg(feature = "simulation")]
pub type Runtime =
    openraft_rt::deterministic_rng::DeterministicRng<openraft_rt_tokio::TokioRuntime>;

/// A running task that is aborted on drop.
#[derive(Debug)]
pub struct Task(AbortHandle);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Starts a task that its owner stops by dropping the result.
#[must_use]
pub fn spawn(future: impl Future<Output = ()> + Send + 'static) -> Task {
    let (future, handle) = abortable(future.boxed());
    // The join handle is not needed: the task completes or is aborted.
    drop(Runtime::spawn(future));
    Task(handle)
}

/// Starts a task that runs to completion and cannot be aborted.
pub fn detach(future: impl Future<Output = ()> + Send + 'static) {
    drop(Runtime::spawn(future.boxed()));
}

/// Sleeps for `duration`; in a simulation, on the virtual clock.
pub async fn sleep(duration: Duration) {
    Runtime::sleep(duration).await;
}

/// Lets other tasks run first.
pub async fn yield_now() {
    let mut yielded = false;
    std::future::poll_fn(|cx| {
        if std::mem::replace(&mut yielded, true) {
            return std::task::Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        std::task::Poll::Pending
    })
    .await;
}

/// Lets other tasks run first, and also those that they wake. Unlike [`yield_now`], it costs a system
/// call. A thread that is never idle continues after some dozens of tasks.
pub async fn yield_until_idle() {
    tokio::task::yield_now().await;
}

/// A timeout expired.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Elapsed;

/// Waits up to `limit` for a future. Cancel safe if the future is.
///
/// # Errors
///
/// The time limit expired. The future is dropped.
pub async fn timeout<T>(
    limit: Duration,
    future: impl Future<Output = T> + Send,
) -> Result<T, Elapsed> {
    Runtime::timeout(limit, future)
        .await
        .map_err(|_elapsed| Elapsed)
}

/// As [`timeout`], for a limit that may grow during the wait. The error has the final limit.
///
/// # Errors
///
/// The time limit expired. The future is dropped.
pub async fn timeout_growing<T>(
    limit: impl Fn() -> Duration + Send,
    future: impl Future<Output = T> + Send,
) -> Result<T, Duration> {
    let mut future = std::pin::pin!(future);
    let mut waited = Duration::ZERO;
    loop {
        let more = limit().saturating_sub(waited);
        if more.is_zero() {
            return Err(waited);
        }
        if let Ok(result) = timeout(more, future.as_mut()).await {
            return Ok(result);
        }
        waited += more;
    }
}

/// Runs a blocking function on the blocking thread pool; the simulation runs it inline.
///
/// # Errors
///
/// The function has panicked.
pub async fn blocking<T: Send + 'static>(
    function: impl FnOnce() -> T + Send + 'static,
) -> std::io::Result<T> {
    if IS_SIMULATED {
        return Ok(function());
    }
    let erased: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send> = Box::new(|| Box::new(function()));
    let ended = tokio::task::spawn_blocking(erased).await;
    // tokio's conversion would drop the panic's message.
    let result = ended.map_err(std::io::Error::other)?;
    Ok(*result.downcast().expect("the function returns a T"))
}

/// Returns a random number; in a simulation it comes from the run's seed.
#[must_use]
pub fn random() -> u64 {
    use rand::RngExt as _;
    Runtime::thread_rng().random()
}
