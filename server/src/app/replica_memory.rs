//! Stops a read replica whose memory limit is too small for the cluster's data. The leader does not
//! refuse writes for its sake, so the system would otherwise kill it without a reason.

use std::time::Duration;

use conclave_base::runtime;
use conclave_shared::api::cluster::MemoryStatus;
use conclave_shared::memory_limit::MemoryLimit;

use crate::identity::parts::NodeParts;
use crate::identity::peer_status;
use crate::running::RunningNode;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The first checks come sooner, before a large snapshot has arrived.
const FIRST_INTERVAL: Duration = Duration::from_millis(50);

/// Completes with a message for the operator once the leader's data is above this replica's capacity.
/// The leader's figure counts, because this node's own data may be from before keys were deleted.
pub(super) async fn exceeded(parts: &NodeParts<'_>, started: &RunningNode) -> String {
    let Some(limit) = parts.config.memory_limit.filter(|_| parts.config.non_voter) else {
        return std::future::pending().await;
    };
    let mut pause = FIRST_INTERVAL;
    loop {
        runtime::sleep(pause).await;
        pause = CHECK_INTERVAL.min(2 * pause);
        if let Some(leader) = peer_status::of_leader(parts, started).await
            && leader.read_replicas.contains(&started.identity.id)
            && is_too_large(&leader.memory, limit)
        {
            return format!(
                "the cluster's data takes {} MiB, and this read replica's -memory-limit of {} MiB \
                 has room for {} MiB. Start it with a higher limit, or delete keys",
                leader.memory.used_bytes.div_ceil(1 << 20),
                limit.bytes >> 20,
                limit.capacity >> 20,
            );
        }
    }
}

/// A full cluster is slightly above its capacity. That must not stop a replica with the voters' limit.
fn is_too_large(cluster: &MemoryStatus, own: MemoryLimit) -> bool {
    cluster.used_bytes > own.capacity && cluster.capacity_bytes.is_none_or(|it| it > own.capacity)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_replica_with_less_memory_than_the_voters_stops() {
        let own = MemoryLimit {
            bytes: 1_000,
            capacity: 100,
        };
        let stops = |used_bytes, capacity_bytes| {
            let cluster = MemoryStatus {
                limit_bytes: None,
                used_bytes,
                capacity_bytes,
                limited_by: None,
                full: false,
                largest_folder: None,
            };
            is_too_large(&cluster, own)
        };
        assert!(stops(101, None) && stops(101, Some(200)));
        assert!(!stops(100, Some(200)) && !stops(110, Some(100)));
    }
}
