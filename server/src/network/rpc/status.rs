//! Requests to a node that need not be in this node's membership: its status, and a bare handshake.

use std::io;

use conclave_shared::NodeStatus;

use crate::network::dial::connect::dial;
use crate::network::wire::{
    CallFrame, Handshake, HelloAck, LocalNode, Purpose, ReplyFrame, receive, send,
};
use crate::network::{Addresses, Peers};
use crate::node::{PeerReply, PeerRequest};
use crate::raft::{ClusterId, NodeId};

/// The sender's id in such a request. No member has it.
pub(in crate::network) const NO_MEMBER: NodeId = 0;

/// A member of any cluster, and its Raft address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerAddress {
    pub cluster: ClusterId,
    pub id: NodeId,
    pub raft: String,
}

/// Returns the status of `peer`. The caller sets the time limit.
///
/// # Errors
///
/// The node is unreachable, is not running, has another secret, or is another node.
pub async fn ask_status(peer: &PeerAddress, asker: LocalNode) -> io::Result<NodeStatus> {
    let local = LocalNode {
        cluster: peer.cluster,
        id: NO_MEMBER,
        ..asker
    };
    let hello = Handshake::new(Purpose::Forward, &local, peer.id);
    let (mut connection, answer) = dial(&peer.raft, &hello, &local).await?;
    if answer.message != HelloAck::Welcome {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    let call = CallFrame {
        number: 0,
        request: PeerRequest::Status,
    };
    send(&mut connection, &call).await?;
    match receive::<ReplyFrame>(&mut connection).await?.result {
        Ok(PeerReply::Status(json)) => Ok(serde_json::from_slice(&json)?),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}

impl Peers {
    /// Returns where the members are dialled.
    #[must_use]
    pub fn addresses(&self) -> &Addresses {
        self.dialler.addresses()
    }

    /// Makes a handshake, from which `peer` learns this member's address. The caller sets the time limit.
    ///
    /// # Errors
    ///
    /// The node is unreachable, or has another secret.
    pub async fn greet(&self, peer: &PeerAddress) -> io::Result<()> {
        let local = self.dialler.local();
        let hello = Handshake::new(Purpose::Forward, local, peer.id);
        dial(&peer.raft, &hello, local).await.map(drop)
    }
}
