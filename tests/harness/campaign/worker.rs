//! A client that sends one request at a time and records its history.

use std::time::Duration;

use super::dialect::Dialect;
use crate::http::{Client, Request};
use crate::linearizability::{Call, CallEnd, CallHistory, ClientOp, Stopwatch};

/// Response timeout, after which the outcome is unknown.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// A client that can use any node and records its operations.
#[derive(Debug)]
pub struct Worker {
    process: u32,
    /// Total number of workers. An operation with an unknown outcome never returns in the history,
    /// so the worker adds this to `process` and continues as a new process.
    processes: u32,
    clock: Stopwatch,
    dialect: Dialect,
    clients: Vec<Client>,
    /// The node that receives the requests.
    node: usize,
    writes: u64,
    history: CallHistory,
}

impl Worker {
    /// Creates a worker. `number` is its index and `of` is the total number of workers.
    #[must_use]
    pub fn new(number: u32, of: u32, clock: Stopwatch, addresses: &[String]) -> Self {
        let client = |address: &String| Client::new(address).with_timeout(ANSWER_WITHIN);
        let clients: Vec<_> = addresses.iter().map(client).collect();
        Self {
            process: number,
            processes: of,
            clock,
            dialect: Dialect::Conclave,
            node: usize::try_from(number).unwrap_or(0) % clients.len().max(1),
            clients,
            writes: 0,
            history: CallHistory::default(),
        }
    }

    /// Sets the API to use; Conclave's by default.
    #[must_use]
    pub const fn speaking(mut self, dialect: Dialect) -> Self {
        self.dialect = dialect;
        self
    }

    /// Sets the response timeout.
    pub fn set_timeout(&mut self, timeout: Duration) {
        let clients = self.clients.drain(..);
        self.clients = clients.map(|client| client.with_timeout(timeout)).collect();
    }

    /// Switches to another node.
    pub fn turn_to(&mut self, node: usize) {
        self.node = node % self.clients.len();
    }

    /// Returns the node that receives the requests.
    #[must_use]
    pub const fn node(&self) -> usize {
        self.node
    }

    /// Opens a connection that the next request reuses.
    pub async fn connect(&mut self) {
        let livez = Request::get("/livez");
        // If this fails, the next request connects.
        let _unneeded = self.clients[self.node].send(&livez).await;
    }

    /// Returns a value that nobody else writes in this history.
    pub fn next_value(&mut self) -> String {
        self.writes += 1;
        format!("p{}-{}", self.process, self.writes)
    }

    /// Performs and records one operation.
    ///
    /// # Panics
    ///
    /// The response violates the API contract.
    pub async fn perform(&mut self, key: &str, call: Call, level: &str) -> CallEnd {
        let request = self.dialect.request(key, &call, level);
        let invoked = self.clock.now();
        let answer = self.clients[self.node].send(&request).await;
        let end = self.dialect.end(&call, &answer, self.clock.now());
        let operation = ClientOp {
            process: self.process,
            call,
            invoked,
            end: end.clone(),
        };
        self.history.push(key, operation);
        if end == CallEnd::Open {
            self.process += self.processes;
        }
        end
    }

    /// Returns the recorded history.
    #[must_use]
    pub fn into_history(self) -> CallHistory {
        self.history
    }
}
