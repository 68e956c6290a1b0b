//! Clients that generate changes for watchers: puts, deletes, transactions and expiring keys.
//!
//! The clients share a few keys and write unique values. Each write is recorded as a
//! [`WriteIntent`] with its effects and its outcome: a revision, refused or unknown.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use conclave_test_support::Random;
use serde_json::{Map, Value};
use tokio::task::JoinHandle;

use crate::cluster::TestNode;
use crate::http::{Client, Request, Response, SendFailure};
use crate::wait::{self, before_retry, wait_for};
use crate::watch::WriteIntent;

/// Key prefixes; watchers subscribe to some of them.
pub const FOLDERS: [&str; 4] = ["a/", "b/", "c/", "d/"];
/// Number of keys under each prefix of `FOLDERS`.
const KEYS: usize = 8;
/// Response timeout.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// Maximum number of keys per transaction.
const TOGETHER: usize = 5;
/// Time allowed for all keys with a TTL to expire.
const EXPIRED_WITHIN: Duration = Duration::from_secs(15);
/// Default maximum padding of a value, in bytes.
const PADDING: usize = 200;

/// Running clients.
#[derive(Debug)]
pub struct WatchedWrites {
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicU64>,
    tasks: Vec<JoinHandle<Vec<WriteIntent>>>,
}

impl WatchedWrites {
    /// Starts `clients` clients that pause about `pace` between writes. Values are unique to the
    /// random seed.
    #[must_use]
    pub fn start(addresses: &[String], clients: usize, pace: Duration, seed: u64) -> Self {
        Self::begin("", addresses, clients, pace, seed, PADDING)
    }

    /// Like [`Self::start`], with keys that begin with `prefix`.
    #[must_use]
    pub fn start_below(
        prefix: &str,
        addresses: &[String],
        clients: usize,
        pace: Duration,
        seed: u64,
    ) -> Self {
        Self::begin(prefix, addresses, clients, pace, seed, PADDING)
    }

    /// Like [`Self::start`], with values of all lengths up to about `most` bytes.
    #[must_use]
    pub fn start_with_values(
        addresses: &[String],
        clients: usize,
        pace: Duration,
        seed: u64,
        most: usize,
    ) -> Self {
        Self::begin("", addresses, clients, pace, seed, most)
    }

    fn begin(
        prefix: &str,
        addresses: &[String],
        clients: usize,
        pace: Duration,
        seed: u64,
        most: usize,
    ) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let acknowledged = Arc::new(AtomicU64::new(0));
        let tasks = (0..clients).map(|number| {
            let writer = WatchedWriter {
                name: format!("{seed:x}-{number}"),
                prefix: prefix.to_owned(),
                addresses: addresses.to_vec(),
                random: Random::new(seed ^ (number as u64 + 1)),
                pace,
                most,
                values: 0,
                stop: Arc::clone(&stop),
                acknowledged: Arc::clone(&acknowledged),
                written: Vec::new(),
            };
            tokio::spawn(writer.run())
        });
        let tasks = tasks.collect();
        Self {
            stop,
            acknowledged,
            tasks,
        }
    }

    /// Returns the number of acknowledged writes so far.
    #[must_use]
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged.load(Ordering::Relaxed)
    }

    /// Stops the clients after their current write and returns the recorded writes.
    ///
    /// # Panics
    ///
    /// A client has panicked.
    pub async fn stop(mut self) -> Vec<WriteIntent> {
        self.stop.store(true, Ordering::Relaxed);
        let mut written = Vec::new();
        for task in self.tasks.drain(..) {
            written.extend(task.await.expect("a writer does not panic"));
        }
        written
    }
}

impl Drop for WatchedWrites {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

/// Returns the keys under `prefix` with their records. Meant for the few keys that these tests
/// write.
///
/// # Errors
///
/// The node does not return a listing.
///
/// # Panics
///
/// The listing has no `keys` field.
pub async fn keys_below(prefix: &str, node: &TestNode) -> Result<BTreeMap<String, Value>, String> {
    let target = format!("/api/keys?prefix={prefix}&limit=1000&level=consistent");
    let listed = node.get(&target).await;
    if listed.status != 200 {
        return Err(format!("{listed:?}"));
    }
    let body = listed.json();
    let items = body["keys"].as_array();
    let items = items.unwrap_or_else(|| panic!("no list in {listed:?}"));
    let name = |one: &Value| one["key"].as_str().unwrap_or_default().to_owned();
    Ok(items.iter().map(|one| (name(one), one.clone())).collect())
}

/// Waits until no key that begins with `prefix` has a time to live any more.
///
/// # Panics
///
/// A key still has a TTL after fifteen seconds.
pub async fn wait_expired(prefix: &str, node: &TestNode) {
    wait_for("all TTL keys expired", EXPIRED_WITHIN, async || {
        let keys = keys_below(prefix, node).await?;
        let expires = |one: &Value| one.get("ttl_ms").is_some_and(Value::is_u64);
        let left: Vec<_> = keys.values().filter(|one| expires(one)).collect();
        if left.is_empty() {
            Ok(())
        } else {
            Err(format!("{left:?}"))
        }
    })
    .await;
}

type Effect = (&'static str, String, Option<String>);

struct WatchedWriter {
    /// Prefix of this writer's values, unique within the test.
    name: String,
    /// Prefix of all keys.
    prefix: String,
    addresses: Vec<String>,
    random: Random,
    pace: Duration,
    /// Longest padding of a value, bytes.
    most: usize,
    values: u64,
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicU64>,
    written: Vec<WriteIntent>,
}

impl WatchedWriter {
    async fn run(mut self) -> Vec<WriteIntent> {
        let mut client = self.connect();
        while !self.stop.load(Ordering::Relaxed) {
            let (request, effects) = self.next();
            let answer = client.send(&request).await;
            let written = judge(&answer, effects);
            if written.revision.is_some() {
                self.acknowledged.fetch_add(1, Ordering::Relaxed);
            } else if !answer.is_ok_and(|response| response.status == 404) {
                client = self.connect();
                before_retry().await;
            }
            self.written.push(written);
            let half = u64::try_from(self.pace.as_micros() / 2).unwrap_or(0);
            let more = self.random.number() % (2 * half).max(1);
            wait::pass(Duration::from_micros(half + more)).await;
        }
        self.written
    }

    fn connect(&mut self) -> Client {
        let address = &self.addresses[self.random.below(self.addresses.len())];
        Client::new(address).with_timeout(ANSWER_WITHIN)
    }

    fn key(&mut self) -> String {
        let folder = self.random.pick(&FOLDERS);
        let number = self.random.below(KEYS);
        format!("{}{folder}{number}", self.prefix)
    }

    fn value(&mut self) -> String {
        self.values += 1;
        let padding = "+".repeat(self.random.below(self.most));
        format!("{}-{}{padding}", self.name, self.values)
    }

    fn next(&mut self) -> (Request, Vec<Effect>) {
        let key = self.key();
        let path = format!("/api/keys/{key}");
        match self.random.below(10) {
            0 | 1 => (Request::delete(&path), vec![("delete", key, None)]),
            2 | 3 => self.together(),
            kind => {
                let value = self.value();
                let query = if kind == 4 { "?ttl=1s" } else { "" };
                let request = Request::put(&format!("{path}{query}"), value.as_bytes());
                (request, vec![("put", key, Some(value))])
            }
        }
    }

    /// Builds a transaction that changes several keys in one revision.
    fn together(&mut self) -> (Request, Vec<Effect>) {
        let mut body = Map::new();
        for _ in 0..2 + self.random.below(TOGETHER - 1) {
            let (key, value) = (self.key(), self.value());
            body.insert(key, Value::String(value));
        }
        let effects = body.iter().map(|(key, value)| {
            let value = value.as_str().map(str::to_owned);
            ("put", key.clone(), value)
        });
        let effects = effects.collect();
        let body = Value::Object(body).to_string();
        (Request::post("/key", body), effects)
    }
}

fn judge(answer: &Result<Response, SendFailure>, effects: Vec<Effect>) -> WriteIntent {
    let (revision, refused) = match answer {
        Ok(response) if matches!(response.status, 200 | 201) => {
            let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
            // Without a revision the outcome counts as unknown.
            (body["revision"].as_u64(), false)
        }
        Ok(response) => {
            let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
            (None, body["applied"] == "no")
        }
        Err(SendFailure::NotSent(_)) => (None, true),
        Err(SendFailure::Unknown(_)) => (None, false),
    };
    WriteIntent {
        effects,
        revision,
        refused,
    }
}
