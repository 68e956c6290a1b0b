//! Lets a node with `-join` wait for its name, whose holder has just stopped.
//!
//! The leader frees a name after [`DEAD_TIMEOUT`] without contact, and refuses it until then, whether or not
//! the holder runs. A node that waited beside a running holder could evict that member at its next
//! reboot. So the wait ends once the leader's status shows an answer of the holder, or a holder that
//! this node may not replace.

use std::time::Duration;

use conclave_base::runtime::clock;
use conclave_core::node::{DEAD_TIMEOUT, VotingMode};
use conclave_shared::{MemberAddress, NodeStatus};

use super::join::{self, JoinOptions, NotAdded};
use super::replacement::Successor;
use crate::config::HostPort;
use crate::identity::parts::NodeParts;
use crate::identity::peer_status;
use crate::running::voting_mode;

const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// A predecessor that is still stopping may answer for this long after the first refusal.
const STOP_GRACE_TIME: Duration = Duration::from_secs(2);
/// Without the leader's status, a name that is refused for this long counts as that of a running member.
const MAX_WAIT_WITHOUT_STATUS: Duration = DEAD_TIMEOUT.saturating_add(Duration::from_secs(5));

/// As [`join::ask`], but repeats a request whose name may soon be free, within `through.limit`.
pub(super) async fn ask(parts: &NodeParts<'_>, through: JoinOptions<'_>) -> Result<(), NotAdded> {
    let (config, until) = (parts.config, clock::now() + through.limit);
    let mut answer = join::ask(config, through).await;
    let first_refusal = clock::now();
    let mut has_logged = false;
    while let Some(member) = answer.as_ref().err().and_then(NotAdded::name_refused_by) {
        let waited = clock::since(first_refusal);
        let is_futile = match Box::pin(leader_of(parts, member)).await {
            Some(leader) => {
                Successor::of(config).obstacle(&leader).is_some()
                    || keeps_name(&leader, &config.name, voting_mode(config), waited)
            }
            None => waited > MAX_WAIT_WITHOUT_STATUS,
        };
        let left = until.saturating_duration_since(clock::now());
        if is_futile || left <= RETRY_INTERVAL {
            break;
        }
        if !has_logged {
            tracing::warn!(
                "cannot join yet: waiting until the member `{}` has been unreachable for {DEAD_TIMEOUT:?}",
                config.name
            );
            has_logged = true;
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
        let limit = left.saturating_sub(RETRY_INTERVAL);
        answer = join::ask(config, JoinOptions { limit, ..through }).await;
    }
    if let Err(NotAdded::Late { limit, .. }) = &mut answer {
        *limit = through.limit;
    }
    answer
}

/// Returns the status of the leader of the member at `address`.
async fn leader_of(parts: &NodeParts<'_>, address: &HostPort) -> Option<NodeStatus> {
    let member = peer_status::at_any_port(parts.config, address).await?;
    if peer_status::leads_with_quorum(&member) {
        return Some(member);
    }
    let cluster = member.cluster_id.parse().ok()?;
    peer_status::first_leader(parts, cluster, &member.members, &[]).await
}

/// Returns true if waiting does not free the name, whose first refusal was `waited` ago.
fn keeps_name(leader: &NodeStatus, name: &str, voting: VotingMode, waited: Duration) -> bool {
    let mut holders = leader.members.iter().filter(|member| member.node == name);
    holders.any(|holder| {
        // A read replica replaces no voter, not even a dead one.
        let outranks = holder.voter && voting == VotingMode::NonVoter;
        outranks || is_running(leader, holder, waited)
    })
}

fn is_running(leader: &NodeStatus, holder: &MemberAddress, waited: Duration) -> bool {
    if holder.id == leader.id {
        return true;
    }
    // `silent_ms` would not do: it restarts at each election, without an answer.
    let progress = leader.followers.iter().find(|it| it.id == holder.id);
    let last_answer = progress.and_then(|it| it.last_ack_ms);
    last_answer.is_some_and(|age| Duration::from_millis(age) + STOP_GRACE_TIME < waited)
}
