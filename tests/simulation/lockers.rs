//! Lock clients. They acquire locks with mixed limits, with or without queueing, then renew, release or
//! let their claims expire. They write with current and outdated fencing tokens, and record when they were
//! certain to hold a lock.

use std::time::{Duration, Instant};

use conclave_base::runtime::{self, clock};
use conclave_core::node::WriteRequest;
use conclave_core::node::locks::{ClaimRequest, ClaimState, Hold};
use conclave_core::raft::NodeId;
use conclave_state::{
    Guard, KeyCondition, LockLimit, LockName, Op, Outcome, Release, RequestId, SessionId,
};

use crate::random;
use crate::workload::{ATTEMPTS, PutOutcome, RequestEnd, SimClient, fate, put};

/// The locks that the clients compete for, and the limits of their claims.
const LOCKS: [(&str, &[u64]); 2] = [("lock/a", &[1]), ("lock/b", &[1, 2, 2, 3, 1_000])];
/// Claim TTLs, in milliseconds. Short, so that every claim ends within a run.
const TTLS_MS: [u64; 3] = [500, 800, LONGEST_TTL_MS];
/// Longest TTL of a claim that is not tied to a connection, in milliseconds.
pub(crate) const LONGEST_TTL_MS: u64 = 1_500;

/// An interval in which a client was certain to hold a lock.
#[derive(Debug, Clone)]
pub(crate) struct Tenure {
    pub(crate) lock: &'static str,
    pub(crate) limit: u64,
    pub(crate) token: u64,
    pub(crate) from: Instant,
    pub(crate) until: Instant,
}

/// A write that was guarded by a token.
#[derive(Debug)]
pub(crate) struct FencedWrite {
    pub(crate) key: String,
    /// Unique to this write.
    pub(crate) value: String,
    pub(crate) fate: PutOutcome,
}

/// The observations of all lock clients.
#[derive(Debug, Default)]
pub(crate) struct LockNotes {
    pub(crate) tenures: Vec<Tenure>,
    /// Token and session of each grant that a client received.
    pub(crate) grants: Vec<(u64, SessionId)>,
    pub(crate) guarded: Vec<FencedWrite>,
}

/// A simulated client that competes for locks.
pub(crate) struct Locker {
    client: SimClient,
    end: Instant,
}

/// A lock that was granted.
struct SimGrant {
    lock: &'static str,
    limit: u64,
    session: SessionId,
    token: u64,
    ttl: Duration,
    tenures: Vec<Tenure>,
}

impl SimGrant {
    /// Records the response to a request sent at `asked`. The claim is valid for one TTL from then.
    fn confirm(&mut self, asked: Instant) {
        self.tenures.push(Tenure {
            lock: self.lock,
            limit: self.limit,
            token: self.token,
            from: clock::now(),
            until: asked + self.ttl,
        });
    }

    /// Records that the client no longer considers itself the holder.
    fn give_up(&mut self) {
        let now = clock::now();
        for tenure in &mut self.tenures {
            tenure.until = tenure.until.min(now);
        }
    }
}

fn name(lock: &str) -> LockName {
    LockName::try_from(lock).expect("a lock's name")
}

fn lock_limit(limit: u64) -> LockLimit {
    LockLimit::new(limit).expect("a limit")
}

async fn rest(longest_ms: u64) {
    runtime::sleep(Duration::from_millis(random::below(longest_ms))).await;
}

impl Locker {
    pub(crate) const fn new(client: SimClient, end: Instant) -> Self {
        Self { client, end }
    }

    fn goes_on(&self) -> bool {
        clock::now() < self.end && !self.client.must_be_quiet()
    }

    /// Runs the client until the workload ends.
    pub(crate) async fn run(mut self) {
        while clock::now() < self.end {
            rest(150).await;
            if !self.goes_on() {
                continue;
            }
            let (lock, limits) = random::pick(&LOCKS);
            let limit = random::pick(limits);
            if random::once_in(5) {
                self.hold(lock, limit).await;
            } else {
                self.claim(lock, limit).await;
            }
        }
    }

    /// Requests a lock until it is granted or the client gives up.
    async fn claim(&mut self, lock: &'static str, limit: u64) {
        let ttl_ms = random::pick(&TTLS_MS);
        let wait_ms = if random::once_in(3) { 0 } else { 1_000 };
        let mut claimed = self.acquire(lock, limit, ttl_ms, None, wait_ms).await;
        while let Some((asked, outcome)) = claimed {
            match outcome {
                Outcome::LockGranted { session, token, .. } => {
                    self.note_grant(token, session);
                    let mut held = SimGrant {
                        lock,
                        limit,
                        session,
                        token,
                        ttl: Duration::from_millis(ttl_ms),
                        tenures: Vec::new(),
                    };
                    held.confirm(asked);
                    return self.use_it(held).await;
                }
                Outcome::LockQueued { session, .. } => match random::below(6) {
                    // Abandon the claim. It stays queued until its TTL expires.
                    0 => return,
                    1 => return self.release(lock, session).await,
                    _ if !self.goes_on() => return,
                    _ => {
                        claimed = self
                            .acquire(lock, limit, ttl_ms, Some(session), 1_000)
                            .await
                    }
                },
                Outcome::Rejected(_) => return,
                other => panic!("unexpected claim outcome: {other:?}"),
            }
        }
    }

    /// Claims a lock. Returns the time of the first attempt and the outcome.
    async fn acquire(
        &mut self,
        lock: &str,
        limit: u64,
        ttl_ms: u64,
        session: Option<SessionId>,
        longest_wait_ms: u64,
    ) -> Option<(Instant, Outcome)> {
        let id = self.client.next_id();
        let wait = Duration::from_millis(random::below(longest_wait_ms));
        let (asked, names_owner) = (clock::now(), random::once_in(2));
        for _ in 0..ATTEMPTS {
            let claim = ClaimRequest {
                lock: name(lock),
                owner: self.owner(),
                ttl_ms,
                session,
                wait,
                limit: session.is_none().then(|| lock_limit(limit)),
                names_owner,
            };
            let frame = framed(&id);
            let answer = self
                .client
                .ask(|node| async move { node.acquire(claim, frame).await });
            if let Some((_, Ok(answer))) = answer.await {
                return Some((asked, answer.value));
            }
            if !self.goes_on() {
                return None;
            }
            SimClient::pause().await;
        }
        None
    }

    /// Uses a granted lock, then releases it or lets it expire.
    async fn use_it(&mut self, mut held: SimGrant) {
        for _ in 0..random::below(5) {
            rest(300).await;
            if !self.goes_on() {
                break;
            }
            let goes_on = match random::below(3) {
                0 => self.renew(&mut held).await,
                _ => self.write_guarded(held.lock, held.token).await,
            };
            if !goes_on {
                break;
            }
        }
        let runs_out = random::once_in(2) && self.goes_on();
        if runs_out {
            // Simulate a client that stalls past its TTL, then writes with its outdated token.
            runtime::sleep(held.ttl).await;
            rest(1_000).await;
            self.write_guarded(held.lock, held.token).await;
        }
        if !runs_out || random::once_in(2) {
            held.give_up();
            self.release(held.lock, held.session).await;
        }
        self.client.notes.lock().locks.tenures.extend(held.tenures);
    }

    /// Renews a claim. Returns false if the claim may have been lost.
    async fn renew(&self, held: &mut SimGrant) -> bool {
        let op = Op::RenewLock {
            lock: name(held.lock),
            session: held.session,
        };
        let asked = clock::now();
        let request = WriteRequest::own(if random::once_in(2) {
            op.naming_owner(self.owner())
        } else {
            op
        });
        let answer = self
            .client
            .ask(|node| async move { node.write(request).await });
        let Some((_, Ok(answer))) = answer.await else {
            return false;
        };
        match answer.value {
            Outcome::LockGranted { session, token, .. } => {
                self.note_grant(token, session);
                held.confirm(asked);
                true
            }
            Outcome::Rejected(_) => false,
            other => panic!("unexpected renewal outcome: {other:?}"),
        }
    }

    async fn release(&mut self, lock: &str, session: SessionId) {
        let by = Release::Claim {
            session: Some(session),
            token: None,
        };
        let lock = name(lock);
        match self.client.send(Op::ReleaseLock { lock, by }, None).await {
            RequestEnd::Outcome(Outcome::LockReleased { .. } | Outcome::Rejected(_))
            | RequestEnd::Settled(_)
            | RequestEnd::Not
            | RequestEnd::Open => {}
            RequestEnd::Outcome(other) => panic!("unexpected release outcome: {other:?}"),
        }
    }

    /// Writes with a fencing token. Returns true only if the write was applied.
    async fn write_guarded(&mut self, lock: &str, token: u64) -> bool {
        let key = format!("guarded/{lock}");
        let value = self.client.next_id().as_str().to_owned();
        let guard = Guard {
            lock: name(lock),
            token,
        };
        let op = put(&key, &value, KeyCondition::default());
        let fate = fate(&self.client.send(op, Some(guard)).await);
        let is_applied = matches!(fate, PutOutcome::Applied { .. });
        let guarded = FencedWrite { key, value, fate };
        self.client.notes.lock().locks.guarded.push(guarded);
        is_applied
    }

    /// Holds a lock that is tied to a connection to one node.
    async fn hold(&mut self, lock: &'static str, limit: u64) {
        let (wanted, owner) = (name(lock), self.owner());
        let answer = self
            .client
            .ask(|node| async move { node.hold(wanted, owner, lock_limit(limit)).await });
        let Some((node, Ok(mut hold))) = answer.await else {
            return;
        };
        let number = self.process(node);
        let waited = Duration::from_millis(random::below(2_000));
        let granted = runtime::timeout(waited, hold.changed(ClaimState::Waiting)).await;
        if let Ok(ClaimState::Holds { token }) = granted
            && self.process(node) == number
        {
            self.note_grant(token, hold.session());
            let mut tenure = Tenure {
                lock,
                limit,
                token,
                from: clock::now(),
                until: clock::now(),
            };
            while self.goes_on() && !random::once_in(4) {
                self.write_guarded(lock, token).await;
                let holds = still_holds(&mut hold, token).await;
                if !holds || self.process(node) != number {
                    break;
                }
                tenure.until = clock::now();
            }
            self.client.notes.lock().locks.tenures.push(tenure);
        }
    }

    /// Returns the number of the process that serves a connection to a node.
    fn process(&self, node: NodeId) -> Option<u64> {
        let process = self.client.cluster.network.process(node);
        process.map(|process| process.number)
    }

    fn owner(&self) -> std::sync::Arc<str> {
        format!("client {}", self.client.number).into()
    }

    fn note_grant(&self, token: u64, session: SessionId) {
        self.client.notes.lock().locks.grants.push((token, session));
    }
}

/// Waits a moment, and returns whether a connection still has its lock.
async fn still_holds(hold: &mut Hold, token: u64) -> bool {
    let moment = Duration::from_millis(random::below(300));
    let changed = hold.changed(ClaimState::Holds { token });
    runtime::timeout(moment, changed).await.is_err()
}

/// Returns a request that only carries a claim's request id. `Op::Tick` is a placeholder.
fn framed(id: &RequestId) -> WriteRequest {
    WriteRequest {
        request_id: Some(id.clone()),
        ..WriteRequest::own(Op::Tick)
    }
}
