//! Heals a member that has lost Raft data: it joins its cluster again under a new id, which makes its
//! forgotten votes and entries harmless.
//!
//! The old files move only when an invitation arrives. The leader has then committed the new id
//! without this node, so the cluster has every acknowledged write.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use conclave_base::runtime::{self, clock};
use conclave_core::node::{DEAD_TIMEOUT, Invitation, Node, Reason, VotingMode};
use conclave_core::raft::NodeId;
use conclave_core::storage::{DataDirectory, HealingRecord, Identity, Storage};
use conclave_shared::MemberAddress;
use conclave_shared::api::cause::{Cause, HEALING};
use conclave_shared::api::cluster::HealingStatus;

use super::decision::{DirectoryState, FaultCause, NameHolder, StartDecision, decide};
use super::evidence::IdFault;
use super::inquiry::{Findings, Inquiry};
use super::invitation::{self, NotJoined};
use super::join::JoinOptions;
use super::{advice, marks, survey};
use crate::config::HostPort;
use crate::identity::parts::{NodeParts, peer_flags};
use crate::running::{RunningNode, voting_mode};

const RETRY_DELAY: Duration = Duration::from_millis(500);
/// Time beyond `-join-timeout` while the leader waits to be sure that the old id is unreachable.
const EXTRA_JOIN_TIME: Duration = DEAD_TIMEOUT.saturating_mul(2);
/// Minimum time for one join, which must not fail only because `-join-timeout` is short.
const MIN_JOIN_TIME: Duration = Duration::from_secs(10);
/// Interval between checks whether the old files are still there.
const LEFTOVER_POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Why the old id cannot be replaced now.
#[derive(Debug, thiserror::Error)]
enum HealingObstacle {
    #[error("{}", explain(.1))]
    Decided(StartDecision, Findings),
    #[error("{0}")]
    JoinFailed(String),
}

fn explain(findings: &Findings) -> String {
    let address = &findings.address;
    match findings.holder {
        NameHolder::Unknown => "no leader with a majority of the voters was found".to_owned(),
        NameHolder::Original => format!("its original runs at {address}"),
        NameHolder::Nobody => "it is no longer a member".to_owned(),
        NameHolder::Elsewhere => {
            format!("the cluster has the member of its name at another address, {address}")
        }
        NameHolder::Recent | NameHolder::Silent => {
            format!("the member of its name has not been silent to the leader for {DEAD_TIMEOUT:?}")
        }
    }
}

impl HealingObstacle {
    /// Returns true if waiting a little is likely to end it.
    const fn is_passing(&self) -> bool {
        match self {
            Self::Decided(_, findings) => matches!(findings.holder, NameHolder::Recent),
            Self::JoinFailed(_) => true,
        }
    }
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
    lost: &'a IdFault,
    inquiry: Inquiry<'a>,
}

/// Replaces the identity `old`, whose storage must be closed. Returns `None` if the join has failed
/// after its invitation: the data directory must then be read again.
///
/// # Errors
///
/// The disk fails, the directory is a copy, the node is no longer a member, or a damaged node could not
/// join in time.
pub(crate) async fn heal(
    parts: &NodeParts<'_>,
    old: &Identity,
    lost: &IdFault,
) -> anyhow::Result<Option<RunningNode>> {
    let mut inquiry = Inquiry::new(parts, old);
    inquiry.own.members.clone_from(&lost.members);
    let healer = Healer {
        parts,
        old,
        lost,
        inquiry,
    };
    let reason = &lost.reason;
    tracing::error!(
        "{reason}. This node does not vote or serve until it has rejoined under a new id"
    );
    parts.presence.elsewhere(HEALING);
    parts.gateway.set_starting(Reason::healing());
    let mut deadline = Some(clock::now() + parts.config.join_timeout);
    let mut reported = None;
    loop {
        parts.peers.wait(Reason::healing());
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
        if let HealingObstacle::Decided(StartDecision::Mark, findings) = &obstacle {
            return Err(marks::end_copy(parts, old, findings).await);
        }
        let allowance = if obstacle.is_passing() {
            EXTRA_JOIN_TIME
        } else {
            Duration::ZERO
        };
        let is_late = deadline
            .take_if(|at| clock::now() >= *at + allowance)
            .is_some();
        let must_stop = matches!(obstacle, HealingObstacle::Decided(StartDecision::Stop, _));
        if must_stop || is_late && lost.is_damage() {
            let advice = healer.advice(&obstacle);
            return Err(anyhow!(
                "{reason}. This node cannot heal: {obstacle}. {advice}"
            ));
        } else if is_late {
            let advice = healer.advice(&obstacle);
            tracing::error!("this node cannot heal yet, and keeps trying: {obstacle}. {advice}");
        }
        let obstacle = obstacle.to_string();
        if reported.as_ref() != Some(&obstacle) {
            tracing::warn!("waiting to heal: {obstacle}");
            let waiting = format!("{HEALING}; waiting to heal: {obstacle}");
            parts
                .gateway
                .set_starting(Reason::new(Cause::Healing, waiting));
            reported = Some(obstacle);
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

impl Healer<'_> {
    fn advice(&self, obstacle: &HealingObstacle) -> String {
        let Some(path) = self.parts.directory.map(DataDirectory::path) else {
            let advice = "Start the node again, with -join. If another machine has its name, choose \
                          another -id";
            return advice.to_owned();
        };
        match obstacle {
            HealingObstacle::Decided(_, it) if it.holder == NameHolder::Elsewhere => {
                advice::for_other_address(path)
            }
            _ => advice::after_damage(path, self.old.id, &self.lost.members),
        }
    }

    /// Asks the leader, and checks that the old id may be replaced now.
    async fn permit(&self) -> Result<HealingPermit, HealingObstacle> {
        let (findings, leader) = self.inquiry.while_healing().await;
        let flags = peer_flags(self.parts.config);
        let decision = decide(DirectoryState::Faulty, flags, findings.holder);
        let (StartDecision::Heal, Some(leader)) = (decision, leader) else {
            return Err(HealingObstacle::Decided(decision, findings));
        };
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
        let through = JoinOptions::new(&targets, self.parts.config.join_timeout.max(MIN_JOIN_TIME));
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
            older_copy: !self.lost.is_damage(),
            ahead: self.lost.cause == FaultCause::Ahead,
            time_ms: clock::wall_ms(),
            peers,
            was_voter,
        };
        record.write().context("cannot record the healing")?;
        tracing::warn!(
            "healing: id {new_id} replaces id {}. {}",
            self.old.id,
            advice::for_leftovers(&record)
        );
        Ok(survey::open(directory, None, self.parts.metrics).await?)
    }
}

/// Shows the latest healing in the node's status, until the operator has removed the old files.
pub(crate) async fn report_leftovers(node: Node, directory: PathBuf) {
    loop {
        let path = directory.clone();
        let latest = runtime::blocking(move || HealingRecord::all_in(&path).pop()).await;
        let Ok(Some(record)) = latest else {
            return node.set_healed(None);
        };
        let advice = Some(advice::for_leftovers(&record));
        let (mut reason, folder) = (record.reason, record.folder.display().to_string());
        if record.ahead {
            reason = format!("{reason}. `{folder}` has writes which the cluster lacks");
        }
        node.set_healed(Some(HealingStatus {
            old_id: record.old_id,
            reason,
            folder,
            time_ms: record.time_ms,
            ahead: record.ahead,
            advice,
        }));
        runtime::sleep(LEFTOVER_POLL_INTERVAL).await;
    }
}
