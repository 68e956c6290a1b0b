//! The messages of `/api/events`, as defined by the API contract.

use serde_json::Value;

use crate::sse::Event;

/// Kinds of changes.
pub(super) const CHANGES: [&str; 5] = ["put", "delete", "expire", "lock", "member"];
/// Node status events, which never have an id.
const OBSERVATIONS: [&str; 3] = ["leader", "hb", "lagged"];
/// Record fields whose values depend on the time of sending.
const PASSING: [&str; 1] = ["ttl_ms"];

/// A change to a key, a lock or the membership.
#[derive(Debug, Clone, PartialEq)]
pub struct WatchChange {
    pub kind: String,
    pub revision: u64,
    /// The key or lock name; empty for membership changes.
    pub name: String,
    /// The event data without its time-dependent fields.
    pub body: Value,
}

impl WatchChange {
    /// Returns the record after the change; null if there is none or records were not requested.
    #[must_use]
    pub fn record(&self) -> &Value {
        &self.body["record"]
    }

    /// Returns the record before the change.
    #[must_use]
    pub fn previous(&self) -> &Value {
        &self.body["previous"]
    }

    /// Returns the value that was put.
    #[must_use]
    pub fn value(&self) -> Option<&str> {
        self.record()["value"].as_str()
    }

    /// Returns whether the change is to a key.
    #[must_use]
    pub fn is_of_key(&self) -> bool {
        matches!(self.kind.as_str(), "put" | "delete" | "expire")
    }
}

/// A parsed message of a change stream.
#[derive(Debug, Clone, PartialEq)]
pub enum Message {
    Hello {
        revision: u64,
        oldest: u64,
        /// The initial resume point; etcd does not send one.
        place: Option<u64>,
    },
    Change {
        change: WatchChange,
        id: Option<u64>,
        /// Whether the change is part of a snapshot rather than of the history.
        snapshot: bool,
    },
    Progress {
        revision: u64,
    },
    Reset {
        revision: u64,
    },
    Synced {
        revision: u64,
    },
    Lagged,
    /// A `leader` or `hb` (heartbeat) event, by name.
    Other(String),
}

impl Message {
    /// Returns the revision that a client may resume after when it has handled this message.
    #[must_use]
    pub const fn mark(&self) -> Option<u64> {
        match self {
            Self::Change { id, .. } => *id,
            Self::Hello { place, .. } => *place,
            Self::Progress { revision } | Self::Synced { revision } => Some(*revision),
            Self::Reset { .. } | Self::Lagged | Self::Other(_) => None,
        }
    }

    /// Parses a server-sent event.
    ///
    /// # Errors
    ///
    /// The event violates the API contract.
    pub fn parse(event: &Event) -> Result<Self, String> {
        let id = event.id.as_deref().map(str::parse::<u64>).transpose();
        let id = id.map_err(|_error| format!("the id is not a number: {event:?}"))?;
        let body: Value =
            serde_json::from_str(&event.data).map_err(|error| format!("{error}: {event:?}"))?;
        let name = event.name.as_str();
        if OBSERVATIONS.contains(&name) && id.is_some() {
            return Err(format!(
                "a node status event must not have an id: {event:?}"
            ));
        }
        let number = |field: &str| {
            let number = body[field].as_u64();
            number.ok_or_else(|| format!("no number `{field}`: {event:?}"))
        };
        let as_id = |revision: u64| {
            let same = id == Some(revision);
            same.then_some(revision)
                .ok_or_else(|| format!("the id is not the revision: {event:?}"))
        };
        match name {
            "hello" => Ok(Self::Hello {
                revision: number("revision")?,
                oldest: number("oldest")?,
                place: Some(id.ok_or_else(|| format!("no id: {event:?}"))?),
            }),
            "progress" => Ok(Self::Progress {
                revision: as_id(number("revision")?)?,
            }),
            "reset" => Ok(Self::Reset {
                revision: number("revision")?,
            }),
            "synced" => Ok(Self::Synced {
                revision: as_id(number("revision")?)?,
            }),
            "lagged" => Ok(Self::Lagged),
            "leader" | "hb" => Ok(Self::Other(name.to_owned())),
            _ if CHANGES.contains(&name) => {
                let revision = number("revision")?;
                if id.is_some() {
                    as_id(revision)?;
                }
                let snapshot = body["snapshot"] == true;
                let change =
                    change(name, revision, body).map_err(|what| format!("{what}: {event:?}"))?;
                Ok(Self::Change {
                    change,
                    id,
                    snapshot,
                })
            }
            _ => Err(format!("an unknown event: {event:?}")),
        }
    }
}

fn change(kind: &str, revision: u64, mut body: Value) -> Result<WatchChange, String> {
    let named = match kind {
        "lock" => body["lock"].as_str(),
        "member" => Some(""),
        _ => body["key"].as_str(),
    };
    let name = named.ok_or("no name")?.to_owned();
    for record in ["record", "previous"] {
        if let Some(record) = body.get_mut(record).and_then(Value::as_object_mut) {
            record.retain(|field, _| !PASSING.contains(&field.as_str()));
        }
    }
    Ok(WatchChange {
        kind: kind.to_owned(),
        revision,
        name,
        body,
    })
}
