//! An empty node's side of an invitation; `rpc/join.rs` has the leader's side.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use conclave_core::node::{Invitation, VotingMode};
use conclave_core::raft::Member;
use futures::future::BoxFuture;

use crate::network::wire::{
    Connection, HelloAck, Invite, InviteReply, LocalNode, receive, send, send_introduced, within,
};

/// Longest wait for the invitation. The leader first commits an id for this node.
const INVITATION_WAIT: Duration = Duration::from_secs(30);

/// Accepts an invitation: persists the identity, starts Raft, and completes once Raft is running.
pub(crate) type InviteHandler =
    Arc<dyn Fn(Invitation) -> BoxFuture<'static, Result<(), String>> + Send + Sync>;

/// An empty node that waits for a leader's invitation.
#[derive(Clone)]
pub(crate) struct WaitingNode {
    pub member: Member,
    pub voting: VotingMode,
    pub adopt: InviteHandler,
}

impl std::fmt::Debug for WaitingNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WaitingNode")
            .field("member", &self.member)
            .finish_non_exhaustive()
    }
}

impl WaitingNode {
    /// Serves an invite connection.
    pub(super) async fn answer_invitation(&self, mut connection: Connection) -> io::Result<()> {
        let local = LocalNode {
            voting: self.voting,
            ..LocalNode::default()
        };
        send_introduced(
            &mut connection,
            &HelloAck::Waiting(self.member.clone()),
            &local,
        )
        .await?;
        let Invite(invitation) = within(INVITATION_WAIT, receive(&mut connection)).await?;
        let reply = match (self.adopt)(invitation).await {
            Ok(()) => InviteReply::Adopted,
            Err(reason) => InviteReply::Refused(reason),
        };
        send(&mut connection, &reply).await
    }
}
