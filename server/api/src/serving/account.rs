//! Records how much of the budget a task holds or waits for. An HTTP/1 connection is one task, and
//! so is an HTTP/2 call. Its transport can then tell whether a slow client keeps memory from others.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use super::budget::ConnectionQuota;

tokio::task_local! {
    static ACCOUNT: Arc<MemoryAccount>;
}

#[derive(Debug)]
struct MemoryAccount {
    claimed_bytes: AtomicUsize,
    is_stream: AtomicBool,
    quota: Option<Arc<ConnectionQuota>>,
}

/// Gives a task an account. The calls of an HTTP/2 connection share `quota`.
pub(crate) fn with_account<F: Future>(
    quota: Option<Arc<ConnectionQuota>>,
    task: F,
) -> impl Future<Output = F::Output> {
    ACCOUNT.scope(
        Arc::new(MemoryAccount {
            claimed_bytes: AtomicUsize::new(0),
            is_stream: AtomicBool::new(false),
            quota,
        }),
        task,
    )
}

pub(super) fn claimed_bytes() -> usize {
    ACCOUNT
        .try_with(|it| it.claimed_bytes.load(Ordering::Relaxed))
        .unwrap_or(0)
}

pub(super) fn is_stream() -> bool {
    ACCOUNT
        .try_with(|it| it.is_stream.load(Ordering::Relaxed))
        .unwrap_or(false)
}

pub(super) fn mark_as_stream() {
    let (Ok(()) | Err(_)) = ACCOUNT.try_with(|it| it.is_stream.store(true, Ordering::Relaxed));
}

pub(super) fn quota() -> Option<Arc<ConnectionQuota>> {
    ACCOUNT.try_with(|it| it.quota.clone()).ok()?
}

/// Counts bytes in the account of the task that created it, until it is dropped.
#[derive(Debug)]
pub(super) struct MemoryClaim(Arc<MemoryAccount>, usize);

impl MemoryClaim {
    pub(super) fn new(bytes: usize) -> Option<Self> {
        let account = ACCOUNT.try_with(Arc::clone).ok()?;
        account.claimed_bytes.fetch_add(bytes, Ordering::Relaxed);
        Some(Self(account, bytes))
    }
}

impl Drop for MemoryClaim {
    fn drop(&mut self) {
        self.0.claimed_bytes.fetch_sub(self.1, Ordering::Relaxed);
    }
}
