//! Each member's `-round-trip` setting. It determines the member's election timeouts and the lease
//! it grants. A leader relies only on the shortest lease.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;

use crate::raft::{NodeId, RaftOptions};

/// The values that members reported in their handshakes; clones share them.
#[derive(Debug, Clone, Default)]
pub struct RoundTrips(Arc<RwLock<BTreeMap<NodeId, Duration>>>);

impl RoundTrips {
    /// Records a member's value; `None` for an older version that reports none. Returns whether the
    /// value changed.
    pub fn note(&self, id: NodeId, value: Option<Duration>) -> bool {
        if self.0.read().get(&id).copied() == value {
            return false;
        }
        let mut values = self.0.write();
        let before = match value {
            Some(value) => values.insert(id, value),
            None => values.remove(&id),
        };
        before != value
    }

    /// Returns whether a member has reported its value.
    #[must_use]
    pub fn has(&self, id: NodeId) -> bool {
        self.0.read().contains_key(&id)
    }

    /// Returns a member's value, or else the default, which is also the minimum.
    #[must_use]
    pub fn of(&self, id: NodeId) -> Duration {
        let reported = self.0.read().get(&id).copied();
        reported.unwrap_or(RaftOptions::ROUND_TRIP)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_tells_nothing_has_the_default() {
        let values = RoundTrips::default();
        let long = Duration::from_millis(250);
        assert!(values.note(2, Some(long)) && !values.note(2, Some(long)));
        assert_eq!(
            [values.of(2), values.of(3)],
            [long, RaftOptions::ROUND_TRIP]
        );
        assert!(values.note(2, None));
        assert!(!values.has(2));
        assert_eq!(values.of(2), RaftOptions::ROUND_TRIP);
    }
}
