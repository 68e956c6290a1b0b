//! Conclave nodes that serve the etcd API, and a client for its JSON form.

use std::collections::VecDeque;
use std::time::Duration;

use serde_json::Value;
use tokio::time::Instant;

use super::{READY_WITHIN, ask};
use crate::campaign::{Dialect, System};
use crate::cluster::{Builder, Cluster, Ports};
use crate::faults::links::Links;
use crate::http::body::{BodyItem, StreamResponse, StreamedBody};
use crate::http::{Client, Request, Response};
use crate::load::latency::ApiAddresses;
use crate::wait::wait_for;

/// Timeout for one message of a stream.
const MESSAGE_WITHIN: Duration = Duration::from_secs(20);

/// A cluster whose nodes have `-etcd-addr`.
#[derive(Debug)]
pub struct ServedCluster {
    pub cluster: Cluster,
    /// The `host:port` of each node's etcd API.
    pub addresses: Vec<String>,
}

impl ServedCluster {
    /// Starts the nodes; returns when all serve the API.
    pub async fn start(builder: Builder) -> Self {
        let mut cluster = builder.prepare().await;
        let mut addresses = Vec::new();
        for node in cluster.nodes_mut() {
            let address = format!("127.0.0.1:{}", Ports::reserve().http);
            node.add_args(["-etcd-addr", &address]);
            addresses.push(address);
        }
        cluster.form().await;
        let served = Self { cluster, addresses };
        for node in 0..served.size() {
            served.wait_healthy(node).await;
        }
        served
    }

    /// Starts one node.
    pub async fn single() -> Self {
        Self::start(Cluster::builder().nodes(1)).await
    }

    /// Returns a client of one node.
    #[must_use]
    pub fn client(&self, node: usize) -> JsonClient {
        JsonClient::new(&self.addresses[node])
    }

    /// Returns the addresses of each node's APIs.
    #[must_use]
    pub fn apis(&self) -> Vec<ApiAddresses> {
        let nodes = self.cluster.nodes().iter().zip(&self.addresses);
        nodes
            .map(|(node, etcd)| ApiAddresses {
                etcd: etcd.clone(),
                native: Some(node.http_address()),
            })
            .collect()
    }

    async fn wait_healthy(&self, node: usize) {
        let health = async || ask(&self.addresses[node], &Request::get("/health")).await;
        wait_for("the etcd API is healthy", READY_WITHIN, health).await;
    }
}

impl System for ServedCluster {
    const DIALECT: Dialect = Dialect::Etcd;

    fn size(&self) -> usize {
        self.addresses.len()
    }

    fn all_addresses(&self) -> Vec<String> {
        self.addresses.clone()
    }

    async fn leader(&self) -> usize {
        self.cluster.leader().await
    }

    fn kill_node(&mut self, node: usize) {
        self.cluster[node].kill();
    }

    async fn start_node(&mut self, node: usize) {
        self.cluster[node].start().await;
        self.wait_healthy(node).await;
    }

    fn pause_node(&self, node: usize) {
        self.cluster[node].pause();
    }

    fn resume_node(&self, node: usize) {
        self.cluster[node].resume();
    }

    fn links(&self) -> Links {
        self.cluster.links()
    }

    async fn assert_converged(&self) {
        self.cluster.assert_converged().await;
    }
}

/// Calls the JSON API of etcd or Conclave.
#[derive(Debug)]
pub struct JsonClient {
    client: Client,
    headers: Vec<(&'static str, String)>,
}

impl JsonClient {
    #[must_use]
    pub fn new(address: &str) -> Self {
        Self {
            client: Client::new(address),
            headers: Vec::new(),
        }
    }

    /// Adds a header to all requests.
    #[must_use]
    pub fn header(mut self, name: &'static str, value: &str) -> Self {
        self.headers.push((name, value.to_owned()));
        self
    }

    fn request(&self, call: &str, body: String) -> Request {
        let request = Request::post(&format!("/v3/{call}"), body);
        self.headers.iter().fold(request, |request, (name, value)| {
            request.header(name, value)
        })
    }

    /// Returns the response to a call such as `kv/put`.
    ///
    /// # Panics
    ///
    /// There is no response.
    pub async fn send(&mut self, call: &str, body: &Value) -> Response {
        let request = self.request(call, body.to_string());
        self.client.send(&request).await.expect("a response")
    }

    /// Returns the result of a call that must succeed.
    ///
    /// # Panics
    ///
    /// The call fails.
    pub async fn ok(&mut self, call: &str, body: &Value) -> Value {
        self.send(call, body).await.expect_status(200).json()
    }

    /// Checks that a call fails with a gRPC code, and with a message that contains `words`.
    ///
    /// # Panics
    ///
    /// The call has another result.
    pub async fn refused(&mut self, call: &str, body: &Value, (code, words): (u64, &str)) {
        let error = self.send(call, body).await.json();
        let message = error["message"].as_str().unwrap_or_default();
        assert!(
            error["code"] == code && message.contains(words),
            "{call}: {:.300}",
            error.to_string()
        );
    }

    /// Opens a stream, and sends all its requests at once.
    ///
    /// # Panics
    ///
    /// The stream is refused.
    pub async fn stream(&self, call: &str, requests: &[Value]) -> JsonStream {
        let request = self.request(call, requests.iter().map(Value::to_string).collect());
        match StreamedBody::open(self.client.address(), &request, "application/json").await {
            Ok(StreamResponse::Body(body)) => JsonStream {
                body: *body,
                unread: VecDeque::new(),
            },
            other => panic!("{request}: {other:?}"),
        }
    }
}

/// The responses of a watch or a keep-alive.
#[derive(Debug)]
pub struct JsonStream {
    body: StreamedBody,
    unread: VecDeque<u8>,
}

impl JsonStream {
    /// Returns the next `result`, the whole line if it has none, or null at the end.
    ///
    /// # Panics
    ///
    /// Nothing arrives for 20 s, or a line is not JSON.
    pub async fn next(&mut self) -> Value {
        let deadline = Instant::now() + MESSAGE_WITHIN;
        let mut has_line = self.unread.contains(&b'\n');
        while !has_line {
            match self.body.next(deadline).await {
                BodyItem::Bytes(bytes) => {
                    has_line = bytes.contains(&b'\n');
                    self.unread.extend(bytes);
                }
                BodyItem::Silence => panic!("no message within {MESSAGE_WITHIN:?}"),
                BodyItem::End(_) => return Value::Null,
            }
        }
        let length = memchr::memchr(b'\n', self.unread.make_contiguous()).unwrap_or(0) + 1;
        let line: Vec<u8> = self.unread.drain(..length).collect();
        let line: Value = serde_json::from_slice(&line).expect("a line of JSON");
        line.get("result").cloned().unwrap_or(line)
    }
}
