//! Join requests and invitations, through which a new node gets its id.
//!
//! The new node sends a join request to any member. The leader dials the node and checks that it is
//! empty and waiting. The leader then allocates an id through the log and sends it in an
//! *invitation*. So a node is added only at a reachable address, and only once. If the leader dies
//! midway, the next leader adds the node under the same id.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use conclave_core::node::{InvitedNode, JoinOutcome, JoinRequest, MakeInvitation, ServiceError};
use conclave_core::raft::{Member, NodeId};
use conclave_security::security::{NodeSecurity, is_secret_mismatch};

use crate::network::dial::connect::dial;
use crate::network::wire::{
    HANDSHAKE_TIMEOUT, Handshake, HelloAck, Invite, InviteReply, JoinFrame, JoinReply, LocalNode,
    Purpose, receive, send, within,
};

/// Time allowed for the invited node to persist its identity and start Raft.
const ADOPT_WAIT: Duration = Duration::from_secs(10);

/// Runs on the leader; see [`conclave_core::node::PeerClient::invite`].
pub(super) async fn invite(
    local: LocalNode,
    raft_address: String,
    make: MakeInvitation,
) -> Result<(Member, NodeId), ServiceError> {
    let not_waiting = |reason: String| ServiceError::NotWaiting {
        raft: raft_address.clone(),
        reason,
    };
    let hello = Handshake::new(Purpose::Invite, &local, 0);
    let (mut connection, answer) = within(HANDSHAKE_TIMEOUT, dial(&raft_address, &hello, &local))
        .await
        .map_err(|error| not_waiting(format!("cannot connect: {error}")))?;
    let (member, has) = match answer.message.clone() {
        HelloAck::Waiting(member) => (member, None),
        HelloAck::Invited(member, id) => (member, Some(id)),
        HelloAck::Refused(reason) | HelloAck::NotYet(reason) => {
            return Err(not_waiting(reason.text));
        }
        HelloAck::Welcome => return Err(not_waiting("unexpected handshake reply".to_owned())),
    };
    if let Some(reason) = answer.sender.too_old(&member.name) {
        return Err(ServiceError::InvalidArgument(reason.text));
    }
    let joining = InvitedNode {
        member: member.clone(),
        id: has,
        voting: answer.sender.voting(),
    };
    let invitation = make(joining).await?;
    let id = invitation.id;
    if has.is_some() {
        return Ok((member, id));
    }
    let adopt = async {
        send(&mut connection, &Invite(invitation)).await?;
        receive(&mut connection).await
    };
    match within(ADOPT_WAIT, adopt).await {
        Ok(InviteReply::Adopted) => Ok((member, id)),
        Ok(InviteReply::Refused(reason)) => Err(not_waiting(reason)),
        Err(error) => Err(not_waiting(format!(
            "it did not accept the invitation: {error}"
        ))),
    }
}

/// Why a join request to one address failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AskError {
    /// No usable response: retry, or try another address.
    #[error("{0}")]
    Unreachable(io::Error),
    /// A member answered and refused.
    #[error(transparent)]
    Refused(ServiceError),
}

/// Sends a join request to a member over the peer protocol. Runs on the new node.
///
/// # Errors
///
/// The address is unreachable or is not a Conclave node, or the cluster refuses the join.
pub(crate) async fn ask_to_join(
    address: &str,
    request: &JoinRequest,
    limit: Duration,
    security: Option<&Arc<NodeSecurity>>,
) -> Result<JoinOutcome, AskError> {
    let local = LocalNode {
        name: request.name.clone(),
        security: security.cloned(),
        ..LocalNode::default()
    };
    let ask = async {
        let hello = Handshake::new(Purpose::Join, &local, 0);
        let (mut connection, answer) = dial(address, &hello, &local).await?;
        match answer.message {
            HelloAck::Welcome => {}
            // The protocol versions differ, or this node lacks the secret. A retry would not help.
            HelloAck::Refused(reason) => {
                return Ok(Err(ServiceError::InvalidArgument(reason.text)));
            }
            HelloAck::NotYet(reason) => {
                return Err(io::Error::new(io::ErrorKind::ConnectionRefused, reason));
            }
            HelloAck::Waiting(other) | HelloAck::Invited(other, _) => {
                let reason = format!(
                    "`{}` at that address is itself waiting to join a cluster",
                    other.name
                );
                return Err(io::Error::new(io::ErrorKind::ConnectionRefused, reason));
            }
        }
        send::<JoinFrame>(&mut connection, request).await?;
        receive::<JoinReply>(&mut connection).await
    };
    match within(limit, ask).await {
        Ok(Ok(joined)) => Ok(joined),
        Ok(Err(refusal)) => Err(AskError::Refused(refusal)),
        Err(error) if is_secret_mismatch(&error) => Err(AskError::Refused(
            ServiceError::InvalidArgument(error.to_string()),
        )),
        Err(error) => Err(AskError::Unreachable(error)),
    }
}
