//! A lease that is renewed in the background, and revoked when its handle is dropped.

use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use tokio::runtime::Handle;

use crate::outage::OutageReports;
use crate::renewals::{Renewal, Renewals, SessionOrigin, patience};
use crate::{Availability, Conclave, Error, Result, WriteRequest};

/// A lease that this client renews. Dropping it revokes the lease in the background; before a
/// program ends, call [`revoke`](Self::revoke).
#[derive(Debug)]
pub struct HeldLease {
    cluster: Conclave,
    id: u64,
    renewals: Renewals,
    outages: OutageReports,
    is_revoked: bool,
}

impl Conclave {
    /// Grants a lease, and renews it at a third of `ttl`, which is 500 ms to 365 days.
    ///
    /// # Errors
    ///
    /// When the request fails. The cluster may still have granted a lease, which then expires unused.
    pub async fn hold_lease(&self, ttl: Duration) -> Result<HeldLease> {
        // The TTL may begin with the first attempt, even if a later one gets the response.
        let mut since = crate::uptime();
        let id = self.grant_lease(ttl).send().await?;
        // The cluster has got whole milliseconds.
        let ttl = Duration::new(ttl.as_secs(), ttl.subsec_millis() * 1_000_000);
        let mut request = self.lease_renewal(id);
        request.patience = patience(ttl);
        // After a slow grant, much of the TTL that this client can rely on is over.
        if crate::uptime() - since > ttl / 3 {
            since = request.send().await?.sent_at;
        }
        let renewal = Renewal {
            request,
            ttl,
            token: None,
            origin: SessionOrigin::Unchecked,
        };
        let outages = OutageReports::default();
        Ok(HeldLease {
            cluster: self.clone(),
            id,
            renewals: Renewals::start(renewal, since, outages.clone()),
            outages,
            is_revoked: false,
        })
    }
}

impl HeldLease {
    /// Calls `handler` when renewals have failed for a few seconds, and when one succeeds again.
    #[must_use]
    pub fn on_outage(self, handler: impl Fn(Availability) + Send + Sync + 'static) -> Self {
        self.outages.set_handler(handler);
        self
    }

    /// Returns the lease's id.
    #[must_use]
    pub const fn id(&self) -> u64 {
        self.id
    }

    /// Stores a key that ends with this lease. After the lease's end, the error is `lease_gone`.
    pub fn put(&self, key: &str, value: impl Into<Bytes>) -> WriteRequest {
        self.cluster.put(key, value).lease(self.id)
    }

    /// Returns the time for which the lease lasts at least, unless it is revoked. Zero after a loss.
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

    /// Completes when the lease is lost, which is no later than it can expire. A revocation by
    /// another client is noticed at the next renewal. A lost lease is not renewed again.
    pub async fn lost(&self) {
        self.expiring(Duration::ZERO).await;
    }

    /// Waits for the next attempt to renew the lease. Cancel safe.
    ///
    /// # Errors
    ///
    /// The lease is [lost](Self::lost) (`lease_gone`), or the attempt has failed and will be repeated.
    pub async fn next_renewal(&self) -> Result<()> {
        let lost = || Error::refused(StatusCode::NOT_FOUND, "lease_gone", "the lease was lost");
        self.renewals.next_result().await.ok_or_else(lost)?
    }

    /// Ends the lease, and deletes its keys.
    ///
    /// # Errors
    ///
    /// The lease has ended before (`lease_gone`), or no node responds. It then ends with its TTL.
    pub async fn revoke(mut self) -> Result<()> {
        self.is_revoked = true;
        self.revocation().send().await.map(drop)
    }

    /// It has no guard, because the keys must also go when a lock is lost.
    fn revocation(&self) -> WriteRequest {
        let within = self.renewals.time_for_release(self.cluster.shared.timeout);
        let request = self.cluster.lease_request("DELETE", self.id);
        WriteRequest::release(request.timeout(within))
    }
}

impl Drop for HeldLease {
    fn drop(&mut self) {
        if let (false, Ok(runtime)) = (self.is_revoked, Handle::try_current()) {
            runtime.spawn(self.revocation().send());
        }
    }
}
