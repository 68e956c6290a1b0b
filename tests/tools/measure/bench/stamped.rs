//! Writers that number each write, at full speed or at a fixed rate.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use tokio::task::LocalSet;

use crate::grpc::Grpc;
use crate::http::Http;
use crate::load::{BenchReply, BenchRequest, BenchSession, Protocol};
use crate::stamps::WriteTimes;

/// The prefix of all written keys.
pub(crate) const PREFIX: &str = "watched/";

/// Parameters of a write load.
#[derive(Debug, Clone)]
pub(crate) struct WriteLoad {
    pub(crate) protocol: Protocol,
    /// Client n uses the n-th address, round-robin.
    pub(crate) addresses: Vec<String>,
    pub(crate) clients: usize,
    /// Total writes per second. With `None`, each client sends as soon as it has its previous
    /// response.
    pub(crate) rate: Option<u64>,
    pub(crate) keys: usize,
    pub(crate) value_bytes: usize,
    /// Maximum duration, unless stopped earlier.
    pub(crate) duration: Duration,
}

/// Writers on a thread of their own.
#[derive(Debug)]
pub(crate) struct TimedWriters {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<io::Result<Vec<String>>>,
}

impl TimedWriters {
    /// Starts the writers, which record their timestamps in `stamps`.
    pub(crate) fn start(writing: WriteLoad, stamps: Arc<WriteTimes>) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let thread = {
            let stop = Arc::clone(&stop);
            std::thread::spawn(move || run(&writing, &stamps, &stop))
        };
        Self { stop, thread }
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.thread.is_finished()
    }

    /// Stops the writers after their current writes. Returns the failures:
    /// missing responses and error responses.
    ///
    /// # Errors
    ///
    /// The runtime could not be created.
    pub(crate) fn stop(self) -> io::Result<Vec<String>> {
        self.stop.store(true, Ordering::Relaxed);
        let joined = self.thread.join();
        joined.map_err(|_panic| io::Error::other("a writer has panicked"))?
    }
}

fn run(
    writing: &WriteLoad,
    stamps: &Arc<WriteTimes>,
    stop: &Arc<AtomicBool>,
) -> io::Result<Vec<String>> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let tasks = LocalSet::new();
    let started = Instant::now();
    let clients: Vec<_> = (0..writing.clients)
        .map(|number| {
            let client = TimedClient {
                number,
                writing: writing.clone(),
                stamps: Arc::clone(stamps),
                stop: Arc::clone(stop),
                started,
            };
            tasks.spawn_local(client.run())
        })
        .collect();
    runtime.block_on(tasks);
    let mut failures = Vec::new();
    for client in clients {
        let own = runtime.block_on(client).map_err(io::Error::other)?;
        failures.extend(own);
    }
    Ok(failures)
}

struct TimedClient {
    number: usize,
    writing: WriteLoad,
    stamps: Arc<WriteTimes>,
    stop: Arc<AtomicBool>,
    started: Instant,
}

impl TimedClient {
    async fn run(self) -> Vec<String> {
        let mut failures = Vec::new();
        let mut sent = 0;
        while !self.is_over() {
            let ended = if self.writing.protocol == Protocol::Grpc {
                self.requests::<Grpc>(&mut sent, &mut failures).await
            } else {
                self.requests::<Http>(&mut sent, &mut failures).await
            };
            if let Err(error) = ended {
                failures.push(error.to_string());
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
        failures
    }

    fn is_over(&self) -> bool {
        self.stop.load(Ordering::Relaxed) || self.started.elapsed() >= self.writing.duration
    }

    async fn requests<S: BenchSession>(
        &self,
        sent: &mut u64,
        failures: &mut Vec<String>,
    ) -> io::Result<()> {
        let addresses = &self.writing.addresses;
        let mut session = S::open(&addresses[self.number % addresses.len()]).await?;
        let mut value = conclave_tests::random_letters(self.writing.value_bytes).into_bytes();
        loop {
            self.wait_for_turn(*sent).await;
            if self.is_over() {
                return Ok(());
            }
            let Some(number) = self.stamps.send(&mut value) else {
                self.stop.store(true, Ordering::Relaxed);
                return Ok(());
            };
            *sent += 1;
            let key = number % self.writing.keys;
            let key = format!("{PREFIX}{key:08}");
            let request = BenchRequest::Put {
                key: &key,
                value: &value,
            };
            match session.exchange(request).await? {
                BenchReply::Done => self.stamps.acknowledge(number),
                BenchReply::Refused(text) => failures.push(text),
            }
        }
    }

    /// Waits until this client's next write is due. Writes are spaced evenly
    /// across clients; an overdue write is sent immediately.
    async fn wait_for_turn(&self, sent: u64) {
        let Some(rate) = self.writing.rate else {
            return;
        };
        let turn = self.number as u64 + sent * self.writing.clients as u64;
        let due = self.started
            + Duration::from_micros(turn * 1_000_000 / rate).min(self.writing.duration);
        tokio::time::sleep_until(due.into()).await;
    }
}
