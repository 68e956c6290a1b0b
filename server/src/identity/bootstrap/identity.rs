//! Plans a start from the data directory, the flags and the leader's answer, and saves a new identity.

use anyhow::Context as _;
use conclave_core::formation::{DirectoryId, Group, SeekerState};
use conclave_core::metrics::Metrics;
use conclave_core::storage::{DataDirectory, HealingRecord, Identity, Storage};

use super::decision::{
    DirectoryState, FaultCause, NameHolder, StartDecision, decide, needs_answer,
};
use super::evidence::{IdFault, OwnLog};
use super::inquiry::{Findings, Inquiry};
use super::marks;
use super::presence::FoundingRole;
use super::survey::{Survey, known_members, open};
use crate::config::Config;
use crate::identity::parts::{NodeParts, group, peer_flags};
use crate::running::member;

/// A [`StartDecision`], with what is needed to carry it out. A `DirectoryId` is present if an earlier,
/// unfinished start has already given the data directory an id.
pub(crate) enum StartPlan {
    Resume(Storage, Identity, Findings),
    Join(Storage, Option<DirectoryId>),
    Gather(Storage, Group, Option<SeekerState>, FoundingRole),
    Found(Storage, Option<DirectoryId>),
    Heal(Identity, IdFault),
}

impl StartPlan {
    /// Returns true if the node must still recover its stored state, or heal damaged files. Both can
    /// fail, so the node reports readiness to systemd only afterwards.
    pub(crate) const fn depends_on_data(&self) -> bool {
        match self {
            Self::Resume(..) => true,
            Self::Heal(_, lost) => lost.is_damage(),
            Self::Join(..) | Self::Gather(..) | Self::Found(..) => false,
        }
    }
}

/// Reads the data directory.
///
/// # Errors
///
/// The disk fails, or the node must not start, whatever a leader says. The message names the next step.
pub(crate) async fn load(
    config: &Config,
    directory: Option<&DataDirectory>,
    metrics: &Metrics,
) -> anyhow::Result<Survey> {
    let survey = match directory {
        Some(directory) => survey(config, directory, metrics).await?,
        None => Survey::in_memory(),
    };
    let flags = peer_flags(config);
    if needs_answer(survey.state, flags) {
        return Ok(survey);
    }
    let lists_only_itself = matches!(group(config), Some(Group::List(list)) if list.len() == 1);
    let would_found = match decide(survey.state, flags, NameHolder::Unknown) {
        StartDecision::Stop => anyhow::bail!(survey.refusal),
        StartDecision::Seek if lists_only_itself => anyhow::bail!(survey.refusal),
        StartDecision::Gather => lists_only_itself,
        decision => decision == StartDecision::Found,
    };
    anyhow::ensure!(
        !(config.non_voter && would_found),
        "-non-voter: a read replica cannot found a cluster. Name the other nodes with -join or \
         -cluster, or find them with -discover"
    );
    Ok(survey)
}

/// Plans the start. A member asks the leader first.
///
/// # Errors
///
/// The disk fails, or the node must not start. The message names the next step.
pub(crate) async fn plan(parts: &NodeParts<'_>, survey: Survey) -> anyhow::Result<StartPlan> {
    if needs_answer(survey.state, peer_flags(parts.config)) {
        plan_member(parts, survey).await
    } else {
        plan_new_node(parts, survey).await
    }
}

async fn plan_member(parts: &NodeParts<'_>, survey: Survey) -> anyhow::Result<StartPlan> {
    let identity = survey.identity.context("the node's identity is missing")?;
    if let Some(lost) = survey.lost {
        // The healing asks the leader until the table lets it go on.
        return Ok(StartPlan::Heal(identity, lost));
    }
    let mut inquiry = Inquiry::new(parts, &identity);
    let members = parts
        .directory
        .map(|it| known_members(it.path(), &identity));
    inquiry.own.members = members.unwrap_or_default();
    inquiry.own.is_confirmed |= survey.state == DirectoryState::Removed;
    if let Some(storage) = &survey.storage {
        inquiry.own.log = Some(OwnLog {
            committed: storage.log.committed(),
            last_index: storage
                .last_index()
                .context("cannot recover the data directory")?,
            term: storage.log.term(),
        });
    }
    let findings = inquiry.at_start().await;
    let last_index = inquiry.own.log.map_or(0, |log| log.last_index);
    let state = findings.state_after(survey.state);
    let decision = decide(state, peer_flags(parts.config), findings.holder);
    if let Some(storage) = survey.storage {
        if decision == StartDecision::Resume {
            return Ok(StartPlan::Resume(storage, identity, findings));
        }
        storage.log.close().await;
    }
    if decision == StartDecision::Mark {
        return Err(marks::end_copy(parts, &identity, &findings).await);
    }
    let fault = findings.fault.context(survey.refusal)?;
    marks::record(parts, &identity, &fault, last_index).await;
    Ok(StartPlan::Heal(identity, fault))
}

async fn plan_new_node(parts: &NodeParts<'_>, mut survey: Survey) -> anyhow::Result<StartPlan> {
    let config = parts.config;
    // Only a node that was never added has files that it cannot use.
    if let Some(directory) = parts.directory.filter(|_| survey.storage.is_none()) {
        // If the process restarts before the node has a new id, these files are moved back.
        let left = directory
            .set_aside()
            .context("cannot move the files of an unfinished join to a `left-N` folder")?;
        tracing::warn!(
            "the cluster never added this node: moved its files to `{}`, joining again",
            left.display()
        );
        survey.storage = Some(open(directory, None, parts.metrics).await?);
    }
    // Keep the directory id. Other nodes may be pledged to it (see `formation`), and only a reply
    // with the same id frees them to form or join another cluster.
    let earlier = survey.identity.as_ref().and_then(|it| it.directory);
    let again = || Some(SeekerState::again(earlier?, &member(config)));
    let kept = survey.seeking.or_else(again);
    let own = kept.as_ref().map(|kept| kept.directory);
    let plan = || {
        let storage = survey.storage?;
        let role = match decide(survey.state, peer_flags(config), NameHolder::Unknown) {
            StartDecision::Join => return Some(StartPlan::Join(storage, own)),
            StartDecision::Found => return Some(StartPlan::Found(storage, own)),
            StartDecision::Gather | StartDecision::Seek if config.non_voter => {
                FoundingRole::NonVoter
            }
            StartDecision::Gather => FoundingRole::Founder,
            StartDecision::Seek => FoundingRole::Joiner,
            _ => return None,
        };
        Some(StartPlan::Gather(storage, group(config)?, kept, role))
    };
    plan().context(survey.refusal)
}

/// Examines the directory. A healing whose new id was never used is undone first, and starts over.
async fn survey(
    config: &Config,
    directory: &DataDirectory,
    metrics: &Metrics,
) -> anyhow::Result<Survey> {
    let name = config.name_given.then_some(config.name.as_str());
    let survey = Survey::of(directory, name, metrics).await?;
    let is_unused = matches!(
        survey.state,
        DirectoryState::Invited | DirectoryState::Detached
    );
    let unused = survey
        .identity
        .as_ref()
        .filter(|it| is_unused && it.unconfirmed);
    let Some(healing) = unused.and_then(|it| HealingRecord::of(directory.path(), it)) else {
        return Ok(survey);
    };
    if let Some(storage) = survey.storage {
        storage.log.close().await;
    }
    let undone = directory.bring_back(&healing.folder);
    undone.context("cannot undo an interrupted healing")?;
    tracing::warn!("a healing was interrupted, and starts over");
    let mut survey = Survey::of(directory, name, metrics).await?;
    // Files of another time look intact if their bound could not be written.
    if let Some(storage) = survey.storage.take() {
        storage.log.close().await;
        let cause = if healing.ahead {
            FaultCause::Ahead
        } else {
            FaultCause::OlderCopy
        };
        survey.state = DirectoryState::Faulty;
        survey.lost = Some(IdFault::new(cause, healing.reason, healing.peers));
    }
    Ok(survey)
}

/// Persists an identity before it is used (invariant 10 of `conclave_core`). Afterwards the
/// previous identity can no longer be restored.
pub(super) fn save_identity(
    directory: Option<&DataDirectory>,
    identity: &Identity,
) -> anyhow::Result<()> {
    let Some(directory) = directory else {
        return Ok(());
    };
    directory
        .write_identity(identity)
        .context("cannot write the node's identity")?;
    directory
        .end_move()
        .context("cannot finish the move to another cluster")
}
