//! Locks that are held by an open connection, as in Tansu.

use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use bytes::{Bytes, BytesMut};
use conclave_core::node::ServiceError;
use conclave_core::node::locks::{ClaimState, Hold, HoldError};
use conclave_shared::ErrorCode;
use conclave_shared::api::lock::{HoldGranted, HoldLost, HoldPing, HoldQueued};
use conclave_state::{HolderInfo, Key, LockLimit, LockName, Outcome};
use futures::stream;
use http::request::Parts;
use tokio::sync::{mpsc, oneshot};

use super::locks::{checked_limit, checked_owner};
use crate::gateway::Need;
use crate::http::error::Failure;
use crate::http::request::extract;
use crate::http::request::params::Params;
use crate::http::waiting::WaitPolicy;
use crate::http::{render, sse};
use crate::serving::browser::cross_site;
use crate::serving::{ConnectionFlags, Edge};

/// How long bytes to the holder of a lock may stay unacknowledged.
const DEAD_CLIENT_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval of pings on a connection that holds a lock.
const PING_INTERVAL: Duration = Duration::from_secs(5);
/// Longest wait for `lost` to be written, before the lock is released.
const LOST_WAIT: Duration = Duration::from_secs(1);
/// The connection is closed a second or more after its token ends, and `lost` must come first.
const TOKEN_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Room for `not_granted`, `granted`, `lost` and one ping, so that no event waits for the client.
const MAX_QUEUED_EVENTS: usize = 4;

/// Acquires or queues for a lock, and keeps the session alive while the connection is open.
pub(super) async fn hold(
    edge: &Edge,
    name: LockName,
    request: &Parts,
    mut params: Params<'_>,
) -> Result<Response, Failure> {
    cross_site::check_claim(edge, &request.headers)?;
    let owner = params.take("owner")?;
    let limit = checked_limit(params.take_number("limit")?)?;
    params.finish()?;
    let label = extract::client_label(&request.headers)?;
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
    let open = open(edge.clone(), patience, name, owner, limit);
    patience.answer(edge.clone(), open).await
}

/// Waits for the node to start, requests the lock and streams the session's events.
async fn open(
    edge: Edge,
    patience: WaitPolicy,
    name: LockName,
    owner: Arc<str>,
    limit: LockLimit,
) -> Result<Response, Failure> {
    // Each arm calls `draining` before the claim, so that a suspension during that write counts.
    let (draining, hold) = match patience {
        WaitPolicy::Short => {
            let lock = edge.lock(&name, patience.limit(&edge)).await?;
            (edge.draining(), lock.hold(owner, limit).await)
        }
        WaitPolicy::Long => {
            let lock = edge.lock_once_led(&name).await?;
            (edge.draining(), lock.hold_once_led(owner, limit).await)
        }
    };
    let hold = hold.map_err(|error| match error {
        HoldError::Service(error) => Failure::from(error),
        HoldError::Rejected(answer) => {
            render::rejected(&Key::bound(name.as_bytes()), answer.value, answer.meta)
        }
    })?;
    let (events, mut queue) = mpsc::channel(MAX_QUEUED_EVENTS);
    let connection = HoldConnection {
        edge: edge.clone(),
        name,
        hold,
        events,
    };
    let state = connection.send_first_event();
    // A body is not polled while its client does not read, so a task keeps the session.
    conclave_base::runtime::detach(connection.run(interruption(edge, draining), state));
    Ok(sse::response(stream::poll_fn(move |cx| {
        queue.poll_recv(cx)
    })))
}

/// Completes when the node stops, is detached or suspended, or the caller's token ends.
async fn interruption(edge: Edge, draining: impl Future<Output = ()>) {
    let token_ended = async {
        while !edge.refuses_stream() {
            tokio::time::sleep(TOKEN_CHECK_INTERVAL).await;
        }
    };
    tokio::select! {
        () = draining => {}
        () = token_ended, if edge.token().is_some() => {}
    }
}

fn frame(name: &str, data: &impl serde::Serialize) -> Bytes {
    let mut out = BytesMut::new();
    sse::event(&mut out, name, None, data);
    out.freeze()
}

/// An open connection and its lock session. The session ends when this is dropped.
struct HoldConnection {
    edge: Edge,
    name: LockName,
    hold: Hold,
    events: mpsc::Sender<Bytes>,
}

impl HoldConnection {
    async fn run(mut self, interruption: impl Future<Output = ()>, mut state: ClaimState) {
        let mut interruption = std::pin::pin!(interruption);
        while state != ClaimState::Lost {
            tokio::select! {
                biased;
                () = self.events.closed() => return,
                () = &mut interruption => match state {
                    ClaimState::Waiting => return,
                    _ => break,
                },
                changed = self.hold.changed(state) => {
                    state = changed;
                    if let ClaimState::Holds { token } = state {
                        // A lagging node learns of a grant before it applies an earlier revocation.
                        if self.edge.has_lost_access().await {
                            self.edge.record_stream_refusal(ErrorCode::Unauthenticated);
                            return;
                        }
                        self.send_granted(token);
                    }
                }
                () = tokio::time::sleep(PING_INTERVAL) => self.send_ping(),
            }
        }
        self.send_lost().await;
    }

    fn send(&self, event: Bytes) {
        // This fails only on a closed connection, which `run` notices.
        drop(self.events.try_send(event));
    }

    fn send_ping(&self) {
        if self.events.capacity() == MAX_QUEUED_EVENTS {
            let now_ms = conclave_base::runtime::clock::wall_ms();
            self.send(frame("ping", &HoldPing { now_ms }));
        }
    }

    fn send_granted(&self, token: u64) {
        let granted = HoldGranted {
            name: &*self.name,
            session: self.hold.session().to_string(),
            token,
        };
        self.send(frame("granted", &granted));
    }

    /// Returns once the event is written, or after [`LOST_WAIT`].
    async fn send_lost(&self) {
        let lost = HoldLost {
            name: &*self.name,
            session: self.hold.session().to_string(),
        };
        let (guard, written) = oneshot::channel::<()>();
        self.send(sse::guarded(frame("lost", &lost), guard));
        drop(tokio::time::timeout(LOST_WAIT, written).await);
    }

    fn send_first_event(&self) -> ClaimState {
        match self.hold.first() {
            &Outcome::LockGranted { token, .. } => {
                self.send_granted(token);
                ClaimState::Holds { token }
            }
            Outcome::LockQueued {
                position, holder, ..
            } => {
                let not_granted = HoldQueued {
                    name: &*self.name,
                    locked_by: holder.as_ref().map(|HolderInfo { owner, .. }| &**owner),
                    session: self.hold.session().to_string(),
                    position: *position,
                };
                self.send(frame("not_granted", &not_granted));
                ClaimState::Waiting
            }
            // `hold` returns only the two outcomes above.
            _ => ClaimState::Lost,
        }
    }
}
