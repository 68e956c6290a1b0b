//! Stable error codes and the `application/problem+json` body (RFC 9457).

use std::fmt;

use serde::{Deserialize, Serialize};

use super::cause::Cause;

/// Whether the request that failed has changed the replicated state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Applied {
    /// The request was not applied and never will be.
    No,
    /// The request may have been applied, or may be applied later.
    Unknown,
    /// The request was applied.
    Yes,
}

/// A category of routes. A route can return the error codes of its scopes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorScope {
    /// Every route.
    Any,
    /// Every route that needs a token on a secured node.
    Token,
    /// Every route that takes a body.
    Body,
    /// Reads that accept `?level=`.
    Read,
    /// Writes through the Raft log.
    Write,
    Key,
    History,
    Listing,
    Stream,
    Transaction,
    Lock,
    /// Leases, and writes under a lease.
    Lease,
    /// Additions to a counter.
    Counter,
    /// Changes of quotas.
    Quota,
    Members,
    /// Log-in by an identity provider.
    Login,
    /// Changes of recorded tokens.
    RecordedToken,
    /// Multi-master keys.
    Multi,
    Snapshot,
    Backup,
    /// Reads through a compatibility API.
    Compat,
}

macro_rules! error_codes {
    ($(#[doc = $doc:literal]
       $variant:ident = $word:literal, $status:literal, retry: $retry:literal, [$($scope:ident),+];)+) => {
        /// A stable snake-case error code. Clients should match on the code, not on the message.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
        #[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
        pub enum ErrorCode {
            $(#[doc = $doc] #[serde(rename = $word)] $variant,)+
        }

        impl ErrorCode {
            /// Every code, in alphabetical order.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)+];

            /// Returns the code as it appears on the wire.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $word,)+ }
            }

            /// Returns the HTTP status that goes with the code.
            #[must_use]
            pub const fn status(self) -> u16 {
                match self { $(Self::$variant => $status,)+ }
            }

            /// Returns true when retrying the identical request may succeed.
            #[must_use]
            pub const fn is_retryable(self) -> bool {
                match self { $(Self::$variant => $retry,)+ }
            }

            /// Returns the explanation for the documentation, in Markdown.
            #[must_use]
            pub const fn meaning(self) -> &'static str {
                match self { $(Self::$variant => $doc.trim_ascii(),)+ }
            }

            /// Returns the kinds of routes that can return the code.
            #[must_use]
            pub const fn scopes(self) -> &'static [ErrorScope] {
                match self { $(Self::$variant => &[$(ErrorScope::$scope),+],)+ }
            }
        }
    };
}

error_codes! {
    /// The member is a voter already.
    AlreadyVoter = "already_voter", 409, retry: false, [Members];
    /// The request body did not arrive in time.
    BodyTimeout = "body_timeout", 408, retry: true, [Body];
    /// A membership change was begun and may not be complete. Look at the members.
    ChangeUnfinished = "change_unfinished", 504, retry: false, [Members];
    /// The transaction's conditions failed, and it has no `else`. `condition` is the index of the first failed one, from 0. For a rollback, `keys` names the keys that have changed.
    ConditionFailed = "condition_failed", 409, retry: false, [Transaction];
    /// The sum does not fit a signed 64-bit number.
    CounterOverflow = "counter_overflow", 409, retry: false, [Counter];
    /// A browser sent the request from another site.
    CrossSite = "cross_site", 403, retry: false, [Any];
    /// The listing cannot be continued. Start it again.
    CursorExpired = "cursor_expired", 410, retry: false, [Listing];
    /// The disk has no room for changes. Reads continue.
    DiskFull = "disk_full", 507, retry: true, [Write, Members, Multi, Snapshot];
    /// The node's data differs from the majority's. Use another node, and replace this one. A backup is refused at any difference, except at the level `stale`.
    Diverged = "diverged", 503, retry: false, [Read, Write, Stream, Lock, Backup];
    /// The node is stopping.
    Draining = "draining", 503, retry: true, [Read, Write, Members, Multi];
    /// The access token does not allow the request. `detail` names the missing permission. On an open node: the caller has a public address.
    Forbidden = "forbidden", 403, retry: false, [Token];
    /// The request id was used for a different request.
    IdempotencyKeyReused = "idempotency_key_reused", 422, retry: false, [Write];
    /// An error of the node. Its log has the details.
    Internal = "internal", 500, retry: false, [Any];
    /// A parameter, header, key or body is not valid.
    InvalidArgument = "invalid_argument", 400, retry: false, [Any];
    /// The key does not exist.
    KeyNotFound = "key_not_found", 404, retry: false, [Key, Multi];
    /// The last voter cannot be removed.
    LastVoter = "last_voter", 409, retry: false, [Members];
    /// A lease with this id exists.
    LeaseExists = "lease_exists", 409, retry: false, [Lease];
    /// The lease has expired, was revoked or never existed.
    LeaseGone = "lease_gone", 404, retry: false, [Lease];
    /// Somebody else holds the lock. `lock` names the holder and your queue position.
    LockHeld = "lock_held", 423, retry: true, [Lock];
    /// The session no longer holds the lock or waits for it. `token` is the newer token.
    LockLost = "lock_lost", 409, retry: false, [Lock];
    /// The lock that guards the write is not held under its token.
    LockNotHeld = "lock_not_held", 423, retry: false, [Write];
    /// The node's `-login` file is unusable, or its identity provider does not work. `conclave status` shows why.
    LoginUnavailable = "login_unavailable", 503, retry: true, [Login];
    /// There is no such member.
    MemberNotFound = "member_not_found", 404, retry: false, [Members];
    /// Another membership change is under way, or this one is not possible now.
    MembershipConflict = "membership_conflict", 409, retry: true, [Members];
    /// The keys fill the memory limit of the smallest member. Reads and deletes continue.
    MemoryFull = "memory_full", 507, retry: true, [Write, Multi];
    /// The route does not take this method.
    MethodNotAllowed = "method_not_allowed", 405, retry: false, [Any];
    /// The files of this node's multi-master keys are damaged or cannot be written. `detail` says what to do.
    MultiClosed = "multi_closed", 503, retry: false, [Multi];
    /// A live member has this name.
    NameInUse = "name_in_use", 409, retry: false, [Members];
    /// The token's name is recorded, revoked or in use, or another request has just changed it.
    NameTaken = "name_taken", 409, retry: false, [RecordedToken];
    /// There is no leader, or it cannot be reached. Nothing was applied.
    NoLeader = "no_leader", 503, retry: true, [Read, Write, Members];
    /// The node was removed from its cluster, and serves `stale` reads only.
    NodeRemoved = "node_removed", 503, retry: false, [Read, Write, Members, Multi];
    /// The key's value is not a decimal 64-bit number.
    NotANumber = "not_a_number", 409, retry: false, [Counter];
    /// This compatibility API cannot show the value.
    NotAcceptable = "not_acceptable", 406, retry: false, [Compat];
    /// `Transfer-Encoding` has another coding before `chunked`, as in `gzip, chunked`.
    NotBuilt = "not_built", 501, retry: false, [Body];
    /// The node has not applied enough of the log to answer.
    NotCaughtUp = "not_caught_up", 503, retry: true, [Read, Write, Members];
    /// The node to be added is not empty, or does not wait to be added.
    NotWaiting = "not_waiting", 409, retry: false, [Members];
    /// The write may have been applied, or may still be. Look up its request id, or repeat it under that id.
    OutcomeUnknown = "outcome_unknown", 504, retry: true, [Write, Members];
    /// The node has too many requests at the moment.
    Overloaded = "overloaded", 429, retry: true, [Body, Read, Write, Members, Multi];
    /// A condition does not hold. `current` is the current record.
    PreconditionFailed = "precondition_failed", 412, retry: false, [Key];
    /// The write would take a prefix above its quota. `prefix` names it. Free some space, and send the write under a new request id.
    QuotaExceeded = "quota_exceeded", 507, retry: false, [Write];
    /// The prefix has no quota.
    QuotaNotFound = "quota_not_found", 404, retry: false, [Quota];
    /// The node was started with `-read-only`. Other nodes take the request.
    ReadOnly = "read_only", 403, retry: false, [Write, Members, Multi];
    /// The request id was withdrawn. Nothing under it is applied while the cluster remembers the id.
    RequestWithdrawn = "request_withdrawn", 409, retry: false, [Write];
    /// The revision is not kept, or not reached yet. `oldest` is the first that is kept.
    RevisionGone = "revision_gone", 410, retry: false, [History, Stream];
    /// There is no such route.
    RouteNotFound = "route_not_found", 404, retry: false, [Any];
    /// The lock has several holders. Name the one to break with `token`.
    SeveralHolders = "several_holders", 409, retry: false, [Lock];
    /// The node has no cluster yet, or is recovering.
    Starting = "starting", 503, retry: true, [Any];
    /// A secured node received plain HTTP from another machine. `detail` names the `https://` address.
    TlsRequired = "tls_required", 403, retry: false, [Token];
    /// No token of this name is recorded.
    TokenNotFound = "token_not_found", 404, retry: false, [RecordedToken];
    /// The lock was granted again since. `token` is the newer token.
    TokenSuperseded = "token_superseded", 412, retry: false, [Write];
    /// The body, a value or a count is above its limit. `limit` has the limit.
    TooLarge = "too_large", 413, retry: false, [Body, Key, Lease, Quota];
    /// The node has reached its limit of open streams.
    TooManyStreams = "too_many_streams", 429, retry: true, [Stream];
    /// The cluster has reached its limit of voters.
    TooManyVoters = "too_many_voters", 409, retry: false, [Members];
    /// The access token is missing, invalid, expired or revoked. `detail` says which.
    Unauthenticated = "unauthenticated", 401, retry: false, [Token];
    /// A browser used a host name that is neither a member's nor in `-hosts`.
    UnknownHost = "unknown_host", 421, retry: false, [Any];
    /// `Content-Encoding` is not gzip, deflate, br or identity.
    UnsupportedEncoding = "unsupported_encoding", 415, retry: false, [Body];
    /// The rollback would leave its prefix without keys. `"allow_empty": true` allows that.
    WouldEmptyFolder = "would_empty_folder", 409, retry: false, [Transaction];
    /// After the change no majority would be healthy. `?force=true` makes it anyway.
    WouldLoseQuorum = "would_lose_quorum", 409, retry: false, [Members];
    /// The request was sent to the Raft port. `detail` names the HTTP address.
    WrongPort = "wrong_port", 421, retry: false, [Any];
}

impl ErrorCode {
    /// Returns whether a request that got this code has changed anything.
    #[must_use]
    pub const fn applied(self) -> Applied {
        match self.status() {
            500 | 504 => Applied::Unknown,
            _ => Applied::No,
        }
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Body of every error response, `application/problem+json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Problem {
    /// A stable name of the kind of problem: `urn:conclave:error:<code>`.
    #[serde(rename = "type")]
    pub kind: String,
    /// The reason phrase of the HTTP status.
    pub title: String,
    /// The HTTP status.
    pub status: u16,
    /// A human-readable explanation.
    pub detail: String,
    /// The stable error code for clients to match on.
    pub code: ErrorCode,
    /// Which case of `starting` or `name_in_use` this is. Absent if no cause describes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<Cause>,
    /// Whether the request has changed anything.
    pub applied: Applied,
    /// The request id. Use it to look up the outcome or to search the logs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request_id: Option<String>,
    /// Name of the leader, if known and relevant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// State revision that the response reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// The limit that was exceeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<u64>,
    /// The actual size or count that exceeded `limit`, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count: Option<u64>,
    /// When to try again, milliseconds from now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_after_ms: Option<u64>,
    /// The current record, if a precondition failed and the key exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub current: Option<super::keys::Envelope>,
    /// The current fencing token, if the request's session or token is out of date and the lock is
    /// held.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<u64>,
    /// The lock's holder and the caller's queue position.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock: Option<super::lock::LockProblem>,
    /// Oldest revision from which all changes are kept. Present if the requested revision is not
    /// available.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oldest: Option<u64>,
    /// For a diff or a rollback: the time of the oldest change that is kept, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oldest_wall_time_ms: Option<u64>,
    /// The first 1,000 keys whose newer changes prevent a rollback. `count` is the number of all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<Vec<String>>,
    /// The index in a transaction's `if` of the first condition that does not hold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub condition: Option<u64>,
    /// The prefix whose quota has refused the write. The answer to a retry may lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
}

impl Problem {
    /// Returns a problem without optional fields. `title` is the reason phrase of the code's
    /// status.
    #[must_use]
    pub fn new(code: ErrorCode, title: &str, detail: String) -> Self {
        Self {
            kind: format!("urn:conclave:error:{code}"),
            title: title.to_owned(),
            status: code.status(),
            detail,
            code,
            cause: None,
            applied: code.applied(),
            request_id: None,
            leader: None,
            revision: None,
            limit: None,
            count: None,
            retry_after_ms: None,
            current: None,
            token: None,
            lock: None,
            oldest: None,
            oldest_wall_time_ms: None,
            keys: None,
            condition: None,
            prefix: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_distinct_snake_case_words_in_alphabetical_order() {
        let words: Vec<_> = ErrorCode::ALL.iter().map(|code| code.as_str()).collect();
        for word in &words {
            assert!(
                word.bytes().all(|b| b.is_ascii_lowercase() || b == b'_'),
                "{word}"
            );
        }
        assert!(words.is_sorted_by(|a, b| a < b), "{words:?}");
    }

    /// The table is generated: `CONCLAVE_UPDATE_DOCS=1 cargo test -p conclave-shared` writes it.
    #[test]
    fn the_manual_lists_every_code() {
        const HEAD: &str = "| code | status | meaning | |\n|---|---|---|---|\n";
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/errors.md");
        let page = std::fs::read_to_string(path).unwrap();
        let (before, table) = page.split_once(HEAD).unwrap();
        let row = |code: &ErrorCode| {
            let retry = if code.is_retryable() { " retry" } else { "" };
            format!(
                "| `{code}` | {} | {} |{retry} |\n",
                code.status(),
                code.meaning()
            )
        };
        let rows: String = ErrorCode::ALL.iter().map(row).collect();
        match std::env::var_os("CONCLAVE_UPDATE_DOCS") {
            Some(_) => std::fs::write(path, [before, HEAD, &rows].concat()).unwrap(),
            None => assert_eq!(table, rows, "run this test with CONCLAVE_UPDATE_DOCS=1"),
        }
    }
}
