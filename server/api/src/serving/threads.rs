//! The threads that serve clients. A connection stays on one thread.
//!
//! A work-stealing runtime wakes an extra thread whenever a task is woken from outside, as
//! consensus does for every write. Single-threaded runtimes avoid that. Slow work must use
//! `spawn_blocking`, or it delays the thread's other connections.

use std::io;
use std::sync::Arc;
use std::thread;

use tokio::runtime::{Builder, Handle};
use tokio_util::sync::{CancellationToken, DropGuard};

/// The thread pool. Dropping it stops the threads and their tasks.
#[derive(Debug)]
pub struct Threads {
    all: Vec<Thread>,
    _end: DropGuard,
}

/// One thread. Each connection holds a clone, so the reference count measures its load.
#[derive(Debug, Clone)]
pub(super) struct Thread(Arc<Handle>);

impl Threads {
    /// Starts `count` threads, at least one.
    ///
    /// # Errors
    ///
    /// The system has no more threads or file descriptors for this process.
    pub fn start(count: usize) -> io::Result<Self> {
        let end = CancellationToken::new();
        let all = (0..count.max(1)).map(|_| Thread::start(end.clone()));
        Ok(Self {
            all: all.collect::<io::Result<_>>()?,
            _end: end.drop_guard(),
        })
    }

    /// Returns the runtime that accepts connections.
    #[must_use]
    pub fn accepting(&self) -> &Handle {
        self.all[0].handle()
    }

    /// Returns the thread with the fewest connections.
    pub(super) fn next(&self) -> Thread {
        let fewest = self.all.iter().min_by_key(|one| Arc::strong_count(&one.0));
        fewest.unwrap_or(&self.all[0]).clone()
    }
}

impl Thread {
    fn start(end: CancellationToken) -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let run = move || {
            runtime.block_on(end.cancelled());
            // Blocking work that is still running must not hold the exit up.
            runtime.shutdown_background();
        };
        let thread = thread::Builder::new().name("clients".to_owned());
        thread.spawn(run)?;
        Ok(Self(Arc::new(handle)))
    }

    /// Returns this thread's runtime.
    pub(super) fn handle(&self) -> &Handle {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_goes_where_the_fewest_are() {
        let threads = Threads::start(3).unwrap();
        let mut open: Vec<_> = (0..6).map(|_| threads.next()).collect();
        let on = |thread: &Thread| {
            let is_there = |one: &&Thread| Arc::ptr_eq(&one.0, &thread.0);
            open.iter().filter(is_there).count()
        };
        assert!(threads.all.iter().all(|thread| on(thread) == 2));
        let freed = open.remove(4);
        let id = freed.handle().id();
        drop(freed);
        assert_eq!(threads.next().handle().id(), id);
    }

    #[test]
    fn what_runs_there_ends_with_the_threads() {
        let threads = Threads::start(1).unwrap();
        let (held, ended) = std::sync::mpsc::channel::<()>();
        threads.accepting().spawn(async move {
            let _held = held;
            std::future::pending::<()>().await;
        });
        drop(threads);
        assert!(ended.recv().is_err());
    }
}
