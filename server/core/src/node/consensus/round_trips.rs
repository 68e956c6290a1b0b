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
    /// Records a member's value, and returns whether it changed.
    pub fn note(&self, id: NodeId, value: Duration) -> bool {
        self.0.write().insert(id, value) != Some(value)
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
    fn a_member_without_a_handshake_has_the_default() {
        let values = RoundTrips::default();
        let long = Duration::from_millis(250);
        assert!(values.note(2, long) && !values.note(2, long));
        assert_eq!(
            [values.of(2), values.of(3)],
            [long, RaftOptions::ROUND_TRIP]
        );
    }
}
