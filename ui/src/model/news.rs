//! Stream events in the form that the screens consume.

use conclave_shared::api::events::{KeyChange, LeaderChange, LockChange, MemberChange};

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

impl LiveEvent {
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
