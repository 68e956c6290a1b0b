//! Every public limit, in one place. Sizes are in bytes.

/// Longest key that a native put writes.
pub const KEY_BYTES: usize = 1_024;
/// Longest key that the cluster stores.
pub const LONG_KEY_BYTES: usize = 4_096;
/// Largest value of one key.
pub const VALUE_BYTES: usize = 1 << 20;
/// Largest request body.
pub const BODY_BYTES: usize = 8 << 20;
/// Maximum number of keys in one `POST /key`.
pub const OPS_PER_REQUEST: usize = 128;
/// Maximum number of operations, and of conditions, in one transaction.
pub const TXN_OPERATIONS: usize = 20_000;
/// Maximum number of keys that one part of a plan writes or moves.
pub const PLAN_KEYS: usize = 10_000;
/// Maximum number of keys that one request of the etcd API deletes.
pub const ETCD_DELETE_KEYS: usize = 100_000;
/// Maximum total size of the values that one transaction returns.
pub const TXN_RESULT_BYTES: usize = 8 << 20;
/// Maximum number of keys in one recursive delete.
pub const RECURSIVE_DELETE_KEYS: usize = 10_000;
/// Maximum number of entries in one listing page.
pub const PAGE_ENTRIES: usize = 1_000;
/// Entries per listing page when the request has no `limit`.
pub const PAGE_ENTRIES_DEFAULT: usize = 100;
/// A listing stops counting the keys in a folder at this number.
pub const FOLDER_COUNT: u64 = 10_000;
/// Longest client label (`Conclave-Client`).
pub const CLIENT_LABEL_BYTES: usize = 64;
/// Longest request id (`Idempotency-Key`).
pub const REQUEST_ID_BYTES: usize = 64;
/// Longest content type that is stored with a value.
pub const CONTENT_TYPE_BYTES: usize = 255;
/// Longest node name (`-id`).
pub const NODE_NAME_BYTES: usize = 128;
/// Longest wait that a read may ask for (`?wait=`), milliseconds.
pub const READ_WAIT_MS: u64 = 30_000;
/// Maximum number of voters in a cluster; further members stay learners.
pub const VOTERS: usize = 7;
/// Maximum number of read replicas. It is checked only when one joins.
pub const READ_REPLICAS: usize = 32;
/// Longest lock name.
pub const LOCK_NAME_BYTES: usize = 256;
/// Longest name of a lock owner.
pub const LOCK_OWNER_BYTES: usize = 256;
/// Maximum number of waiters per lock.
pub const LOCK_WAITERS: usize = 1_000;
/// Highest limit of a lock session, and so the maximum number of holders per lock.
pub const LOCK_HOLDERS: u16 = 1_000;
/// Maximum number of quotas.
pub const QUOTAS: usize = 1_000;
/// Shortest and longest TTL of a lock session, milliseconds.
pub const LOCK_TTL_MS: std::ops::RangeInclusive<u64> = 500..=60 * 60 * 1_000;
/// Longest time that one request waits for a lock, milliseconds.
pub const LOCK_WAIT_MS: u64 = 60 * 60 * 1_000;
/// Shortest and longest TTL of a key, milliseconds.
pub const KEY_TTL_MS: std::ops::RangeInclusive<u64> = 1_000..=365 * 24 * 60 * 60 * 1_000;
/// Maximum number of lock sessions that one Raft command renews.
pub const CLAIMS_PER_RENEWAL: usize = 1_000;
/// Maximum number of keys and lock sessions that one Raft command expires.
pub const EXPIRIES_PER_TICK: usize = 1_000;
/// Shortest and longest TTL of a lease, milliseconds. The etcd API allows longer ones.
pub const LEASE_TTL_MS: std::ops::RangeInclusive<u64> = 500..=365 * 24 * 60 * 60 * 1_000;
/// Maximum number of leases.
pub const LEASES: usize = 1_000_000;
/// Maximum number of keys under one lease.
pub const LEASE_KEYS: usize = 10_000;
/// Maximum number of leases that one Raft command renews.
pub const LEASES_PER_RENEWAL: usize = 1_000;
/// Largest request of the etcd API, and so the largest value that can be stored.
pub const ETCD_REQUEST_BYTES: usize = 3 << 19;
