//! Key-value clients. They write, read at all levels and increment counters, and record each result
//! with its time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use conclave_base::runtime::{self, clock};
use conclave_core::node::{Answer, Node, ReadOptions, Routing, ServiceError, WriteRequest};
use conclave_core::raft::NodeId;
use conclave_shared::ReadLevel;
use conclave_state::{
    Guard, Key, KeyCondition, Op, Outcome, Put, Record, Rejection, RequestId, StoredOutcome,
};
use parking_lot::Mutex;

use crate::cluster::SimCluster;
use crate::leasers::LeaseNotes;
use crate::lockers::LockNotes;
use crate::random;
use crate::tenants::TenantNotes;
use crate::transactors::TransactionNotes;
use crate::visibility::Visibility;
use crate::watchers::DeliveryLog;

/// Registers that all clients write and read.
pub(crate) const REGISTERS: [&str; 4] = ["register/a", "register/b", "register/c", "register/d"];
/// Counters that all clients increment.
pub(crate) const COUNTERS: [&str; 2] = ["counter/a", "counter/b"];
pub(crate) const LEVELS: [ReadLevel; 3] =
    [ReadLevel::Stale, ReadLevel::Default, ReadLevel::Consistent];
/// The client's timeout for one response.
const ANSWER: Duration = Duration::from_secs(3);
/// Maximum attempts with one request id before the client settles the request.
pub(crate) const ATTEMPTS: u32 = 4;

/// The result that a client observed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Observation {
    Wrote {
        revision: u64,
    },
    /// A read. `revision` is 0 if the key was absent.
    Read {
        level: ReadLevel,
        revision: u64,
    },
}

/// One finished operation on a register.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RegisterOp {
    pub(crate) key: &'static str,
    pub(crate) node: NodeId,
    pub(crate) began: Instant,
    pub(crate) ended: Instant,
    pub(crate) saw: Observation,
}

/// The final outcome of a request.
#[derive(Debug)]
pub(crate) enum RequestEnd {
    Outcome(Outcome),
    /// The response was lost, and the request was settled afterwards.
    Settled(StoredOutcome),
    /// The request was definitely not applied.
    Not,
    /// The outcome is unknown.
    Open,
}

/// The final outcome of a put.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PutOutcome {
    Applied { revision: u64 },
    Not,
    Open,
}

/// The observations of all clients.
#[derive(Debug, Default)]
pub(crate) struct Notes {
    pub(crate) events: Vec<RegisterOp>,
    /// Outcomes by key, for keys that are written only once.
    pub(crate) singles: BTreeMap<String, PutOutcome>,
    /// Increments that were applied, and those of unknown outcome.
    pub(crate) counted: BTreeMap<&'static str, u64>,
    pub(crate) open_counts: BTreeMap<&'static str, u64>,
    pub(crate) replays: u64,
    pub(crate) settled: u64,
    pub(crate) visibility: Visibility,
    pub(crate) transactions: TransactionNotes,
    pub(crate) tenants: TenantNotes,
    pub(crate) locks: LockNotes,
    pub(crate) leases: LeaseNotes,
    /// The deliveries to each watcher.
    pub(crate) watched: Vec<DeliveryLog>,
    /// Number of clients that have finished.
    pub(crate) done: u64,
}

/// A simulated key-value client.
pub(crate) struct SimClient {
    pub(crate) number: u64,
    pub(crate) cluster: SimCluster,
    pub(crate) notes: Arc<Mutex<Notes>>,
    /// The name of the client's token.
    pub(crate) caller: Option<Arc<str>>,
    written: u64,
}

/// The result of one write attempt.
enum AttemptResult {
    Outcome(Outcome),
    /// Definitely not applied; may be retried with the same id.
    NotApplied,
    Unclear,
}

impl SimClient {
    pub(crate) fn new(number: u64, cluster: &SimCluster, notes: &Arc<Mutex<Notes>>) -> Self {
        Self {
            number,
            cluster: cluster.clone(),
            notes: notes.clone(),
            caller: None,
            written: 0,
        }
    }

    /// Returns whether writes are paused.
    pub(crate) fn must_be_quiet(&self) -> bool {
        self.cluster.quiet.load(Ordering::SeqCst)
    }

    /// Runs the client while `goes_on` holds.
    pub(crate) async fn run(mut self, goes_on: impl Fn() -> bool) {
        while goes_on() {
            runtime::sleep(Duration::from_millis(random::below(40))).await;
            let first = if self.must_be_quiet() { 4 } else { 0 };
            match first + random::below(10 - first) {
                0..=1 => self.write_register().await,
                2 => self.write_single().await,
                3 => self.count().await,
                4..=6 => self.read(ReadLevel::Consistent).await,
                7..=8 => self.read(ReadLevel::Default).await,
                _ => self.read(ReadLevel::Stale).await,
            }
        }
    }

    /// Starts reads until `end`, without waiting for answers. During a fault the other clients soon
    /// all wait, and would miss a short time in which reads go back.
    pub(crate) async fn keep_reading(self, end: Instant) {
        let client = Arc::new(self);
        while clock::now() < end {
            let pause_ms = if client.cluster.has_two_recent_leaders() {
                8
            } else {
                80
            };
            runtime::sleep(Duration::from_millis(random::below(pause_ms))).await;
            let (client, level) = (client.clone(), random::pick(&LEVELS));
            runtime::detach(async move {
                if random::once_in(3) {
                    client.list(level).await;
                } else {
                    client.read(level).await;
                }
            });
        }
    }

    /// Reads the whole state, as listings and the reads of locks and leases do.
    async fn list(&self, level: ReadLevel) {
        let (options, began) = (ReadOptions::level(level), clock::now());
        let asked = self.ask(|node| async move { node.view(&options).await });
        if let Some((_, Ok(answer))) = asked.await {
            let visibility = &mut self.notes.lock().visibility;
            visibility.read(level, began, &answer.meta);
            visibility.compare(&answer.value);
        }
    }

    /// Calls a node. A node that crashes during the call sends no response.
    pub(crate) async fn ask<T, F>(&self, call: impl FnOnce(Node) -> F) -> Option<(NodeId, T)>
    where
        T: Send,
        F: Future<Output = T> + Send,
    {
        let id = random::pick(&self.cluster.ids());
        let process = self.cluster.network.process(id)?;
        let answer = runtime::timeout(ANSWER, call(process.node)).await.ok()?;
        let now = self.cluster.network.process(id)?;
        (now.number == process.number).then_some((id, answer))
    }

    async fn attempt(&self, request: WriteRequest) -> AttemptResult {
        let asked = self.ask(|node| async move { node.write(request).await });
        match asked.await {
            Some((_, Ok(Answer { value, meta }))) => {
                let mut notes = self.notes.lock();
                notes.visibility.saw(meta.applied_index);
                notes.replays += u64::from(meta.replayed);
                AttemptResult::Outcome(value)
            }
            Some((
                _,
                Err(
                    ServiceError::NoLeader { .. }
                    | ServiceError::Overloaded
                    | ServiceError::NotCaughtUp { .. },
                ),
            )) => AttemptResult::NotApplied,
            Some((_, Err(_))) | None => AttemptResult::Unclear,
        }
    }

    /// Returns an id that this client has not used.
    pub(crate) fn next_id(&mut self) -> RequestId {
        self.written += 1;
        let id = format!("c{}-{}", self.number, self.written);
        RequestId::new(&id).expect("visible characters")
    }

    /// Sends a write up to `ATTEMPTS` times with one id. Settles the id if the outcome stays
    /// unknown.
    pub(crate) async fn send(&mut self, op: Op, guard: Option<Guard>) -> RequestEnd {
        let id = self.next_id();
        self.send_under(id, op, guard).await
    }

    /// As [`Self::send`], with an id of the caller's choice.
    pub(crate) async fn send_under(
        &self,
        id: RequestId,
        op: Op,
        guard: Option<Guard>,
    ) -> RequestEnd {
        let request = WriteRequest {
            request_id: Some(id.clone()),
            caller: self.caller.clone(),
            guard,
            ..WriteRequest::own(op)
        };
        let mut unclear = false;
        for _ in 0..ATTEMPTS {
            match self.attempt(request.clone()).await {
                AttemptResult::Outcome(outcome) => return RequestEnd::Outcome(outcome),
                AttemptResult::NotApplied => {}
                AttemptResult::Unclear => unclear = true,
            }
            Self::pause().await;
        }
        match unclear {
            true => self.settle(id).await,
            false => RequestEnd::Not,
        }
    }

    /// Waits before another attempt.
    pub(crate) async fn pause() {
        runtime::sleep(Duration::from_millis(50 + random::below(200))).await;
    }

    async fn settle(&self, id: RequestId) -> RequestEnd {
        let id = id.of_caller(self.caller.as_deref());
        let asked = self.ask(|node| async move { node.settle(id, Routing::Forward).await });
        let Some((_, Ok(answer))) = asked.await else {
            return RequestEnd::Open;
        };
        self.notes.lock().settled += 1;
        RequestEnd::Settled(answer.value.settled)
    }

    async fn write_register(&mut self) {
        let key = random::pick(&REGISTERS);
        let began = clock::now();
        let fate = fate(
            &self
                .send(put(key, "v", KeyCondition::default()), None)
                .await,
        );
        if let PutOutcome::Applied { revision } = fate {
            self.note(key, 0, began, Observation::Wrote { revision });
        }
    }

    async fn write_single(&mut self) {
        let key = format!("single/{}/{}", self.number, self.written);
        let fate = fate(
            &self
                .send(put(&key, &key, KeyCondition::default()), None)
                .await,
        );
        self.notes.lock().singles.insert(key, fate);
    }

    /// Increments a counter, conditional on the revision that was read.
    async fn count(&mut self) {
        let counter = random::pick(&COUNTERS);
        let Some((_, record)) = self.get(counter, ReadLevel::Consistent).await else {
            return;
        };
        let text = record
            .as_ref()
            .map(|r| String::from_utf8_lossy(&r.value).into_owned());
        let next = text.map_or(0, |text| text.parse::<u64>().expect("a number")) + 1;
        let condition = KeyCondition {
            exists: record.is_none().then_some(false),
            mod_revision: record.as_ref().map(|record| record.mod_revision),
            value: None,
        };
        let fate = fate(
            &self
                .send(put(counter, &next.to_string(), condition), None)
                .await,
        );
        let mut notes = self.notes.lock();
        match fate {
            PutOutcome::Applied { .. } => *notes.counted.entry(counter).or_default() += 1,
            PutOutcome::Open => *notes.open_counts.entry(counter).or_default() += 1,
            PutOutcome::Not => {}
        }
    }

    async fn get(&self, key: &str, level: ReadLevel) -> Option<(NodeId, Option<Arc<Record>>)> {
        let key = Key::try_from(key).expect("a key");
        let (options, began) = (ReadOptions::level(level), clock::now());
        let (id, answer) = self
            .ask(|node| async move { node.get(&options, &key).await })
            .await?;
        let answer = answer.ok()?;
        self.notes
            .lock()
            .visibility
            .read(level, began, &answer.meta);
        Some((id, answer.value))
    }

    async fn read(&self, level: ReadLevel) {
        let key = random::pick(&REGISTERS);
        let began = clock::now();
        if let Some((node, record)) = self.get(key, level).await {
            let revision = record.map_or(0, |record| record.mod_revision);
            let saw = Observation::Read { level, revision };
            self.note(key, node, began, saw);
        }
    }

    fn note(&self, key: &'static str, node: NodeId, began: Instant, saw: Observation) {
        self.notes.lock().events.push(RegisterOp {
            key,
            node,
            began,
            ended: clock::now(),
            saw,
        });
    }
}

pub(crate) fn text(key: &str, value: &str) -> Put {
    Put {
        key: Key::try_from(key).expect("a key"),
        value: Bytes::copy_from_slice(value.as_bytes()),
        content_type: "text/plain".into(),
        lifetime: None.into(),
    }
}

pub(crate) fn put(key: &str, value: &str, condition: KeyCondition) -> Op {
    Op::Put {
        put: text(key, value),
        condition,
        return_previous: false,
    }
}

/// Returns the outcome of a put.
pub(crate) fn fate(end: &RequestEnd) -> PutOutcome {
    match end {
        RequestEnd::Outcome(Outcome::Put { stamps, .. })
        | RequestEnd::Settled(StoredOutcome::Put(stamps)) => PutOutcome::Applied {
            revision: stamps.mod_revision,
        },
        RequestEnd::Outcome(Outcome::Rejected(
            Rejection::PreconditionFailed { .. }
            | Rejection::TokenSuperseded { .. }
            | Rejection::LockNotHeld,
        ))
        | RequestEnd::Settled(_)
        | RequestEnd::Not => PutOutcome::Not,
        RequestEnd::Open => PutOutcome::Open,
        RequestEnd::Outcome(other) => panic!("unexpected put outcome: {other:?}"),
    }
}
