//! A held lock: its renewals, its deadline and its release.
//!
//! The deadline is the TTL after the last successful renewal was *sent*. The cluster counts the TTL
//! from a later moment, so nobody else gets the lock before that deadline, unless the lock is broken.

use std::time::Duration;

use bytes::Bytes;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tokio_util::task::AbortOnDropHandle;

use crate::request::escape;
use crate::{Conclave, Request, Result, WriteRequest};

/// Returns the time after which a renewal goes to the next node too.
pub(crate) fn patience(ttl: Duration) -> Duration {
    (ttl / 6).min(Duration::from_secs(1))
}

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

    pub(crate) async fn end(&mut self, token: Option<u64>, within: Duration) -> Result<()> {
        let request = match (self.take_release(), token) {
            (None, _) => return Ok(()),
            (Some(request), Some(token)) => request.query("token", token),
            (Some(request), None) => request,
        };
        send_release(request.timeout(within)).await
    }
}

/// A release is named, because withdrawing it would only keep the lock longer.
async fn send_release(mut request: Request) -> Result<()> {
    let id = format!("{:032x}", rand::random::<u128>());
    request.patience = request.patience.min(request.timeout / 3);
    request.send_once(Some(id)).await.map(drop)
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
    deadline: watch::Receiver<Instant>,
    _renewals: AbortOnDropHandle<()>,
}

impl Held {
    pub(crate) fn start(
        session: Session,
        renewal: Request,
        token: u64,
        ttl: Duration,
        sent_at: Instant,
    ) -> Self {
        let (cluster, name) = (&session.cluster, &session.name);
        let (sender, deadline) = watch::channel(sent_at + ttl);
        Self {
            fenced: cluster.guarded(&format!("{};token={token}", escape(name))),
            session,
            token,
            deadline,
            _renewals: AbortOnDropHandle::new(tokio::spawn(renew(renewal, ttl, sender))),
        }
    }

    /// Returns the fencing token. It rises with every grant.
    #[must_use]
    pub const fn token(&self) -> u64 {
        self.token
    }

    /// Returns the value of the header `Conclave-Lock`, for [`Conclave::guarded`] and for curl.
    #[must_use]
    pub fn guard(&self) -> &str {
        self.fenced.guard.as_deref().unwrap_or_default()
    }

    /// Returns a handle whose writes are applied only while this lock is held.
    #[must_use]
    pub const fn fenced(&self) -> &Conclave {
        &self.fenced
    }

    /// Stores a value, but only while this lock is held.
    pub fn put(&self, key: &str, value: impl Into<Bytes>) -> WriteRequest {
        self.fenced.put(key, value)
    }

    /// Returns the time for which nobody else can get the lock, unless it is broken. Zero after a loss.
    #[must_use]
    pub fn time_left(&self) -> Duration {
        self.deadline
            .borrow()
            .saturating_duration_since(Instant::now())
    }

    /// Completes when at most `margin` is left, because renewals fail. With a third of the TTL, a
    /// holder has that time to stop. A margin of two thirds or more is reached before every renewal.
    pub async fn expiring(&self, margin: Duration) {
        let mut deadline = self.deadline.clone();
        while self.time_left() > margin {
            tokio::select! {
                () = tokio::time::sleep(self.time_left().saturating_sub(margin)) => {}
                Ok(()) = deadline.changed() => {}
            }
        }
    }

    /// Completes when the lock is lost. A broken lock is noticed at the next renewal.
    pub async fn lost(&self) {
        self.expiring(Duration::ZERO).await;
    }

    /// Releases the lock.
    ///
    /// # Errors
    ///
    /// The lock was lost before (`lock_lost`), or no node responds. The lock then ends with its TTL.
    pub async fn release(mut self) -> Result<()> {
        let timeout = self.fenced.shared.timeout;
        let within = timeout.min(self.time_left().max(Duration::from_secs(1)));
        self.session.end(Some(self.token), within).await
    }
}

/// Renews at a third of the TTL, until the lock is lost.
async fn renew(request: Request, ttl: Duration, deadline: watch::Sender<Instant>) {
    let mut due = *deadline.borrow() - ttl * 2 / 3;
    loop {
        sleep_until(due).await;
        let end = *deadline.borrow();
        let left = end.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return;
        }
        match request.clone().timeout(left).send().await {
            // A loss is final, even if this process was only frozen before it read the response.
            Ok(_) if Instant::now() >= end => return,
            Ok(response) => {
                deadline.send_replace(response.sent_at + ttl);
                due = response.sent_at + ttl / 3;
            }
            Err(error) if error.code() == Some("lock_lost") => {
                deadline.send_replace(Instant::now());
                return;
            }
            Err(_) => due = Instant::now() + patience(ttl),
        }
    }
}
