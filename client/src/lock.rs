//! Acquires a lock: joins its queue, and keeps the queue position through any node.

use std::fmt;
use std::mem::take;
use std::time::Duration;

use conclave_shared::{AcquireLock, LockGrant, LockInfo, LockProblem, limits};
use http::StatusCode;
use serde::Deserialize;
use serde_json::json;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::cluster::MAX_DURATION;
use crate::held::{Held, Session};
use crate::nested_locks::parse_guard;
use crate::outage::OutageReports;
use crate::renewals::{Renewal, Renewals, SessionOrigin, patience};
use crate::{Availability, Conclave, Error, ErrorKind, Request, Response, Result, uptime};

const DEFAULT_TTL: Duration = Duration::from_secs(15);
/// Longest time that the first request in the queue waits, and that later ones do.
const POLL_WAITS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(5));

/// The state of a client that waits for a lock.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Queued {
    /// The owner that has held the lock longest, if the response names it.
    pub holder: Option<String>,
    /// The queue position; 1 is next.
    pub position: u64,
}

type QueueHandler = Box<dyn FnMut(&Queued) + Send>;

/// A request for a lock that has not been sent yet.
#[must_use]
pub struct Acquire {
    cluster: Conclave,
    name: String,
    owner: Option<String>,
    limit: u16,
    ttl: Duration,
    wait: Duration,
    on_queued: QueueHandler,
    waits_for_cluster: bool,
    outages: OutageReports,
    origin: SessionOrigin,
}

#[derive(Deserialize)]
struct QueuedBody {
    lock: LockProblem,
}

impl Conclave {
    /// Begins a request for the lock `name`.
    ///
    /// The request never queues behind a holder that [guards](Self::guarded) this handle, such as a
    /// surrounding `conclave lock`. It tries once, and then fails with `lock_held`.
    pub fn lock(&self, name: &str) -> Acquire {
        Acquire {
            cluster: self.clone(),
            name: name.to_owned(),
            owner: None,
            limit: 1,
            ttl: DEFAULT_TTL,
            wait: MAX_DURATION,
            on_queued: Box::new(|_| ()),
            waits_for_cluster: false,
            outages: OutageReports::default(),
            origin: SessionOrigin::Unchecked,
        }
    }
}

impl Acquire {
    /// Sets the time after which the lock is free if its holder has died: 500 ms to 1 hour, 15 s by
    /// default.
    pub const fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = ttl;
        self
    }

    /// Sets the name that other clients see. Give each process its own: a cluster that has restarted
    /// empty tells sessions apart by it. Without one, this client also asks for the cluster's id
    /// after each renewal.
    pub fn owner(mut self, owner: &str) -> Self {
        self.owner = Some(owner.to_owned());
        self
    }

    /// Sets the most holders that this client accepts, itself included: 1, the default, to 1,000.
    ///
    /// The first waiter gets the lock when there are fewer holders than its own limit, and than the
    /// limit of every holder. Nobody passes it.
    pub const fn limit(mut self, limit: u16) -> Self {
        self.limit = limit;
        self
    }

    /// Takes the lock as a reader, with the highest [`limit`](Self::limit). A writer has the default.
    pub const fn shared(self) -> Self {
        self.limit(limits::LOCK_HOLDERS)
    }

    /// Gives up after this time, with the error `lock_held`. Zero only tries. The default has no limit.
    pub fn wait(mut self, wait: Duration) -> Self {
        self.wait = wait.min(MAX_DURATION);
        self
    }

    /// Keeps trying for the time of [`wait`](Self::wait) if the cluster is away or full at the
    /// start. A request that has reached the queue always does.
    pub const fn wait_for_cluster(mut self) -> Self {
        self.waits_for_cluster = true;
        self
    }

    /// Calls `handler` when the cluster is away during the wait or the renewals, and when it is back.
    pub fn on_outage(self, handler: impl Fn(Availability) + Send + Sync + 'static) -> Self {
        self.outages.set_handler(handler);
        self
    }

    /// Calls `handler` after about 1 s in the queue, and then every few seconds.
    pub fn on_queued(mut self, handler: impl FnMut(&Queued) + Send + 'static) -> Self {
        self.on_queued = Box::new(handler);
        self
    }

    /// Waits until the lock is granted. Dropping the future leaves the queue in the background,
    /// or with the TTL if no node has responded yet.
    ///
    /// # Errors
    ///
    /// The first request fails, or the time of [`wait`](Self::wait) is over.
    pub async fn acquire(self) -> Result<Held> {
        let held = self.acquire_unless(std::future::pending()).await?;
        Ok(held.expect("only a cancelled request has no lock"))
    }

    /// As [`acquire`](Self::acquire). When `cancelled` completes, leaves the queue and returns `None`.
    ///
    /// # Errors
    ///
    /// As [`acquire`](Self::acquire).
    pub async fn acquire_unless(
        mut self,
        cancelled: impl Future<Output = ()>,
    ) -> Result<Option<Held>> {
        let mut session = Session::new(self.cluster.clone(), self.name.clone());
        let (first_request, limit) = (Mutex::new(()), patience(self.ttl));
        let mut is_cancelled = false;
        let may_leave = async {
            cancelled.await;
            is_cancelled = true;
            // Only the first response names the session, without which the queue cannot be left.
            drop(tokio::time::timeout(limit, first_request.lock()).await);
        };
        let granted = tokio::select! {
            granted = self.queue(&mut session, &first_request) => granted.map(Some),
            () = may_leave => Ok(None),
        };
        let granted = if is_cancelled { Ok(None) } else { granted };
        if let Ok(Some((token, sent_at))) = granted {
            let renewal = Renewal {
                request: self.request(session.id.as_ref(), Duration::ZERO),
                ttl: self.ttl,
                token: Some(token),
                origin: self.origin,
            };
            let renewals = Renewals::start(renewal, sent_at, self.outages);
            return Ok(Some(Held::new(session, token, self.limit, renewals)));
        }
        // If this fails, the queue position ends with its TTL.
        drop(session.end(patience(self.ttl) * 2).await);
        granted.map(|_| None)
    }

    /// Returns the fencing token, and an [`uptime`] before the TTL began. Locks `first_request`
    /// during each request that has no session yet.
    async fn queue(
        &mut self,
        session: &mut Session,
        first_request: &Mutex<()>,
    ) -> Result<(u64, Duration)> {
        let end = Instant::now() + self.wait;
        let left = || end.saturating_duration_since(Instant::now());
        // The first request returns at once, because only its response has the session.
        let first = self.wait.min(Duration::from_millis(1));
        let (mut wait, mut poll, mut has_failed) = (first, POLL_WAITS.0, false);
        let (mut has_queued, mut outer) = (false, self.outer_tokens());
        loop {
            let has_waited = wait > first;
            let queue_time = if outer.is_empty() {
                wait
            } else {
                Duration::ZERO
            };
            let mut request = self.request(session.id.as_ref(), queue_time);
            if has_failed {
                request.timeout = request.timeout.min(left() + POLL_WAITS.0);
            }
            let unanswered = match session.id {
                None => Some(first_request.lock().await),
                Some(_) => None,
            };
            let sent = self.ask(request, session).await;
            drop(unanswered);
            let error = match sent {
                Ok(response) => {
                    let grant: LockGrant = response.json()?;
                    // After a wait, much of the TTL that this client can rely on is over.
                    if !has_waited || uptime() - response.sent_at < self.ttl / 20 {
                        return Ok((grant.token, response.sent_at));
                    }
                    wait = first;
                    continue;
                }
                Err(error) => error,
            };
            match queue_position(&error) {
                Some(_) if !outer.is_empty() => self.refuse_nested(take(&mut outer)).await?,
                Some(lock) => {
                    (self.waits_for_cluster, has_queued) = (true, true);
                    if has_waited && !left().is_zero() {
                        poll = POLL_WAITS.1;
                        let (holder, position) = (lock.holder.map(|it| it.owner), lock.position);
                        (self.on_queued)(&Queued { holder, position });
                    }
                }
                // The queue position has expired, or its session is now another client's.
                None if error.code() == Some("lock_lost") => session.id = None,
                // In an outage, a read-only node may be the only one that responds.
                None if (self.waits_for_cluster && error.is_retryable())
                    || (has_queued && error.code() == Some("read_only")) =>
                {
                    has_failed = true;
                    tokio::time::sleep(left().min(patience(self.ttl))).await;
                }
                None => return Err(error),
            }
            if left().is_zero() {
                return Err(error);
            }
            wait = match session.id {
                Some(_) => left().min(poll).min(self.ttl / 3).max(first),
                None => first,
            };
        }
    }

    /// Returns the fencing tokens of the handle's guards that have this lock's name.
    fn outer_tokens(&self) -> Vec<u64> {
        let guards = self.cluster.guards.iter().filter_map(|it| parse_guard(it));
        let same = guards.filter(|(name, _)| *name == self.name);
        same.map(|(_, token)| token).collect()
    }

    /// Fails if the lock is held under one of these tokens. A guard may also have ended, or be from
    /// another cluster, and then the request can queue.
    fn refuse_nested(&self, outer: Vec<u64>) -> impl Future<Output = Result<()>> + use<> {
        let request = self
            .cluster
            .request("GET", "/api/locks?show=true&level=consistent");
        let request = request.query("name", &self.name);
        Box::pin(async move {
            let lock: LockInfo = request.send().await?.json()?;
            if !lock.holders.iter().any(|it| outer.contains(&it.token)) {
                return Ok(());
            }
            let text = format!(
                "the surrounding command or guard holds the lock `{}`, so a wait might never end; \
                 take the lock only once, or use another name",
                lock.name
            );
            Err(Error::refused(StatusCode::LOCKED, "lock_held", &text))
        })
    }

    /// Sends a request for the lock, and keeps the session that the response names.
    async fn ask(&mut self, request: Request, session: &mut Session) -> Result<Response> {
        if session.id.is_none() && self.owner.is_none() {
            self.origin = SessionOrigin::Cluster(None);
        }
        let outages = self.waits_for_cluster.then(|| self.outages.clone());
        let sent = send(request, outages).await;
        let named = match &sent {
            Ok(response) => Some(response.json::<LockGrant>()?.session),
            Err(error) => queue_position(error).and_then(|lock| lock.session),
        };
        if named.is_some() {
            session.id = named;
            Box::pin(self.origin.check(&self.cluster, self.ttl)).await?;
        }
        sent
    }

    /// Returns a request for the lock. With a session, it renews that session. The route `…/renew`
    /// is not used, because a proxy may decode the name in its path.
    fn request(&self, session: Option<&String>, wait: Duration) -> Request {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let body = json!(AcquireLock {
            owner: self.owner.clone(),
            ttl_ms: Some(millis(self.ttl)),
            wait_ms: Some(millis(wait)),
            session: session.cloned(),
            limit: Some(self.limit.into()),
        });
        let request = self
            .cluster
            .request("POST", "/api/locks")
            .query("name", &self.name);
        let mut request = request
            .header("content-type", "application/json")
            .body(body.to_string());
        if session.is_some() {
            (request.is_repeatable, request.patience) = (true, patience(self.ttl));
            request.poll_time = wait;
            request.timeout += wait;
        }
        request
    }
}

fn queue_position(error: &Error) -> Option<LockProblem> {
    let body: QueuedBody = serde_json::from_str(error.json()?).ok()?;
    Some(body.lock)
}

/// Sends a request for the lock. Only one with a session can be repeated without an id.
/// `outages` is `None` if a failure ends the wait.
async fn send(request: Request, outages: Option<OutageReports>) -> Result<Response> {
    let (is_repeated, outages) = (outages.is_some(), outages.unwrap_or_default());
    let (poll_time, shared) = (request.poll_time, request.cluster.shared.clone());
    let call = Box::pin(async {
        if request.is_repeatable {
            request.send().await
        } else {
            request.send_once(None).await
        }
    });
    let sent = outages.during(poll_time, call).await;
    match sent.as_ref().map_err(|error| (error, error.code())) {
        Ok(_) | Err((_, Some("lock_held" | "lock_lost"))) => outages.report(Availability::Back),
        Err((error, _)) if error.is_retryable() => {
            // The attempts of other errors were reported as they failed.
            if error.kind == ErrorKind::Refused && is_repeated {
                (shared.on_retry)(error);
            }
            outages.report(Availability::Away);
        }
        Err(_) => {}
    }
    sent
}

impl fmt::Debug for Acquire {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Acquire").field(&self.name).finish()
    }
}
