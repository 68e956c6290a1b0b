//! The load generator: clients with one request in flight each, all on one thread.
//!
//! The generator must cost less than the servers, or it becomes the bottleneck. So the protocol
//! clients are minimal, and the result includes the generator's CPU time.

use std::cell::RefCell;
use std::fmt::Write as _;
use std::io;
use std::rc::Rc;
use std::time::{Duration, Instant};

use conclave_tests::Random;
use conclave_tests::cluster::usage;
use tokio::net::TcpStream;
use tokio::task::LocalSet;

use crate::grpc::Grpc;
use crate::histogram::NanoHistogram;
use crate::http::{ConsulHttp, Http};
use crate::mix::MixWatches;

/// What each request does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BenchOp {
    Put,
    /// A put of a multi-master key.
    MultiPut,
    /// Writes every key once, in order.
    Load,
    Get(&'static str),
    /// Nine `consistent` gets for each put, while every key is watched.
    Mix,
}

/// The wire protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    /// Conclave's API.
    Http,
    /// HTTP without TLS, even to a secured node.
    PlainHttp,
    /// etcd's API.
    Grpc,
    /// Consul's API.
    Consul,
}

/// One request, whatever the protocol.
#[derive(Debug, Clone, Copy)]
pub(crate) enum BenchRequest<'a> {
    Put { key: &'a str, value: &'a [u8] },
    MultiPut { key: &'a str, value: &'a [u8] },
    Get { key: &'a str, level: &'a str },
}

/// The outcome of one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum BenchReply {
    Done,
    /// The server returned an error, or a get found no key.
    Refused(String),
}

/// A connection that carries one request at a time.
pub(crate) trait BenchSession: Sized {
    /// Connects to `host:port`.
    ///
    /// # Errors
    ///
    /// The connection fails.
    async fn open(address: &str) -> io::Result<Self>;

    /// Sends a request and reads the complete response.
    ///
    /// # Errors
    ///
    /// The connection is unusable.
    async fn exchange(&mut self, request: BenchRequest<'_>) -> io::Result<BenchReply>;
}

/// The parameters of one load run.
#[derive(Debug, Clone)]
pub(crate) struct BenchLoad {
    pub(crate) protocol: Protocol,
    pub(crate) operation: BenchOp,
    pub(crate) clients: usize,
    /// `host:port`; client n uses the n-th address, round-robin.
    pub(crate) addresses: Vec<String>,
    pub(crate) keys: usize,
    pub(crate) value_bytes: usize,
    /// Maximum duration; a `Load` ends after its last key.
    pub(crate) duration: Duration,
}

/// The result of a load run.
#[derive(Debug, Default, Clone)]
pub(crate) struct LoadResult {
    pub(crate) latencies: NanoHistogram,
    pub(crate) errors: u64,
    /// Acknowledged puts.
    pub(crate) puts: u64,
    pub(crate) took: Duration,
    /// CPU time used by the load generator.
    pub(crate) own_cpu: Duration,
    /// The first failure, as an example.
    pub(crate) example: Option<String>,
}

/// Runs a load on the calling thread. Calls `connected` when the measured time begins.
///
/// # Errors
///
/// The runtime cannot be created, or a watch has missed a put.
pub(crate) fn run(load: &BenchLoad, connected: impl FnOnce()) -> io::Result<LoadResult> {
    match load.protocol {
        Protocol::Http => run_over::<Http>(load, connected),
        Protocol::PlainHttp => run_over::<Http<true>>(load, connected),
        Protocol::Grpc => run_over::<Grpc>(load, connected),
        Protocol::Consul => run_over::<ConsulHttp>(load, connected),
    }
}

fn run_over<S: BenchSession + 'static>(
    load: &BenchLoad,
    connected: impl FnOnce(),
) -> io::Result<LoadResult> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let tasks = LocalSet::new();
    let outcome = Rc::new(RefCell::new(LoadResult::default()));
    // The rows measure open connections, so TLS handshakes happen before the clock starts.
    let addresses = load.addresses.iter().cycle().take(load.clients);
    let sessions: Vec<_> = addresses
        .map(|address| runtime.block_on(S::open(address)))
        .collect();
    let watches =
        (load.operation == BenchOp::Mix).then(|| runtime.block_on(MixWatches::open(load)));
    connected();
    let cpu_before = usage::own_cpu_time();
    let started = Instant::now();
    for (number, session) in sessions.into_iter().enumerate() {
        let client = BenchClient {
            number,
            random: Random::new(number as u64),
            load: load.clone(),
            key: String::new(),
            value: conclave_tests::random_value(load.value_bytes),
            outcome: LoadResult::default(),
            end: started + load.duration,
        };
        let outcome = Rc::clone(&outcome);
        tasks.spawn_local(async move {
            let own = client.run(session).await;
            let mut all = outcome.borrow_mut();
            all.latencies.merge(&own.latencies);
            all.errors += own.errors;
            all.puts += own.puts;
            all.example = all.example.take().or(own.example);
        });
    }
    runtime.block_on(tasks);
    let mut outcome = outcome.take();
    // The clock runs until the watches have caught up.
    if let Some(watches) = watches {
        runtime.block_on(watches.receive(outcome.puts))?;
    }
    outcome.took = started.elapsed();
    outcome.own_cpu = usage::own_cpu_time().saturating_sub(cpu_before);
    Ok(outcome)
}

struct BenchClient {
    number: usize,
    random: Random,
    load: BenchLoad,
    key: String,
    value: Vec<u8>,
    outcome: LoadResult,
    end: Instant,
}

impl BenchClient {
    async fn run<S: BenchSession>(mut self, mut opened: io::Result<S>) -> LoadResult {
        while Instant::now() < self.end {
            let failure = match opened {
                Ok(mut session) => match self.requests(&mut session).await {
                    Ok(()) => break,
                    Err(error) => error,
                },
                Err(error) => error,
            };
            self.fail(failure.to_string());
            // Back off briefly to avoid a busy loop while the server is down.
            tokio::time::sleep(Duration::from_millis(20)).await;
            opened = S::open(&self.load.addresses[self.number % self.load.addresses.len()]).await;
        }
        self.outcome
    }

    /// Sends requests over one connection until the time is up or all keys are loaded.
    async fn requests<S: BenchSession>(&mut self, session: &mut S) -> io::Result<()> {
        let mut key = self.number;
        loop {
            if self.load.operation == BenchOp::Load {
                if key >= self.load.keys {
                    return Ok(());
                }
            } else {
                key = self.random.below(self.load.keys);
            }
            self.render(key);
            let sent = Instant::now();
            if sent >= self.end {
                return Ok(());
            }
            let request = self.request();
            let is_put = matches!(request, BenchRequest::Put { .. });
            match session.exchange(request).await? {
                BenchReply::Done => {
                    self.outcome.latencies.record(sent.elapsed());
                    self.outcome.puts += u64::from(is_put);
                }
                BenchReply::Refused(text) => self.fail(text),
            }
            key += self.load.clients;
        }
    }

    fn render(&mut self, key: usize) {
        self.key.clear();
        let written = write!(self.key, "bench/{key:08}");
        // Writing into a string cannot fail.
        debug_assert!(written.is_ok());
        if !matches!(self.load.operation, BenchOp::Get(_)) {
            let noise = self.random.number().to_le_bytes();
            for (byte, noise) in self.value.iter_mut().zip(noise) {
                *byte = noise;
            }
        }
    }

    fn request(&mut self) -> BenchRequest<'_> {
        match self.load.operation {
            BenchOp::Get(level) => BenchRequest::Get {
                key: &self.key,
                level,
            },
            BenchOp::MultiPut => BenchRequest::MultiPut {
                key: &self.key,
                value: &self.value,
            },
            BenchOp::Mix if self.random.below(10) > 0 => BenchRequest::Get {
                key: &self.key,
                level: "consistent",
            },
            BenchOp::Put | BenchOp::Load | BenchOp::Mix => BenchRequest::Put {
                key: &self.key,
                value: &self.value,
            },
        }
    }

    fn fail(&mut self, text: String) {
        self.outcome.errors += 1;
        self.outcome.example.get_or_insert(text);
    }
}

/// Opens a TCP connection with `TCP_NODELAY`.
///
/// # Errors
///
/// The connection fails.
pub(crate) async fn connect(address: &str) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}
