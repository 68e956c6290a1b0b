//! A watcher's subscription and the requests for it.

use crate::http::Request;

/// The parameters of `GET /api/events`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Subscription {
    /// Name prefixes to match; an empty list matches all names.
    pub prefixes: Vec<String>,
    /// Kinds of changes to match; an empty list matches all kinds.
    pub types: Vec<String>,
    /// Omits the previous and new records from events.
    pub names_only: bool,
    /// Requests a snapshot instead of a 410 if the resume point has been compacted.
    pub snapshot: bool,
    /// Keeps the stream on a node that is starting, has no leader or is behind.
    pub stays_without_leader: bool,
}

impl Subscription {
    /// Subscribes to all changes.
    #[must_use]
    pub fn all() -> Self {
        Self::default()
    }

    /// Adds a prefix.
    #[must_use]
    pub fn prefix(mut self, prefix: &str) -> Self {
        self.prefixes.push(prefix.to_owned());
        self
    }

    /// Adds kinds of changes.
    #[must_use]
    pub fn types(mut self, types: &[&str]) -> Self {
        self.types.extend(types.iter().map(|&kind| kind.to_owned()));
        self
    }

    /// Omits the previous and new records from events.
    #[must_use]
    pub const fn names_only(mut self) -> Self {
        self.names_only = true;
        self
    }

    /// Requests a snapshot if the history is no longer available.
    #[must_use]
    pub const fn or_snapshot(mut self) -> Self {
        self.snapshot = true;
        self
    }

    /// Sends `require_leader=false`.
    #[must_use]
    pub const fn even_without_leader(mut self) -> Self {
        self.stays_without_leader = true;
        self
    }

    /// Returns whether a change matches the subscription. Prefixes do not filter membership
    /// changes, which have no name.
    #[must_use]
    pub fn matches(&self, kind: &str, name: &str) -> bool {
        let of_kind = self.types.is_empty() || self.types.iter().any(|one| one == kind);
        let named =
            self.prefixes.is_empty() || self.prefixes.iter().any(|p| name.starts_with(p.as_str()));
        of_kind && (named || kind == "member")
    }

    /// Returns the request for a stream that begins with the next change.
    #[must_use]
    pub fn request(&self) -> Request {
        self.with("")
    }

    /// Returns the request for a stream that begins after `revision`.
    #[must_use]
    pub fn since(&self, revision: u64) -> Request {
        self.with(&format!("since={revision}"))
    }

    /// Returns the request of a client that resumes after an event's id.
    #[must_use]
    pub fn after(&self, id: &str) -> Request {
        self.request().header("Last-Event-ID", id)
    }

    fn with(&self, more: &str) -> Request {
        let mut query: Vec<String> = Vec::new();
        // The prefixes used in tests need no URL encoding.
        query.extend(
            self.prefixes
                .iter()
                .map(|prefix| format!("prefix={prefix}")),
        );
        if !self.types.is_empty() {
            query.push(format!("types={}", self.types.join(",")));
        }
        if self.names_only {
            query.push("values=false".to_owned());
        }
        if self.snapshot {
            query.push("on_compacted=snapshot".to_owned());
        }
        if self.stays_without_leader {
            query.push("require_leader=false".to_owned());
        }
        if !more.is_empty() {
            query.push(more.to_owned());
        }
        let query = query.join("&");
        let mark = if query.is_empty() { "" } else { "?" };
        Request::get(&format!("/api/events{mark}{query}")).header("Accept", "text/event-stream")
    }
}
