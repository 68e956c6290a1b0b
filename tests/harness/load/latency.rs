//! Clients that time single calls to nodes that are far apart.
//!
//! Each client pauses at random before a call. Otherwise the clients would fall into step with the
//! server's batches, and none would ever wait for the batch before its own.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use prost::Message;
use tokio::task::JoinSet;

use crate::etcd::GrpcClient;
use crate::etcd::messages::{
    AnyResponse, GrantRequest, LockRequest, LockResponse, PutRequest, RangeRequest, RenewalRequest,
    UnlockRequest,
};
use crate::{Client, Random, Request, wait};

/// Number of clients of a busy cluster.
pub const BUSY_CLIENTS: usize = 12;
const VALUE: [u8; 256] = [b'v'; 256];
const LEASE_SECONDS: i64 = 86_400;

/// Gives each client its own key, lease and random seed.
static NEXT_CLIENT: AtomicU32 = AtomicU32::new(1);

/// A call whose latency is measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimedCall {
    NativePut,
    /// With the read level.
    NativeGet(&'static str),
    EtcdPut,
    EtcdGet,
    /// The clients of the other nodes put.
    EtcdGetBesidePuts,
    EtcdRenewal,
    EtcdLockAndUnlock,
}

/// The `host:port` of a node's APIs.
#[derive(Debug, Clone)]
pub struct ApiAddresses {
    pub etcd: String,
    /// `None` for a member of etcd.
    pub native: Option<String>,
}

/// One measurement.
#[derive(Debug, Clone, Copy)]
pub struct LatencyLoad {
    pub call: TimedCall,
    /// Every second client is not timed, and loads one of the other nodes.
    pub clients: usize,
    pub mean_pause: Duration,
    pub length: Duration,
}

impl LatencyLoad {
    /// Returns the latencies at `nodes[timed]`.
    ///
    /// # Panics
    ///
    /// A call fails, or a node lacks the call's API.
    pub async fn run(self, nodes: &[ApiAddresses], timed: usize) -> Vec<Duration> {
        let mut others = nodes.to_vec();
        let node = others.remove(timed);
        let mut background = self;
        if self.call == TimedCall::EtcdGetBesidePuts {
            background.call = TimedCall::EtcdPut;
        }
        let loaded = others.into_iter().cycle().take(self.clients / 2);
        let untimed: JoinSet<_> = loaded.map(|other| background.client(other)).collect();
        let timed: JoinSet<_> = (0..self.clients.div_ceil(2))
            .map(|_| self.client(node.clone()))
            .collect();
        untimed.join_all().await;
        timed.join_all().await.concat()
    }

    async fn client(self, node: ApiAddresses) -> Vec<Duration> {
        let id = NEXT_CLIENT.fetch_add(1, Ordering::Relaxed);
        let mut random = Random::new(id.into());
        let mut client = TimedClient::open(node, id.into()).await;
        let end = Instant::now() + self.length;
        let mut times = Vec::new();
        while Instant::now() < end {
            wait::pass(self.mean_pause * random.below(2_000) as u32 / 1_000).await;
            let began = Instant::now();
            client.call(self.call).await;
            times.push(began.elapsed());
        }
        times
    }
}

struct TimedClient {
    grpc: GrpcClient,
    native: Option<Client>,
    key: String,
    lease: i64,
}

impl TimedClient {
    /// Connects, and creates the client's key and lease.
    async fn open(node: ApiAddresses, id: i64) -> Self {
        let mut client = Self {
            grpc: GrpcClient::connect(&node.etcd).await,
            native: node.native.map(Client::new),
            key: format!("timed{id}"),
            lease: id,
        };
        let grant = client.grpc.begin(
            "Lease/LeaseGrant",
            &GrantRequest {
                ttl: LEASE_SECONDS,
                id,
            },
        );
        client.call(TimedCall::EtcdPut).await;
        grant.only::<AnyResponse>().await;
        client
    }

    async fn call(&mut self, call: TimedCall) {
        let key = self.key.clone();
        match call {
            TimedCall::NativePut => {
                self.call_native(&Request::put(&format!("/api/keys/{key}"), VALUE))
                    .await
            }
            TimedCall::NativeGet(level) => {
                self.call_native(&Request::get(&format!("/api/keys/{key}?level={level}")))
                    .await
            }
            TimedCall::EtcdPut => {
                let put = PutRequest {
                    key: key.into(),
                    value: VALUE.into(),
                    prev_kv: false,
                };
                self.call_etcd("KV/Put", &put).await;
            }
            TimedCall::EtcdGet | TimedCall::EtcdGetBesidePuts => {
                let range = RangeRequest {
                    key: key.into(),
                    ..RangeRequest::default()
                };
                self.call_etcd("KV/Range", &range).await;
            }
            TimedCall::EtcdRenewal => {
                let renewal = RenewalRequest { id: self.lease };
                self.call_etcd("Lease/LeaseKeepAlive", &renewal).await;
            }
            TimedCall::EtcdLockAndUnlock => {
                let lock = LockRequest {
                    name: key,
                    lease: self.lease,
                };
                let key = self.call_lock("Lock", &lock).await.key;
                self.call_lock("Unlock", &UnlockRequest { key }).await;
            }
        }
    }

    async fn call_native(&mut self, request: &Request) {
        let client = self.native.as_mut().expect("a node of Conclave");
        let response = client.send(request).await.expect("a response");
        response.expect_status(200);
    }

    async fn call_etcd(&self, method: &str, request: &impl Message) {
        self.grpc.begin(method, request).only::<AnyResponse>().await;
    }

    async fn call_lock(&self, method: &str, request: &impl Message) -> LockResponse {
        self.grpc.begin_lock(method, request).only().await
    }
}
