//! Limits the bytes of unanswered writes to what the cluster has recently committed in one period.
//! So the backlog on a link takes about that period, whatever the link's bandwidth.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use conclave_base::runtime::clock;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;

/// The size of the window after a quiet time. A larger write enters an empty window.
const MIN_BYTES: usize = 1 << 20;

/// Admits writes in the order of their arrival. Clones share their state.
#[derive(Debug, Clone, Default)]
pub(super) struct WriteWindow(Arc<Mutex<WindowUsage>>);

#[derive(Debug, Default)]
struct WindowUsage {
    term: u64,
    period: Duration,
    unanswered: usize,
    /// Committed bytes as of `committed_at`. They decay by a factor of e in each period.
    committed: f64,
    committed_at: Option<Instant>,
    /// The sizes of the waiting writes. The memory budget of writes limits their number.
    waiting: VecDeque<(usize, oneshot::Sender<WindowShare>)>,
}

/// A write's part of the window, held until its outcome is known.
#[derive(Debug)]
pub(super) struct WindowShare {
    window: WriteWindow,
    term: u64,
    bytes: usize,
}

/// A write's position in the queue of the window. Dropping it lets the later writes advance.
#[derive(Debug)]
pub(super) struct WindowWaiter {
    window: WriteWindow,
    /// Fails when a write of a later term arrives.
    pub(super) share: oneshot::Receiver<WindowShare>,
}

impl Drop for WindowWaiter {
    fn drop(&mut self) {
        self.share.close();
        self.window.admit_waiting(self.window.0.lock());
    }
}

impl WindowUsage {
    fn recently_committed(&self, now: Instant) -> f64 {
        self.committed_at.map_or(0.0, |at| {
            self.committed * (-(now - at).div_duration_f64(self.period)).exp()
        })
    }

    fn has_room_for(&self, bytes: usize) -> bool {
        let total = self.unanswered + bytes;
        self.unanswered == 0
            || total <= MIN_BYTES
            || total as f64 <= self.recently_committed(clock::now())
    }
}

impl WriteWindow {
    /// Returns a share, or a queue position. Each term starts with an empty window: the backlog of a
    /// former leader must not delay the writes to a new one.
    pub(super) fn enter(
        &self,
        term: u64,
        bytes: usize,
        period: Duration,
    ) -> Result<WindowShare, WindowWaiter> {
        let mut usage = self.0.lock();
        if term > usage.term {
            *usage = WindowUsage {
                term,
                ..WindowUsage::default()
            };
        }
        usage.period = period;
        if usage.waiting.is_empty() && usage.has_room_for(bytes) {
            return Ok(self.take(&mut usage, bytes));
        }
        let (sender, receiver) = oneshot::channel();
        usage.waiting.push_back((bytes, sender));
        Err(WindowWaiter {
            window: self.clone(),
            share: receiver,
        })
    }

    fn take(&self, usage: &mut WindowUsage, bytes: usize) -> WindowShare {
        usage.unanswered += bytes;
        WindowShare {
            window: self.clone(),
            term: usage.term,
            bytes,
        }
    }

    fn admit_waiting(&self, mut usage: MutexGuard<'_, WindowUsage>) {
        let mut admitted = Vec::new();
        while let Some((bytes, sender)) = usage.waiting.pop_front() {
            if sender.is_closed() {
                continue;
            }
            if !usage.has_room_for(bytes) {
                usage.waiting.push_front((bytes, sender));
                break;
            }
            admitted.push((sender, self.take(&mut usage, bytes)));
        }
        // A share that cannot be sent is dropped, which takes the lock.
        drop(usage);
        for (sender, share) in admitted {
            drop(sender.send(share));
        }
    }
}

impl WindowShare {
    /// Frees the share of a committed write, and counts its bytes towards the window's size.
    pub(super) fn committed(self) {
        let mut usage = self.window.0.lock();
        let now = clock::now();
        usage.committed = usage.recently_committed(now) + self.bytes as f64;
        usage.committed_at = Some(now);
    }
}

impl Drop for WindowShare {
    fn drop(&mut self) {
        let mut usage = self.window.0.lock();
        if usage.term == self.term {
            usage.unanswered -= self.bytes;
            self.window.admit_waiting(usage);
        }
    }
}

#[cfg(test)]
mod tests {
    use oneshot::error::TryRecvError;

    use super::*;

    const PERIOD: Duration = Duration::from_secs(600);

    #[test]
    fn writes_enter_in_order_and_a_cancelled_one_is_skipped() {
        let window = WriteWindow::default();
        let enter = |bytes| window.enter(1, bytes, PERIOD);
        let first = enter(MIN_BYTES / 2).unwrap();
        let cancelled = enter(MIN_BYTES).unwrap_err();
        let mut fitting = enter(1).unwrap_err();
        let mut huge = enter(8 * MIN_BYTES).unwrap_err();
        let mut last = enter(1).unwrap_err();
        drop(cancelled);
        fitting.share.try_recv().unwrap();
        drop(first);
        let huge = huge.share.try_recv().unwrap();
        assert_eq!(last.share.try_recv().unwrap_err(), TryRecvError::Empty);
        drop(huge);
        last.share.try_recv().unwrap();
    }

    #[test]
    fn the_window_grows_with_commits_and_shrinks_with_time() {
        let window = WriteWindow::default();
        let enter = || window.enter(1, MIN_BYTES, PERIOD).ok();
        let size = || Vec::from_iter(std::iter::from_fn(enter)).len();
        assert_eq!(
            [size(), size(), size(), size()],
            [1; 4],
            "nothing was committed"
        );
        window
            .enter(1, 9 * MIN_BYTES / 2, PERIOD)
            .unwrap()
            .committed();
        assert_eq!(size(), 4);
        let later = window
            .0
            .lock()
            .recently_committed(clock::now() + 2 * PERIOD);
        assert!(later < MIN_BYTES as f64, "{later}");
    }

    #[test]
    fn a_new_term_ends_the_waits_and_starts_with_an_empty_window() {
        let window = WriteWindow::default();
        let old = window.enter(1, MIN_BYTES, PERIOD).unwrap();
        let mut waiting = window.enter(1, MIN_BYTES, PERIOD).unwrap_err();
        let _new = window.enter(2, MIN_BYTES, PERIOD).unwrap();
        assert_eq!(waiting.share.try_recv().unwrap_err(), TryRecvError::Closed);
        drop(old);
        window.enter(2, MIN_BYTES, PERIOD).unwrap_err();
    }
}
