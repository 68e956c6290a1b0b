//! The sample data of `conclave demo`, and the clients that keep working on it.

use std::f64::consts::TAU;
use std::sync::Arc;
use std::time::Duration;

use conclave_base::runtime::clock;
use conclave_client::{Conclave, Held, Result};
use futures::FutureExt as _;
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// Pause between the writes of the shop, and before a client tries again after an outage.
const STEP_DELAY: Duration = Duration::from_secs(5);
const TTL: Duration = Duration::from_secs(60);

/// A client that keeps writing keys with a TTL, so that the dashboard has something to show. Its
/// folder must be none that the README or the tutorial watches.
struct BusyWriter {
    label: &'static str,
    folder: &'static str,
    value: &'static str,
    /// It writes this many keys in turn.
    keys: u32,
    /// The mean pause between its writes.
    pause: Duration,
}

const BUSY_WRITERS: [BusyWriter; 3] = [
    BusyWriter {
        label: "login",
        folder: "sessions/",
        value: "active",
        keys: 24,
        pause: Duration::from_millis(450),
    },
    BusyWriter {
        label: "builder",
        folder: "builds/",
        value: "done",
        keys: 12,
        pause: Duration::from_millis(900),
    },
    BusyWriter {
        label: "monitor",
        folder: "checks/",
        value: "passing",
        keys: 4,
        pause: Duration::from_millis(2_000),
    },
];
/// A busy writer's pace rises and falls once in about this many seconds.
const WAVE_PERIOD_S: f64 = 45.0;

const APPLICATION_YAML: &str = "\
# Payments service
server:
  port: 8080
  shutdown: graceful

database:
  host: db1.internal
  user: payments
  password: only-an-example
  pool: 20

providers:
  - cards
  - sepa
";

/// Names below a folder, with their values.
type SampleKeys = &'static [(&'static str, &'static str)];

const FIRST_RELEASE: SampleKeys = &[
    ("db/pool", "20"),
    ("db/timeout", "30s"),
    ("features/new-checkout", "off"),
    ("limits", "{\n  \"requests\": 500,\n  \"burst\": 50\n}\n"),
    ("log-level", "info"),
];

/// One revision each: the client, the folder and the keys. The last one is the bad change.
const REVISIONS: [(&str, &str, SampleKeys); 7] = [
    (
        "demo",
        "",
        &[
            ("greeting", "hello"),
            (
                "config/payments/database",
                r#"{"host": "db1.internal", "pool": 20}"#,
            ),
            ("config/payments/application.yaml", APPLICATION_YAML),
            ("config/payments/log-level", "info"),
            ("features/new-checkout", "off"),
        ],
    ),
    (
        "setup",
        "",
        &[
            ("staging/db/host", "db-test.internal"),
            ("prod/db/host", "db1.internal"),
        ],
    ),
    ("deploy", "staging/", FIRST_RELEASE),
    ("deploy", "prod/", FIRST_RELEASE),
    (
        "deploy",
        "staging/",
        &[("features/new-checkout", "on"), ("log-level", "debug")],
    ),
    ("autoscaler", "prod/", &[("db/pool", "40")]),
    (
        "hotfix",
        "prod/",
        &[
            ("db/host", "db-test.internal"),
            ("db/pool", "1"),
            ("db/timeout", "30ms"),
        ],
    ),
];

/// The clients work until this is dropped.
pub(super) struct DemoClients {
    /// Makes the shop write at once.
    pub(super) next_order: Arc<Notify>,
    _lock: Held,
    _tasks: JoinSet<()>,
}

impl DemoClients {
    pub(super) async fn start(addresses: &str) -> Result<Self> {
        // A surrounding lock is in another cluster.
        let client = |label: &str| {
            Conclave::builder(addresses)
                .unguarded()
                .label(label)
                .build()
        };
        for (label, folder, keys) in REVISIONS {
            client(label)?
                .transaction(transaction(folder, keys))
                .send()
                .await?;
        }
        let lock = client("demo")?
            .lock("nightly")
            .owner("demo")
            .ttl(TTL)
            .acquire()
            .await?;
        let mut tasks = JoinSet::new();
        for worker in ["worker-1", "worker-2"] {
            tasks.spawn(take_turns(client(worker)?, worker).boxed());
        }
        tasks.spawn(stay_registered(client("web-1")?).boxed());
        for writer in BUSY_WRITERS {
            tasks.spawn(keep_writing(client(writer.label)?, writer).boxed());
        }
        let next_order = Arc::<Notify>::default();
        tasks.spawn(count_orders(client("shop")?, next_order.clone()).boxed());
        Ok(Self {
            next_order,
            _lock: lock,
            _tasks: tasks,
        })
    }
}

fn transaction(folder: &str, keys: SampleKeys) -> String {
    let puts = keys.iter().map(|(name, value)| {
        let content_type = if value.starts_with('{') { "application/json" } else { "text/plain" };
        json!({"op": "put", "key": format!("{folder}{name}"), "value": value, "content_type": content_type})
    });
    json!({"then": Value::from_iter(puts)}).to_string()
}

/// Waits for the lock, which comes free when the user breaks it, and holds it for a short time.
async fn take_turns(cluster: Conclave, owner: &str) {
    loop {
        let acquired = cluster
            .lock("nightly")
            .owner(owner)
            .ttl(TTL)
            .acquire()
            .await;
        sleep(STEP_DELAY).await;
        if let Ok(held) = acquired {
            drop(held.release().await);
        }
    }
}

async fn stay_registered(cluster: Conclave) {
    loop {
        if let Ok(lease) = cluster.hold_lease(TTL).await
            && lease
                .put("services/web/web-1", "10.0.0.5:8080")
                .send()
                .await
                .is_ok()
        {
            lease.lost().await;
        }
        sleep(STEP_DELAY).await;
    }
}

async fn keep_writing(cluster: Conclave, writer: BusyWriter) {
    let began = clock::now();
    for number in (1..=writer.keys).cycle() {
        let key = format!("{}{number:02}", writer.folder);
        // During an outage the write fails, and the next one tries again.
        drop(cluster.put(&key, writer.value).ttl(TTL).send().await);
        let wave = (clock::since(began).as_secs_f64() / WAVE_PERIOD_S * TAU).sin();
        sleep(writer.pause.mul_f64(1.0 - wave / 3.0)).await;
    }
}

async fn count_orders(cluster: Conclave, next_order: Arc<Notify>) {
    let mut orders = 1_u64;
    loop {
        let written = cluster.put("stats/orders", orders.to_string()).send().await;
        orders += u64::from(written.is_ok());
        drop(timeout(STEP_DELAY, next_order.notified()).await);
    }
}
