//! Writes that are applied once: each has an id, and is repeated until its outcome is known.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use conclave_shared::RequestOutcome;
use serde::Deserialize;
use tokio::time::Instant;

use crate::request::escape;
use crate::{Conclave, Error, ErrorKind, Request, Response, Result};

/// A write keeps one of this many parts of its time for settling an unknown outcome.
const SETTLING_TIME_DIVISOR: u32 = 5;

/// A write that was applied.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Written {
    /// The revision from which on the write is visible.
    pub revision: u64,
    /// False for a transaction that has done its `else`.
    pub succeeded: bool,
    /// For a prefix or a revoked lease: the number of deleted keys. Under nested locks, a deletion
    /// that had to be repeated has none.
    pub count: Option<u64>,
    /// The response as the node has sent it.
    pub json: String,
}

#[derive(Deserialize)]
struct WrittenBody {
    revision: u64,
    succeeded: Option<bool>,
    count: Option<u64>,
}

/// A write that has not been sent yet. The cluster refuses options that do not fit the write.
#[derive(Debug)]
#[must_use]
pub struct WriteRequest {
    request: Request,
    id: Option<String>,
}

impl Conclave {
    /// Stores a value.
    pub fn put(&self, key: &str, value: impl Into<Bytes>) -> WriteRequest {
        WriteRequest::of(
            self.request("PUT", "/api/keys")
                .query("key", key)
                .body(value),
        )
    }

    /// Stores the value again that the key had at `revision`, with its deadline or its lease. If
    /// that has ended, the error is `key_not_found` or `lease_gone`.
    pub fn restore(&self, key: &str, revision: u64) -> WriteRequest {
        self.restore_bytes(key.as_bytes(), revision)
    }

    /// Like [`restore`](Self::restore), for a key of any bytes.
    pub fn restore_bytes(&self, key: &[u8], revision: u64) -> WriteRequest {
        let request = self.request("PUT", "/api/keys").query_key("key", key);
        WriteRequest::of(request.query("restore", revision))
    }

    /// Deletes a key. An absent key is the error `key_not_found`.
    pub fn delete(&self, key: &str) -> WriteRequest {
        self.delete_bytes(key.as_bytes())
    }

    /// Like [`delete`](Self::delete), for a key of any bytes.
    pub fn delete_bytes(&self, key: &[u8]) -> WriteRequest {
        WriteRequest::of(self.request("DELETE", "/api/keys").query_key("key", key))
    }

    /// Deletes the keys that start with `prefix`, at most 10,000.
    pub fn delete_prefix(&self, prefix: &str) -> WriteRequest {
        let request = self.request("DELETE", "/api/keys?recursive=true");
        WriteRequest::of(request.query("key", prefix))
    }

    /// Runs a transaction, given as the JSON of `POST /api/txn`.
    pub fn transaction(&self, json: impl Into<Bytes>) -> WriteRequest {
        let request = self.request("POST", "/api/txn").body(json);
        WriteRequest::of(request.header("content-type", "application/json"))
    }

    /// Releases a lock, whoever holds it. If several do, the error is `several_holders`.
    pub fn break_lock(&self, name: &str) -> WriteRequest {
        let request = self.request("DELETE", "/api/locks?force=true");
        WriteRequest::of(request.query("name", name))
    }

    /// Ends the grant with this fencing token. Other holders keep the lock.
    pub fn break_grant(&self, name: &str, token: u64) -> WriteRequest {
        let request = self.request("DELETE", "/api/locks?force=true");
        WriteRequest::of(request.query("name", name).query("token", token))
    }
}

impl WriteRequest {
    pub(crate) fn of(request: Request) -> Self {
        let request = match request.cluster.guards.last().cloned() {
            Some(guard) => request.header("conclave-lock", &guard),
            None => request,
        };
        Self { request, id: None }
    }

    /// Returns the release of a lock or lease. It is named, because withdrawing it would only keep
    /// them longer.
    pub(crate) fn release(mut request: Request) -> Self {
        request.patience = request.patience.min(request.timeout / 3);
        let id = Some(random_id());
        Self { request, id }
    }

    /// Lets the key expire after this time, from 1 s to 365 days.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.request = self.request.query("ttl", format!("{}ms", ttl.as_millis()));
        self
    }

    /// Lets the key end with this lease, instead of a TTL. An ended lease is the error `lease_gone`.
    pub fn lease(mut self, id: u64) -> Self {
        self.request = self.request.query("lease", id);
        self
    }

    /// Sets the value's type. The default is `text/plain` for UTF-8, else `application/octet-stream`.
    pub fn content_type(mut self, content_type: &str) -> Self {
        self.request = self.request.header("content-type", content_type);
        self
    }

    /// Writes only if the key does not exist; else the error is `precondition_failed`.
    pub fn create(self) -> Self {
        self.if_revision(0)
    }

    /// Writes only if the key's last write has this revision; else the error is `precondition_failed`.
    pub fn if_revision(mut self, revision: u64) -> Self {
        self.request = self.request.query("cas", revision);
        self
    }

    /// Changes nothing, and returns what a transaction or the deletion of a prefix would do.
    pub fn dry_run(mut self) -> Self {
        self.request = self.request.query("dry_run", true);
        self
    }

    /// Names the write, so that a later call can repeat it safely. Such a write is never withdrawn.
    ///
    /// The id belongs to the token's name, so a repetition needs a token with the same name.
    pub fn id(mut self, id: &str) -> Self {
        self.id = Some(id.to_owned());
        self
    }

    /// Sends the write. If its outcome is still unknown near the end of the time, the write is
    /// withdrawn: it has then either been applied, or never will be.
    ///
    /// # Errors
    ///
    /// Nothing was changed, unless the kind is [`ErrorKind::OutcomeUnknown`].
    pub async fn send(self) -> Result<Written> {
        let shared = self.request.cluster.shared.clone();
        let response = self.respond().await?;
        let body: WrittenBody = response
            .json()
            .map_err(|error| Error::new(ErrorKind::OutcomeUnknown, error.message))?;
        shared.written.fetch_max(body.revision, Ordering::Relaxed);
        Ok(Written {
            revision: body.revision,
            succeeded: body.succeeded.unwrap_or(true),
            count: body.count,
            json: String::from_utf8_lossy(&response.body)
                .trim_end()
                .to_owned(),
        })
    }

    pub(crate) async fn respond(self) -> Result<Response> {
        let is_guarded = self
            .request
            .headers
            .iter()
            .any(|(name, _)| name == "conclave-lock");
        // A rollback has its outer locks in its body.
        if is_guarded && self.request.cluster.guards.len() > 1 && !self.request.is_plan() {
            return Box::pin(crate::nested_locks::send(self.request, self.id)).await;
        }
        self.request.send_once(self.id).await
    }
}

fn random_id() -> String {
    format!("{:032x}", rand::random::<u128>())
}

impl Request {
    /// Sends a write under the id `named`, or under a random one.
    pub(crate) async fn send_once(self, named: Option<String>) -> Result<Response> {
        let (deadline, is_named) = (Instant::now() + self.timeout, named.is_some());
        let id = named.unwrap_or_else(random_id);
        let mut request = self.header("idempotency-key", &id);
        request.is_repeatable = true;
        let left = || deadline.saturating_duration_since(Instant::now());
        let is_unknown = |error: &Error| error.kind == ErrorKind::OutcomeUnknown;
        let settling_time = request.timeout / SETTLING_TIME_DIVISOR;
        let mut error = loop {
            let name = request.cluster.shared.token_name();
            request.token_name = Some(name.clone());
            request.timeout = left().saturating_sub(settling_time);
            match request.send().await {
                Err(error) if is_unknown(&error) => break error,
                // Nothing was applied under the token's old name, so the write may begin anew.
                Err(error)
                    if error.kind == ErrorKind::Invalid
                        && request.cluster.shared.token_name() != name => {}
                result => return result,
            }
        };
        if !is_named {
            let path = format!("/api/requests/{}", escape(&id));
            let mut withdrawal = request.cluster.request("DELETE", &path).timeout(left());
            (withdrawal.is_repeatable, withdrawal.patience) = (true, left() / 2);
            withdrawal.token_name.clone_from(&request.token_name);
            let settled = withdrawal
                .send()
                .await
                .and_then(|it| it.json::<RequestOutcome>());
            if settled.is_ok_and(|settled| settled.outcome.is_none()) {
                error.kind = ErrorKind::Unavailable;
                return Err(error);
            }
        }
        // A repetition gets the first response, if there was one.
        request = request.timeout(left());
        match request.send().await {
            Err(last) if last.code() == Some("request_withdrawn") => {
                error.kind = ErrorKind::Unavailable
            }
            Err(last) if !last.is_decided(&request) => error.request_id = Some(id),
            result => return result,
        }
        Err(error)
    }
}
