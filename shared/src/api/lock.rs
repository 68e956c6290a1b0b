//! Bodies of the lock routes. Times are milliseconds.

use serde::{Deserialize, Serialize};

/// `POST /api/locks/{name}`: a request to acquire a lock.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct AcquireLock {
    /// A name for the client, at most 256 bytes. Other clients can see it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Time until the session expires unless it is renewed. The default is 10 s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<u64>,
    /// How long to wait in the queue; 0, the default, never queues.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait_ms: Option<u64>,
    /// The session from an earlier request. Pass it to keep its queue position or fencing token.
    /// If `owner` is given and is not that session's, the answer is `lock_lost`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session: Option<String>,
    /// The most holders that this session accepts, itself included: 1, the default, to 1,000. A
    /// session keeps the limit that it began with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<u64>,
}

/// Default TTL of a lock session, milliseconds.
pub const DEFAULT_TTL_MS: u64 = 10_000;

/// The lock was granted to the caller.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LockGrant {
    pub name: String,
    /// The session id, needed to renew or release the lock.
    pub session: String,
    /// The fencing token. Each holder has its own, and it rises with every grant. It is not a revision.
    pub token: u64,
    /// Time until the session expires unless it is renewed.
    pub ttl_ms: u64,
}

/// `POST /api/locks/{name}/renew`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct RenewLock {
    pub session: String,
    /// If this is given and is not the session's owner, the answer is `lock_lost`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
}

/// Response to a release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LockReleased {
    pub name: String,
    pub revision: u64,
}

/// A holder of a lock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LockHolder {
    pub owner: String,
    pub session: String,
    /// Name of the node that received the lock request from the client.
    pub node: String,
    pub token: u64,
    /// Time until the session expires unless it is renewed.
    pub ttl_ms: u64,
    /// The most holders that this one accepts. Absent in an error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<u64>,
    /// How long it has held the lock. Absent in an error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_ms: Option<u64>,
}

/// A client waiting for a lock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LockWaiter {
    pub owner: String,
    pub session: String,
    pub node: String,
    /// Queue position, starting at 1.
    pub position: u64,
    /// Time spent waiting so far.
    pub waiting_ms: u64,
    /// The most holders that this waiter accepts, itself included.
    pub limit: u64,
}

/// The state of a lock (`GET /api/locks/{name}`). A free lock has null fields and does not appear
/// in listings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LockInfo {
    pub name: String,
    /// The fencing token of the oldest holder.
    pub token: Option<u64>,
    /// The oldest holder.
    pub holder: Option<LockHolder>,
    /// All holders, oldest first.
    pub holders: Vec<LockHolder>,
    /// How long the oldest holder has held the lock.
    pub held_ms: Option<u64>,
    /// Time until the oldest holder's session expires unless it is renewed.
    pub ttl_ms: Option<u64>,
    /// The waiters, in queue order.
    pub next: Vec<LockWaiter>,
}

/// `GET /api/locks`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LockList {
    /// State revision at the time of the read.
    pub revision: u64,
    pub locks: Vec<LockInfo>,
    /// The `start` parameter for the next page; null on the last page.
    pub next: Option<String>,
}

/// Error details for a lock that was not granted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LockProblem {
    /// The oldest holder; null if the request was a retry with the same request id.
    pub holder: Option<LockHolder>,
    /// The caller's queue position, starting at 1. If the caller is not queued, the position it
    /// would get.
    pub position: u64,
    /// The queued session, if the caller asked to wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session: Option<String>,
}

/// Event `not_granted`: the connection waits in the queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct HoldQueued<S = String> {
    pub name: S,
    pub locked_by: Option<S>,
    pub session: String,
    pub position: u64,
}

/// Event `granted`: the connection holds the lock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct HoldGranted<S = String> {
    pub name: S,
    pub session: String,
    pub token: u64,
}

/// Event `lost`: the session has ended, and the stream closes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct HoldLost<S = String> {
    pub name: S,
    pub session: String,
}

/// Event `ping`: sent every 5 seconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct HoldPing {
    pub now_ms: u64,
}

/// The `data` of an event on a connection that holds a lock.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(untagged)]
pub enum HoldEventData {
    Queued(HoldQueued),
    Granted(HoldGranted),
    Lost(HoldLost),
    Ping(HoldPing),
}
