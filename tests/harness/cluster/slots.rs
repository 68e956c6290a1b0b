//! Limits the nodes that one test process runs at once. With nextest, each test is a process, and
//! `.config/nextest.toml` has the limits.

use std::cell::RefCell;
use std::sync::{Arc, LazyLock, Weak};

use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::sync::{Semaphore, SemaphorePermit};

/// Enough for the connections of all tests. A login shell often allows only 1,024 or 256.
const OPEN_FILES: u64 = 16_384;

/// Two cores can run four clusters of three unoptimised nodes.
const MAX_NODES: usize = 12;

static SLOTS: LazyLock<Semaphore> = LazyLock::new(|| {
    raise_file_limit();
    Semaphore::new(MAX_NODES)
});

/// A test's share of the limit.
pub(crate) type Slot = Arc<SemaphorePermit<'static>>;

thread_local! {
    /// The slot of the test that runs on this thread.
    static HELD: RefCell<Weak<SemaphorePermit<'static>>> = const { RefCell::new(Weak::new()) };
}

fn hold(permit: SemaphorePermit<'static>) -> Slot {
    let slot = Arc::new(permit);
    HELD.set(Arc::downgrade(&slot));
    slot
}

fn raise_file_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    let wanted = limit
        .maximum
        .map_or(OPEN_FILES, |most| most.min(OPEN_FILES));
    // macOS refuses more than its own maximum, whatever the hard limit says.
    let before = limit.current;
    let is_raised = [wanted, wanted.min(10_240)].into_iter().any(|files| {
        limit.current = before.map(|current| current.max(files));
        setrlimit(Resource::Nofile, limit).is_ok()
    });
    assert!(is_raised, "the limit of open files cannot be raised");
}

/// Waits until `nodes` more nodes (Conclave or etcd) fit under the limit.
pub(crate) async fn take(nodes: usize) -> Slot {
    // Tests that each have a cluster and wait for a second one would block each other for ever.
    if let Some(slot) = HELD.with_borrow(Weak::upgrade) {
        return slot;
    }
    let permit = SLOTS.acquire_many(nodes.min(MAX_NODES) as u32).await;
    hold(permit.expect("the semaphore is never closed"))
}

/// Waits until no other cluster runs or waits. This does not queue: the other tests would have to
/// wait until the longest running one has ended.
pub(super) async fn take_all() -> Slot {
    let group = std::env::var("NEXTEST_TEST_GROUP");
    assert!(
        group.ok().is_none_or(|it| it == "alone"),
        "add this test to the group `alone` in .config/nextest.toml"
    );
    loop {
        if let Ok(permit) = SLOTS.try_acquire_many(MAX_NODES as u32) {
            return hold(permit);
        }
        crate::wait::before_retry().await;
    }
}
