//! A client that watches, disconnects and resumes, and records everything it receives.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use conclave_test_support::Random;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::Message;
use super::stream::{ChangeStream, WatchItem, WatchResponse};
use crate::campaign::Dialect;
use crate::etcd;
use crate::http::{Client, Request};
use crate::sse::Subscription;
use crate::wait::{self, before_retry, wait_for};

/// Timeout for the response headers; a paused node never sends them.
const OPENED_WITHIN: Duration = Duration::from_secs(1);
/// Interval between checks of whether to stop reading.
const LOOK: Duration = Duration::from_millis(100);
/// A stream that is silent for this long is abandoned; `progress` is due every five seconds.
const DEAD_AFTER: Duration = Duration::from_secs(12);
/// Maximum time that a watcher deliberately stays disconnected.
const AWAY: Duration = Duration::from_secs(5);
/// Time allowed to catch up to the final revision.
const DRAINED_WITHIN: Duration = Duration::from_secs(30);
/// Maximum entries per log; no test should reach it.
const ENTRIES: usize = 2_000_000;

/// When a watcher disconnects on purpose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Break {
    /// About once a second: after a random number of messages, a random time, or in the middle of a
    /// message.
    Often,
    /// Never: only faults end its streams.
    Never,
    /// Like `Often`, but first stops reading for a while.
    Slowly,
    /// Like `Often`, but stays disconnected for some seconds.
    Away,
}

/// Parameters of a watcher.
#[derive(Debug, Clone)]
pub struct WatcherPlan {
    pub name: String,
    pub subscription: Subscription,
    pub since: u64,
    pub breaks: Break,
    pub seed: u64,
}

impl WatcherPlan {
    /// Returns one plan per subscription, all starting after the same revision.
    #[must_use]
    pub fn each<const N: usize>(
        asked: [(&str, Subscription, Break); N],
        since: u64,
        seed: u64,
    ) -> Vec<Self> {
        let mut random = Random::new(seed);
        let plans = asked.map(|(name, subscription, breaks)| Self {
            name: name.to_owned(),
            subscription,
            since,
            breaks,
            seed: random.number(),
        });
        plans.into()
    }
}

/// An entry in a watcher's log.
#[derive(Debug, Clone, PartialEq)]
pub enum WatcherEntry {
    Opened {
        address: String,
        after: u64,
    },
    Message(Message),
    /// A message that violates the API contract.
    Malformed(String),
    /// Status 410: the resume point is older than the retained history.
    Gone {
        oldest: u64,
    },
    Closed(String),
    /// The stream was silent for too long, and the watcher disconnected.
    Silent(Duration),
}

/// An entry and its time.
#[derive(Debug, Clone)]
pub struct TimedEntry {
    pub at: Instant,
    pub entry: WatcherEntry,
}

/// The complete log of one watcher.
#[derive(Debug, Clone)]
pub struct WatcherLog {
    pub name: String,
    pub subscription: Subscription,
    /// The watch starts after this revision.
    pub start: u64,
    /// The last revision that the watcher must receive.
    pub end: u64,
    pub entries: Vec<TimedEntry>,
}

/// A running watcher.
#[derive(Debug)]
pub struct Watcher {
    resumes: Arc<AtomicU64>,
    /// The revision to end at; 0 before it is known.
    end: Arc<AtomicU64>,
    task: JoinHandle<WatcherLog>,
}

impl Watcher {
    /// Starts a watcher that picks addresses at random.
    #[must_use]
    pub fn start(addresses: &[String], plan: WatcherPlan) -> Self {
        Self::start_speaking(Dialect::Conclave, addresses, plan)
    }

    /// Like [`Self::start`], but uses the given API.
    #[must_use]
    pub fn start_speaking(dialect: Dialect, addresses: &[String], plan: WatcherPlan) -> Self {
        let resumes = Arc::new(AtomicU64::new(0));
        let end = Arc::new(AtomicU64::new(0));
        let running = WatcherTask {
            dialect,
            addresses: addresses.to_vec(),
            random: Random::new(plan.seed),
            position: plan.since,
            log: WatcherLog {
                name: plan.name,
                subscription: plan.subscription,
                start: plan.since,
                end: 0,
                entries: Vec::new(),
            },
            breaks: plan.breaks,
            address: String::new(),
            resumes: Arc::clone(&resumes),
            end: Arc::clone(&end),
        };
        Self {
            resumes,
            end,
            task: tokio::spawn(running.run()),
        }
    }

    /// Returns how many times the watcher has resumed.
    #[must_use]
    pub fn resumes(&self) -> u64 {
        self.resumes.load(Ordering::Relaxed)
    }

    /// Waits until the watchers have resumed `wanted` times in total.
    ///
    /// # Panics
    ///
    /// `deadline` passes first.
    pub async fn wait_resumes(watchers: &[Self], wanted: u64, deadline: Duration) {
        wait_for(&format!("{wanted} resumes"), deadline, async || {
            let done: u64 = watchers.iter().map(Self::resumes).sum();
            if done >= wanted {
                Ok(())
            } else {
                Err(format!("{done}"))
            }
        })
        .await;
    }

    /// Reads up to revision `end` without deliberate disconnects, and returns the log. After thirty
    /// seconds the watcher stops reconnecting, and the checker reports the log as incomplete.
    ///
    /// # Panics
    ///
    /// The watcher has panicked.
    pub async fn finish(self, end: u64) -> WatcherLog {
        self.end.store(end.max(1), Ordering::Relaxed);
        self.task.await.expect("a watcher does not panic")
    }

    /// Sets the revision to end at, for [`Self::finish`] to be called later.
    pub fn end_at(&self, end: u64) {
        self.end.store(end.max(1), Ordering::Relaxed);
    }
}

struct WatcherTask {
    dialect: Dialect,
    addresses: Vec<String>,
    random: Random,
    position: u64,
    log: WatcherLog,
    breaks: Break,
    /// The address of the node being watched.
    address: String,
    resumes: Arc<AtomicU64>,
    end: Arc<AtomicU64>,
}

/// Why the watcher stops reading a stream.
enum LeaveReason {
    Ended(String),
    /// The final revision was reached.
    Done,
}

impl WatcherLog {
    /// Returns the received changes in order, without duplicates, snapshots or incomplete
    /// revisions.
    #[must_use]
    pub fn changes(&self) -> Vec<super::WatchChange> {
        let mut changes = Vec::new();
        let mut group = Vec::new();
        for seen in &self.entries {
            match &seen.entry {
                WatcherEntry::Message(Message::Change {
                    change,
                    id,
                    snapshot: false,
                }) => {
                    group.push(change.clone());
                    if id.is_some() {
                        changes.append(&mut group);
                    }
                }
                WatcherEntry::Opened { .. } => group.clear(),
                _ => {}
            }
        }
        changes
    }
}

impl WatcherTask {
    async fn run(mut self) -> WatcherLog {
        let mut opened = 0;
        let mut ending: Option<Instant> = None;
        loop {
            let end = self.end.load(Ordering::Relaxed);
            if end > 0 {
                self.log.end = end;
                let since = *ending.get_or_insert_with(Instant::now);
                if self.position >= end || since.elapsed() > DRAINED_WITHIN {
                    return self.log;
                }
            }
            let address = self.addresses[self.random.below(self.addresses.len())].clone();
            let Some(stream) = self.open(&address).await else {
                before_retry().await;
                continue;
            };
            opened += 1;
            if opened > 1 {
                self.resumes.fetch_add(1, Ordering::Relaxed);
            }
            let left = self.read(stream).await;
            if let LeaveReason::Ended(why) = left {
                self.note(WatcherEntry::Closed(why));
                self.stay_away().await;
            }
        }
    }

    /// In `Away` mode, stays disconnected for a random time or until the final revision is set.
    async fn stay_away(&mut self) {
        let left = Instant::now();
        let most = u64::try_from(AWAY.as_millis()).unwrap_or(0);
        let away = Duration::from_millis(self.random.number() % most.max(1));
        let is_away = || {
            let goes_on = self.end.load(Ordering::Relaxed) == 0;
            self.breaks == Break::Away && goes_on && left.elapsed() < away
        };
        while is_away() {
            before_retry().await;
        }
    }

    /// Adds an entry. A full log drops entries, which the checker reports as missing changes.
    fn note(&mut self, entry: WatcherEntry) {
        if self.log.entries.len() < ENTRIES {
            let at = Instant::now();
            self.log.entries.push(TimedEntry { at, entry });
        }
    }

    fn request(&mut self) -> Request {
        let asked = &self.log.subscription;
        if self.dialect == Dialect::Etcd {
            return etcd::watch_request(asked, self.position);
        }
        if self.position == self.log.start || self.random.one_in(2) {
            asked.since(self.position)
        } else {
            // `Last-Event-ID` must override an older `since`.
            let old = self
                .random
                .below(usize::try_from(self.position).unwrap_or(1));
            let mut request = asked.since(old as u64);
            let id = self.position.to_string();
            request.headers.push(("Last-Event-ID".to_owned(), id));
            request
        }
    }

    async fn open(&mut self, address: &str) -> Option<ChangeStream> {
        let request = self.request();
        let opened = ChangeStream::open(self.dialect, address, &request);
        match timeout(OPENED_WITHIN, opened).await {
            Ok(Ok(WatchResponse::Stream(stream))) => {
                address.clone_into(&mut self.address);
                self.note(WatcherEntry::Opened {
                    address: address.to_owned(),
                    after: self.position,
                });
                Some(stream)
            }
            Ok(Ok(WatchResponse::Refused(response))) if response.status == 410 => {
                let oldest = response.json()["oldest"].as_u64().unwrap_or(0);
                self.note(WatcherEntry::Gone { oldest });
                self.position = self.position.max(oldest.saturating_sub(1));
                None
            }
            Ok(Ok(WatchResponse::Refused(response))) => {
                if !matches!(response.status, 429 | 503) {
                    self.note(WatcherEntry::Malformed(format!("{request}: {response:?}")));
                }
                None
            }
            Ok(Err(_)) | Err(_) => None,
        }
    }

    /// Returns whether the watched node is a live Conclave node, which should have sent `progress`.
    async fn is_served(&self) -> bool {
        let mut client = Client::new(&self.address);
        let look = Request::get("/livez");
        let answer = timeout(OPENED_WITHIN, client.send(&look)).await;
        self.dialect == Dialect::Conclave && matches!(answer, Ok(Ok(_)))
    }

    async fn read(&mut self, mut stream: ChangeStream) -> LeaveReason {
        let mut messages = 1 + self.random.below(40);
        let lasts = Duration::from_millis(50 + self.random.number() % 1_000);
        let opened = Instant::now();
        let mut heard = opened;
        let mut first = true;
        if self.breaks != Break::Never && self.random.one_in(3) {
            stream.cut_after(200 + self.random.below(8_000));
        }
        if self.breaks == Break::Slowly {
            wait::pass(lasts).await;
        }
        loop {
            let ending = self.end.load(Ordering::Relaxed);
            if ending > 0 && self.position >= ending {
                return LeaveReason::Done;
            }
            let breaks = self.breaks != Break::Never && ending == 0;
            if breaks && (messages == 0 || opened.elapsed() > lasts) {
                return LeaveReason::Ended("left".to_owned());
            }
            match stream.next(LOOK).await {
                WatchItem::Message(message) => {
                    heard = Instant::now();
                    messages = messages.saturating_sub(1);
                    if first && !matches!(message, Message::Hello { .. }) {
                        self.note(WatcherEntry::Malformed(format!("begins with {message:?}")));
                    } else {
                        self.position = message.mark().unwrap_or(self.position);
                        self.note(WatcherEntry::Message(message));
                    }
                    first = false;
                }
                WatchItem::Malformed(what) => {
                    heard = Instant::now();
                    messages = messages.saturating_sub(1);
                    self.note(WatcherEntry::Malformed(what));
                    first = false;
                }
                // A node that is still joining sends only comments before `hello`.
                WatchItem::Silence if first && stream.was_active_within(DEAD_AFTER) => {}
                WatchItem::Silence if heard.elapsed() > DEAD_AFTER => {
                    let silence = heard.elapsed();
                    // Read once more before reporting silence: the node may just have been resumed.
                    if self.is_served().await
                        && matches!(stream.next(LOOK).await, WatchItem::Silence)
                    {
                        self.note(WatcherEntry::Silent(silence));
                    }
                    return LeaveReason::Ended(format!("silent for {DEAD_AFTER:?}"));
                }
                WatchItem::Silence => {}
                WatchItem::End(how) => {
                    if let Some(what) = stream.complaint() {
                        self.note(WatcherEntry::Malformed(what));
                    }
                    return LeaveReason::Ended(how);
                }
            }
        }
    }
}
