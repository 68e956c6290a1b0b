//! A held lock: its session, its fenced writes and its release.

use std::time::Duration;

use bytes::Bytes;
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::renewals::Renewals;
use crate::request::escape;
use crate::{Conclave, Request, Result, WriteRequest};

/// A session that holds a lock or waits for it. Dropping it ends the session in the background.
#[derive(Debug)]
pub(crate) struct Session {
    cluster: Conclave,
    name: String,
    pub(crate) id: Option<String>,
}

impl Session {
    pub(crate) const fn new(cluster: Conclave, name: String) -> Self {
        Self {
            cluster,
            name,
            id: None,
        }
    }

    fn take_release(&mut self) -> Option<Request> {
        let request = self.cluster.request("DELETE", "/api/locks");
        Some(
            request
                .query("name", &self.name)
                .query("session", self.id.take()?),
        )
    }

    pub(crate) async fn end(&mut self, within: Duration) -> Result<()> {
        match self.take_release() {
            Some(request) => send_release(request.timeout(within)).await,
            None => Ok(()),
        }
    }
}

async fn send_release(request: Request) -> Result<()> {
    WriteRequest::release(request).respond().await.map(drop)
}

impl Drop for Session {
    fn drop(&mut self) {
        if let (Some(request), Ok(runtime)) = (self.take_release(), Handle::try_current()) {
            runtime.spawn(send_release(request));
        }
    }
}

/// A lock that this client holds and renews. Dropping it releases the lock in the background; before
/// a program ends, call [`release`](Self::release).
#[derive(Debug)]
pub struct Held {
    session: Session,
    token: u64,
    fenced: Conclave,
    renewals: Renewals,
}

impl Held {
    pub(crate) fn new(session: Session, token: u64, limit: u16, renewals: Renewals) -> Self {
        let guard = format!("{};token={token}", escape(&session.name));
        // Only the limit 1 proves that all earlier grants of this lock have ended.
        let fenced = if limit == 1 {
            session.cluster.guarded(&guard)
        } else {
            session.cluster.also_guarded(&guard)
        };
        Self {
            fenced,
            session,
            token,
            renewals,
        }
    }

    /// Returns the fencing token. Each holder has its own, and it rises with every grant. It is not a
    /// revision.
    #[must_use]
    pub const fn token(&self) -> u64 {
        self.token
    }

    /// Returns the value of the header `Conclave-Lock`, for [`Conclave::guarded`] and for curl.
    #[must_use]
    pub fn guard(&self) -> &str {
        self.fenced.guards.last().map_or("", String::as_str)
    }

    /// Returns a handle whose writes are applied only while this lock is held. A lock that is
    /// acquired through it is [nested](Conclave::guarded).
    #[must_use]
    pub const fn fenced(&self) -> &Conclave {
        &self.fenced
    }

    /// Stores a value, but only while this lock is held.
    pub fn put(&self, key: &str, value: impl Into<Bytes>) -> WriteRequest {
        self.fenced.put(key, value)
    }

    /// Returns the time for which this client certainly holds the lock, unless it is broken. Zero after a loss.
    #[must_use]
    pub fn time_left(&self) -> Duration {
        self.renewals.time_left()
    }

    /// Returns the [`uptime`](crate::uptime) at which [`time_left`](Self::time_left) ends, for
    /// another process that enforces it.
    #[must_use]
    pub fn deadline(&self) -> Duration {
        self.renewals.deadline()
    }

    /// Completes when at most `margin` is left, because renewals fail. With a third of the TTL, a
    /// holder has that time to stop. A margin of two thirds or more is reached before every renewal.
    pub async fn expiring(&self, margin: Duration) {
        self.renewals.expiring(margin).await;
    }

    /// Completes when the lock is lost. A broken lock is noticed at the next renewal.
    pub async fn lost(&self) {
        self.expiring(Duration::ZERO).await;
    }

    /// Releases the lock. Once the cluster has reported it as lost, nothing is sent.
    ///
    /// # Errors
    ///
    /// The lock was lost before (`lock_lost`), or no node responds. The lock then ends with its TTL.
    pub async fn release(mut self) -> Result<()> {
        let within = self.renewals.time_for_release(self.fenced.shared.timeout);
        self.take_release(within).await
    }

    fn take_release(&mut self, within: Duration) -> impl Future<Output = Result<()>> + use<> {
        let (request, token) = (self.session.take_release(), self.token);
        let (confirmed, deadline) = (self.renewals.confirm(within), Instant::now() + within);
        async move {
            let Some(request) = request else {
                return Ok(());
            };
            confirmed.await?;
            let left = deadline.saturating_duration_since(Instant::now());
            send_release(request.query("token", token).timeout(left)).await
        }
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        if let (Some(_), Ok(runtime)) = (&self.session.id, Handle::try_current()) {
            runtime.spawn(self.take_release(self.fenced.shared.timeout));
        }
    }
}
