//! Finds out whether a process answers for a member's id at one address.
//!
//! The answer can end a node for good. So a probe makes its own lookup and its own connection: the
//! cached addresses of a name, and those that a member has reported, may lead to a copy.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use conclave_core::raft::NodeId;
use futures::FutureExt as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::connect::greet;
use super::dns;
use crate::network::rpc::status::NO_MEMBER;
use crate::network::wire::{Handshake, HelloAck, LocalNode, Purpose, within};

/// Most probes at one time. A further probe waits within the time for its lookup.
const MAX_PROBES: usize = 16;
/// The time limits do not shrink with a `-round-trip` below the default.
const MIN_STALL_TIMEOUT: Duration = Duration::from_secs(1);

/// Probes addresses for one member. Clones share the limit.
#[derive(Debug, Clone)]
pub(in crate::network) struct Prober {
    local: LocalNode,
    permits: Arc<Semaphore>,
}

impl Prober {
    pub(in crate::network) fn new(member: &LocalNode) -> Self {
        // A node of another cluster or id neither logs nor records a caller without an id.
        let local = LocalNode {
            id: NO_MEMBER,
            process: None,
            ..member.clone()
        };
        Self {
            local,
            permits: Arc::new(Semaphore::new(MAX_PROBES)),
        }
    }

    /// Returns true if a running node of this cluster accepts a handshake for `id` at `address`.
    /// Takes at most 5 round trips for the lookup, 5 to connect, and 10 for the handshake.
    pub(in crate::network) async fn answers_at(&self, id: NodeId, address: &str) -> bool {
        let answered = self.probe(id, address).await;
        tracing::debug!(id, address, ?answered, "probed a member's address");
        answered.unwrap_or(false)
    }

    async fn probe(&self, id: NodeId, address: &str) -> io::Result<bool> {
        let limit = MIN_STALL_TIMEOUT.max(self.local.stall());
        // A starting node waits for the result, also if its listed address leads nowhere.
        let (found, _permit) = within(limit / 4, self.look_up(address)).await?;
        let stream = within(limit / 4, dns::race(&found)).await?;

        // With `-securing`, the handshake may dial again. It must not use the cached name.
        let connected_to = stream.peer_addr()?.to_string();
        let hello = Handshake::new(Purpose::Forward, &self.local, id);
        let greeting = Box::pin(greet(stream, &connected_to, &hello, &self.local));
        let (_, answer) = within(limit / 2, greeting).await?;

        // A node checks the cluster and the id before its welcome, and a starting node sends none.
        // A bare welcome is one zero byte, which another program could send too.
        Ok(answer.message == HelloAck::Welcome && answer.sender.raft.is_some())
    }

    async fn look_up(&self, address: &str) -> io::Result<(Vec<SocketAddr>, OwnedSemaphorePermit)> {
        let permit = self.permits.clone().acquire_owned().await;
        let permit = permit.map_err(io::Error::other)?;
        // A lookup blocks a thread and outlives the time limit, so it keeps the permit.
        let name = address.to_owned();
        let lookup = async move { (dns::resolve(&name).await, permit) };
        let (found, permit) = tokio::spawn(lookup.boxed()).await?;
        Ok((found?, permit))
    }
}

#[cfg(test)]
mod tests {
    use conclave_core::raft::ClusterId;
    use conclave_security::security::{MaybeTls, OpenTo};
    use tokio::net::TcpListener;

    use super::*;
    use crate::network::PeerServer;
    use crate::network::wire::{framed, receive_introduced, send_introduced};

    const CLUSTER: ClusterId = ClusterId([7; 16]);

    fn member(raft: &str, round_trip: Duration) -> LocalNode {
        LocalNode {
            cluster: CLUSTER,
            id: 1,
            raft: raft.to_owned(),
            round_trip,
            ..LocalNode::default()
        }
    }

    /// Returns a prober whose time limits no slow machine reaches.
    fn patient() -> Prober {
        Prober::new(&member("asked:1", Duration::from_secs(10)))
    }

    async fn listen() -> (TcpListener, String) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        (listener, format!("localhost:{port}"))
    }

    /// Probes for id 9 at a node that sends `answer`. It introduces itself unless `raft` is empty.
    async fn is_proof(answer: HelloAck, raft: &str) -> bool {
        let (listener, address) = listen().await;
        let serve = async {
            let mut connection = framed(MaybeTls::Left(listener.accept().await.unwrap().0));
            let first = receive_introduced::<Handshake>(&mut connection).await;
            let hello = first.unwrap().message;
            assert_eq!((hello.cluster, hello.from, hello.to), (CLUSTER, 0, 9));
            let local = member(raft, Duration::ZERO);
            let sent = send_introduced(&mut connection, &answer, &local).await;
            sent.unwrap();
        };
        let prober = patient();
        tokio::join!(prober.answers_at(9, &address), serve).0
    }

    #[tokio::test]
    async fn only_a_members_welcome_is_an_answer() {
        assert!(is_proof(HelloAck::Welcome, "n:1").await);
        assert!(!is_proof(HelloAck::Welcome, "").await);
        assert!(!is_proof(HelloAck::NotYet("".into()), "n:1").await);
        assert!(!is_proof(HelloAck::Refused("".into()), "n:1").await);
    }

    #[tokio::test]
    async fn a_starting_node_answers_for_no_id() {
        let (listener, address) = listen().await;
        let starting = PeerServer::start(vec![listener], "n:1", None, OpenTo::PrivateAddresses);
        assert!(!patient().probe(9, &address).await.unwrap());
        starting.stop().await;
    }

    #[tokio::test]
    async fn a_probe_gives_up_on_a_silent_address_and_on_a_full_limit() {
        let (_silent, address) = listen().await;
        let prober = Prober::new(&member("asked:1", Duration::ZERO));
        let error = prober.probe(9, &address).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);

        // Without the limit, this address would fail at once, with another error.
        let all = u32::try_from(MAX_PROBES).unwrap();
        let _taken = prober.permits.acquire_many(all).await.unwrap();
        let error = prober.probe(9, "no port").await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }
}
