//! Reverse connections for one-way firewalls. A member that cannot dial its leader sends its
//! requests over a connection that the leader opened.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use conclave_core::node::PeerHandler;
use conclave_core::raft::NodeId;
use futures::stream::{FuturesUnordered, StreamExt};
use futures::{FutureExt, future};
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};
use tokio_util::sync::CancellationToken;

use super::call_server::serve_calls;
use crate::network::Peers;
use crate::network::wire::{Connection, HANDSHAKE_TIMEOUT, Purpose};

/// Pause before reconnecting.
const RECONNECT_DELAY: Duration = Duration::from_secs(1);

/// The newest unused callback connection from each member; clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Callbacks(Arc<CallbackPool>);

#[derive(Debug, Default)]
struct CallbackPool {
    connections: Mutex<BTreeMap<NodeId, Connection>>,
    offered: Notify,
}

impl Callbacks {
    pub(in crate::network) fn offer(&self, from: NodeId, connection: Connection) {
        self.0.connections.lock().insert(from, connection);
        self.0.offered.notify_waiters();
    }

    /// Takes the callback connection opened by a member, unless the connection has closed.
    fn take(&self, of: NodeId) -> Option<Connection> {
        let mut connection = self.0.connections.lock().remove(&of)?;
        // The peer sends nothing unsolicited, so a readable connection has closed.
        connection
            .next()
            .now_or_never()
            .is_none()
            .then_some(connection)
    }

    async fn wait(&self, of: NodeId) -> Connection {
        loop {
            let offered = self.0.offered.notified();
            if let Some(connection) = self.take(of) {
                return connection;
            }
            offered.await;
        }
    }

    /// Waits for the direct connection. Falls back to a callback connection after `head_start` or
    /// on failure.
    pub(super) async fn beside(
        &self,
        direct: impl Future<Output = io::Result<Connection>>,
        head_start: Duration,
        of: NodeId,
    ) -> io::Result<Connection> {
        let mut direct = std::pin::pin!(direct);
        match tokio::time::timeout(head_start, &mut direct).await {
            Ok(Ok(connection)) => return Ok(connection),
            Ok(Err(error)) => return self.take(of).ok_or(error),
            Err(_elapsed) => {}
        }
        tokio::select! {
            connected = direct => connected.or_else(|error| self.take(of).ok_or(error)),
            connection = self.wait(of) => Ok(connection),
        }
    }
}

/// While this node is the leader, opens callback connections to members and serves their requests.
/// `returned` yields each member that replies to a heartbeat on a new connection.
pub(crate) async fn offer_callbacks(
    peers: Peers,
    handler: Arc<dyn PeerHandler>,
    leads: impl Fn() -> bool,
    mut returned: mpsc::Receiver<NodeId>,
) {
    let (peers, leads) = (&peers, &leads);
    let mut asked_by = BTreeSet::new();
    let mut sessions = FuturesUnordered::new();
    loop {
        let ended = async {
            match sessions.next().await {
                Some(member) => member,
                None => future::pending().await,
            }
        };
        let returned = tokio::select! {
            member = returned.recv() => member,
            member = ended => {
                asked_by.remove(&member);
                continue;
            }
        };
        let Some(member) = returned else { return };
        if asked_by.insert(member) {
            let handler = handler.clone();
            sessions.push(async move {
                // The first reply may arrive before `leads` shows the election.
                loop {
                    answer(peers, member, handler.clone()).await;
                    tokio::time::sleep(RECONNECT_DELAY).await;
                    if !leads() {
                        break member;
                    }
                }
            });
        }
    }
}

/// Connects to a member and serves its requests until the connection closes.
async fn answer(peers: &Peers, member: NodeId, handler: Arc<dyn PeerHandler>) {
    let dialler = &peers.dialler;
    let connected = dialler.connect(member, None, Purpose::Callback, HANDSHAKE_TIMEOUT);
    let ended = match connected.await {
        Ok(connection) => serve_calls(connection, member, handler, &CancellationToken::new()).await,
        Err(error) => Err(error),
    };
    if let Err(error) = ended {
        tracing::debug!(%error, member, "callback connection failed");
    }
}
