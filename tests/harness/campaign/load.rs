//! The clients of a campaign.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use conclave_test_support::Random;
use tokio::task::JoinHandle;

use super::dialect::Dialect;
use super::keys::{KeyPool, Ticket};
use super::worker::Worker;
use crate::linearizability::{Call, CallEnd, CallHistory, Stopwatch};
use crate::wait::before_retry;

/// A client switches nodes after about this many operations, even without a failure.
const STAY: usize = 100;
/// Time allowed for a client to read and write its share of the keys after all faults are healed.
const SETTLED_WITHIN: Duration = Duration::from_secs(20);

/// Parameters of the client workload.
#[derive(Debug, Clone)]
pub(super) struct LoadPlan {
    pub(super) seed: u64,
    pub(super) dialect: Dialect,
    /// Key prefix used only by these clients.
    pub(super) prefix: String,
    /// Read level: `consistent`, `default` or `stale`.
    pub(super) level: &'static str,
    pub(super) clients: u32,
    /// Target number of responses, and the time in which to get them.
    pub(super) answers: usize,
    pub(super) length: Duration,
}

/// Running clients.
#[derive(Debug)]
pub(super) struct Load {
    stop: Arc<AtomicBool>,
    pace: Pace,
    setting: LoadContext,
    tasks: Vec<JoinHandle<CallHistory>>,
}

/// Rate limit that leaves CPU for other tests. Clients run at most a third ahead of the target
/// rate, and catch up after a fault.
#[derive(Debug, Clone)]
struct Pace {
    answered: Arc<AtomicUsize>,
    wanted: usize,
    began: Instant,
    length: Duration,
}

impl Pace {
    fn answered(&self) -> usize {
        self.answered.load(Ordering::Relaxed)
    }

    fn is_ahead(&self) -> bool {
        let milliseconds = |time: Duration| usize::try_from(time.as_millis()).unwrap_or(usize::MAX);
        let part = milliseconds(self.began.elapsed()).saturating_mul(4);
        let whole = milliseconds(self.length).saturating_mul(3).max(1);
        self.answered() > self.wanted.saturating_mul(part) / whole
    }
}

/// State shared by all clients of a campaign.
#[derive(Debug, Clone)]
struct LoadContext {
    seed: u64,
    clients: u32,
    dialect: Dialect,
    addresses: Vec<String>,
    clock: Stopwatch,
}

impl Load {
    pub(super) fn start(addresses: &[String], plan: &LoadPlan) -> Self {
        let setting = LoadContext {
            seed: plan.seed,
            clients: plan.clients,
            dialect: plan.dialect,
            addresses: addresses.to_vec(),
            clock: Stopwatch::start(),
        };
        let stop = Arc::new(AtomicBool::new(false));
        let pace = Pace {
            answered: Arc::default(),
            wanted: plan.answers,
            began: Instant::now(),
            length: plan.length,
        };
        let keys = Arc::new(Mutex::new(KeyPool::new(plan.prefix.clone())));
        let tasks = (0..setting.clients).map(|number| {
            let client = LoadClient {
                worker: setting.worker(number),
                random: setting.random(number),
                level: plan.level,
                stop: Arc::clone(&stop),
                pace: pace.clone(),
                keys: Arc::clone(&keys),
            };
            tokio::spawn(client.run())
        });
        let tasks = tasks.collect();
        Self {
            stop,
            pace,
            setting,
            tasks,
        }
    }

    /// Returns the number of operations that got an answer so far.
    pub(super) fn answered(&self) -> usize {
        self.pace.answered()
    }

    /// Waits for each client's current operation and returns the recorded history.
    pub(super) async fn stop(mut self) -> FinishedLoad {
        self.stop.store(true, Ordering::Relaxed);
        let history = joined(self.tasks.drain(..)).await;
        FinishedLoad {
            history,
            setting: self.setting.clone(),
        }
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

/// Waits for the clients and merges their histories.
pub(super) async fn joined(
    tasks: impl IntoIterator<Item = JoinHandle<CallHistory>>,
) -> CallHistory {
    let mut history = CallHistory::default();
    for task in tasks {
        history.extend(task.await.expect("responses follow the API contract"));
    }
    history
}

impl LoadContext {
    fn worker(&self, number: u32) -> Worker {
        // The clients of `FinishedLoad::settle` are numbered after the load clients, so that all
        // written values stay unique. Hence twice the number of clients.
        let worker = Worker::new(number, 2 * self.clients, self.clock, &self.addresses);
        worker.speaking(self.dialect)
    }

    /// Returns a separate generator for each client.
    fn random(&self, number: u32) -> Random {
        let mut random = Random::new(self.seed ^ (u64::from(number) << 32));
        Random::new(random.number())
    }
}

struct LoadClient {
    worker: Worker,
    random: Random,
    level: &'static str,
    stop: Arc<AtomicBool>,
    pace: Pace,
    keys: Arc<Mutex<KeyPool>>,
}

impl LoadClient {
    async fn run(mut self) -> CallHistory {
        while !self.stop.load(Ordering::Relaxed) {
            if self.pace.is_ahead() {
                before_retry().await;
                continue;
            }
            let ticket = self.with_keys(|keys, random| keys.take(random));
            let call = self.next_call(&ticket);
            let end = self.worker.perform(&ticket.key, call, self.level).await;
            self.with_keys(|keys, _| keys.give_back(&ticket, &end));
            if !matches!(end, CallEnd::Answered { .. }) {
                self.worker.turn_to(self.worker.node() + 1);
                before_retry().await;
                continue;
            }
            self.pace.answered.fetch_add(1, Ordering::Relaxed);
            if self.random.one_in(STAY) {
                self.worker.turn_to(self.random.below(usize::MAX));
            }
        }
        self.worker.into_history()
    }

    fn with_keys<T>(&mut self, call: impl FnOnce(&mut KeyPool, &mut Random) -> T) -> T {
        // Poisoning is harmless: a panic cannot leave this data inconsistent.
        let mut keys = self.keys.lock().unwrap_or_else(PoisonError::into_inner);
        call(&mut keys, &mut self.random)
    }

    fn next_call(&mut self, ticket: &Ticket) -> Call {
        match self.random.below(100) {
            0..45 => Call::Get,
            45..70 => Call::Put {
                value: self.worker.next_value(),
            },
            70..90 => Call::Cas {
                expected: ticket.seen[usize::from(self.random.one_in(4))],
                value: self.worker.next_value(),
            },
            _ => Call::Delete,
        }
    }
}

/// Clients that have stopped.
#[derive(Debug)]
pub(super) struct FinishedLoad {
    pub(super) history: CallHistory,
    setting: LoadContext,
}

impl FinishedLoad {
    /// Reads, writes and rereads every key through `addresses`, and returns the full history.
    ///
    /// # Panics
    ///
    /// Some key cannot be read and written within [`SETTLED_WITHIN`].
    pub(super) async fn settle(mut self, addresses: &[String]) -> CallHistory {
        self.setting.addresses = addresses.to_vec();
        let clients = self.setting.clients;
        let mut shares = vec![Vec::new(); self.setting.clients as usize];
        let places = (0..shares.len()).cycle();
        for (place, key) in places.zip(self.history.keys()) {
            shares[place].push(key.to_owned());
        }
        let tasks = (clients..).zip(shares).map(|(number, keys)| {
            let worker = self.setting.worker(number);
            tokio::spawn(settle(worker, keys))
        });
        // Spawn all tasks before awaiting any, so that they run concurrently.
        let tasks: Vec<_> = tasks.collect();
        let mut history = joined(tasks).await;
        history.extend(self.history);
        history
    }
}

async fn settle(mut worker: Worker, keys: Vec<String>) -> CallHistory {
    let end = Instant::now() + SETTLED_WITHIN;
    for key in keys {
        for is_write in [false, true, false] {
            loop {
                let call = if is_write {
                    let value = worker.next_value();
                    Call::Put { value }
                } else {
                    Call::Get
                };
                let done = worker.perform(&key, call, "consistent").await;
                if matches!(done, CallEnd::Answered { .. }) {
                    break;
                }
                assert!(Instant::now() < end, "`{key}` is not usable: {done:?}");
                before_retry().await;
            }
        }
    }
    worker.into_history()
}
