//! Many watchers on one thread, each counting its events and measuring their latency.

use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use conclave_tests::etcd::messages::{WatchResponse, create_watch};
use conclave_tests::etcd::{GrpcClient, GrpcStream};
use conclave_tests::load::feed::{FeedEvent, RawFeed};
use tokio::task::{JoinHandle, LocalSet, spawn_local};

use crate::histogram::NanoHistogram;
use crate::load::Protocol;
use crate::stamped::PREFIX;
use crate::stamps::{WriteTimes, number_in, number_of};

/// Timeout for one watcher to connect and receive its `hello` event.
const OPEN_WITHIN: Duration = Duration::from_secs(60);

/// Totals of all watchers since the last sample.
#[derive(Debug, Default, Clone)]
pub(crate) struct DeliveryStats {
    pub(crate) deliveries: u64,
    /// The highest revision received.
    pub(crate) revision: u64,
    /// Latency from sending a write to receiving its event.
    pub(crate) since_sent: NanoHistogram,
    /// Latency from a write's acknowledgement to its event; zero if the event arrived first.
    pub(crate) since_acknowledged: NanoHistogram,
    /// Number of errors, such as duplicate or reordered revisions and closed streams.
    pub(crate) wrong: u64,
    pub(crate) example: Option<String>,
}

impl DeliveryStats {
    fn wrong(&mut self, what: String) {
        self.wrong += 1;
        self.example.get_or_insert(what);
    }
}

/// Watchers of the bench's keys, all connected to one address. Stopped on drop.
#[derive(Debug)]
pub(crate) struct Watchers {
    seen: Rc<RefCell<DeliveryStats>>,
    counts: Vec<Rc<Cell<u64>>>,
    tasks: Vec<JoinHandle<()>>,
}

impl Drop for Watchers {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
    }
}

impl Watchers {
    /// Opens the streams and waits for each to start. Must run within a [`LocalSet`].
    ///
    /// # Errors
    ///
    /// A stream does not start.
    pub(crate) async fn open(
        protocol: Protocol,
        address: &str,
        watchers: usize,
        stamps: &Arc<WriteTimes>,
    ) -> io::Result<Self> {
        let mut all = Self {
            seen: Rc::default(),
            counts: Vec::new(),
            tasks: Vec::new(),
        };
        for _ in 0..watchers {
            let count = Rc::new(Cell::new(0));
            let watcher = BenchWatcher {
                stamps: Arc::clone(stamps),
                seen: Rc::clone(&all.seen),
                count: Rc::clone(&count),
                last: 0,
            };
            all.counts.push(count);
            all.tasks.push(if protocol == Protocol::Grpc {
                let mut stream = GrpcClient::connect(address).await.open("Watch/Watch");
                stream.send(create_watch(PREFIX, 0, 0));
                assert!(stream.next::<WatchResponse>().await.created);
                spawn_local(watcher.read_grpc(stream))
            } else {
                let feed = tokio::time::timeout(OPEN_WITHIN, begun(address)).await??;
                spawn_local(watcher.read_sse(feed))
            });
        }
        Ok(all)
    }

    /// Returns the statistics since the last call and resets them.
    pub(crate) fn take(&self) -> DeliveryStats {
        self.seen.take()
    }

    /// Waits up to `patience` for every watcher to receive `wanted` changes.
    /// Returns the total number of missing changes.
    pub(crate) async fn complete(&self, wanted: u64, patience: Duration) -> u64 {
        let until = Instant::now() + patience;
        loop {
            let missing = self
                .counts
                .iter()
                .map(|count| wanted.saturating_sub(count.get()));
            let missing: u64 = missing.sum();
            if missing == 0 || Instant::now() >= until {
                return missing;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

/// Returns the request path for watching the bench's keys.
pub(crate) fn target() -> String {
    format!("/api/events?prefix={PREFIX}&types=put")
}

/// Opens a stream and waits for its `hello`. All later changes are delivered.
async fn begun(address: &str) -> io::Result<RawFeed> {
    let mut feed = RawFeed::open(address, &target()).await?;
    let mut has_begun = false;
    while !has_begun {
        feed.read(|event| has_begun |= event.name == b"hello")
            .await?;
    }
    Ok(feed)
}

struct BenchWatcher {
    stamps: Arc<WriteTimes>,
    seen: Rc<RefCell<DeliveryStats>>,
    count: Rc<Cell<u64>>,
    last: u64,
}

impl BenchWatcher {
    /// Counts the event of a write. Returns `None` if there is no such write.
    fn count(&mut self, number: Option<usize>, revision: u64, at: Instant) -> Option<()> {
        let [sent, acknowledged] = self.stamps.since(number?, at)?;
        let mut seen = self.seen.borrow_mut();
        if revision <= self.last {
            seen.wrong(format!("revision {revision} after {}", self.last));
        }
        self.last = revision;
        self.count.set(self.count.get() + 1);
        seen.deliveries += 1;
        seen.revision = seen.revision.max(revision);
        seen.since_sent.record(sent);
        seen.since_acknowledged.record(acknowledged);
        Some(())
    }

    async fn read_sse(mut self, mut feed: RawFeed) {
        let mut each = |event: FeedEvent<'_>| {
            let is_expected = match (event.name, event.id) {
                (b"put", Some(id)) => self.count(number_in(event.data), id, event.at).is_some(),
                (name, _) => name == b"progress",
            };
            if !is_expected {
                let text = String::from_utf8_lossy(event.data).into_owned();
                self.seen.borrow_mut().wrong(text);
            }
        };
        let ended = loop {
            match feed.read(&mut each).await {
                Ok(true) => {}
                Ok(false) => break "the stream has ended".to_owned(),
                Err(error) => break error.to_string(),
            }
        };
        self.seen.borrow_mut().wrong(ended);
    }

    async fn read_grpc(mut self, mut stream: GrpcStream) {
        loop {
            let response: WatchResponse = stream.next().await;
            if response.canceled {
                return self
                    .seen
                    .borrow_mut()
                    .wrong("the watch was cancelled".to_owned());
            }
            let at = Instant::now();
            for pair in response.events.into_iter().filter_map(|event| event.kv) {
                if self
                    .count(number_of(&pair.value), pair.mod_revision, at)
                    .is_none()
                {
                    self.seen.borrow_mut().wrong(format!("{pair:?}"));
                }
            }
        }
    }
}

/// Runs a future in a [`LocalSet`] on the calling thread.
pub(crate) fn locally<T>(runtime: &tokio::runtime::Runtime, work: impl Future<Output = T>) -> T {
    runtime.block_on(LocalSet::new().run_until(work))
}
