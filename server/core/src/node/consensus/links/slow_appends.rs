//! Records which members are receiving a long append request. Raft sees no progress until the whole
//! request has arrived, which can take seconds on a narrow link.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use conclave_base::runtime::clock;
use parking_lot::Mutex;

use crate::raft::NodeId;

/// How long a report of progress counts. It covers several checks of a connection.
const MAX_PROGRESS_AGE: Duration = Duration::from_secs(1);

/// When each member last received a part of a request that is still being sent. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct SlowAppends(Arc<Mutex<BTreeMap<NodeId, Instant>>>);

impl SlowAppends {
    /// Records that a member has acknowledged further bytes, and that more are waiting.
    pub fn note_progress(&self, member: NodeId) {
        let mut members = self.0.lock();
        members.retain(|_, at| clock::since(*at) < MAX_PROGRESS_AGE);
        members.insert(member, clock::now());
    }

    pub(in crate::node) fn is_receiving(&self, member: NodeId) -> bool {
        let at = self.0.lock().get(&member).copied();
        at.is_some_and(|at| clock::since(at) < MAX_PROGRESS_AGE)
    }
}
