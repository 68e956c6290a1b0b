//! Detects that the data directory is an older copy, such as a restored disk image, and heals it.
//!
//! The leader tracks which entries this node has acknowledged. A node that lacks some of them has also
//! lost any votes that it cast after the copy was made, so it must not use its id again.

use std::time::Duration;

use crate::app::bootstrap::healing::{self, HEALING, LostData};
use crate::app::bound_recorder::OlderCopy;
use crate::app::parts::NodeParts;
use crate::app::running::RunningNode;
use crate::app::{bootstrap, peer_status};
use crate::runtime;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// A leader sends heartbeats within this time of a start, so the first checks come sooner.
const FIRST_INTERVAL: Duration = Duration::from_millis(100);

/// Completes when the log lacks entries that this node has acknowledged to the leader.
pub(in crate::app) async fn found(parts: &NodeParts<'_>, started: &RunningNode) -> OlderCopy {
    let mut pause = FIRST_INTERVAL;
    loop {
        runtime::sleep(pause).await;
        pause = CHECK_INTERVAL.min(2 * pause);
        let Some(leader) = peer_status::of_leader(parts, started).await else {
            continue;
        };
        let own = leader
            .followers
            .iter()
            .find(|it| it.id == started.identity.id);
        let confirmed = own.map_or(0, |own| own.match_index);
        // Only a leader of a later term can have removed entries, so the term is read last.
        let last = started.last_index();
        if confirmed > last && started.log.term() == leader.term {
            return OlderCopy {
                confirmed,
                members: leader.members,
                reason: format!(
                    "its log ends at entry {last}, but this node had acknowledged entry {confirmed}"
                ),
            };
        }
    }
}

/// Stops the node for good under its old id. Returns the work that heals it, which may be cancelled.
pub(in crate::app) async fn give_up_id(
    parts: &NodeParts<'_>,
    started: RunningNode,
    copy: OlderCopy,
) -> impl Future<Output = anyhow::Result<RunningNode>> {
    let old = started.identity.clone();
    let lost = LostData {
        reason: format!("the data directory is an older copy: {}", copy.reason),
        is_older_copy: true,
        members: copy.members.clone(),
    };
    parts.gateway.detach(HEALING);
    parts.peers.wait(HEALING);
    started.stop_raft(Some(copy)).await;
    async move {
        match healing::heal(parts, &old, &lost).await? {
            Some(started) => Ok(started),
            None => bootstrap::restart(parts).await,
        }
    }
}
