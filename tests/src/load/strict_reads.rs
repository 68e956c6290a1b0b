//! Reads at every level on every node, for tests in which no request may fail. Each response is
//! checked on arrival. The key is a counter incremented by conditional writes.
//!
//! A `default` or `consistent` read must see every write acknowledged before it was sent. A `stale`
//! read may lag by its reported age. No reader may see the counter decrease.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::task::JoinHandle;

use crate::http::{Client, Request, Response};
use crate::wait::{before_retry, wait_for};

const KEY: &str = "/api/keys/counter";
const LEVELS: [&str; 3] = ["stale", "default", "consistent"];
/// Tolerance on a reported age: one message delay on a busy machine.
const MESSAGE: Duration = Duration::from_secs(1);
/// Maximum age that a node may report in a healthy cluster.
const MOST_AGE: Duration = Duration::from_secs(30);
/// Maximum number of violations kept; a broken cluster repeats them thousands of times.
const COMPLAINTS: usize = 20;

/// The running writer and readers.
#[derive(Debug)]
pub struct StrictReads {
    shared: Arc<StrictContext>,
    tasks: Vec<JoinHandle<()>>,
}

/// The clients' results.
#[derive(Debug)]
pub struct StrictReport {
    pub writes: u64,
    pub reads: u64,
    /// The first `COMPLAINTS` violations.
    pub wrong: Vec<String>,
}

#[derive(Debug, Default)]
struct StrictContext {
    stop: AtomicBool,
    /// The highest counter value sent so far.
    sent: AtomicU64,
    /// When each counter value was acknowledged, starting with value 1.
    acknowledged: Mutex<Vec<Instant>>,
    /// Number of responses per client; the last entry is the writer's.
    answers: Vec<AtomicU64>,
    wrong: Mutex<Vec<String>>,
}

impl StrictReads {
    /// Starts a writer that cycles through the addresses, and one reader per level and address.
    #[must_use]
    pub fn start(addresses: &[String]) -> Self {
        let clients = addresses.len() * LEVELS.len() + 1;
        let shared = Arc::new(StrictContext {
            answers: (0..clients).map(|_| AtomicU64::new(0)).collect(),
            ..StrictContext::default()
        });
        let writer = write(Arc::clone(&shared), addresses.to_vec());
        let mut tasks = vec![tokio::spawn(writer)];
        for (number, address) in addresses.iter().enumerate() {
            for (place, level) in LEVELS.into_iter().enumerate() {
                let number = number * LEVELS.len() + place;
                let reader = read(Arc::clone(&shared), number, address.clone(), level);
                tasks.push(tokio::spawn(reader));
            }
        }
        Self { shared, tasks }
    }

    /// Waits until each client has received `more` additional responses, or a violation is found.
    ///
    /// # Panics
    ///
    /// `deadline` passes first.
    pub async fn wait_answers(&self, more: u64, deadline: Duration) {
        let seen = || {
            let each = self.shared.answers.iter();
            each.map(|n| n.load(Ordering::Relaxed)).collect::<Vec<_>>()
        };
        let before = seen();
        wait_for("answers for every client", deadline, async || {
            let now = seen();
            let enough = before.iter().zip(&now).all(|(old, new)| *new >= old + more);
            if enough || !locked(&self.shared.wrong).is_empty() {
                Ok(())
            } else {
                Err(format!("{before:?}, now {now:?}"))
            }
        })
        .await;
    }

    /// Stops all clients and returns what they have seen.
    ///
    /// # Panics
    ///
    /// A client has panicked.
    pub async fn stop(mut self) -> StrictReport {
        self.shared.stop.store(true, Ordering::Relaxed);
        for task in self.tasks.drain(..) {
            task.await.expect("a client does not panic");
        }
        let total = self.shared.answers.iter();
        let total: u64 = total.map(|n| n.load(Ordering::Relaxed)).sum();
        let writes = locked(&self.shared.acknowledged).len() as u64;
        StrictReport {
            writes,
            reads: total.saturating_sub(writes),
            wrong: locked(&self.shared.wrong).clone(),
        }
    }
}

impl Drop for StrictReads {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
    }
}

impl StrictContext {
    fn complain(&self, what: String) {
        let mut wrong = locked(&self.wrong);
        if wrong.len() < COMPLAINTS {
            wrong.push(what);
        }
    }

    /// Returns the highest counter value acknowledged by `moment`.
    fn newest_at(&self, moment: Instant) -> u64 {
        locked(&self.acknowledged).partition_point(|at| *at <= moment) as u64
    }

    fn goes_on(&self) -> bool {
        !self.stop.load(Ordering::Relaxed)
    }
}

/// Increments the counter with conditional writes, and checks that a write on an outdated revision
/// fails.
async fn write(shared: Arc<StrictContext>, addresses: Vec<String>) {
    let mut clients: Vec<_> = addresses.into_iter().map(Client::new).collect();
    let mut revision: Option<String> = None;
    let mut number = 0;
    while shared.goes_on() && !clients.is_empty() {
        number += 1;
        clients.rotate_left(1);
        let client = &mut clients[0];
        let put = Request::put(KEY, number.to_string());
        let (put, status) = match &revision {
            None => (put.header("If-None-Match", "*"), 201),
            Some(etag) => (put.header("If-Match", etag), 200),
        };
        shared.sent.store(number, Ordering::SeqCst);
        match client.send(&put).await {
            Ok(answer) if answer.status == status => {
                locked(&shared.acknowledged).push(Instant::now());
                let new = answer.header("conclave-revision").unwrap_or_default();
                revision = Some(format!("\"{new}\""));
            }
            other => {
                return shared.complain(format!("{number} at {}: {other:?}", client.address()));
            }
        }
        let old = Request::put(KEY, "old").header("If-Match", "\"1\"");
        match client.send(&old).await {
            Ok(answer) if answer.status == 412 => {}
            other => shared.complain(format!("expected 412 at {}: {other:?}", client.address())),
        }
        if let Some(answers) = shared.answers.last() {
            answers.fetch_add(1, Ordering::Relaxed);
        }
    }
}

async fn read(shared: Arc<StrictContext>, place: usize, address: String, level: &'static str) {
    let mut client = Client::new(address);
    let get = Request::get(&format!("{KEY}?level={level}"));
    let mut last = 0;
    while shared.goes_on() {
        before_retry().await;
        let sent = Instant::now();
        let judged = match client.send(&get).await {
            Ok(answer) => judge(&shared, level, sent, last, &answer)
                .map_err(|why| format!("{why}: {answer:?}")),
            Err(failure) => Err(failure.to_string()),
        };
        match judged {
            Ok(number) => last = number,
            Err(why) => shared.complain(format!("{level} at {}: {why}", client.address())),
        }
        shared.answers[place].fetch_add(1, Ordering::Relaxed);
    }
}

/// Checks a read and returns its value.
fn judge(
    shared: &StrictContext,
    level: &str,
    sent: Instant,
    last: u64,
    answer: &Response,
) -> Result<u64, String> {
    let age = answer.header("conclave-last-contact");
    let age = age.and_then(|age| age.parse().ok());
    let age = Duration::from_millis(age.ok_or("no valid `Conclave-Last-Contact` header")?);
    if age > MOST_AGE {
        return Err(format!("the reported age of {age:?} is too high"));
    }
    let moment = if level == "stale" {
        sent.checked_sub(age + MESSAGE).unwrap_or(sent)
    } else {
        sent
    };
    let least = shared.newest_at(moment).max(last);
    if answer.status == 404 && least == 0 {
        // Before the first write.
        return Ok(0);
    }
    if answer.status != 200 {
        return Err("the status is not 200".to_owned());
    }
    let number = answer
        .text()
        .parse()
        .ok()
        .ok_or("the value is not a number")?;
    let most = shared.sent.load(Ordering::SeqCst);
    if (least..=most).contains(&number) {
        Ok(number)
    } else {
        Err(format!("{number} is not between {least} and {most}"))
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
