//! Compares a prefix with its past, rolls it back, and measures it.

use conclave_shared::api::folders::RollbackRequest;
use conclave_shared::limits;
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use crate::error::parse;
use crate::{
    Conclave, Difference, Error, ErrorKind, Record, Request, Result, RevisionOrTime,
    RollbackResult, Usage, WriteRequest,
};

impl Conclave {
    /// Compares the keys that start with `prefix` at a revision, a time or an age with the present.
    pub fn diff(&self, prefix: &str, from: impl Into<RevisionOrTime>) -> Diff {
        let request = self.request("GET", "/api/diff").query("prefix", prefix);
        Diff {
            request: request
                .query("from", from.into())
                .query("limit", limits::PAGE_ENTRIES),
            cursor: None,
            is_done: false,
        }
    }

    /// Makes the keys that start with `prefix` what they were at a revision, a time or an age.
    /// Keys that were created since are deleted. A TTL keeps its original deadline, and keys with a
    /// lease are skipped. If no key would be left, the error is `would_empty_folder`.
    pub fn rollback(&self, prefix: &str, to: impl Into<RevisionOrTime>) -> Rollback {
        let mut rollback = Rollback::new(self);
        (rollback.body.prefix, rollback.body.to) = (Some(prefix.to_owned()), Some(to.into()));
        rollback
    }

    /// Takes back one whole revision. If one of its keys has changed since, the error is `condition_failed`.
    pub fn rollback_revision(&self, revision: u64) -> Rollback {
        let mut rollback = Rollback::new(self);
        rollback.body.revision = Some(revision);
        rollback
    }

    /// Returns the space that a prefix takes, with its 100 largest subfolders and keys.
    ///
    /// # Errors
    ///
    /// The request fails.
    pub async fn usage(&self, prefix: &str) -> Result<Usage> {
        let request = self.request("GET", "/api/usage").query("prefix", prefix);
        request.at_level(self.shared.level, 0).send().await?.json()
    }
}

/// The differences of a prefix between two revisions, page by page.
#[derive(Debug)]
#[must_use]
pub struct Diff {
    request: Request,
    cursor: Option<String>,
    is_done: bool,
}

/// One page of a [`Diff`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DifferingKeys {
    /// The revision of each `before`.
    pub from: u64,
    /// The revision of each `after`.
    pub to: u64,
    /// The keys, in the order of their bytes.
    pub keys: Vec<DifferingKey>,
}

/// One key at two revisions.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DifferingKey {
    /// How `after` differs from `before`.
    pub change: Difference,
    /// One of the records has a TTL or a lease.
    pub is_skipped: bool,
    /// `None` if the key was added.
    pub before: Option<Record>,
    /// `None` if the key was removed.
    pub after: Option<Record>,
}

#[derive(Deserialize)]
struct DiffBody {
    from: u64,
    to: u64,
    keys: Vec<KeyDiffBody>,
    next: Option<String>,
}

#[derive(Deserialize)]
struct KeyDiffBody {
    change: Difference,
    skipped: bool,
    before: Option<Box<RawValue>>,
    after: Option<Box<RawValue>>,
}

impl Diff {
    /// Compares with this point instead of the present.
    pub fn to(mut self, to: impl Into<RevisionOrTime>) -> Self {
        self.request = self.request.query("to", to.into());
        self
    }

    /// Returns the next page, which may be empty; `None` after the last one.
    ///
    /// # Errors
    ///
    /// The request fails. The call may be repeated.
    pub async fn next_page(&mut self) -> Result<Option<DifferingKeys>> {
        if self.is_done {
            return Ok(None);
        }
        let request = match (&self.cursor, self.request.clone()) {
            (Some(cursor), request) => request.query("cursor", cursor),
            (None, request) => request.at_level(self.request.cluster.shared.level, 0),
        };
        let DiffBody {
            from,
            to,
            keys,
            next,
        } = request.send().await?.json()?;
        let record =
            |json: Option<Box<RawValue>>| json.map(|it| Record::parse(it.get())).transpose();
        let keys = keys.into_iter().map(|key| {
            Ok(DifferingKey {
                change: key.change,
                is_skipped: key.skipped,
                before: record(key.before)?,
                after: record(key.after)?,
            })
        });
        let keys = keys.collect::<Result<_>>()?;
        (self.is_done, self.cursor) = (next.is_none(), next);
        Ok(Some(DifferingKeys { from, to, keys }))
    }
}

/// A rollback that has not been sent yet.
#[derive(Debug, Clone)]
#[must_use]
pub struct Rollback {
    cluster: Conclave,
    body: RollbackRequest,
    id: Option<String>,
}

impl Rollback {
    fn new(cluster: &Conclave) -> Self {
        let mut body = RollbackRequest::default();
        body.locks = cluster.guards.iter().rev().skip(1).cloned().collect();
        Self {
            cluster: cluster.clone(),
            body,
            id: None,
        }
    }

    /// Confirms that the empty prefix is meant.
    pub const fn all(mut self) -> Self {
        self.body.all = true;
        self
    }

    /// Allows a point at which the prefix had no keys, so that all are deleted.
    pub const fn allow_empty(mut self) -> Self {
        self.body.allow_empty = true;
        self
    }

    /// Fails with `condition_failed` if the plan has changed since this [`RollbackResult::seen`].
    pub const fn seen(mut self, revision: u64) -> Self {
        self.body.seen = Some(revision);
        self
    }

    /// Writes only as much as one transaction holds. While [`RollbackResult::more`] is true, send
    /// another part with [`RollbackResult::next`] as its cursor. Parts take no age: use
    /// [`RollbackResult::to`] of a preview.
    pub fn part(mut self, cursor: Option<String>) -> Self {
        (self.body.parts, self.body.cursor) = (true, cursor);
        self
    }

    /// As [`WriteRequest::id`]. Each part needs an id of its own.
    pub fn id(mut self, id: &str) -> Self {
        self.id = Some(id.to_owned());
        self
    }

    fn request(&self) -> Request {
        let request = self.cluster.request("POST", "/api/rollback");
        request
            .header("content-type", "application/json")
            .body(json!(self.body).to_string())
    }

    /// Changes nothing, and returns what the rollback would do in all its parts.
    ///
    /// # Errors
    ///
    /// The rollback would be refused for another reason than its size, or the request fails.
    pub async fn preview(&self) -> Result<RollbackResult> {
        let mut request = self.request().query("dry_run", true);
        request.is_repeatable = true;
        if let Some(guard) = self.cluster.guards.last() {
            request = request.header("conclave-lock", guard);
        }
        let response = request.send().await.map_err(|mut error| {
            if error.kind == ErrorKind::OutcomeUnknown {
                error.kind = ErrorKind::Unavailable;
            }
            error
        });
        response?.json()
    }

    /// Sends the rollback, as [`WriteRequest::send`] does.
    ///
    /// # Errors
    ///
    /// Nothing was changed, unless the kind is [`ErrorKind::OutcomeUnknown`], or another client
    /// changed further keys of the prefix during the write. That is `condition_failed`, with a
    /// message that names the written revision.
    pub async fn send(self) -> Result<RollbackResult> {
        let mut write = WriteRequest::of(self.request());
        if let Some(id) = &self.id {
            write = write.id(id);
        }
        parse(write.send().await?.json.as_bytes())
            .map_err(|error| Error::new(ErrorKind::OutcomeUnknown, error.message))
    }
}
