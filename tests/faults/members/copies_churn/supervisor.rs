//! Starts copies again after each exit, as systemd would. Every start must end as that of a copy.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::convert::Infallible;
use std::fs;
use std::time::{Duration, Instant};

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::faults::bridge::Host;
use conclave_tests::wait::before_retry;
use conclave_tests::{TestNode, wait_for};

/// A further copy takes the oldest one out of service.
pub(super) const MAX_COPIES: usize = 4;
/// As in the packaged unit.
const RESTART_DELAY: Duration = Duration::from_secs(2);

struct SupervisedCopy {
    node: TestNode,
    /// The time of the last start or exit.
    since: Instant,
    exits: usize,
}

#[derive(Default)]
pub(super) struct Supervisor {
    copies: RefCell<VecDeque<SupervisedCopy>>,
    exits: Cell<usize>,
}

impl Supervisor {
    /// Starts copies at once, and returns after the first exit of each. [`Self::run`] must be running.
    pub(super) async fn add(&self, nodes: Vec<TestNode>) {
        for mut node in nodes {
            node.spawn();
            self.copies.borrow_mut().push_back(SupervisedCopy {
                node,
                since: Instant::now(),
                exits: 0,
            });
        }
        while self.copies.borrow().len() > MAX_COPIES {
            let mut oldest = self.copies.borrow_mut().pop_front().expect("a copy").node;
            oldest.kill();
            fs::remove_dir_all(oldest.data_dir()).expect("removed files");
        }
        wait_for("the exit of each copy", 2 * RECOVERED_WITHIN, async || {
            let have_ended = self.copies.borrow().iter().all(|copy| copy.exits > 0);
            have_ended.then_some(()).ok_or("none".to_owned())
        })
        .await;
    }

    /// Returns whether one of the copies lives on `host`.
    pub(super) fn uses(&self, host: &Host) -> bool {
        let copies = self.copies.borrow();
        copies.iter().any(|copy| copy.node.lives_on(host))
    }

    /// Waits for the next exit of the newest copy.
    pub(super) async fn wait_newest_exits(&self) {
        let exits = || self.copies.borrow().back().map(|copy| copy.exits);
        let before = exits();
        wait_for("the exit of a copy", 2 * RECOVERED_WITHIN, async || {
            (exits() > before).then_some(()).ok_or("none".to_owned())
        })
        .await;
    }

    pub(super) fn addresses(&self) -> Vec<String> {
        let copies = self.copies.borrow();
        copies.iter().map(|it| it.node.http_address()).collect()
    }

    /// Returns how many starts of copies have ended.
    pub(super) const fn exits(&self) -> usize {
        self.exits.get()
    }

    pub(super) async fn run(&self) -> Infallible {
        loop {
            for copy in self.copies.borrow_mut().iter_mut() {
                self.attend(copy);
            }
            before_retry().await;
        }
    }

    fn attend(&self, copy: &mut SupervisedCopy) {
        let node = &mut copy.node;
        if let Some(status) = node.exited() {
            let log = node.stderr();
            let last = log.lines().last().unwrap_or_default();
            assert!(
                status.code() == Some(1) && last.contains("is a copy"),
                "the copy at {} ended with {status}:\n{}",
                node.http_address(),
                node.log_tail()
            );
            copy.exits += 1;
            copy.since = Instant::now();
            self.exits.set(self.exits() + 1);
        } else if node.is_started() {
            assert!(
                copy.since.elapsed() < RECOVERED_WITHIN,
                "the copy at {} keeps running:\n{}",
                node.http_address(),
                node.log_tail()
            );
        } else if copy.since.elapsed() >= RESTART_DELAY {
            node.spawn();
            copy.since = Instant::now();
        }
    }
}
