//! One client of an everyday job. A call that fails or returns a wrong result panics.

use std::time::{Duration, Instant};

use conclave_tests::etcd::messages::{
    AnyResponse, ConditionalTxnRequest, IdRequest, KeepAliveResponse, KeyValue, LockRequest,
    LockResponse, PutRequest, RangeRequest, RangeResponse, RequestOp, RevisionCompare, TxnResponse,
    UnlockRequest, WatchResponse, create_watch, frame, range_end,
};
use conclave_tests::etcd::{GrpcClient, GrpcStream};

use super::jobs::{EverydayCall, EverydayJob, LISTED_KEYS, MANY_KEYS, VALUE_BYTES, key};

/// `Compare.CompareTarget.MOD` of `rpc.proto`.
const MOD_REVISION: i32 = 2;
/// Scatters consecutive numbers over the keys.
const STRIDE: usize = 7_919;

pub(super) struct JobClient {
    job: EverydayJob,
    number: usize,
    /// The first client's node is the leader.
    own: GrpcClient,
    /// The node after `own`.
    next: GrpcClient,
    /// The watch, or the stream of renewals.
    stream: Option<GrpcStream>,
}

impl JobClient {
    /// `addresses` has the leader first.
    pub(super) async fn open(job: EverydayJob, number: usize, addresses: &[String]) -> Self {
        let connect = |node: usize| GrpcClient::connect(&addresses[node % addresses.len()]);
        let (own, next) = (connect(number).await, connect(number + 1).await);
        let stream = match job.call {
            EverydayCall::EventOnFollower => {
                // A linearizable read first, so that the watch gets no earlier change.
                get(&next, key(0)).await;
                let mut watch = next.open("Watch/Watch");
                watch.send(create_watch(&key(0), 0, 0));
                assert!(watch.next::<WatchResponse>().await.created);
                Some(watch)
            }
            EverydayCall::Renewal { .. } => Some(own.open("Lease/LeaseKeepAlive")),
            _ => None,
        };
        Self {
            job,
            number,
            own,
            next,
            stream,
        }
    }

    /// Returns the time of each call. A call that an earlier one has delayed counts from when it
    /// was due.
    pub(super) async fn run(mut self, began: Instant, length: Duration) -> Vec<Duration> {
        let (interval, clients) = (self.job.interval, self.job.clients);
        let mut due = began + interval * self.number as u32 / clients as u32;
        let mut times = Vec::new();
        while due < began + length {
            if Instant::now() < due {
                tokio::time::sleep_until(due.into()).await;
                // The timer's own lateness is not the server's.
                times.push(self.call(times.len(), Instant::now()).await);
            } else {
                times.push(self.call(times.len(), due).await);
            }
            due = if interval.is_zero() {
                Instant::now()
            } else {
                due + interval
            };
        }
        times
    }

    async fn call(&mut self, round: usize, began: Instant) -> Duration {
        let serial = round * self.job.clients + self.number;
        match self.job.call {
            EverydayCall::EventOnFollower => return self.event_on_follower().await,
            EverydayCall::GetAfterPut => return self.get_after_put().await,
            EverydayCall::Put { keys, value_bytes } => {
                self.own.put_one(key(serial % keys), value_bytes).await;
            }
            EverydayCall::Renewal { leases } => self.renew(1 + (serial % leases) as i64).await,
            EverydayCall::LockAndUnlock => self.lock_and_unlock().await,
            EverydayCall::Increment => while !self.increments().await {},
            EverydayCall::HundredPuts => {
                let keys = Vec::from_iter((0..100).map(|it| key(100 * self.number + it)));
                self.own.put_all(&keys, VALUE_BYTES).await;
            }
            EverydayCall::Listing => assert_eq!(get(&self.own, "k/").await.len(), LISTED_KEYS),
            EverydayCall::PutOrGet => {
                let key = key(serial * STRIDE % MANY_KEYS);
                if (round + self.number).is_multiple_of(2) {
                    self.own.put_one(key, VALUE_BYTES).await;
                } else {
                    assert_eq!(get(&self.own, key).await.len(), 1);
                }
            }
        }
        began.elapsed()
    }

    async fn event_on_follower(&mut self) -> Duration {
        let began = Instant::now();
        let put = self.own.put_one(key(0), VALUE_BYTES);
        let watch = self.stream.as_mut().expect("a watch");
        let response: WatchResponse = watch.next().await;
        let time = began.elapsed();
        let changed = response.events[0].kv.as_ref().map(|it| it.mod_revision);
        assert_eq!(changed, Some(put.await));
        time
    }

    async fn get_after_put(&self) -> Duration {
        let revision = self.own.put_one(key(0), VALUE_BYTES).await;
        let began = Instant::now();
        assert_eq!(get(&self.next, key(0)).await[0].mod_revision, revision);
        began.elapsed()
    }

    async fn renew(&mut self, id: i64) {
        let stream = self.stream.as_mut().expect("a stream of renewals");
        stream.send(frame(&IdRequest { id }));
        assert!(stream.next::<KeepAliveResponse>().await.ttl > 0);
    }

    async fn lock_and_unlock(&self) {
        let lock = LockRequest {
            name: "lock".to_owned(),
            lease: 1 + self.number as i64,
        };
        let LockResponse { key, .. } = self.own.begin_lock("Lock", &lock).only().await;
        let unlock = self.own.begin_lock("Unlock", &UnlockRequest { key });
        unlock.only::<AnyResponse>().await;
    }

    /// Returns false if another client was faster.
    async fn increments(&self) -> bool {
        let counter = get(&self.own, key(0)).await.remove(0);
        let count: u64 = String::from_utf8_lossy(&counter.value).parse().unwrap_or(0);
        let put = PutRequest {
            key: key(0).into(),
            value: (count + 1).to_string().into(),
            prev_kv: false,
        };
        let swap = ConditionalTxnRequest {
            compare: vec![RevisionCompare {
                target: MOD_REVISION,
                key: key(0).into(),
                mod_revision: counter.mod_revision,
            }],
            success: vec![RequestOp { put: Some(put) }],
        };
        let call = self.own.begin("KV/Txn", &swap);
        call.only::<TxnResponse>().await.succeeded
    }
}

/// Reads a key, or a folder whose name ends in a slash.
async fn get(grpc: &GrpcClient, name: impl Into<String>) -> Vec<KeyValue> {
    let name = name.into();
    let range = RangeRequest {
        range_end: range_end(&name),
        key: name.into(),
        ..RangeRequest::default()
    };
    let call = grpc.begin("KV/Range", &range);
    call.only::<RangeResponse>().await.kvs
}
