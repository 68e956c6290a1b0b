//! Heals a member that has lost Raft data: it joins its cluster again under a new id, which makes its
//! forgotten votes and entries harmless.
//!
//! The old files move only when an invitation arrives. The leader has then committed the new id
//! without this node, so the cluster has every acknowledged write.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use conclave_shared::api::cluster::HealingStatus;
use conclave_shared::{MemberAddress, NodeStatus};

use super::invitation::{self, NotJoined};
use super::join::JoinOptions;
use super::{advice, copied, survey};
use crate::app::parts::{NodeParts, voting_mode};
use crate::app::peer_status;
use crate::app::running::RunningNode;
use crate::config::HostPort;
use crate::formation::normalised;
use crate::node::{Invitation, Node, SILENT, VotingMode};
use crate::raft::NodeId;
use crate::runtime::{self, clock};
use crate::storage::{HealingRecord, Identity, Storage};

const PAUSE: Duration = Duration::from_millis(500);
/// Time beyond `-join-timeout` while a leader is only waiting out the old id's silence.
const SILENCE_ALLOWANCE: Duration = SILENT.saturating_mul(2);
/// Minimum time for one join, which must not fail only because `-join-timeout` is short.
const JOIN_TIME: Duration = Duration::from_secs(10);
/// Interval between checks whether the old files are still there.
const LEFTOVER_POLL: Duration = Duration::from_secs(2);
/// The reason given to peers.
pub(in crate::app) const HEALING: &str = "it has lost data, and is rejoining as a new member";

/// What is wrong with a member's Raft files.
#[derive(Debug, Clone)]
pub(in crate::app) struct LostData {
    pub(in crate::app) reason: String,
    pub(in crate::app) is_older_copy: bool,
    /// The last known membership; empty if unknown.
    pub(in crate::app) members: Vec<MemberAddress>,
}

/// Why the old id cannot be replaced now.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
enum HealingObstacle {
    #[error("no leader with a majority of the voters was found")]
    NoLeader,
    #[error("its id {0} is no longer a member")]
    NoMember(NodeId),
    #[error("another node of its name has joined at {0}")]
    Successor(String),
    #[error("its id {0} has not been silent to the leader for {SILENT:?}")]
    NotSilent(NodeId),
    #[error("{0}")]
    JoinFailed(String),
}

/// Checks a leader's status for whether the node at `own_raft` may replace the member `old`.
fn check(leader: &NodeStatus, old: NodeId, own_raft: &str) -> Result<(), HealingObstacle> {
    let member = leader.members.iter().find(|member| member.id == old);
    let name = &member.ok_or(HealingObstacle::NoMember(old))?.node;
    for namesake in leader.members.iter().filter(|it| it.node == *name) {
        // A later learner at this address is left from an interrupted healing.
        let is_own_learner = !namesake.voter && normalised(&namesake.raft) == normalised(own_raft);
        if namesake.id > old && !is_own_learner {
            return Err(HealingObstacle::Successor(namesake.raft.clone()));
        }
        let progress = leader.followers.iter().find(|it| it.id == namesake.id);
        if progress.is_none_or(|it| it.silent_ms <= clock::millis(SILENT)) {
            return Err(HealingObstacle::NotSilent(namesake.id));
        }
    }
    Ok(())
}

/// Returns the Raft addresses of members, as targets of a join.
pub(super) fn join_targets(members: &[MemberAddress]) -> Vec<HostPort> {
    let targets = members.iter().filter_map(|member| member.raft.parse().ok());
    targets.collect()
}

/// The leader's view of the cluster, once the old id may be replaced.
struct HealingPermit {
    /// The other members, the leader first.
    peers: Vec<MemberAddress>,
    was_voter: bool,
}

struct Healer<'a> {
    parts: &'a NodeParts<'a>,
    old: &'a Identity,
    lost: &'a LostData,
}

/// Replaces the identity `old`, whose storage must be closed. Returns `None` if the join has failed
/// after its invitation: the data directory must then be read again.
///
/// # Errors
///
/// The disk fails, the old id is no longer a member, or a damaged node could not join in time.
pub(in crate::app) async fn heal(
    parts: &NodeParts<'_>,
    old: &Identity,
    lost: &LostData,
) -> anyhow::Result<Option<RunningNode>> {
    let healer = Healer { parts, old, lost };
    let reason = &lost.reason;
    let advice = parts.directory.map_or_else(
        || "Start the node again, with -join".to_owned(),
        |it| advice::after_damage(it.path(), old.id, &lost.members),
    );
    tracing::error!(
        "{reason}. This node does not vote or serve until it has rejoined under a new id"
    );
    parts.presence.elsewhere(HEALING);
    let original = copied::wait_for_original(parts, old).await;
    original.with_context(|| reason.clone())?;
    let mut deadline = Some(clock::now() + parts.config.join_timeout);
    let mut reported = None;
    loop {
        parts.peers.wait(HEALING);
        let obstacle = match healer.permit().await {
            Err(obstacle) => obstacle,
            Ok(permit) => match healer.join(&permit).await {
                Ok(started) => return Ok(Some(started)),
                Err(NotJoined::Uninvited(error)) => {
                    HealingObstacle::JoinFailed(format!("{error:#}"))
                }
                Err(NotJoined::NotStarted(error)) => return Err(error),
                Err(NotJoined::Unfinished(error)) if parts.directory.is_none() => {
                    return Err(error);
                }
                Err(NotJoined::Unfinished(error)) => {
                    tracing::warn!("the join under a new id was not finished: {error:#}");
                    return Ok(None);
                }
            },
        };
        let allowance = match obstacle {
            HealingObstacle::NotSilent(_) | HealingObstacle::JoinFailed(_) => SILENCE_ALLOWANCE,
            _ => Duration::ZERO,
        };
        let is_late = deadline
            .take_if(|at| clock::now() >= *at + allowance)
            .is_some();
        if matches!(obstacle, HealingObstacle::NoMember(_)) || is_late && !lost.is_older_copy {
            return Err(anyhow!(
                "{reason}. This node cannot heal: {obstacle}. {advice}"
            ));
        } else if is_late {
            tracing::error!("this node cannot heal yet, and keeps trying: {obstacle}. {advice}");
        }
        if reported.as_ref() != Some(&obstacle) {
            tracing::warn!("waiting to heal: {obstacle}");
            let waiting = format!("{HEALING}; waiting to heal: {obstacle}");
            parts.gateway.set_starting(waiting);
            reported = Some(obstacle);
        }
        tokio::time::sleep(PAUSE).await;
    }
}

impl Healer<'_> {
    /// Checks that the old id may be replaced now.
    async fn permit(&self) -> Result<HealingPermit, HealingObstacle> {
        let id = self.old.id;
        let mut leaders =
            peer_status::leaders(self.parts, self.old.cluster, &self.lost.members).await;
        // An id is a log index. A leader whose log ends before it is an older copy itself.
        leaders.retain(|it| it.last_log_index >= id || it.members.len() > 1);
        let has_id = |leader: &NodeStatus| leader.members.iter().any(|member| member.id == id);
        let leader = leaders.into_iter().max_by_key(|it| (has_id(it), it.term));
        let leader = leader.ok_or(HealingObstacle::NoLeader)?;
        check(&leader, id, &self.parts.config.raft.to_string())?;
        let was_voter = leader
            .members
            .iter()
            .any(|it| it.node == self.old.name && it.voter);
        let mut peers = leader.members;
        peers.retain(|member| member.node != self.old.name);
        peers.sort_by_key(|member| member.id != leader.id);
        Ok(HealingPermit { peers, was_voter })
    }

    async fn join(&self, permit: &HealingPermit) -> Result<RunningNode, NotJoined> {
        let targets = join_targets(&permit.peers);
        let through = JoinOptions::new(&targets, self.parts.config.join_timeout.max(JOIN_TIME));
        let accept = async |invitation: &Invitation| {
            if invitation.cluster != self.old.cluster {
                let error = anyhow!(
                    "the invitation is to another cluster, {}",
                    invitation.cluster
                );
                return Err(NotJoined::Uninvited(error));
            }
            // The leader changes no other member while it waits for the reply, so this check holds.
            let allowed = self.permit().await;
            let permit = allowed.map_err(|obstacle| NotJoined::Uninvited(obstacle.into()))?;
            let replaced = self.replace_files(invitation.id, permit).await;
            replaced.map_err(NotJoined::NotStarted)
        };
        let voting = if permit.was_voter {
            VotingMode::MayVote
        } else {
            voting_mode(self.parts.config)
        };
        invitation::join_with(self.parts, accept, through, self.old.directory, voting).await
    }

    /// Moves the old files to a `left-N` folder, and opens empty ones. A restart undoes this until the
    /// new identity is saved.
    async fn replace_files(
        &self,
        new_id: NodeId,
        HealingPermit { peers, was_voter }: HealingPermit,
    ) -> anyhow::Result<Storage> {
        let Some(directory) = self.parts.directory else {
            // The snapshot of a virtual machine can roll back an `-inmem` node too.
            return Ok(Storage::in_memory());
        };
        let folder = directory.set_aside();
        let record = HealingRecord {
            folder: folder.context("healing needs a writable data directory with free space: check that, and start the \
                 node again. The old files cannot be moved to a `left-N` folder")?,
            cluster_id: self.old.cluster.to_string(),
            old_id: self.old.id,
            new_id,
            reason: self.lost.reason.clone(),
            older_copy: self.lost.is_older_copy,
            time_ms: clock::wall_ms(),
            peers,
            was_voter,
        };
        record.write().context("cannot record the healing")?;
        tracing::warn!(
            "healing: id {new_id} replaces id {}. The old files are in `{}`; delete that folder \
             once you have checked the disk",
            self.old.id,
            record.folder.display()
        );
        Ok(survey::open(directory, None, self.parts.metrics).await?)
    }
}

/// Shows the latest healing in the node's status, until the operator has removed the old files.
pub(in crate::app) async fn report_leftovers(node: Node, directory: PathBuf) {
    loop {
        let path = directory.clone();
        let latest = runtime::blocking(move || HealingRecord::all_in(&path).pop()).await;
        let Ok(Some(record)) = latest else {
            return node.set_healed(None);
        };
        node.set_healed(Some(HealingStatus {
            old_id: record.old_id,
            reason: record.reason,
            folder: record.folder.display().to_string(),
            time_ms: record.time_ms,
            ahead: false,
        }));
        runtime::sleep(LEFTOVER_POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::HealingObstacle::{NoMember, NotSilent, Successor};
    use super::*;

    /// Checks id 9 at `here:1` against members of its name: id, address, voter, and seconds of silence.
    fn check_beside(namesakes: &[(u64, &str, bool, u64)]) -> Result<(), HealingObstacle> {
        let members: Vec<_> = namesakes
            .iter()
            .map(|(id, raft, voter, silent)| {
                json!({"node": "n", "id": id, "http": "", "raft": raft, "voter": voter,
                    "match_index": 0, "silent_ms": silent * 1_000})
            })
            .collect();
        let status = json!({
            "node": "leader", "id": 1, "cluster_id": "", "env": "", "term": 2, "role": "leader",
            "last_log_index": 0, "commit_index": 0, "applied_index": 0, "snapshot_index": 0,
            "purged_index": 0, "revision": 0, "state_hash": {"revision": 0, "hash": ""},
            "followers": members, "members": members, "watchers": 0, "locks": 0,
            "keys": 0, "bytes": 0, "uptime_ms": 0, "version": "", "ui_build": "", "now_ms": 0,
        });
        check(&serde_json::from_value(status).unwrap(), 9, "here:1")
    }

    #[test]
    fn only_the_silent_old_id_is_replaced() {
        let old = (9, "here:1", true, 11);
        assert_eq!(check_beside(&[old]), Ok(()));
        assert_eq!(check_beside(&[(9, "here:1", true, 9)]), Err(NotSilent(9)));
        assert_eq!(check_beside(&[(20, "here:1", true, 60)]), Err(NoMember(9)));
        assert_eq!(check_beside(&[old, (20, "here:1", false, 11)]), Ok(()));
        assert_eq!(
            check_beside(&[old, (20, "there:1", false, 11)]),
            Err(Successor("there:1".to_owned()))
        );
    }
}
