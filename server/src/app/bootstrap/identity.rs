//! Plans a start from the data directory and the flags, and saves a new identity.

use anyhow::Context as _;

use super::decision::{DirectoryState, PeerFlags, StartDecision, decide};
use super::healing::LostData;
use super::survey::{Survey, open};
use crate::app::parts::{group, member};
use crate::config::Config;
use crate::formation::{DirectoryId, Group, SeekerState};
use crate::metrics::Metrics;
use crate::storage::{DataDirectory, HealingRecord, Identity, Storage};

/// A [`StartDecision`], with what is needed to carry it out. A `DirectoryId` is present if an earlier,
/// unfinished start has already given the data directory an id.
pub(in crate::app) enum StartPlan {
    Resume(Storage, Identity),
    Join(Storage, Option<DirectoryId>),
    Gather(Storage, Group, Option<SeekerState>),
    Found(Storage, Option<DirectoryId>),
    Heal(Identity, LostData),
}

impl StartPlan {
    /// Returns the identity of a node that is already a member.
    pub(in crate::app) const fn identity(&self) -> Option<&Identity> {
        match self {
            Self::Resume(_, identity) | Self::Heal(identity, _) => Some(identity),
            Self::Join(..) | Self::Gather(..) | Self::Found(..) => None,
        }
    }

    /// Returns true if the start may still fail because of the node's own data.
    pub(in crate::app) const fn depends_on_data(&self) -> bool {
        match self {
            Self::Heal(_, lost) => !lost.is_older_copy,
            _ => self.identity().is_some(),
        }
    }
}

fn peer_flags(config: &Config) -> PeerFlags {
    match group(config) {
        _ if !config.join.is_empty() => PeerFlags::Join,
        Some(group) if group.needs_others() => PeerFlags::Group,
        Some(_) => PeerFlags::GroupOfOne,
        None => PeerFlags::Absent,
    }
}

fn refuse_founding_non_voter(config: &Config, decision: StartDecision) -> anyhow::Result<()> {
    let lists_only_itself = matches!(group(config), Some(Group::List(list)) if list.len() == 1);
    let would_found =
        decision == StartDecision::Found || decision == StartDecision::Gather && lists_only_itself;
    anyhow::ensure!(
        !(config.non_voter && would_found),
        "-non-voter: a read replica cannot found a cluster. Name the other nodes with -join or \
         -cluster, or find them with -discover"
    );
    Ok(())
}

/// Reads the data directory, and plans the start.
///
/// # Errors
///
/// The disk fails, or the node must not start. The message names the next step.
pub(in crate::app) async fn load(
    config: &Config,
    directory: Option<&DataDirectory>,
    metrics: &Metrics,
) -> anyhow::Result<StartPlan> {
    let mut survey = match directory {
        Some(directory) => survey(config, directory, metrics).await?,
        None => Survey {
            storage: Some(Storage::in_memory()),
            ..Survey::new(DirectoryState::Empty, String::new())
        },
    };
    let decision = decide(survey.state, peer_flags(config));
    refuse_founding_non_voter(config, decision)?;
    if let Some(directory) = directory
        && survey.state == DirectoryState::NeverAdded
        && decision != StartDecision::Stop
    {
        // If the process restarts before the node has a new id, these files are moved back.
        let left = directory
            .set_aside()
            .context("cannot move the files of an unfinished join to a `left-N` folder")?;
        tracing::warn!(
            "the cluster never added this node: moved its files to `{}`, joining again",
            left.display()
        );
        survey.storage = Some(open(directory, None, metrics).await?);
    }
    // Keep the directory id. Other nodes may be pledged to it (see `formation`), and only a reply
    // with the same id frees them to form or join another cluster.
    let earlier = survey.identity.as_ref().and_then(|it| it.directory);
    let again = || Some(SeekerState::again(earlier?, &member(config)));
    let kept = survey.seeking.or_else(again);
    let own = kept.as_ref().map(|kept| kept.directory);
    let plan = || {
        Some(match decision {
            StartDecision::Resume => StartPlan::Resume(survey.storage?, survey.identity?),
            StartDecision::Join => StartPlan::Join(survey.storage?, own),
            StartDecision::Gather => StartPlan::Gather(survey.storage?, group(config)?, kept),
            StartDecision::Found => StartPlan::Found(survey.storage?, own),
            StartDecision::Heal => StartPlan::Heal(survey.identity?, survey.lost?),
            StartDecision::Stop => return None,
        })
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
        DirectoryState::Invited | DirectoryState::NeverAdded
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
    // An older copy looks intact if its bound could not be written.
    if let Some(storage) = survey.storage.take() {
        storage.log.close().await;
        survey.state = DirectoryState::OlderCopy;
        survey.lost = Some(LostData {
            reason: healing.reason,
            is_older_copy: true,
            members: healing.peers,
        });
    }
    Ok(survey)
}

/// Persists an identity before it is used (invariant 10 in `docs/architecture.md`). Afterwards the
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
