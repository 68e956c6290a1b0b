//! Limits the sessions per peer. A peer that vanishes leaves half-open connections behind, which
//! must not use up the connection slots that it needs when it returns.

use std::future::Future;
use std::io;
use std::sync::Arc;

use conclave_core::raft::NodeId;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::network::rpc::status::NO_MEMBER;
use crate::network::wire::Purpose;

/// Maximum concurrent sessions per peer and purpose. Most purposes need one; control needs two, one
/// for heartbeats and one for votes.
const MAX_SESSIONS: usize = 4;
/// The same for all callers without an id together. Every member may be starting at once.
const MAX_SESSIONS_WITHOUT_ID: usize = 64;

#[derive(Debug)]
struct Session {
    from: NodeId,
    purpose: Purpose,
    end: CancellationToken,
}

/// The active sessions, oldest first; clones share them.
#[derive(Debug, Clone, Default)]
pub(super) struct Sessions(Arc<Mutex<Vec<Arc<Session>>>>);

impl Sessions {
    /// Runs a session. Aborts it with `ConnectionAborted` once too many newer sessions of the same
    /// peer and purpose have started. Cancel safe.
    pub(in crate::network) async fn run(
        &self,
        from: NodeId,
        purpose: Purpose,
        session: impl Future<Output = io::Result<()>>,
    ) -> io::Result<()> {
        let slot = self.enter(from, purpose);
        let ended = slot.session.end.run_until_cancelled(session).await;
        ended.unwrap_or_else(|| {
            let why = "the peer has newer connections";
            Err(io::Error::new(io::ErrorKind::ConnectionAborted, why))
        })
    }

    fn enter(&self, from: NodeId, purpose: Purpose) -> SessionSlot {
        let session = Arc::new(Session {
            from,
            purpose,
            end: CancellationToken::new(),
        });
        let mut all = self.0.lock();
        let same = |other: &&Arc<Session>| other.from == from && other.purpose == purpose;
        // A cancelled session may still be in the list.
        let others: Vec<_> = all.iter().filter(same).collect();
        let most = match from {
            NO_MEMBER => MAX_SESSIONS_WITHOUT_ID,
            _ => MAX_SESSIONS,
        };
        let surplus = (others.len() + 1).saturating_sub(most);
        for oldest in others.into_iter().take(surplus) {
            oldest.end.cancel();
        }
        all.push(session.clone());
        drop(all);
        SessionSlot {
            sessions: self.clone(),
            session,
        }
    }
}

/// A session's connection slot, released on drop.
struct SessionSlot {
    sessions: Sessions,
    session: Arc<Session>,
}

impl Drop for SessionSlot {
    fn drop(&mut self) {
        let mut all = self.sessions.0.lock();
        all.retain(|other| !Arc::ptr_eq(other, &self.session));
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    #[tokio::test]
    async fn the_oldest_of_a_peer_and_purpose_makes_room() {
        let sessions = Sessions::default();
        let begin = |from, purpose| {
            let sessions = sessions.clone();
            async move { sessions.run(from, purpose, pending()).await }
        };
        let oldest = tokio::spawn(begin(1, Purpose::Append));
        tokio::task::yield_now().await;
        let mut others = vec![tokio::spawn(begin(2, Purpose::Append))];
        others.push(tokio::spawn(begin(1, Purpose::Control)));
        for _ in 1..MAX_SESSIONS {
            others.push(tokio::spawn(begin(1, Purpose::Append)));
        }
        tokio::task::yield_now().await;
        assert!(!oldest.is_finished());
        others.push(tokio::spawn(begin(1, Purpose::Append)));
        let ended = oldest.await.unwrap().unwrap_err();
        assert_eq!(ended.kind(), io::ErrorKind::ConnectionAborted);
        assert!(others.iter().all(|other| !other.is_finished()));
        for other in others {
            other.abort();
            assert!(other.await.unwrap_err().is_cancelled());
        }
        assert!(sessions.0.lock().is_empty(), "a slot was not released");
    }
}
