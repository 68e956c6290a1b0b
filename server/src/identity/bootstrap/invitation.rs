//! Joins a cluster: asks to be added, and starts the node with the identity from the invitation.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use conclave_base::runtime::clock;
use conclave_core::formation::DirectoryId;
use conclave_core::node::{Invitation, VotingMode};
use conclave_core::storage::{Formation, Identity, Storage};
use tokio::sync::{mpsc, oneshot};

use super::identity::save_identity;
use super::join::{self, JoinOptions};
use super::predecessor;
use crate::identity::parts::NodeParts;
use crate::network::{InviteHandler, WaitingNode};
use crate::running::{RunningNode, member, voting_mode};

/// How long to wait, after a failed join request, for a membership that contains this node anyway.
const MEMBERSHIP_WAIT: Duration = Duration::from_secs(5);

/// An invitation and the channel for its result.
struct PendingInvite {
    invitation: Invitation,
    reply: oneshot::Sender<Result<(), String>>,
}

/// Requests to join, persists the identity from the invitation, and starts the node with it.
///
/// # Errors
///
/// The cluster refuses this node, or the join times out.
pub(crate) async fn join(
    parts: &NodeParts<'_>,
    storage: &Storage,
    through: JoinOptions<'_>,
    directory: Option<DirectoryId>,
) -> Result<RunningNode, NotJoined> {
    let accept = async |_: &Invitation| Ok(storage.clone());
    join_with(parts, accept, through, directory, voting_mode(parts.config)).await
}

/// As [`join()`]. `accept` refuses the invitation, or returns the empty storage for it.
pub(super) async fn join_with(
    parts: &NodeParts<'_>,
    accept: impl AsyncFnOnce(&Invitation) -> Result<Storage, NotJoined>,
    through: JoinOptions<'_>,
    directory: Option<DirectoryId>,
    voting: VotingMode,
) -> Result<RunningNode, NotJoined> {
    let (invite, mut invitations) = mpsc::channel::<PendingInvite>(1);
    parts.peers.wait_for_invitation(WaitingNode {
        member: member(parts.config),
        voting,
        adopt: take_invitations(invite),
    });
    let until = clock::now() + through.limit;
    let asking = async {
        if through.awaits_predecessor {
            Box::pin(predecessor::ask(parts, through)).await
        } else {
            join::ask(parts.config, through).await
        }
    };
    tokio::pin!(asking);
    let first = tokio::select! {
        biased;
        invited = invitations.recv() => Ok((invited, false)),
        answer = &mut asking => match answer {
            // A cluster always invites a node before adding it.
            Ok(()) => Ok((invitations.recv().await, true)),
            Err(error) => Err(error.into()),
        },
    };
    let (invited, has_answered) = first.map_err(NotJoined::Uninvited)?;
    let invited = invited.context("the Raft listener stopped");
    let PendingInvite { invitation, reply } = invited.map_err(NotJoined::Uninvited)?;
    let storage = accept(&invitation).await?;
    let leader = invitation.leader.clone();
    let adopted = adopt(parts, storage, invitation, directory).await;
    let started = adopted.map_err(NotJoined::NotStarted)?;
    // If the leader has gone meanwhile, the join is retried below or at the next start.
    drop(reply.send(Ok(())));
    if !has_answered {
        // Also watch the membership: someone else's join request may have added this node, or the
        // response may be lost.
        let again = |limit| join::ask(parts.config, JoinOptions { limit, ..through });
        let answer = join::ask_on(asking, started.node.added(), again, until).await;
        if let Err(error) = answer
            && tokio::time::timeout(MEMBERSHIP_WAIT, started.node.added())
                .await
                .is_err()
        {
            let why = "its join was not finished";
            parts.presence.elsewhere(why);
            started.stop(parts.peers, why).await;
            return Err(NotJoined::Unfinished(error.into()));
        }
    }
    tracing::info!(%leader, "joined through `{leader}` and catching up");
    Ok(started)
}

/// How far a failed join has got.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotJoined {
    /// Nothing was written.
    #[error("{0:#}")]
    Uninvited(anyhow::Error),
    /// The new identity could not be saved or started.
    #[error("{0:#}")]
    NotStarted(anyhow::Error),
    /// The node has run with its new identity, and has stopped.
    #[error("{0:#}")]
    Unfinished(anyhow::Error),
}

fn take_invitations(invite: mpsc::Sender<PendingInvite>) -> InviteHandler {
    let gone = || "the node has abandoned this join".to_owned();
    Arc::new(move |invitation| {
        let invite = invite.clone();
        Box::pin(async move {
            let (reply, replied) = oneshot::channel();
            invite
                .send(PendingInvite { invitation, reply })
                .await
                .map_err(|_closed| gone())?;
            replied.await.map_err(|_closed| gone())?
        })
    })
}

async fn adopt(
    parts: &NodeParts<'_>,
    storage: Storage,
    invitation: Invitation,
    directory: Option<DirectoryId>,
) -> anyhow::Result<RunningNode> {
    let identity = Identity {
        format: conclave_state::FIRST_FORMAT,
        cluster: invitation.cluster,
        id: invitation.id,
        name: parts.config.name.clone(),
        formation: Formation::Joined,
        directory,
        founding: None,
        unconfirmed: true,
    };
    save_identity(parts.directory, &identity)?;
    parts.presence.member(&identity);
    parts.start(storage, identity).await
}
