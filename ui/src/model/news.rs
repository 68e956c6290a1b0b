//! Stream events in the form that the screens consume.

use conclave_shared::api::{
    events::{KeyChange, LeaderChange, LockChange, MemberChange},
    history::RecordedEvent,
};

use super::key_id;

/// Type of a key event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum KeyEvent {
    Put,
    Delete,
    Expire,
}

impl KeyEvent {
    /// Returns the event's name on the wire.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Delete => "delete",
            Self::Expire => "expire",
        }
    }
}

/// One event. Each change arrives once and in revision order, across reconnects, or a
/// [`LiveEvent::Gap`] reports the loss.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LiveEvent {
    Key(KeyEvent, KeyChange),
    Lock(LockChange),
    Member(MemberChange),
    /// The serving node's leader changed or was lost. Has no revision.
    Leader(LeaderChange),
    /// The changes between `after` and `oldest` are no longer available. Screens must reload their
    /// data.
    Gap {
        after: u64,
        oldest: u64,
    },
}

impl From<RecordedEvent> for LiveEvent {
    fn from(event: RecordedEvent) -> Self {
        match event {
            RecordedEvent::Put(change) => Self::Key(KeyEvent::Put, change),
            RecordedEvent::Delete(change) => Self::Key(KeyEvent::Delete, change),
            RecordedEvent::Expire(change) => Self::Key(KeyEvent::Expire, change),
            RecordedEvent::Lock(change) => Self::Lock(change),
            RecordedEvent::Member(change) => Self::Member(change),
        }
    }
}

impl LiveEvent {
    /// Returns the event type as named in the API's `types`, or `gap`.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Key(event, _) => event.as_str(),
            Self::Lock(_) => "lock",
            Self::Member(_) => "member",
            Self::Leader(_) => "leader",
            Self::Gap { .. } => "gap",
        }
    }

    /// Returns the id of the key that changed.
    #[must_use]
    pub fn key_id(&self) -> Option<String> {
        let Self::Key(_, change) = self else {
            return None;
        };
        Some(key_id::of_change(change))
    }

    /// Returns the part of the name that a prefix can match.
    #[must_use]
    pub fn name_text(&self) -> Option<String> {
        match self.key_id() {
            Some(id) => Some(key_id::text(&id).to_owned()),
            None => self.name().map(str::to_owned),
        }
    }

    /// Returns the key or lock that changed, for display.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        match self {
            Self::Key(_, change) => Some(&change.key),
            Self::Lock(change) => Some(&change.lock),
            Self::Member(_) | Self::Leader(_) | Self::Gap { .. } => None,
        }
    }

    /// Returns the time of a change on the leader's clock, milliseconds since 1970.
    #[must_use]
    pub fn time_ms(&self) -> Option<u64> {
        let time = match self {
            Self::Key(_, change) => Some(change.wall_time_ms),
            Self::Lock(change) => change.wall_time_ms,
            Self::Member(change) => Some(change.wall_time_ms),
            Self::Leader(_) | Self::Gap { .. } => None,
        };
        time.filter(|time| *time > 0)
    }

    /// Returns the revision of a change.
    #[must_use]
    pub const fn revision(&self) -> Option<u64> {
        match self {
            Self::Key(_, change) => Some(change.revision),
            Self::Lock(change) => Some(change.revision),
            Self::Member(change) => Some(change.revision),
            Self::Leader(_) | Self::Gap { .. } => None,
        }
    }
}

/// A subscription, filtered by the node. Empty means all events.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Interest {
    /// Prefixes of keys and locks, at most 32.
    pub prefixes: Vec<String>,
    /// Types of events as the API names them.
    pub types: Vec<String>,
}
