//! The rows of `--everyday`, and the data that each needs.

use std::time::Duration;

use conclave_tests::etcd::GrpcClient;
use conclave_tests::etcd::messages::{AnyResponse, GrantRequest};

pub(super) const VALUE_BYTES: usize = 256;
pub(super) const LISTED_KEYS: usize = 500;
pub(super) const MANY_KEYS: usize = 1_000_000;
/// The size of a transaction that stores a job's keys.
const LOADED_BYTES: usize = 256 << 10;
/// Leases outlast the turns of the other system.
const LEASE_SECONDS: i64 = 86_400;
const RENEWAL_INTERVAL_MS: u64 = 5_000;
/// The streams over which the renewals of a row are spread.
const RENEWERS: usize = 50;

/// What a job times.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EverydayCall {
    /// From the start of a put on the leader to its event on a follower.
    EventOnFollower,
    /// A linearizable get on a follower, just after a put on the leader.
    GetAfterPut,
    /// Overwrites the keys in turn.
    Put {
        keys: usize,
        value_bytes: usize,
    },
    Renewal {
        leases: usize,
    },
    /// All clients want the same lock.
    LockAndUnlock,
    /// A read and a compare-and-swap of one key, until that succeeds.
    Increment,
    HundredPuts,
    Listing,
    /// A put and a linearizable get in turn, on [`MANY_KEYS`].
    PutOrGet,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct EverydayJob {
    pub(super) name: &'static str,
    pub(super) call: EverydayCall,
    /// The clients are spread over the nodes.
    pub(super) clients: usize,
    /// The time between the starts of one client's calls; zero for as many as possible.
    pub(super) interval: Duration,
}

pub(super) const JOBS: [EverydayJob; 16] = {
    use EverydayCall::{
        EventOnFollower, GetAfterPut, HundredPuts, Increment, Listing, LockAndUnlock, PutOrGet,
    };
    [
        job("quiet: event on a follower", EventOnFollower, 1, 20),
        job("quiet: get on a follower after a put", GetAfterPut, 1, 20),
        job("quiet: 100 puts a second", put(100, VALUE_BYTES), 3, 30),
        renewals("500 leases, renewed every 5 s", 500),
        renewals("10,000 leases, renewed every 5 s", 10_000),
        job("one lock, 4 clients", LockAndUnlock, 4, 0),
        job("one lock, 64 clients", LockAndUnlock, 64, 0),
        job("one counter, 16 clients", Increment, 16, 0),
        job("transactions of 100 puts, 8 clients", HundredPuts, 8, 0),
        job("puts of 4 KiB, 8 clients", put(100, 4 << 10), 8, 0),
        job("puts of 64 KiB, 8 clients", put(100, 64 << 10), 8, 0),
        job("puts of 1 MB, 50 a second", put(100, 1_000_000), 2, 40),
        job(
            "puts of 4 KiB to 5,000 keys, 8 clients",
            put(5_000, 4 << 10),
            8,
            0,
        ),
        job(
            "puts of 64 KiB to 5,000 keys, 8 clients",
            put(5_000, 64 << 10),
            8,
            0,
        ),
        job("listings of 500 keys of 1 KiB, 8 clients", Listing, 8, 0),
        job(
            "3,000 puts and gets a second, a million keys",
            PutOrGet,
            150,
            50,
        ),
    ]
};

pub(super) const fn job(
    name: &'static str,
    call: EverydayCall,
    clients: usize,
    interval_ms: u64,
) -> EverydayJob {
    EverydayJob {
        name,
        call,
        clients,
        interval: Duration::from_millis(interval_ms),
    }
}

const fn put(keys: usize, value_bytes: usize) -> EverydayCall {
    EverydayCall::Put { keys, value_bytes }
}

const fn renewals(name: &'static str, leases: usize) -> EverydayJob {
    let interval_ms = RENEWAL_INTERVAL_MS / (leases / RENEWERS) as u64;
    job(
        name,
        EverydayCall::Renewal { leases },
        RENEWERS,
        interval_ms,
    )
}

pub(super) fn key(number: usize) -> String {
    format!("k/{number:07}")
}

impl EverydayJob {
    /// Returns the length of a round. One on many keys is long enough to meet snapshots.
    pub(super) fn length(self, seconds: Duration) -> Duration {
        match self.call {
            EverydayCall::PutOrGet => 8 * seconds,
            _ => seconds,
        }
    }

    /// Stores the job's keys, and grants its leases with the ids from 1 on.
    pub(super) async fn prepare(self, address: &str) {
        let (keys, value_bytes, leases) = match self.call {
            EverydayCall::Renewal { leases } => (0, 0, leases),
            EverydayCall::LockAndUnlock => (0, 0, self.clients),
            EverydayCall::Listing => (LISTED_KEYS, 1 << 10, 0),
            EverydayCall::PutOrGet => (MANY_KEYS, VALUE_BYTES, 0),
            EverydayCall::Put { keys, value_bytes } => (keys, value_bytes, 0),
            _ => (1, VALUE_BYTES, 0),
        };
        let grpc = GrpcClient::connect(address).await;
        let keys = Vec::from_iter((0..keys).map(key));
        let keys_per_revision = (LOADED_BYTES / value_bytes.max(1)).clamp(1, 100);
        grpc.load(&keys, keys_per_revision, value_bytes).await;
        let ttl = LEASE_SECONDS;
        for ids in Vec::from_iter(1..=leases as i64).chunks(250) {
            let grant = |&id| grpc.begin("Lease/LeaseGrant", &GrantRequest { ttl, id });
            for call in Vec::from_iter(ids.iter().map(grant)) {
                call.only::<AnyResponse>().await;
            }
        }
    }
}
