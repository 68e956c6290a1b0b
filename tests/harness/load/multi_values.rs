//! Clients that each overwrite their own multi-master key through any of the given nodes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use conclave_test_support::Random;
use tokio::task::JoinHandle;

use crate::cluster::{Cluster, TestNode};
use crate::http::{Client, Request};
use crate::wait::{before_retry, wait_for};

/// Response timeout.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
const PACE: Duration = Duration::from_millis(5);
/// Time allowed for the nodes to converge after all faults are healed.
const EQUAL_WITHIN: Duration = Duration::from_secs(30);

/// Running clients.
#[derive(Debug)]
pub struct MultiValues {
    is_over: Arc<AtomicBool>,
    tasks: Vec<JoinHandle<ClientWrites>>,
}

/// What a client wrote.
#[derive(Debug)]
pub struct ClientWrites {
    key: String,
    /// The last acknowledged value, and the last that was tried.
    acknowledged: u64,
    tried: u64,
    /// Acknowledged writes.
    pub writes: u64,
}

impl MultiValues {
    /// Starts clients whose keys begin with `prefix`.
    #[must_use]
    pub fn start(prefix: &str, addresses: &[String], clients: usize, seed: u64) -> Self {
        let is_over = Arc::new(AtomicBool::new(false));
        let tasks = (0..clients).map(|number| {
            let nodes = addresses.iter().map(Client::new);
            let nodes = nodes.map(|node| node.with_timeout(ANSWER_WITHIN)).collect();
            let random = Random::new(seed ^ (number as u64 + 1));
            let key = format!("{prefix}{number}");
            tokio::spawn(write(key, nodes, random, is_over.clone()))
        });
        Self {
            tasks: tasks.collect(),
            is_over,
        }
    }

    /// Stops the clients and returns their writes.
    ///
    /// # Panics
    ///
    /// A client has panicked.
    pub async fn stop(self) -> Vec<ClientWrites> {
        self.is_over.store(true, Ordering::Relaxed);
        let mut all = Vec::new();
        for task in self.tasks {
            all.push(task.await.expect("a client does not panic"));
        }
        all
    }
}

async fn write(
    key: String,
    mut nodes: Vec<Client>,
    mut random: Random,
    is_over: Arc<AtomicBool>,
) -> ClientWrites {
    let target = format!("/api/multi/keys/{key}");
    let mut written = ClientWrites {
        key,
        acknowledged: 0,
        tried: 0,
        writes: 0,
    };
    let mut context: Option<String> = None;
    while !is_over.load(Ordering::Relaxed) {
        written.tried += 1;
        let mut request = Request::put(&target, written.tried.to_string());
        if let Some(context) = &context {
            request = request.header("Conclave-Context", context);
        }
        let node = random.below(nodes.len());
        match nodes[node].send(&request).await {
            Ok(answer) if answer.status < 300 => {
                context = answer.header("conclave-context").map(str::to_owned);
                (written.acknowledged, written.writes) = (written.tried, written.writes + 1);
                tokio::time::sleep(PACE).await;
            }
            // Writes with unknown outcomes have left too many concurrent values. A write without a
            // context replaces them all.
            Ok(answer) if answer.status == 413 => context = None,
            Ok(_) | Err(_) => before_retry().await,
        }
    }
    written
}

/// Waits until the first `nodes` nodes converge, then deletes the keys. Returns the lost writes.
///
/// # Panics
///
/// The nodes do not converge.
pub async fn wrong_at(cluster: &Cluster, nodes: usize, written: &[ClientWrites]) -> Vec<String> {
    wait_for("equal multi-master keys", EQUAL_WITHIN, async || {
        let mut hashes = Vec::new();
        for node in &cluster.nodes()[..nodes] {
            let status = node.get("/api/multi").await.json();
            if status["state"] != "open" {
                return Err(format!("{}: {status}", node.name()));
            }
            hashes.push(status["hash"].to_string());
        }
        match hashes.iter().all(|hash| *hash == hashes[0]) {
            true => Ok(()),
            false => Err(format!("{hashes:?}")),
        }
    })
    .await;
    let mut wrong = Vec::new();
    for one in written {
        wrong.extend(one.wrong_at(&cluster[0]).await);
        let target = format!("/api/multi/keys/{}", one.key);
        let removed = cluster[0].delete(&target).await.status;
        assert!(matches!(removed, 200 | 404), "{target}: {removed}");
    }
    wrong
}

/// Checks that all nodes have every acknowledged write, and removes the keys.
///
/// # Panics
///
/// A write is lost, or the nodes do not converge.
pub async fn assert_kept(cluster: &Cluster, written: &[ClientWrites]) {
    let wrong = wrong_at(cluster, cluster.nodes().len(), written).await;
    assert!(wrong.is_empty(), "{wrong:#?}");
}

impl ClientWrites {
    /// Reports a lost write unless the key has the last acknowledged value or a later one.
    async fn wrong_at(&self, node: &TestNode) -> Option<String> {
        let shown = node
            .get(&format!("/api/multi/keys/{}?format=json", self.key))
            .await;
        let values = match shown.status {
            200 => shown.json()["values"]
                .as_array()
                .cloned()
                .unwrap_or_default(),
            _ => Vec::new(),
        };
        let kept = values
            .iter()
            .filter_map(|value| value["value"].as_str()?.parse().ok());
        let kept: Vec<u64> = kept.collect();
        let is_kept = |value: &u64| (self.acknowledged..=self.tried).contains(value);
        let is_there = self.acknowledged == 0 || kept.iter().any(is_kept);
        (!is_there).then(|| {
            let (key, last) = (&self.key, self.acknowledged);
            format!("multi-master key {key}: {last} was acknowledged, but the key has {kept:?}")
        })
    }
}
