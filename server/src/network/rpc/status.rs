//! Requests to a node that need not be in this node's membership: its status, a log entry, a probe of
//! this node's address, and a bare handshake.

use std::io;

use conclave_core::node::{EntryPresence, PeerReply, PeerRequest};
use conclave_core::raft::{ClusterId, EntryId, NodeId};
use conclave_shared::NodeStatus;

use crate::network::dial::connect::dial;
use crate::network::wire::{
    CallFrame, Connection, FirstFrame, Handshake, HelloAck, LocalNode, Purpose, ReplyFrame,
    receive, send,
};
use crate::network::{Addresses, Peers};

/// The sender's id in such a request. No member has it.
pub(in crate::network) const NO_MEMBER: NodeId = 0;

/// A member of any cluster, and its Raft address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PeerAddress {
    pub cluster: ClusterId,
    pub id: NodeId,
    pub raft: String,
}

/// Returns the status of `peer`. The caller sets the time limit.
///
/// # Errors
///
/// The node is unreachable, is not running, has another secret, or is another node.
pub(crate) async fn ask_status(peer: &PeerAddress, asker: LocalNode) -> io::Result<NodeStatus> {
    match call(peer, asker, PeerRequest::Status).await? {
        PeerReply::Status(json) => Ok(serde_json::from_slice(&json)?),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}

/// Asks a leader whether it has an entry. The caller sets the time limit.
///
/// # Errors
///
/// As [`ask_status`]. Or no quorum confirms the leader.
pub(crate) async fn ask_for_entry(
    leader: &PeerAddress,
    asker: LocalNode,
    entry: EntryId,
) -> io::Result<EntryPresence> {
    match call(leader, asker, PeerRequest::FindEntry(entry)).await? {
        PeerReply::Entry(presence) => Ok(presence),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}

/// Returns the Raft address that `peer` advertises. The caller sets the time limit.
///
/// # Errors
///
/// As [`ask_status`].
pub(crate) async fn ask_advertised_address(
    peer: &PeerAddress,
    asker: LocalNode,
) -> io::Result<String> {
    let (_, welcome) = connect(peer, asker).await?;
    Ok(welcome.sender.raft.ok_or(io::ErrorKind::InvalidData)?)
}

/// A running member that has accepted a connection for one request. The caller sets all time limits.
#[derive(Debug)]
pub(crate) struct ReachedMember(Connection);

impl ReachedMember {
    /// Connects to `peer`.
    ///
    /// # Errors
    ///
    /// As [`ask_status`].
    pub(crate) async fn connect(peer: &PeerAddress, asker: LocalNode) -> io::Result<Self> {
        let (connection, _) = connect(peer, asker).await?;
        Ok(Self(connection))
    }

    /// Returns the Raft address that the member lists for `id`, if a process answers for `id` there.
    ///
    /// # Errors
    ///
    /// The connection ends.
    pub(crate) async fn find_process(self, id: NodeId) -> io::Result<Option<String>> {
        match self.call(PeerRequest::FindProcess(id)).await? {
            PeerReply::Process(found_at) => Ok(found_at),
            _ => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    async fn call(mut self, request: PeerRequest) -> io::Result<PeerReply> {
        send(&mut self.0, &CallFrame { number: 0, request }).await?;
        let reply: ReplyFrame = receive(&mut self.0).await?;
        reply.result.map_err(io::Error::other)
    }
}

async fn call(peer: &PeerAddress, asker: LocalNode, request: PeerRequest) -> io::Result<PeerReply> {
    let member = ReachedMember::connect(peer, asker).await?;
    member.call(request).await
}

async fn connect(
    peer: &PeerAddress,
    asker: LocalNode,
) -> io::Result<(Connection, FirstFrame<HelloAck>)> {
    let local = LocalNode {
        cluster: peer.cluster,
        id: NO_MEMBER,
        ..asker
    };
    let hello = Handshake::new(Purpose::Forward, &local, peer.id);
    let (connection, answer) = dial(&peer.raft, &hello, &local).await?;
    if answer.message != HelloAck::Welcome {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    Ok((connection, answer))
}

impl Peers {
    /// Returns where the members are dialled.
    #[must_use]
    pub(crate) fn addresses(&self) -> &Addresses {
        self.dialler.addresses()
    }

    /// Makes a handshake, from which `peer` learns this member's address. The caller sets the time limit.
    ///
    /// # Errors
    ///
    /// The node is unreachable, or has another secret.
    pub(crate) async fn greet(&self, peer: &PeerAddress) -> io::Result<()> {
        let local = self.dialler.local();
        let hello = Handshake::new(Purpose::Forward, local, peer.id);
        dial(&peer.raft, &hello, local).await.map(drop)
    }
}
