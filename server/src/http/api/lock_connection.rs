//! Locks that are held by an open connection, as in Tansu.

use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use bytes::{Bytes, BytesMut};
use conclave_shared::api::lock::{HoldGranted, HoldLost, HoldPing, HoldQueued};
use futures::stream;
use http::request::Parts;

use super::locks::checked_owner;
use crate::gateway::Need;
use crate::http::error::Failure;
use crate::http::request::extract;
use crate::http::request::params::Params;
use crate::http::waiting::WaitPolicy;
use crate::http::{headers, sse};
use crate::node::ServiceError;
use crate::node::locks::{ClaimState, Hold};
use crate::serving::browser::cross_site;
use crate::serving::{ConnectionFlags, Edge};
use crate::state::{HolderInfo, LockName, Outcome};

/// How long bytes to the holder of a lock may stay unacknowledged.
const DEAD_CLIENT_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval of pings on a connection that holds a lock.
const PING: Duration = Duration::from_secs(5);

/// Acquires or queues for a lock, and keeps the session alive while the connection is open.
pub(super) async fn hold(
    edge: &Edge,
    name: LockName,
    request: &Parts,
    mut params: Params<'_>,
) -> Result<Response, Failure> {
    cross_site::check_claim(edge, &request.headers)?;
    let owner = params.take("owner")?;
    params.finish()?;
    let label = extract::header(&request.headers, &headers::CLIENT)?;
    let label = edge.given_label(label.map(Arc::from));
    let owner = checked_owner(owner.as_deref().or(label.as_deref()))?;
    if let Some(socket_options) = request.extensions.get::<ConnectionFlags>() {
        socket_options.detect_dead_client(DEAD_CLIENT_TIMEOUT);
    }
    edge.authorize(Need::Lock(&name))?;
    edge.check_changes()?;
    if edge.status_view().is_ok_and(|node| node.is_removed()) {
        return Err(ServiceError::Removed.into());
    }
    let patience = WaitPolicy::of(&request.headers);
    let open = open(edge.clone(), patience, name, owner);
    patience.answer(edge.clone(), open).await
}

/// Waits for the node to start, requests the lock and streams the session's events.
async fn open(
    edge: Edge,
    patience: WaitPolicy,
    name: LockName,
    owner: Arc<str>,
) -> Result<Response, Failure> {
    let hold = match patience {
        WaitPolicy::Short => {
            let lock = edge.lock(&name, patience.limit(&edge)).await?;
            lock.hold(owner).await?
        }
        WaitPolicy::Long => {
            let lock = edge.lock_once_led(&name).await?;
            lock.hold_once_led(owner).await?
        }
    };
    let connection = HoldConnection {
        edge,
        name,
        last_sent: SentState::Nothing,
        hold,
    };
    Ok(sse::response(stream::unfold(
        connection,
        |mut connection| async move {
            let piece = connection.next().await?;
            Some((piece, connection))
        },
    )))
}

/// An open connection and its lock session. The session ends when the connection closes.
struct HoldConnection {
    edge: Edge,
    name: LockName,
    last_sent: SentState,
    hold: Hold,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SentState {
    Nothing,
    Claim(ClaimState),
}

impl HoldConnection {
    async fn next(&mut self) -> Option<Bytes> {
        let mut out = BytesMut::new();
        let state = match self.last_sent {
            SentState::Nothing => {
                let state = self.write_first_event(&mut out);
                self.last_sent = SentState::Claim(state);
                return Some(out.freeze());
            }
            // The session has ended, so close the stream.
            SentState::Claim(ClaimState::Lost) => return None,
            SentState::Claim(state) => state,
        };
        let news = tokio::select! {
            news = self.hold.changed(state) => Some(news),
            () = tokio::time::sleep(PING) => None,
            () = self.edge.draining() => return None,
        };
        let session = self.hold.session().to_string();
        let name = &*self.name;
        match news {
            None | Some(ClaimState::Waiting) => {
                let now_ms = crate::runtime::clock::wall_ms();
                sse::event(&mut out, "ping", None, &HoldPing { now_ms });
            }
            Some(ClaimState::Holds { token }) => {
                let granted = HoldGranted {
                    name,
                    session,
                    token,
                };
                sse::event(&mut out, "granted", None, &granted);
            }
            Some(ClaimState::Lost) => {
                sse::event(&mut out, "lost", None, &HoldLost { name, session });
            }
        }
        if let Some(news) = news {
            self.last_sent = SentState::Claim(news);
        }
        Some(out.freeze())
    }

    fn write_first_event(&self, out: &mut BytesMut) -> ClaimState {
        let session = self.hold.session().to_string();
        let name = &*self.name;
        match self.hold.first() {
            Outcome::LockGranted { token, .. } => {
                let token = *token;
                let granted = HoldGranted {
                    name,
                    session,
                    token,
                };
                sse::event(out, "granted", None, &granted);
                ClaimState::Holds { token }
            }
            Outcome::LockQueued {
                position, holder, ..
            } => {
                let not_granted = HoldQueued {
                    name,
                    locked_by: holder.as_ref().map(|HolderInfo { owner, .. }| &**owner),
                    session,
                    position: *position,
                };
                sse::event(out, "not_granted", None, &not_granted);
                ClaimState::Waiting
            }
            // `hold` returns only the two outcomes above.
            _ => ClaimState::Lost,
        }
    }
}
