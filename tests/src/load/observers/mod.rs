//! Clients that record reads of all levels, watch events and acknowledged writes in one history.
//!
//! Each node has its own writer, watcher and readers of one shared key, so a node that hangs delays
//! no client of another node. Large values and revocations make nodes wait for their disks, and so
//! apply entries at different times.

mod check;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use super::stale_reads::age_of;
use crate::http::{Client, Request, Response};
use crate::sse::{EventStream, SseItem, SseResponse, Subscription};
use crate::wait;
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
    key: String,
    addresses: Vec<String>,
    history: Mutex<Vec<ClientObservation>>,
    acknowledged: AtomicU64,
}

impl Observers {
    /// Starts the clients. Their keys begin with `prefix`, except for one revocation.
    #[must_use]
    pub fn start(prefix: &str, addresses: &[String]) -> Self {
        let shared = Arc::new(ObserverContext {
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
            for (kind, level) in [
                (ObservationKind::DefaultRead, "default"),
                (ObservationKind::ConsistentRead, "consistent"),
                (ObservationKind::StaleRead, "stale"),
            ] {
                tasks.spawn(shared.clone().read(kind, node, level));
            }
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
                Client::new(&self.addresses[node]).with_timeout(WRITE_TIMEOUT),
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
                _ => clients.rotate_left(1),
            }
            wait::pass(interval).await;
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
        for turn in node..usize::MAX {
            let (route, target, key_revision) = &routes[turn % routes.len()];
            let request = Request::get(&format!("{target}level={level}"));
            let sent = Instant::now();
            if let Ok(response) = client.send(&request).await {
                assert_ne!(response.status, 400, "{request}: {response:?}");
                if matches!(response.status, 200 | 404) {
                    self.record(ClientObservation {
                        kind,
                        node,
                        route,
                        sent,
                        received: Instant::now(),
                        revision: response.expect_number("conclave-revision"),
                        key_revision: key_revision(&response),
                        age: age_of(&response),
                    });
                }
            }
            wait::pass(READ_INTERVAL).await;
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
