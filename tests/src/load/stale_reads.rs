//! Stale reads during faults, and the check that no read was older than its reported age.
//!
//! The readers follow one counter that is written as fast as possible. Every attempt writes a
//! higher number, conditional on the last revision read. So a delayed write cannot overwrite a
//! later one, and the counter never decreases.

use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use tokio::task::JoinHandle;

use crate::http::{Client, Request, Response};
use crate::wait::before_retry;

/// The writer's timeout, after which it tries the next node.
const WRITTEN_WITHIN: Duration = Duration::from_millis(1_500);
/// A reader's response timeout; allows for a paused node.
const READ_WITHIN: Duration = Duration::from_secs(5);
/// Maximum number of violations shown.
const SHOWN: usize = 12;

/// An acknowledged write.
#[derive(Debug, Clone, Copy)]
pub struct AckedWrite {
    pub value: u64,
    /// When the acknowledgement arrived.
    pub at: Instant,
}

/// A stale read that got a response.
#[derive(Debug, Clone, Copy)]
pub struct StaleRead {
    pub node: usize,
    /// When the request was sent; the node read its state no earlier.
    pub began: Instant,
    /// The value read; 0 if the key was absent.
    pub value: u64,
    /// The age that the node reported, if any.
    pub age: Option<Duration>,
}

/// A running writer.
#[derive(Debug)]
pub struct RegisterWriter {
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicUsize>,
    task: JoinHandle<Vec<AckedWrite>>,
}

impl RegisterWriter {
    /// Starts writing `key`, switching to the next address after each failure.
    #[must_use]
    pub fn start(key: &str, addresses: &[String]) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let acknowledged = Arc::new(AtomicUsize::new(0));
        let shared = (Arc::clone(&stop), Arc::clone(&acknowledged));
        let task = tokio::spawn(write(key.to_owned(), addresses.to_vec(), shared));
        Self {
            stop,
            acknowledged,
            task,
        }
    }

    /// Returns the number of acknowledged writes so far.
    #[must_use]
    pub fn acknowledged(&self) -> usize {
        self.acknowledged.load(Ordering::Relaxed)
    }

    /// Stops after the current write and returns all that were acknowledged, in order.
    ///
    /// # Panics
    ///
    /// The writer has panicked.
    pub async fn stop(self) -> Vec<AckedWrite> {
        self.stop.store(true, Ordering::Relaxed);
        self.task.await.expect("the writer does not panic")
    }
}

async fn write(
    key: String,
    mut addresses: Vec<String>,
    (stop, count): (Arc<AtomicBool>, Arc<AtomicUsize>),
) -> Vec<AckedWrite> {
    let mut acknowledged = Vec::new();
    let mut value = 0;
    let mut client = client_of(&addresses);
    let mut known = None;
    while !stop.load(Ordering::Relaxed) {
        let next = match known {
            Some(revision) => {
                value += 1;
                let revision = put(&mut client, &key, revision, value).await;
                let at = Instant::now();
                acknowledged.extend(revision.map(|_| AckedWrite { value, at }));
                count.store(acknowledged.len(), Ordering::Relaxed);
                revision
            }
            None => look(&mut client, &key).await,
        };
        if next.is_none() {
            addresses.rotate_left(1);
            client = client_of(&addresses);
            before_retry().await;
        }
        known = next;
    }
    acknowledged
}

fn client_of(addresses: &[String]) -> Client {
    let address = addresses.first().cloned().unwrap_or_default();
    Client::new(address).with_timeout(WRITTEN_WITHIN)
}

/// Writes if the key is at revision `over` (0 for absent). Returns the new revision if
/// acknowledged.
async fn put(client: &mut Client, key: &str, over: u64, value: u64) -> Option<u64> {
    let request = Request::put(
        &format!("/api/keys/{key}?cas={over}"),
        value.to_string().into_bytes(),
    );
    let response = client.send(&request).await.ok()?;
    let is_written = matches!(response.status, 200 | 201);
    is_written.then(|| response.json()["revision"].as_u64())?
}

/// Returns the key's current revision.
async fn look(client: &mut Client, key: &str) -> Option<u64> {
    let request = Request::get(&format!("/api/keys/{key}?level=consistent"));
    let response = client.send(&request).await.ok()?;
    match response.status {
        200 => response
            .expect_header("etag")
            .trim_matches('"')
            .parse()
            .ok(),
        404 => Some(0),
        _ => None,
    }
}

/// Running readers.
#[derive(Debug)]
pub struct Readers {
    /// Number of responses from each node.
    answered: Vec<Arc<AtomicUsize>>,
    stop: Arc<AtomicBool>,
    tasks: Vec<JoinHandle<Vec<StaleRead>>>,
}

impl Readers {
    /// Starts `each` readers per node. They read at intervals, or continuously while `closely` is
    /// true.
    #[must_use]
    pub fn start(key: &str, addresses: &[String], each: usize, closely: &Arc<AtomicBool>) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let answered: Vec<_> = addresses
            .iter()
            .map(|_| Arc::new(AtomicUsize::new(0)))
            .collect();
        let nodes = addresses.iter().enumerate();
        let readers = nodes.flat_map(|reader| std::iter::repeat_n(reader, each));
        let tasks = readers.map(|(node, address)| {
            let client = Client::new(address.clone()).with_timeout(READ_WITHIN);
            let target = format!("/api/keys/{key}?level=stale");
            let reader = StaleReader {
                node,
                client,
                request: Request::get(&target),
                answered: Arc::clone(&answered[node]),
                stop: Arc::clone(&stop),
                closely: Arc::clone(closely),
            };
            tokio::spawn(reader.run())
        });
        let tasks = tasks.collect();
        Self {
            answered,
            stop,
            tasks,
        }
    }

    /// Returns the number of answers so far.
    #[must_use]
    pub fn answered(&self) -> usize {
        let nodes = self.answered.iter();
        nodes.map(|answered| answered.load(Ordering::Relaxed)).sum()
    }

    /// Returns the lowest number of responses from any node.
    #[must_use]
    pub fn fewest(&self) -> usize {
        let nodes = self.answered.iter();
        let answered = nodes.map(|answered| answered.load(Ordering::Relaxed));
        answered.min().unwrap_or(0)
    }

    /// Stops after the current reads and returns all answers.
    ///
    /// # Panics
    ///
    /// A reader got a response that is invalid for a stale read.
    pub async fn stop(self) -> Vec<StaleRead> {
        self.stop.store(true, Ordering::Relaxed);
        let mut reads = Vec::new();
        for task in self.tasks {
            reads.extend(task.await.expect("no reader has failed"));
        }
        reads
    }
}

struct StaleReader {
    node: usize,
    client: Client,
    request: Request,
    answered: Arc<AtomicUsize>,
    stop: Arc<AtomicBool>,
    closely: Arc<AtomicBool>,
}

impl StaleReader {
    async fn run(mut self) -> Vec<StaleRead> {
        let mut reads = Vec::new();
        while !self.stop.load(Ordering::Relaxed) {
            let began = Instant::now();
            let answer = self.client.send(&self.request).await;
            let is_answered = answer.is_ok();
            // A failed read has no age to check.
            if let Ok(response) = answer {
                reads.push(StaleRead {
                    node: self.node,
                    began,
                    value: value_of(&response),
                    age: age_of(&response),
                });
                self.answered.fetch_add(1, Ordering::Relaxed);
            }
            if !is_answered || !self.closely.load(Ordering::Relaxed) {
                before_retry().await;
            }
        }
        reads
    }
}

fn value_of(response: &Response) -> u64 {
    match response.status {
        200 => response.text().parse().expect("a number"),
        404 => 0,
        _ => panic!("a stale read must return 200 or 404: {response:?}"),
    }
}

/// Returns the age that a response reports.
///
/// # Panics
///
/// The header is not a number.
#[must_use]
pub fn age_of(response: &Response) -> Option<Duration> {
    response.header("conclave-last-contact")?;
    let ms = response.expect_number("conclave-last-contact");
    Some(Duration::from_millis(ms))
}

/// Reported ages of reads compared with their actual ages.
#[derive(Debug)]
pub struct StaleReport {
    /// Reads that reported an age.
    pub claims: usize,
    /// Reads older than reported by more than the allowance.
    pub lies: Vec<AgeViolation>,
    /// Maximum of actual minus reported age, in milliseconds; may be negative.
    pub worst_ms: i128,
    /// The greatest actual age of any read.
    pub oldest: Duration,
}

/// A read that was older than reported.
#[derive(Debug, Clone, Copy)]
pub struct AgeViolation {
    pub read: StaleRead,
    /// A lower bound on the actual age of the state that was read.
    pub true_age: Duration,
}

/// Checks each read's reported age against `written`, which must be in order. A read's actual age
/// is the time since the first write that it missed was acknowledged.
#[must_use]
pub fn judge(written: &[AckedWrite], reads: &[StaleRead], allowance: Duration) -> StaleReport {
    let mut verdict = StaleReport {
        claims: 0,
        lies: Vec::new(),
        worst_ms: i128::MIN,
        oldest: Duration::ZERO,
    };
    for read in reads {
        let lacks = written.partition_point(|write| write.value <= read.value);
        let true_age = written.get(lacks).map_or(Duration::ZERO, |write| {
            read.began.saturating_duration_since(write.at)
        });
        verdict.oldest = verdict.oldest.max(true_age);
        let Some(age) = read.age else { continue };
        verdict.claims += 1;
        let ms = |duration: Duration| i128::try_from(duration.as_millis()).unwrap_or(i128::MAX);
        verdict.worst_ms = verdict.worst_ms.max(ms(true_age) - ms(age));
        if true_age > age + allowance {
            verdict.lies.push(AgeViolation {
                read: *read,
                true_age,
            });
        }
    }
    verdict.lies.sort_by_key(|lie| lie.read.began);
    verdict
}

impl StaleReport {
    /// Lists some violations. `context` describes what was happening when each read was sent.
    #[must_use]
    pub fn report(&self, context: impl Fn(Instant) -> String) -> String {
        let mut text = String::new();
        let every = self.lies.len().div_ceil(SHOWN).max(1);
        for lie in self.lies.iter().step_by(every) {
            let said = lie.read.age.unwrap_or_default();
            let line = writeln!(
                text,
                "  node{} reported an age of {said:?}, but the read was {:.0?} old ({})",
                lie.read.node,
                lie.true_age,
                context(lie.read.began),
            );
            line.expect("writing to a string cannot fail");
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_is_as_old_as_the_first_write_that_it_lacks() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let written: Vec<_> = [(1, 0), (3, 100), (4, 200)]
            .map(|(value, ms)| AckedWrite { value, at: at(ms) })
            .into();
        let judged = |value, began, age: Option<u64>| {
            let age = age.map(Duration::from_millis);
            let read = StaleRead {
                node: 0,
                began: at(began),
                value,
                age,
            };
            judge(&written, &[read], Duration::from_millis(50))
        };
        // The read misses the write acknowledged at 100 ms.
        assert!(judged(2, 400, Some(250)).lies.is_empty());
        let verdict = judged(2, 400, Some(249));
        assert_eq!(verdict.lies[0].true_age, Duration::from_millis(300));
        assert_eq!(verdict.worst_ms, 51);
        // The read returned the newest value, or was sent before the next write was acknowledged.
        assert!(judged(4, 9_000, Some(0)).lies.is_empty());
        assert!(judged(3, 150, Some(0)).lies.is_empty());
        // A read without a reported age is never a violation.
        let verdict = judged(0, 9_000, None);
        assert!(verdict.lies.is_empty() && verdict.claims == 0);
    }
}
