//! Starts a node from its data directory: it resumes, joins, bootstraps with other nodes, forms a
//! cluster alone, or heals.

mod advice;
mod candidates;
mod decision;
mod evidence;
mod gather;
pub(crate) mod healing;
mod identity;
mod inquiry;
pub(crate) mod invitation;
pub(crate) mod join;
pub(crate) mod marks;
mod predecessor;
pub(crate) mod presence;
mod replacement;
mod survey;
mod wrong_cluster;

use conclave_base::runtime;
use conclave_core::formation::DirectoryId;
use conclave_core::node::{RaftStartError, Reason};
use conclave_core::raft::ClusterId;
use conclave_core::storage::{Formation, HealingRecord, Identity, LowerBound, Storage};
use conclave_shared::api::cause::Cause;
use conclave_state::CLUSTER_FORMAT;

use super::loopback;
use super::parts::{NodeParts, group, members_named, peer_flags};
use super::second_cluster;
use crate::config::Config;
use crate::running::RunningNode;
use identity::save_identity;
use join::JoinOptions;

pub(crate) use decision::{
    DirectoryState, FaultCause, NameHolder, PeerFlags, StartDecision, decide,
};
pub(crate) use evidence::{IdFault, OwnLog};
pub(crate) use identity::{StartPlan, load, plan};
pub(crate) use inquiry::{Findings, Inquiry};
pub(crate) use survey::{Survey, open};

/// Returns true if the node is going to found a cluster without flags.
pub(crate) fn founds_alone(config: &Config, survey: &Survey) -> bool {
    decide(survey.state, peer_flags(config), NameHolder::Unknown) == StartDecision::Found
}

/// Carries out a plan, and starts the node.
pub(crate) async fn run(parts: &NodeParts<'_>, mut plan: StartPlan) -> anyhow::Result<RunningNode> {
    loop {
        let started = match plan {
            StartPlan::Resume(storage, identity, findings) => {
                return resume(parts, storage, identity, &findings).await;
            }
            StartPlan::Join(storage, own) => return join_named(parts, storage, own).await,
            StartPlan::Found(storage, own) => return found(parts, storage, own).await,
            StartPlan::Gather(storage, group, kept, role) => {
                let gathering = Box::pin(gather::gather(parts, group, kept, role, storage));
                let listed = members_named(parts.config);
                loopback::watch(parts, &listed, gathering).await?
            }
            StartPlan::Heal(old, lost) => Box::pin(healing::heal(parts, &old, &lost)).await?,
        };
        match started {
            Some(started) => return Ok(started),
            // Loading discards the unused id of the failed join.
            None => plan = plan_again(parts).await?,
        }
    }
}

async fn plan_again(parts: &NodeParts<'_>) -> anyhow::Result<StartPlan> {
    let survey = load(parts.config, parts.directory, parts.metrics).await?;
    Box::pin(plan(parts, survey)).await
}

async fn join_named(
    parts: &NodeParts<'_>,
    storage: Storage,
    own: Option<DirectoryId>,
) -> anyhow::Result<RunningNode> {
    let config = parts.config;
    let waiting = format!("waiting to join through {}", join::list(&config.join));
    parts
        .gateway
        .set_starting(Reason::new(Cause::Joining, waiting));
    parts.presence.joining(config);
    let through = JoinOptions::new(&config.join, config.join_timeout).awaiting_predecessor();
    let joining = Box::pin(invitation::join(parts, &storage, through, own));
    let started = loopback::watch(parts, &config.join, joining).await?;
    Ok(started)
}

async fn found(
    parts: &NodeParts<'_>,
    storage: Storage,
    own: Option<DirectoryId>,
) -> anyhow::Result<RunningNode> {
    parts.gateway.hold_requests();
    let identity = Identity {
        format: CLUSTER_FORMAT,
        cluster: ClusterId::random(),
        id: 1,
        name: parts.config.name.clone(),
        formation: Formation::Formed,
        directory: own,
        founding: None,
        unconfirmed: false,
    };
    tracing::info!(cluster = %identity.cluster, "forming a new cluster {}", identity.cluster);
    save_identity(parts.directory, &identity)?;
    parts.presence.member(&identity);
    let mut started = parts.start(storage, identity).await?;
    started.founded_alone_at = Some(runtime::clock::now());
    Box::pin(second_cluster::await_claims(parts, &started)).await;
    Ok(started)
}

/// Resumes as the member recorded in the data directory.
async fn resume(
    parts: &NodeParts<'_>,
    storage: Storage,
    identity: Identity,
    findings: &Findings,
) -> anyhow::Result<RunningNode> {
    parts.presence.member(&identity);
    let config = parts.config;
    if !config.join.is_empty() || group(config).is_some() {
        tracing::info!(
            "this node is already a member: -join and -cluster are only used to locate peers"
        );
    }
    let started = parts.start(storage, identity.clone()).await;
    let mut started = started.map_err(|error| with_advice(error, parts, &identity))?;
    if findings.is_complete {
        started.node.allow_address_change();
    }
    second_cluster::suspend_until_checked(parts, &started).await;
    let mut through = members_named(config);
    let healing = parts
        .directory
        .and_then(|it| HealingRecord::of(it.path(), &identity));
    through.extend(
        healing
            .iter()
            .flat_map(|it| healing::join_targets(&it.peers)),
    );
    if identity.unconfirmed && !through.is_empty() {
        let finish = join::finish(config.clone(), through, started.node.clone());
        started.tasks.push(runtime::spawn(finish));
    } else if second_cluster::checks_listed(parts, &identity) && started.node.is_sole_voter() {
        // The node is suspended instead: an exit would advise removing restored data.
    } else if let Err(error) = wrong_cluster::refuse(config, &started).await {
        started.stop(parts.peers, "it is stopping").await;
        return Err(error);
    } else {
        let warn = wrong_cluster::warn(config.clone(), started.node.clone());
        started.tasks.push(runtime::spawn(warn));
    }
    Ok(started)
}

/// Adds the next step if Raft cannot load files whose checksums match.
fn with_advice(error: anyhow::Error, parts: &NodeParts<'_>, identity: &Identity) -> anyhow::Error {
    let (Some(RaftStartError::Recovery(_)), Some(directory)) =
        (error.downcast_ref(), parts.directory)
    else {
        return error;
    };
    let members = LowerBound::of(directory.path(), identity).map(|bound| bound.members);
    let advice = advice::after_damage(directory.path(), identity.id, &members.unwrap_or_default());
    anyhow::anyhow!("{error:#}. Check the disk. {advice}")
}

/// Restarts the node with its previous identity after a failed move. Unlike a normal
/// start, this also starts a removed node, because that node was running before.
///
/// # Errors
///
/// As [`run`].
pub(crate) async fn restart_previous(parts: &NodeParts<'_>) -> anyhow::Result<RunningNode> {
    if let Some(directory) = parts.directory
        && let Some(identity) = directory.identity(None)?
        && identity.formation == Formation::Removed
    {
        let storage = open(directory, Some(&identity), parts.metrics).await?;
        parts.presence.member(&identity);
        let started = parts.start(storage, identity).await?;
        started.node.note_removed();
        return Ok(started);
    }
    restart(parts).await
}

/// Reads the data directory again and starts the node from it.
///
/// # Errors
///
/// As [`run`].
pub(crate) async fn restart(parts: &NodeParts<'_>) -> anyhow::Result<RunningNode> {
    let plan = plan_again(parts).await?;
    Box::pin(run(parts, plan)).await
}
