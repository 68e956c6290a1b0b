//! Clients that increment counters with an `Idempotency-Key`, and resolve every unknown outcome.
//!
//! If the outcome is unknown, the client turns to another node. There it retries with the same id, or
//! settles the id of a compare-and-set:
//! `DELETE /api/requests/{id}` makes the outcome final and returns it. Each increment must count
//! exactly once under any fault.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use conclave_test_support::Random;
use serde_json::Value;
use tokio::task::JoinHandle;

use crate::cluster::TestNode;
use crate::http::{Client, Request, Response, SendFailure};
use crate::load::repeats::under;
use crate::wait::{before_retry, wait_for};

/// Client timeout. It is shorter than the node's, so clients time out while their writes are in
/// flight.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// One in this many unknown outcomes is settled; the rest are retried.
const SETTLED_ONE_IN: usize = 4;

/// Parameters of the counter workload.
#[derive(Debug, Clone)]
pub struct CounterPlan {
    pub seed: u64,
    /// Key prefix of the counters.
    pub prefix: String,
    pub clients: usize,
    pub counters: usize,
    /// Total number of increments across all clients.
    pub increments: u64,
    pub method: CounterMethod,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CounterMethod {
    /// Reads a counter, and conditionally writes the next value.
    CompareAndSet,
    /// Lets the cluster add one.
    Add,
}

/// Running clients.
#[derive(Debug)]
pub struct Increments {
    plan: CounterPlan,
    /// Increments not yet started.
    tickets: Arc<AtomicU64>,
    done: Arc<AtomicU64>,
    tasks: Vec<JoinHandle<CounterTally>>,
}

impl Increments {
    /// Starts the clients. Each increment begins at a random node.
    #[must_use]
    pub fn start(addresses: &[String], plan: CounterPlan) -> Self {
        let tickets = Arc::new(AtomicU64::new(plan.increments));
        let done = Arc::new(AtomicU64::new(0));
        let tasks = (0..plan.clients).map(|number| {
            let nodes = addresses.iter().map(Client::new);
            let client = CounterClient {
                name: format!("{:x}-{number}", plan.seed),
                nodes: nodes.map(|node| node.with_timeout(ANSWER_WITHIN)).collect(),
                node: 0,
                prefix: plan.prefix.clone(),
                counters: plan.counters,
                method: plan.method,
                random: Random::new(plan.seed ^ (number as u64 + 1)),
                requests: 0,
                tickets: Arc::clone(&tickets),
                done: Arc::clone(&done),
                tally: CounterTally::default(),
            };
            tokio::spawn(client.run())
        });
        let tasks = tasks.collect();
        Self {
            plan,
            tickets,
            done,
            tasks,
        }
    }

    /// Stops starting increments and returns the clients' results.
    ///
    /// # Panics
    ///
    /// Running increments do not finish within `deadline`, or a client has panicked.
    pub async fn stop(self, deadline: Duration) -> CounterTally {
        self.tickets.store(0, Ordering::Relaxed);
        self.finish(deadline).await
    }

    /// Waits until the total number of completed increments reaches `increments`.
    ///
    /// # Panics
    ///
    /// `deadline` passes, or a client has panicked.
    pub async fn wait_done(&self, increments: u64, deadline: Duration) {
        let goal = increments.min(self.plan.increments);
        wait_for(&format!("{goal} increments"), deadline, async || {
            let done = self.done.load(Ordering::Relaxed);
            let idle = self.tasks.iter().all(JoinHandle::is_finished);
            if done >= goal || idle {
                Ok(())
            } else {
                Err(format!("{done} done"))
            }
        })
        .await;
    }

    /// Waits until `more` further increments are complete.
    pub async fn wait_more(&self, more: u64, deadline: Duration) {
        let done = self.done.load(Ordering::Relaxed);
        self.wait_done(done + more, deadline).await;
    }

    /// Waits until all increments are done and returns what the clients saw.
    ///
    /// # Panics
    ///
    /// `deadline` passes, or a client has panicked.
    pub async fn finish(mut self, deadline: Duration) -> CounterTally {
        self.wait_done(self.plan.increments, deadline).await;
        let mut all = CounterTally::default();
        for task in self.tasks.drain(..) {
            all.add(task.await.expect("a client does not panic"));
        }
        all
    }
}

impl Drop for Increments {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
    }
}

/// The clients' results.
#[derive(Debug, Default)]
pub struct CounterTally {
    /// For each counter, the value and revision of every applied increment.
    counted: BTreeMap<String, Vec<(u64, u64)>>,
    /// Responses replayed from an earlier attempt.
    pub replays: u64,
    /// Attempts with an unknown outcome.
    pub unclear: u64,
    /// Number of settled request ids whose write was (applied, not applied).
    pub settled: (u64, u64),
    /// Writes that lost the race to another client, or were settled as not applied.
    pub refused: u64,
}

impl CounterTally {
    /// Returns the number of applied increments.
    #[must_use]
    pub fn successes(&self) -> u64 {
        self.counted
            .values()
            .map(|values| values.len() as u64)
            .sum()
    }

    fn add(&mut self, other: Self) {
        for (counter, values) in other.counted {
            self.counted.entry(counter).or_default().extend(values);
        }
        self.replays += other.replays;
        self.unclear += other.unclear;
        self.settled.0 += other.settled.0;
        self.settled.1 += other.settled.1;
        self.refused += other.refused;
    }

    /// Checks on `node` that each counter equals its number of applied increments, that each added
    /// one, and that their revisions increase.
    ///
    /// # Panics
    ///
    /// An increment is lost or counted twice.
    pub async fn assert_counted_once(&self, node: &TestNode) {
        let wrong = self.wrong_at(node).await;
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    }

    /// Returns the violations that [`Self::assert_counted_once`] would report.
    ///
    /// # Panics
    ///
    /// A counter cannot be read.
    pub async fn wrong_at(&self, node: &TestNode) -> Vec<String> {
        let mut sum = 0;
        let mut wrong = Vec::new();
        for (counter, values) in &self.counted {
            let read = node.get(&format!("/api/keys/{counter}?level=stale")).await;
            let value = number(&read.expect_status(200).text());
            sum += value;
            let mut steps = values.clone();
            steps.sort_unstable();
            let each_once = steps.iter().map(|(value, _)| *value).eq(1..=value);
            let in_order = steps.windows(2).all(|pair| pair[0].1 < pair[1].1);
            if !each_once || !in_order {
                wrong.push(format!(
                    "{counter} is {value} after {} increments",
                    values.len()
                ));
            }
        }
        let successes = self.successes();
        if sum != successes || !wrong.is_empty() {
            let name = node.name();
            wrong.push(format!(
                "{sum} counted at {name}, {successes} increments succeeded"
            ));
        }
        wrong
    }
}

/// The outcome of one write attempt.
enum IncrementResult {
    Applied(Response),
    Refused,
    /// This attempt was not applied; an earlier one may have been.
    NotThisTime,
    Unclear,
}

struct CounterClient {
    name: String,
    nodes: Vec<Client>,
    /// The node that receives the next request.
    node: usize,
    prefix: String,
    counters: usize,
    method: CounterMethod,
    random: Random,
    requests: u64,
    tickets: Arc<AtomicU64>,
    done: Arc<AtomicU64>,
    tally: CounterTally,
}

impl CounterClient {
    async fn run(mut self) -> CounterTally {
        let next = |left: u64| left.checked_sub(1);
        let (all, none) = (Ordering::Relaxed, Ordering::Relaxed);
        while self.tickets.fetch_update(all, none, next).is_ok() {
            let counter = format!("{}{}", self.prefix, self.random.below(self.counters));
            self.node = self.random.below(self.nodes.len());
            let (value, revision) = match self.method {
                CounterMethod::CompareAndSet => self.increment(&counter).await,
                CounterMethod::Add => self.add(&counter).await,
            };
            let values = self.tally.counted.entry(counter).or_default();
            values.push((value, revision));
            self.done.fetch_add(1, Ordering::Relaxed);
        }
        self.tally
    }

    fn next_id(&mut self) -> String {
        self.requests += 1;
        format!("{}-{}", self.name, self.requests)
    }

    /// Repeats one request until it gets its number. Returns that number and its revision.
    async fn add(&mut self, counter: &str) -> (u64, u64) {
        let target = format!("/api/keys/{counter}?add=1");
        let write = under(&self.next_id(), Request::post(&target, ""));
        loop {
            match self.attempt(&write).await {
                IncrementResult::Applied(answer) => {
                    let body = answer.json();
                    let counted = body["value"].as_u64().zip(body["revision"].as_u64());
                    return counted.unwrap_or_else(|| panic!("{write}: {answer:?}"));
                }
                IncrementResult::Refused => panic!("{write} has no condition that can fail"),
                IncrementResult::NotThisTime => {}
                IncrementResult::Unclear => self.tally.unclear += 1,
            }
            self.turn_elsewhere().await;
        }
    }

    /// Increments a counter, retrying as needed. Returns the new value and its revision.
    async fn increment(&mut self, counter: &str) -> (u64, u64) {
        loop {
            let (value, tag) = self.read(counter).await;
            let body = (value + 1).to_string();
            let target = format!("/api/keys/{counter}");
            let write = match tag {
                Some(tag) => Request::put(&target, body).header("If-Match", &tag),
                None => Request::put(&format!("{target}?cas=0"), body),
            };
            let id = self.next_id();
            match self.decide(&id, &under(&id, write)).await {
                Some(revision) => return (value + 1, revision),
                None => self.tally.refused += 1,
            }
        }
    }

    /// Reads a counter at `consistent`, with its entity tag when it exists.
    async fn read(&mut self, counter: &str) -> (u64, Option<String>) {
        let request = Request::get(&format!("/api/keys/{counter}?level=consistent"));
        loop {
            match self.nodes[self.node].send(&request).await {
                Ok(read) if read.status == 200 => {
                    let tag = read.expect_header("etag").to_owned();
                    return (number(&read.text()), Some(tag));
                }
                Ok(read) if read.status == 404 => return (0, None),
                Ok(_) | Err(_) => self.turn_elsewhere().await,
            }
        }
    }

    /// Retries a write until its outcome is known. Returns its revision if it was applied.
    async fn decide(&mut self, id: &str, write: &Request) -> Option<u64> {
        loop {
            match self.attempt(write).await {
                IncrementResult::Applied(answer) => {
                    return Some(answer.expect_number("conclave-revision"));
                }
                IncrementResult::Refused => return None,
                IncrementResult::NotThisTime => self.turn_elsewhere().await,
                IncrementResult::Unclear => {
                    self.tally.unclear += 1;
                    self.turn_elsewhere().await;
                    if self.random.one_in(SETTLED_ONE_IN) {
                        return self.settle(id).await;
                    }
                }
            }
        }
    }

    async fn attempt(&mut self, write: &Request) -> IncrementResult {
        let answer = match self.nodes[self.node].send(write).await {
            Ok(answer) => answer,
            Err(SendFailure::NotSent(_)) => return IncrementResult::NotThisTime,
            Err(SendFailure::Unknown(_)) => return IncrementResult::Unclear,
        };
        if answer.header("conclave-replayed").is_some() {
            self.tally.replays += 1;
        }
        match answer.status {
            200 | 201 => IncrementResult::Applied(answer),
            412 => IncrementResult::Refused,
            429 | 503 if applied(&answer) == "no" => IncrementResult::NotThisTime,
            504 => IncrementResult::Unclear,
            _ => panic!("{write}: {answer:?}"),
        }
    }

    /// Makes the outcome of a request final. Returns the write's revision if it was applied.
    async fn settle(&mut self, id: &str) -> Option<u64> {
        let request = Request::delete(&format!("/api/requests/{id}"));
        loop {
            match self.nodes[self.node].send(&request).await {
                Ok(answer) if answer.status == 200 => {
                    let settled = answer.json();
                    return self.settled(&settled);
                }
                Ok(answer) if matches!(answer.status, 429 | 503 | 504) => {}
                Ok(answer) => panic!("{request}: {answer:?}"),
                Err(_) => {}
            }
            self.turn_elsewhere().await;
        }
    }

    fn settled(&mut self, settled: &Value) -> Option<u64> {
        match settled["status"].as_str() {
            Some("applied") => {
                self.tally.settled.0 += 1;
                settled["outcome"]["revision"].as_u64()
            }
            Some("not_applied") => {
                self.tally.settled.1 += 1;
                None
            }
            _ => panic!("unexpected status of a settled request: {settled}"),
        }
    }

    async fn turn_elsewhere(&mut self) {
        self.node = (self.node + 1) % self.nodes.len();
        before_retry().await;
    }
}

fn applied(problem: &Response) -> String {
    let body = problem.json();
    body["applied"].as_str().unwrap_or_default().to_owned()
}

fn number(text: &str) -> u64 {
    text.parse()
        .unwrap_or_else(|_| panic!("the counter is not a number: `{text}`"))
}
