//! The key of `conclave hold --keep-running`: it is stored again whenever its lease is lost.
//!
//! An outage never ends a registration. Only a refusal that waiting cannot change does.

use std::time::Duration;

use conclave_client::{Conclave, Error, ErrorKind, HeldLease, Result, WriteRequest, uptime};
use futures::future::join_all;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

use super::say;
use super::supervise::Supervised;

/// Longest time that the command waits for its key. An election is shorter.
const START_WAIT: Duration = Duration::from_secs(3);
/// Pause after a failed attempt to store the key.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// What `conclave hold` stores.
pub(super) struct KeyToHold {
    pub(super) key: String,
    pub(super) value: Vec<u8>,
    pub(super) content_type: Option<String>,
}

impl KeyToHold {
    pub(super) fn put(&self, lease: &HeldLease) -> WriteRequest {
        let put = lease.put(&self.key, self.value.clone());
        match &self.content_type {
            Some(content_type) => put.content_type(content_type),
            None => put,
        }
    }
}

/// A key that a background task keeps stored.
pub(super) struct Registration {
    /// `None` until the key has been stored or refused. A refusal is final.
    outcome: watch::Receiver<Option<Result<()>>>,
    /// Dropping this makes the task revoke its leases, and end.
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<()>>,
}

impl Registration {
    pub(super) fn start(cluster: Conclave, entry: KeyToHold, ttl: Duration) -> Self {
        let (report, outcome) = watch::channel(None);
        let (stop, stopped) = oneshot::channel::<()>();
        let mut registrar = Registrar {
            cluster,
            entry,
            ttl,
            stored: None,
            pending: None,
        };
        let task = tokio::spawn(async move {
            tokio::select! {
                refusal = Box::pin(registrar.keep(&report)) => {
                    report.send_replace(Some(Err(refusal)));
                }
                _ = stopped => {}
            }
            registrar.revoke().await
        });
        Self {
            outcome,
            stop,
            task,
        }
    }

    /// Waits until the key is stored, but only briefly. Fails if the cluster refuses it in that time.
    pub(super) async fn first_attempt(&self) -> Result<()> {
        let mut outcome = self.outcome.clone();
        drop(tokio::time::timeout(START_WAIT, outcome.wait_for(Option::is_some)).await);
        if self.outcome.borrow().is_none() {
            say("warning: going on without the key, which is stored as soon as possible");
        }
        self.refusal().map_or(Ok(()), Err)
    }

    /// Returns the error that has ended this registration.
    pub(super) fn refusal(&self) -> Option<Error> {
        let outcome = self.outcome.borrow().clone();
        outcome?.err()
    }
}

impl Supervised for Registration {
    const LOST: &str = HeldLease::LOST;
    const NOT_RELEASED: &str = HeldLease::NOT_RELEASED;

    fn deadline(&self) -> Duration {
        Duration::MAX
    }

    async fn expiring(&self, _margin: Duration) {
        let mut outcome = self.outcome.clone();
        drop(outcome.wait_for(|it| matches!(it, Some(Err(_)))).await);
    }

    async fn release(self) -> Result<()> {
        drop(self.stop);
        // A task that has panicked has dropped its leases, which revokes them.
        self.task.await.unwrap_or(Ok(()))
    }
}

struct Registrar {
    cluster: Conclave,
    entry: KeyToHold,
    ttl: Duration,
    /// The lease of the last successful put. A lost one may still exist in the cluster, so it is
    /// revoked only once the key has its next lease. Watchers then see no deletion.
    stored: Option<HeldLease>,
    /// The lease of a put that is under way, or has failed.
    pending: Option<HeldLease>,
}

impl Registrar {
    /// Keeps the key stored, and returns the refusal that ends this.
    async fn keep(&mut self, report: &watch::Sender<Option<Result<()>>>) -> Error {
        let key = self.entry.key.clone();
        loop {
            let (began, mut has_failed) = (uptime(), false);
            while let Err(error) = Box::pin(self.store()).await {
                if self.is_final(&error) {
                    return error;
                }
                if !has_failed {
                    say(&format!("cannot store `{key}`; still trying: {error}"));
                }
                has_failed = true;
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            if has_failed || self.stored.is_some() || uptime() - began >= START_WAIT {
                say(&format!("`{key}` is stored under a new lease"));
            }
            self.stored = self.pending.take();
            report.send_replace(Some(Ok(())));
            if let Some(lease) = &self.stored {
                lease.lost().await;
            }
            say(&format!(
                "warning: the lease of `{key}` was lost; storing the key again"
            ));
        }
    }

    async fn store(&mut self) -> Result<()> {
        let lease = self.cluster.hold_lease(self.ttl).await?;
        let put = self.entry.put(&lease);
        self.pending = Some(lease);
        put.send().await.map(drop)
    }

    fn is_final(&self, error: &Error) -> bool {
        match (error.kind(), error.code()) {
            // In an outage, a read-only node may be the only one that responds.
            (ErrorKind::Unavailable | ErrorKind::OutcomeUnknown, _)
            | (_, Some("lease_gone" | "disk_full" | "memory_full" | "read_only")) => false,
            (ErrorKind::Denied, _) => true,
            // Other refusals of a key that has been accepted before are the cluster's problem.
            _ => is_lock_lost(error) || self.stored.is_none(),
        }
    }

    async fn revoke(self) -> Result<()> {
        let leases = [self.pending, self.stored].into_iter().flatten();
        let revocations: Vec<_> = leases.map(HeldLease::revoke).collect();
        for result in join_all(revocations).await {
            match result {
                Err(error) if error.code() != Some("lease_gone") => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}

/// Returns true if a write was refused because a surrounding lock is lost.
pub(super) fn is_lock_lost(error: &Error) -> bool {
    matches!(error.code(), Some("lock_not_held" | "token_superseded"))
}
