//! Descriptions of query parameters and headers for `/openapi.json`, grouped for the route table.

use ParameterType::{
    Duration, Integer, Level, Number, OneOf, PageSize, Switch, SwitchOn, Text, Texts,
};

/// A query parameter or a header.
#[derive(Debug)]
pub(crate) struct Parameter {
    pub(super) name: &'static str,
    /// `query` or `header`.
    pub(super) location: &'static str,
    pub(super) kind: ParameterType,
    pub(super) description: &'static str,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum ParameterType {
    Text,
    /// A repeatable string.
    Texts,
    Number,
    /// A number that may be negative.
    Integer,
    PageSize,
    Switch,
    /// A switch that generated clients should send as `true`.
    SwitchOn,
    Duration,
    Level,
    OneOf(&'static [&'static str]),
}

const fn query(name: &'static str, kind: ParameterType, description: &'static str) -> Parameter {
    Parameter {
        name,
        location: "query",
        kind,
        description,
    }
}

pub(super) const fn header(
    name: &'static str,
    kind: ParameterType,
    description: &'static str,
) -> Parameter {
    Parameter {
        location: "header",
        ..query(name, kind, description)
    }
}

pub(super) const REDIRECT: Parameter = query(
    "redirect",
    Switch,
    "Answer 307 with the leader's address instead of forwarding the request.",
);

/// Accepted by every route with a body.
pub(super) const ENCODING: Parameter = header(
    "Content-Encoding",
    Text,
    "Compression of the body: gzip, deflate or br.",
);

pub(crate) const READ: &[Parameter] = &[
    query(
        "level",
        Level,
        "How fresh the data must be. `consistent` by default.",
    ),
    query("stale", Switch, "Short for `level=stale`."),
    query("consistent", Switch, "Short for `level=consistent`."),
    query(
        "max_stale",
        Duration,
        "With `level=stale`: ask the leader if this node's data is older than this duration.",
    ),
    query(
        "min_revision",
        Number,
        "Wait until the node has applied this revision.",
    ),
    query(
        "wait",
        Duration,
        "Longest wait for `min_revision`: 1s by default, at most 30s.",
    ),
    REDIRECT,
];

pub(crate) const WRITE: &[Parameter] = &[
    header(
        "Idempotency-Key",
        Text,
        "Request id of 1 to 64 visible ASCII characters. A retry gets the original outcome.",
    ),
    header(
        "Conclave-Client",
        Text,
        "Label of the client, at most 64 bytes. Shown in history and events.",
    ),
    header(
        "Conclave-Lock",
        Text,
        "`NAME;token=N`: apply the write only while the lock is held under this fencing token.",
    ),
    REDIRECT,
];

pub(crate) const ROUTING: &[Parameter] = &[REDIRECT];

pub(crate) const TAGS: &[Parameter] = &[
    header(
        "If-Match",
        Text,
        "The key must have one of these revisions. `*`: the key must exist.",
    ),
    header(
        "If-None-Match",
        Text,
        "The key must have none of these revisions. `*`: the key must not exist.",
    ),
];

pub(crate) const CAS: &[Parameter] = &[
    query(
        "cas",
        Number,
        "The key must have this revision. 0: the key must not exist.",
    ),
    query("prevIndex", Number, "The key must have this revision."),
    query("prevExist", Switch, "Whether the key must exist."),
    query("prevValue", Text, "The key must have this value."),
];

pub(crate) const TTL: &[Parameter] = &[
    query(
        "ttl",
        Duration,
        "Time until the key expires, 1s to 365d. A bare number is seconds.",
    ),
    header("TTL", Duration, "The same as the parameter `ttl`."),
];

pub(crate) const KEY: &[Parameter] =
    &[query("key", Text, "Read this key instead of listing keys.")];

pub(crate) const FORMAT: &[Parameter] = &[query(
    "format",
    OneOf(&["raw", "json"]),
    "The raw value, or JSON with the metadata.",
)];

pub(crate) const KEY_READ: &[Parameter] = &[
    query(
        "children",
        Switch,
        "Include the keys and folders directly below the key.",
    ),
    query("history", Switch, "List the key's changes, newest first."),
    query(
        "before",
        Number,
        "With `history`: only changes before this revision.",
    ),
    query(
        "revision",
        Number,
        "Read the value or the listing as it was at this revision.",
    ),
    query(
        "at",
        Text,
        "Read the value or the listing as it was at this time (RFC 3339), or at an age such as `10m`.",
    ),
    query(
        "stream",
        Switch,
        "Stream the key's changes in Tansu's format.",
    ),
    query(
        "require_leader",
        Switch,
        "With `stream`: end the stream when the node has no working leader.",
    ),
];

pub(crate) const KEY_PUT: &[Parameter] = &[
    query(
        "restore",
        Number,
        "Restore the value that the key had at this revision, with its deadline or lease. The body is ignored.",
    ),
    query(
        "lease",
        Text,
        "Id of the lease that the key is to end with, instead of a TTL.",
    ),
];

pub(crate) const ADD: &[Parameter] = &[query(
    "add",
    Integer,
    "Add this to the key's decimal value. An absent key counts as 0. Takes no body, condition or lease.",
)];

pub(crate) const REQUEST_OWNER: &[Parameter] = &[query(
    "owner",
    Text,
    "Name of the token that has sent the request. Another name than the caller's needs `admin`.",
)];

pub(crate) const LEASE_START: &[Parameter] = &[query(
    "start",
    Text,
    "Begin with the lease of this id, or the next one.",
)];

pub(crate) const KEY_DELETE: &[Parameter] = &[query(
    "recursive",
    Switch,
    "Delete every key that starts with the given key, at most 10,000.",
)];

pub(crate) const PREV: &[Parameter] = &[query("prev", Switch, "Return the previous record.")];

pub(crate) const LIMIT: &[Parameter] = &[query(
    "limit",
    PageSize,
    "Entries per page, 100 by default.",
)];

pub(crate) const PREFIX: &[Parameter] = &[query(
    "prefix",
    Text,
    "Only names that start with this text.",
)];

pub(crate) const START: &[Parameter] = &[query("start", Text, "Begin at this name.")];

pub(crate) const KEY_LIST: &[Parameter] = &[
    query(
        "key_base64",
        Text,
        "As `key`, in base64, for a key that is not UTF-8.",
    ),
    query("start_base64", Text, "As `start`, in base64."),
    query(
        "delimiter",
        Text,
        "Group keys into folders at this separator, usually `/`.",
    ),
    query("cursor", Text, "The `next` of the previous page."),
    query("keys", Switch, "Leave the values out."),
    query("count", Switch, "Count all keys of the prefix."),
    query(
        "contains",
        Text,
        "Only keys whose name contains this text, in any case.",
    ),
    query(
        "value_contains",
        Text,
        "Only keys whose value is UTF-8 and contains this text, in any case.",
    ),
];

pub(crate) const DIFF: &[Parameter] = &[
    query(
        "from",
        Text,
        "Required: a revision, a time (RFC 3339), or an age such as `10m`.",
    ),
    query("to", Text, "As `from`. The present by default."),
    query("cursor", Text, "The `next` of the previous page."),
    query("keys", Switch, "Leave the values out."),
];

pub(crate) const HISTORY: &[Parameter] = &[
    query(
        "before",
        Text,
        "A revision, or the `next` of the previous page.",
    ),
    query(
        "from",
        Text,
        "Only changes at or after this time (RFC 3339).",
    ),
    query(
        "to",
        Text,
        "Only changes at or before this time (RFC 3339).",
    ),
    query(
        "prefix",
        Texts,
        "Only keys and locks that start with one of these texts, at most 32.",
    ),
    query(
        "types",
        Text,
        "Comma-separated event types: put, delete, expire, lock, member.",
    ),
    query(
        "client",
        Text,
        "Only changes whose client label or lock owner contains this text.",
    ),
];

pub(crate) const RESUME: &[Parameter] = &[
    query("since", Number, "Resume a stream after this revision."),
    header(
        "Last-Event-ID",
        Number,
        "Resume a stream after this event. Overrides `since`.",
    ),
];

pub(crate) const EVENTS: &[Parameter] = &[
    query(
        "prefix",
        Texts,
        "Only keys and locks that start with one of these texts, at most 32.",
    ),
    query(
        "types",
        Text,
        "Comma-separated event types: put, delete, expire, lock, member, leader.",
    ),
    query("values", Switch, "Include values. True by default."),
    query(
        "heartbeat",
        Text,
        "Send the cluster status as `hb` events: `true`, or an interval of 500ms to 60s.",
    ),
    query(
        "on_compacted",
        OneOf(&["snapshot"]),
        "Send the current state when the resume point is no longer kept.",
    ),
    query(
        "require_leader",
        Switch,
        "End the stream when the node has no working leader, or is behind. True by default.",
    ),
];

pub(crate) const LOCK_NAME: &[Parameter] = &[query(
    "name",
    Text,
    "Show or take this lock instead of listing locks.",
)];

pub(crate) const LOCK_HOLD: &[Parameter] = &[
    query(
        "show",
        SwitchOn,
        "`true` only shows the lock. Without it, a request that accepts any type takes the lock.",
    ),
    query(
        "owner",
        Text,
        "Name of the holder, when the connection takes the lock.",
    ),
    query(
        "limit",
        PageSize,
        "When the connection takes the lock: the most holders, 1 by default. In a listing: locks per page, 100 by default.",
    ),
    header("Conclave-Client", Text, "The default for `owner`."),
];

pub(crate) const LOCK_RELEASE: &[Parameter] = &[
    query(
        "session",
        Number,
        "The session that holds the lock or waits for it.",
    ),
    query("token", Number, "The fencing token of the grant."),
    query(
        "owner",
        Text,
        "With `session`: refuse unless the session has this owner.",
    ),
    query(
        "force",
        Switch,
        "Break the lock. With `token`, only the claim of that holder. Several holders need `token`.",
    ),
];

pub(crate) const CONTEXT: &[Parameter] = &[header(
    "Conclave-Context",
    Text,
    "Context of an earlier response: replace only its values. `none`: keep all existing values.",
)];

pub(crate) const MULTI_LIST: &[Parameter] = &[
    query("after", Text, "Begin after this key."),
    query("conflicts", Switch, "Only keys with several values."),
];

pub(crate) const DRY_RUN: &[Parameter] = &[query(
    "dry_run",
    Switch,
    "Report what would happen, and change nothing.",
)];

pub(crate) const FORCE: &[Parameter] = &[query(
    "force",
    Switch,
    "Remove the member even if no healthy majority remains.",
)];

pub(crate) const MEMBER_ID: &[Parameter] = &[query(
    "id",
    Number,
    "Refuse unless the member of this name has this Raft id.",
)];

pub(crate) const FROM_LEADER: &[Parameter] = &[query(
    "from",
    Text,
    "Refuse unless this member is the leader.",
)];

pub(crate) const KEY_COUNT: &[Parameter] = &[query(
    "key_count",
    Number,
    "Refuse unless the lease has this many keys when the request arrives.",
)];

pub(crate) const REPLACE: &[Parameter] = &[query(
    "replace",
    Switch,
    "Replace a live member of the same name.",
)];

pub(crate) const BACKUP: &[Parameter] = &[query(
    "level",
    Level,
    "How fresh the backup must be. `consistent` by default.",
)];

pub(crate) const SERIES: &[Parameter] = &[
    query(
        "range",
        Duration,
        "Time span to return: whole seconds, at most 15m.",
    ),
    query(
        "step",
        Duration,
        "Time between two points: whole seconds, at most 60s.",
    ),
];

pub(crate) const VERBOSE: &[Parameter] = &[query("verbose", Switch, "List every check.")];

pub(crate) const READY: &[Parameter] = &[query(
    "level",
    Level,
    "With `stale`, the node is ready without a quorum.",
)];
