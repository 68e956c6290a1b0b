//! The key of `conclave hold --keep-running`: it is checked after each renewal, and stored again if
//! it is gone.
//!
//! An outage never ends a registration. Only a refusal that waiting cannot change does. The first
//! write replaces any key, such as that of a crashed predecessor. Later ones replace only a key under
//! one of this process's leases.
//!
//! The key is removed only by revoking those leases, which cannot delete another process's key.

mod service_check;

use std::sync::Arc;
use std::time::Duration;

use conclave_client::{
    Availability, Conclave, Error, ErrorKind, HeldLease, ReadLevel, Result, WriteRequest,
};
use futures::future::{join, join_all};
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::notices::Notices;
use super::say;
use super::supervise::Supervised;

pub(crate) use service_check::ServiceCheck;

/// Longest time that the command waits for its key. An election is shorter.
const START_WAIT: Duration = Duration::from_secs(3);
/// Longest time that a signal to stop waits for the key's removal.
const STOP_WAIT: Duration = Duration::from_secs(1);
/// Pause after a failed attempt to store or remove the key.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// Most earlier leases that are kept because the key may still be under one of them.
const MAX_EARLIER_LEASES: usize = 8;

/// What `conclave hold` stores.
pub(crate) struct KeyToHold {
    pub(crate) key: String,
    pub(crate) value: Vec<u8>,
    pub(crate) content_type: Option<String>,
}

impl KeyToHold {
    pub(crate) fn put(&self, lease: &HeldLease) -> WriteRequest {
        let put = lease.put(&self.key, self.value.clone());
        match &self.content_type {
            Some(content_type) => put.content_type(content_type),
            None => put,
        }
    }
}

/// A key that a background task keeps stored.
pub(crate) struct Registration {
    /// `None` until the key has been stored or refused. A refusal is final. The task's end closes
    /// the channel.
    outcome: watch::Receiver<Option<Result<()>>>,
    /// Lets the checks begin.
    started: Arc<Notify>,
    /// Makes the task revoke its leases, and end.
    stop: CancellationToken,
    task: JoinHandle<Result<()>>,
    notices: Notices,
}

impl Registration {
    pub(crate) fn start(
        cluster: Conclave,
        entry: KeyToHold,
        ttl: Duration,
        check: Option<ServiceCheck>,
        notices: Notices,
    ) -> Self {
        let (report, outcome) = watch::channel(None);
        let (started, stop) = (Arc::new(Notify::new()), CancellationToken::new());
        let (start, stopped) = (started.clone(), stop.clone());
        let mut registrar = Registrar {
            cluster,
            entry,
            ttl,
            notices: notices.clone(),
            lease: None,
            earlier_leases: Vec::new(),
            unrevoked: Vec::new(),
            key: KeyState::NeverStored,
        };
        let task = tokio::spawn(async move {
            let keep = Box::pin(async {
                let Some(check) = &check else {
                    return Box::pin(registrar.keep(&report)).await;
                };
                start.notified().await;
                Box::pin(registrar.keep_while_healthy(check, &report)).await
            });
            tokio::select! {
                refusal = keep => {
                    report.send_replace(Some(Err(refusal)));
                }
                () = stopped.cancelled() => {}
            }
            Box::pin(registrar.revoke()).await
        });
        Self {
            outcome,
            started,
            stop,
            task,
            notices,
        }
    }

    /// Waits until the key is stored, but only briefly. Fails if the cluster refuses it in that time.
    pub(crate) async fn first_attempt(&self) -> Result<()> {
        let mut outcome = self.outcome.clone();
        drop(tokio::time::timeout(START_WAIT, outcome.wait_for(Option::is_some)).await);
        if self.outcome.borrow().is_none() {
            let reason = self.notices.take_reason();
            let reason = reason.map_or_else(String::new, |error| format!(": {error}"));
            let text =
                format!("going on without the key, which is stored as soon as possible{reason}");
            if !self.notices.begin_trouble(&text) {
                say(&text);
            }
        }
        self.refusal().map_or(Ok(()), Err)
    }

    /// Returns the error that has ended this registration.
    pub(crate) fn refusal(&self) -> Option<Error> {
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
        // A service that has left the registry may take any time to stop.
        if self.stop.is_cancelled() && self.refusal().is_none() {
            std::future::pending::<()>().await;
        }
    }

    fn note_start(&self) {
        self.started.notify_one();
    }

    /// Removes the key. A slow revocation goes on while the service stops.
    async fn before_stop(&self) {
        if !self.stop.is_cancelled() {
            self.stop.cancel();
            let mut outcome = self.outcome.clone();
            drop(tokio::time::timeout(STOP_WAIT, outcome.wait_for(|_| false)).await);
        }
    }

    async fn release(self) -> Result<()> {
        self.stop.cancel();
        // A task that has panicked has dropped its leases, which revokes them.
        self.task.await.unwrap_or(Ok(()))
    }
}

/// What the registrar last saw of its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum KeyState {
    NeverStored,
    /// The key is under the present lease.
    Stored,
    /// The key is gone, or under an earlier lease.
    Lost,
    /// Another process has written the key.
    Taken,
}

struct Registrar {
    cluster: Conclave,
    entry: KeyToHold,
    ttl: Duration,
    notices: Notices,
    lease: Option<HeldLease>,
    /// These may still exist in the cluster, so they are revoked only once the key has its next
    /// lease. Watchers then see no deletion.
    earlier_leases: Vec<HeldLease>,
    /// The leases whose revocation the cluster has not confirmed. They are not renewed.
    unrevoked: Vec<u64>,
    key: KeyState,
}

impl Registrar {
    /// Keeps the key stored while the check succeeds, and returns the refusal that ends this.
    async fn keep_while_healthy(
        &mut self,
        check: &ServiceCheck,
        report: &watch::Sender<Option<Result<()>>>,
    ) -> Error {
        Box::pin(check.until_started()).await;
        loop {
            tokio::select! {
                refusal = Box::pin(self.keep(report)) => return refusal,
                () = Box::pin(check.until_unhealthy()) => {}
            }
            Box::pin(self.withdraw()).await;
            Box::pin(check.until_healthy()).await;
        }
    }

    /// Removes the key, also across an outage: its TTL may be long.
    async fn withdraw(&mut self) {
        self.note_lost();
        let mut has_waited = false;
        while let Err(error) = Box::pin(self.revoke()).await {
            let key = &self.entry.key;
            if !is_temporary(&error) {
                say(&format!(
                    "warning: cannot remove `{key}`, which ends with its TTL: {error}"
                ));
                self.unrevoked.clear();
                return;
            }
            let text = format!("cannot remove `{key}`; still trying: {error}");
            self.notices.begin_trouble(&text);
            has_waited = true;
            tokio::time::sleep(RETRY_DELAY).await;
        }
        if has_waited {
            self.notices.end_outage();
        }
    }

    /// Keeps the key stored, and returns the refusal that ends this.
    async fn keep(&mut self, report: &watch::Sender<Option<Result<()>>>) -> Error {
        loop {
            let Err(error) = Box::pin(self.repair()).await else {
                report.send_replace(Some(Ok(())));
                self.wait_for_renewal().await;
                continue;
            };
            if self.is_final(&error) {
                return error;
            }
            // The next attempt finds out who has written the key.
            if error.code() != Some("precondition_failed") {
                let key = &self.entry.key;
                let text = format!("cannot store `{key}`; still trying: {error}");
                self.notices.begin_trouble(&text);
            }
            if error.code() == Some("lease_gone") {
                self.retire_lease();
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Returns after a successful renewal, or when the lease must be replaced.
    async fn wait_for_renewal(&mut self) {
        while let Some(lease) = &self.lease
            && let Err(error) = lease.next_renewal().await
        {
            match error.code() {
                Some("lease_gone") => return,
                // The token has a new name, and the lease belongs to the old one.
                Some("forbidden") => self.retire_lease(),
                _ => {}
            }
        }
    }

    fn retire_lease(&mut self) {
        if self.earlier_leases.len() == MAX_EARLIER_LEASES {
            self.earlier_leases.remove(0);
        }
        // Its renewals may go on failing, which is no trouble.
        let lease = self.lease.take().map(|it| it.on_outage(|_| ()));
        self.earlier_leases.extend(lease);
        self.note_lost();
    }

    fn note_lost(&mut self) {
        if self.key == KeyState::Stored {
            self.key = KeyState::Lost;
        }
    }

    /// Replaces a lost lease, and brings the key under the lease unless another process has it.
    async fn repair(&mut self) -> Result<()> {
        if self
            .lease
            .as_ref()
            .is_some_and(|it| it.time_left().is_zero())
        {
            let key = &self.entry.key;
            let text = format!("the lease of `{key}` was lost; storing the key again");
            self.notices.begin_trouble(&text);
            self.retire_lease();
        }
        let lease = match &mut self.lease {
            Some(lease) => lease,
            none => none.insert(grant(&self.cluster, self.ttl, &self.notices).await?),
        };
        let (id, put) = (lease.id(), self.entry.put(lease));
        if self.key == KeyState::NeverStored {
            put.send().await?;
            self.note_stored();
            return Ok(());
        }

        // A stale read could show a key that is gone, or miss this process's last write.
        let read = self
            .cluster
            .get(&self.entry.key)
            .level(ReadLevel::Consistent);
        let Some(record) = read.await? else {
            self.note_missing();
            put.create().send().await?;
            self.note_stored();
            return Ok(());
        };
        let is_earlier = |lease: &HeldLease| record.lease == Some(lease.id());
        if self.earlier_leases.iter().any(is_earlier) {
            put.if_revision(record.mod_revision).send().await?;
        } else if record.lease != Some(id) {
            self.note_taken();
            return Ok(());
        }
        self.note_stored();
        Ok(())
    }

    fn note_missing(&mut self) {
        if self.key == KeyState::Stored {
            self.key = KeyState::Lost;
            let text = format!("`{}` was deleted; storing it again", self.entry.key);
            self.notices.begin_trouble(&text);
        }
    }

    fn note_taken(&mut self) {
        self.earlier_leases.clear();
        if std::mem::replace(&mut self.key, KeyState::Taken) != KeyState::Taken {
            // This is news even during other trouble.
            self.notices.end_trouble();
            let key = &self.entry.key;
            let text =
                format!("another process has written `{key}`; waiting until that key is gone");
            self.notices.begin_trouble(&text);
        }
    }

    fn note_stored(&mut self) {
        let has_new_lease = !std::mem::take(&mut self.earlier_leases).is_empty();
        let before = std::mem::replace(&mut self.key, KeyState::Stored);
        if before == KeyState::Stored {
            return self.notices.end_outage();
        }
        let (key, had_trouble) = (&self.entry.key, self.notices.end_trouble());
        if before != KeyState::NeverStored && !has_new_lease {
            say(&format!("`{key}` is stored again"));
        } else if has_new_lease || had_trouble {
            say(&format!("`{key}` is stored under a new lease"));
        }
    }

    fn is_final(&self, error: &Error) -> bool {
        if is_temporary(error) || error.code() == Some("lease_gone") {
            return false;
        }

        // While the key is stored, there is time to replace the token.
        if error.kind() == ErrorKind::Denied {
            return self.key != KeyState::Stored;
        }

        // Other refusals of a key that has been accepted before are the cluster's problem.
        is_lock_lost(error) || self.key == KeyState::NeverStored
    }

    /// Revokes all leases. After a failure or a cancellation, the next call tries them again.
    async fn revoke(&mut self) -> Result<()> {
        let mut repeated = Vec::new();
        for id in &self.unrevoked {
            repeated.push(self.cluster.revoke_lease(*id).send());
        }
        let mut leases = std::mem::take(&mut self.earlier_leases);
        leases.extend(self.lease.take());
        self.unrevoked.extend(leases.iter().map(HeldLease::id));
        let first: Vec<_> = leases.into_iter().map(HeldLease::revoke).collect();
        let (first, repeated) = join(join_all(first), join_all(repeated)).await;
        for result in first
            .into_iter()
            .chain(repeated.into_iter().map(|it| it.map(drop)))
        {
            match result {
                Err(error) if error.code() != Some("lease_gone") => return Err(error),
                _ => {}
            }
        }
        self.unrevoked.clear();
        Ok(())
    }
}

fn is_temporary(error: &Error) -> bool {
    // In an outage, a read-only node may be the only one that responds.
    error.is_retryable() || error.code() == Some("read_only")
}

/// Returns a lease whose failing renewals begin trouble. Only a check of the key ends it.
async fn grant(cluster: &Conclave, ttl: Duration, notices: &Notices) -> Result<HeldLease> {
    let (lease, notices) = (cluster.hold_lease(ttl).await?, notices.clone());
    Ok(lease.on_outage(move |availability| {
        if availability == Availability::Away {
            notices.begin_outage();
        }
    }))
}

/// Returns true if a write was refused because a surrounding lock is lost.
pub(crate) fn is_lock_lost(error: &Error) -> bool {
    matches!(error.code(), Some("lock_not_held" | "token_superseded"))
}
