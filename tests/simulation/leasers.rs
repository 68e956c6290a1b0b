//! Lease clients. They put keys under a lease, renew it, and then revoke it, abandon it or watch it
//! expire.

use std::time::{Duration, Instant};

use conclave_base::runtime::{self, clock};
use conclave_core::node::{Node, ReadOptions, ServiceError};
use conclave_shared::ReadLevel;
use conclave_state::{
    KeyCondition, LeaseAccess, LeaseId, LeaseRefusal, Lifetime, Op, Outcome, Rejection,
    StoredOutcome,
};

use crate::workload::{RequestEnd, SimClient, put};
use crate::{lease_checks, random};

/// The prefix of all keys of lease clients.
pub(crate) const LEASED: &str = "leased/";
/// Lease TTLs, in milliseconds. Short, so that every lease ends within a run.
const TTLS_MS: [u64; 3] = [500, 900, 1_500];
/// Keys per client. Few, so that most puts overwrite a key, often one of the previous lease.
const KEYS: u64 = 4;
/// Longest wait before a client's first grant, in milliseconds.
const FIRST_GRANT_MS: u64 = 4_000;

/// What a client knows about one of its leases.
#[derive(Debug, Clone)]
pub(crate) struct LeaseRecord {
    pub(crate) id: LeaseId,
    /// One TTL after the last acknowledged grant or renewal was sent.
    pub(crate) promised: Instant,
    /// When the client first learned that the lease had ended without a revocation.
    pub(crate) seen_gone: Option<Instant>,
}

/// The observations of all lease clients.
#[derive(Debug, Default)]
pub(crate) struct LeaseNotes {
    pub(crate) leases: Vec<LeaseRecord>,
    pub(crate) renewals: u64,
    /// Violations in the states that clients read.
    pub(crate) wrong: Vec<String>,
}

/// A simulated client that uses one lease at a time.
pub(crate) struct Leaser {
    client: SimClient,
    end: Instant,
    grants: u64,
}

/// A lease that was granted.
struct SimLease {
    record: LeaseRecord,
    ttl: Duration,
    /// A log index at which the lease was known to exist.
    known_at: Option<u64>,
}

impl SimLease {
    fn note_gone(&mut self) {
        self.record.seen_gone.get_or_insert_with(clock::now);
    }

    const fn access(&self) -> LeaseAccess {
        LeaseAccess {
            id: self.record.id,
            user: None,
        }
    }
}

async fn rest(longest_ms: u64) {
    runtime::sleep(Duration::from_millis(random::below(longest_ms))).await;
}

impl Leaser {
    pub(crate) const fn new(client: SimClient, end: Instant) -> Self {
        Self {
            client,
            end,
            grants: 0,
        }
    }

    fn goes_on(&self) -> bool {
        clock::now() < self.end && !self.client.must_be_quiet()
    }

    /// Runs the client until the workload ends.
    pub(crate) async fn run(mut self) {
        rest(FIRST_GRANT_MS).await;
        while clock::now() < self.end {
            rest(150).await;
            if self.goes_on()
                && let Some(mut lease) = self.grant().await
            {
                self.keep(&mut lease).await;
                self.finish(&mut lease).await;
                self.client.notes.lock().leases.leases.push(lease.record);
            }
        }
    }

    async fn grant(&mut self) -> Option<SimLease> {
        self.grants += 1;
        let own_id = LeaseId(self.client.number << 32 | self.grants);
        let op = Op::GrantLease {
            id: random::once_in(2).then_some(own_id),
            ttl_ms: random::pick(&TTLS_MS),
            owner: None,
        };
        let sent = clock::now();
        let (RequestEnd::Outcome(Outcome::LeaseGranted { id, ttl_ms })
        | RequestEnd::Settled(StoredOutcome::LeaseGranted { id, ttl_ms })) =
            self.client.send(op, None).await
        else {
            return None;
        };
        let ttl = Duration::from_millis(ttl_ms);
        let record = LeaseRecord {
            id,
            promised: sent + ttl,
            seen_gone: None,
        };
        Some(SimLease {
            record,
            ttl,
            known_at: None,
        })
    }

    /// Writes keys and renews the lease for a while. A client that has seen the end goes on, because
    /// its requests must then be refused.
    async fn keep(&mut self, lease: &mut SimLease) {
        for _ in 0..=random::below(12) {
            if !self.goes_on() {
                return;
            }
            match random::below(8) {
                0..=2 => self.write(lease, Lifetime::Lease(lease.record.id)).await,
                3 => self.write(lease, Lifetime::Forever).await,
                _ => self.renew(lease).await,
            }
            if random::once_in(4) {
                self.snapshot().await;
            }
            rest(250).await;
            self.look(lease).await;
        }
    }

    async fn finish(&mut self, lease: &mut SimLease) {
        match random::below(4) {
            0 if self.goes_on() => {
                let revoke = Op::RevokeLease(lease.access());
                if is_gone(&self.client.send(revoke, None).await) {
                    lease.note_gone();
                }
            }
            // The next lease takes keys from this one before it expires.
            1 => {}
            _ => {
                while lease.record.seen_gone.is_none() && clock::now() < self.end + lease.ttl {
                    rest(30).await;
                    self.look(lease).await;
                }
            }
        }
    }

    async fn write(&mut self, lease: &mut SimLease, lifetime: Lifetime) {
        let key = format!("{LEASED}{}/{}", self.client.number, random::below(KEYS));
        let mut op = put(&key, "v", KeyCondition::default());
        if let Op::Put { put, .. } = &mut op {
            put.lifetime = lifetime;
        }
        if is_gone(&self.client.send(op, None).await) {
            lease.note_gone();
        }
    }

    async fn renew(&self, lease: &mut SimLease) {
        let (sent, access) = (clock::now(), lease.access());
        let renew = |node: Node| async move { node.renew_lease(access).await };
        match self.client.ask(renew).await {
            Some((_, Ok(answer))) => {
                lease.record.promised = sent + lease.ttl;
                lease.known_at.get_or_insert(answer.meta.applied_index);
                self.client.notes.lock().leases.renewals += 1;
            }
            Some((_, Err(ServiceError::Lease(LeaseRefusal::Gone(_))))) => lease.note_gone(),
            Some((_, Err(_))) | None => {}
        }
    }

    /// Makes a node build a snapshot, so that restarts and lagging followers load live leases.
    async fn snapshot(&self) {
        let cluster = &self.client.cluster;
        if let Some(process) = cluster.network.process(random::pick(&cluster.ids())) {
            // The node may have crashed meanwhile.
            drop(process.consensus.build_snapshot().await);
        }
    }

    /// Reads one node's state. A `stale` read also reaches a node that has just loaded a snapshot.
    async fn look(&self, lease: &mut SimLease) {
        let options = ReadOptions::level(ReadLevel::Stale);
        let asked = self
            .client
            .ask(|node| async move { node.view(&options).await });
        let Some((_, Ok(answer))) = asked.await else {
            return;
        };
        let view = answer.value;
        if view.state.leases().get(lease.record.id).is_some() {
            lease.known_at.get_or_insert(view.applied_index);
        } else if lease.known_at.is_some_and(|at| at <= view.applied_index) {
            lease.note_gone();
        }
        let wrong = lease_checks::key_without_lease(&view);
        self.client.notes.lock().leases.wrong.extend(wrong);
    }
}

const fn is_gone(end: &RequestEnd) -> bool {
    matches!(
        end,
        RequestEnd::Outcome(Outcome::Rejected(Rejection::Lease(LeaseRefusal::Gone(_))))
            | RequestEnd::Settled(StoredOutcome::LeaseRefused(LeaseRefusal::Gone(_)))
    )
}
