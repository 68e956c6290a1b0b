//! Clients that record reads of all levels, watch events and acknowledged writes in one history.
//!
//! Each node has its own writer, watcher and readers of one shared key, so a node that hangs delays
//! no client of another node. Large values and revocations make nodes wait for their disks, and so
//! apply entries at different times.

mod check;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use crate::http::{Client, Request, Response};
use crate::sse::{EventStream, SseItem, SseResponse, Subscription};
use crate::wait::{self, wait_for};
pub use check::{ClientObservation, ObservationKind, violations};

const READ_INTERVAL: Duration = Duration::from_millis(150);
const WRITE_INTERVAL: Duration = Duration::from_millis(250);
const LARGE_WRITE_INTERVAL: Duration = Duration::from_millis(400);
const REVOCATION_INTERVAL: Duration = Duration::from_secs(2);
/// About 40 such values fill a log file.
const LARGE_VALUE_BYTES: usize = 100_000;
/// Short, so that a write to a former leader does not hide that writes work again.
const WRITE_TIMEOUT: Duration = Duration::from_secs(2);
/// Longer than a node is paused, because the first answers after a pause are the likeliest to be old.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum age that a node may report in a healthy cluster.
const MAX_HEALTHY_AGE: Duration = Duration::from_secs(30);
const STALE_READERS_PER_NODE: usize = 4;
const READ_LEVELS: [(ObservationKind, &str); 3] = [
    (ObservationKind::DefaultRead, "default"),
    (ObservationKind::ConsistentRead, "consistent"),
    (ObservationKind::StaleRead, "stale"),
];

#[derive(Debug)]
enum ObserverMode {
    /// Few requests, beside other loads.
    Background,
    /// No request may fail.
    WithoutFaults,
    /// Mostly stale reads, which do not pause while the flag is set.
    Stale(Arc<AtomicBool>),
}

/// Returns the shared key's revision in a response.
type KeyRevision = fn(&Response) -> Option<u64>;

/// The running clients. Dropping this value stops them.
#[derive(Debug)]
pub struct Observers {
    shared: Arc<ObserverContext>,
    tasks: JoinSet<()>,
}

#[derive(Debug)]
struct ObserverContext {
    mode: ObserverMode,
    key: String,
    addresses: Vec<String>,
    history: Mutex<Vec<ClientObservation>>,
    acknowledged: AtomicU64,
}

impl Observers {
    /// Starts the clients. Their keys begin with `prefix`, except for one revocation.
    #[must_use]
    pub fn start(prefix: &str, addresses: &[String]) -> Self {
        Self::with_mode(ObserverMode::Background, prefix, addresses)
    }

    /// Starts clients that panic when a request fails.
    #[must_use]
    pub fn without_faults(addresses: &[String]) -> Self {
        Self::with_mode(ObserverMode::WithoutFaults, "", addresses)
    }

    /// Starts clients with many stale reads, which do not pause while `is_unsettled` is set.
    #[must_use]
    pub fn of_stale_reads(addresses: &[String], is_unsettled: Arc<AtomicBool>) -> Self {
        Self::with_mode(ObserverMode::Stale(is_unsettled), "", addresses)
    }

    fn with_mode(mode: ObserverMode, prefix: &str, addresses: &[String]) -> Self {
        let levels = match mode {
            ObserverMode::Stale(_) => &[READ_LEVELS[2]; STALE_READERS_PER_NODE][..],
            _ => &READ_LEVELS,
        };
        let shared = Arc::new(ObserverContext {
            mode,
            key: format!("{prefix}observed"),
            addresses: addresses.to_vec(),
            history: Mutex::default(),
            acknowledged: AtomicU64::new(0),
        });
        let put = |key: &str, bytes| Request::put(&format!("/api/keys/{key}"), vec![b'x'; bytes]);
        let mut tasks = JoinSet::new();
        for node in 0..addresses.len() {
            tasks.spawn(shared.clone().write(
                ObservationKind::Write,
                vec![node],
                put(&shared.key, 1),
                WRITE_INTERVAL,
            ));
            tasks.spawn(shared.clone().watch(node));
            for &(kind, level) in levels {
                tasks.spawn(shared.clone().read(kind, node, level));
            }
        }
        if !matches!(shared.mode, ObserverMode::Background) {
            return Self { shared, tasks };
        }
        let large = put(&format!("{prefix}large"), LARGE_VALUE_BYTES);
        let revocation = put("conclave/revoked/observer", 1);
        for (kind, request, interval) in [
            (ObservationKind::LargeWrite, large, LARGE_WRITE_INTERVAL),
            (ObservationKind::Revocation, revocation, REVOCATION_INTERVAL),
        ] {
            let nodes = (0..addresses.len()).collect();
            tasks.spawn(shared.clone().write(kind, nodes, request, interval));
        }
        Self { shared, tasks }
    }

    /// Returns the number of acknowledged writes so far.
    #[must_use]
    pub fn acknowledged(&self) -> u64 {
        self.shared.acknowledged.load(Ordering::Relaxed)
    }

    /// Returns the number of observations of one kind, for each node.
    #[must_use]
    pub fn counts(&self, kind: ObservationKind) -> Vec<usize> {
        let mut counts = vec![0; self.shared.addresses.len()];
        let history = self
            .shared
            .history
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        history
            .iter()
            .filter(|it| it.kind == kind)
            .for_each(|it| counts[it.node] += 1);
        counts
    }

    /// Waits until each node has answered `more` writes, and as many reads of each level.
    pub async fn wait_answers(&self, more: usize, limit: Duration) {
        let kinds = || {
            READ_LEVELS
                .iter()
                .map(|it| it.0)
                .chain([ObservationKind::Write])
        };
        let counts = || Vec::from_iter(kinds().flat_map(|it| self.counts(it)));
        let before = counts();
        wait_for("answers for every client", limit, async || {
            let now = counts();
            let is_enough = before.iter().zip(&now).all(|(old, new)| *new >= old + more);
            is_enough
                .then_some(())
                .ok_or_else(|| format!("{before:?}, now {now:?}"))
        })
        .await;
    }

    /// Stops the clients, checks their history, and returns the number of their requests.
    pub async fn assert_right(self) -> usize {
        let history = self.stop().await;
        let wrong = violations(&history);
        assert!(
            wrong.is_empty(),
            "{} violations, such as: {}",
            wrong.len(),
            wrong[0]
        );
        history
            .iter()
            .filter(|it| it.kind != ObservationKind::Event)
            .count()
    }

    /// Stops the clients and returns their history.
    ///
    /// # Panics
    ///
    /// A client got a malformed response.
    pub async fn stop(mut self) -> Vec<ClientObservation> {
        self.tasks.abort_all();
        while let Some(ended) = self.tasks.join_next().await {
            assert!(
                ended.as_ref().is_err_and(|it| it.is_cancelled()),
                "{ended:?}"
            );
        }
        std::mem::take(
            &mut self
                .shared
                .history
                .lock()
                .unwrap_or_else(PoisonError::into_inner),
        )
    }
}

impl ObserverContext {
    const fn may_fail(&self) -> bool {
        !matches!(self.mode, ObserverMode::WithoutFaults)
    }

    async fn pause(&self, in_background: Duration) {
        match self.mode {
            ObserverMode::Background => wait::pass(in_background).await,
            _ => wait::before_retry().await,
        }
    }

    fn record(&self, observation: ClientObservation) {
        let mut history = self.history.lock().unwrap_or_else(PoisonError::into_inner);
        history.push(observation);
    }

    /// Records an acknowledgement or an event that has just arrived.
    fn record_change(&self, kind: ObservationKind, node: usize, revision: u64) {
        let is_shared_key = matches!(kind, ObservationKind::Write | ObservationKind::Event);
        let now = Instant::now();
        self.record(ClientObservation {
            kind,
            node,
            route: "a key",
            sent: now,
            received: now,
            revision,
            key_revision: is_shared_key.then_some(revision),
            age: None,
        });
    }

    /// Repeats a put, and moves to the next of `nodes` after a failure.
    async fn write(
        self: Arc<Self>,
        kind: ObservationKind,
        nodes: Vec<usize>,
        put: Request,
        interval: Duration,
    ) {
        let connect = |node: usize| {
            (
                node,
                Client::new(&self.addresses[node]).with_timeout(if self.may_fail() {
                    WRITE_TIMEOUT
                } else {
                    READ_TIMEOUT
                }),
            )
        };
        let mut clients: Vec<_> = nodes.into_iter().map(connect).collect();
        loop {
            let (node, client) = &mut clients[0];
            match client.send(&put).await {
                Ok(response) if matches!(response.status, 200 | 201) => {
                    self.record_change(kind, *node, response.expect_number("conclave-revision"));
                    self.acknowledged.fetch_add(1, Ordering::Relaxed);
                }
                failed => {
                    assert!(self.may_fail(), "a write at node{node}: {failed:?}");
                    clients.rotate_left(1);
                }
            }
            self.pause(interval).await;
        }
    }

    async fn read(self: Arc<Self>, kind: ObservationKind, node: usize, level: &'static str) {
        let key = &self.key;
        // A single key has a path of its own in the server, so it gets more of the reads.
        let routes: [(_, _, KeyRevision); 5] = [
            ("a key", format!("/api/keys/{key}?"), tagged_revision),
            (
                "a listing",
                format!("/api/keys?prefix={key}&"),
                listed_revision,
            ),
            ("a key", format!("/api/keys/{key}?"), tagged_revision),
            ("the locks", "/api/locks?".to_owned(), |_| None),
            ("the leases", "/api/leases?".to_owned(), |_| None),
        ];
        let mut client = Client::new(&self.addresses[node]).with_timeout(READ_TIMEOUT);
        let mut last_revision = 0;
        for turn in node..usize::MAX {
            let (route, target, key_revision) = &routes[turn % routes.len()];
            let request = Request::get(&format!("{target}level={level}"));
            let sent = Instant::now();
            match client.send(&request).await {
                Ok(response) if matches!(response.status, 200 | 404) => {
                    let (revision, age) = (
                        response.expect_number("conclave-revision"),
                        age_of(&response),
                    );
                    let is_healthy =
                        revision >= last_revision && age.is_some_and(|it| it <= MAX_HEALTHY_AGE);
                    assert!(
                        is_healthy || self.may_fail(),
                        "{request} after revision {last_revision}: {response:?}"
                    );
                    last_revision = revision;
                    self.record(ClientObservation {
                        kind,
                        node,
                        route,
                        sent,
                        received: Instant::now(),
                        revision,
                        key_revision: key_revision(&response),
                        age,
                    });
                    if matches!(&self.mode, ObserverMode::Stale(flag) if flag.load(Ordering::Relaxed))
                    {
                        continue;
                    }
                }
                // Only a node that is starting may refuse a stale read.
                Ok(refusal) => assert!(
                    matches!(self.mode, ObserverMode::Background) && refusal.status != 400,
                    "{request}: {refusal:?}"
                ),
                Err(failure) => assert!(self.may_fail(), "{request}: {failure}"),
            }
            self.pause(READ_INTERVAL).await;
        }
    }

    async fn watch(self: Arc<Self>, node: usize) {
        let request = Subscription::all().prefix(&self.key).names_only().request();
        loop {
            if let Ok(SseResponse::Stream(mut stream)) =
                EventStream::open(&self.addresses[node], &request).await
            {
                while let SseItem::Event(event) = stream.next(READ_TIMEOUT).await {
                    if event.name == "put" {
                        let revision = event.json()["revision"].as_u64().expect("a revision");
                        self.record_change(ObservationKind::Event, node, revision);
                    }
                }
            }
            wait::pass(READ_INTERVAL).await;
        }
    }
}

/// Returns the age that a response reports.
#[must_use]
pub fn age_of(response: &Response) -> Option<Duration> {
    response.header("conclave-last-contact")?;
    Some(Duration::from_millis(
        response.expect_number("conclave-last-contact"),
    ))
}

fn tagged_revision(response: &Response) -> Option<u64> {
    let tag = response.header("etag").unwrap_or("0").trim_matches('"');
    Some(tag.parse().expect("an ETag is a revision"))
}

fn listed_revision(response: &Response) -> Option<u64> {
    Some(
        response.json()["keys"][0]["mod_revision"]
            .as_u64()
            .unwrap_or(0),
    )
}
