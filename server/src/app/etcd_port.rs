//! What a node with `-etcd-addr` runs besides: the port's listeners, and the task that keeps the
//! members' addresses.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::node::Node;
use crate::raft::timeouts::STOP_ETCD_CLIENTS;
use crate::runtime::{self, clock};
use crate::serving::{Edge, Threads};
use crate::storage::etcd_addresses;

/// Intervals at which the members are asked: while an address is missing, and otherwise.
const MISSING_INTERVAL: Duration = Duration::from_millis(250);
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct EtcdPort {
    listeners: TaskTracker,
    stop: CancellationToken,
}

impl EtcdPort {
    /// Serves the port among `tasks`, until [`Self::close`] or `stop`.
    pub(super) fn open(
        listeners: Vec<TcpListener>,
        edge: &Edge,
        clients: &Arc<Threads>,
        (tasks, stop): (&TaskTracker, &CancellationToken),
    ) -> Self {
        let port = Self {
            listeners: TaskTracker::new(),
            stop: stop.child_token(),
        };
        for listener in listeners {
            let serve =
                crate::etcd::serve(listener, edge.clone(), clients.clone(), port.stop.clone());
            tasks.spawn_on(
                port.listeners.track_future(serve).boxed(),
                clients.accepting(),
            );
        }
        port.listeners.close();
        port
    }

    /// Sends the clients to other members, and lets their calls finish. This comes before the node
    /// refuses writes, because etcd's clients do not repeat a write.
    pub(super) async fn close(&self) {
        self.stop.cancel();
        if tokio::time::timeout(STOP_ETCD_CLIENTS, self.listeners.wait())
            .await
            .is_err()
        {
            tracing::debug!(
                "some clients of the etcd API did not leave within {STOP_ETCD_CLIENTS:?}"
            );
        }
    }
}

/// Learns the members' addresses, and keeps them in the data directory. Never returns.
pub(super) async fn keep_addresses(node: Node, directory: Option<PathBuf>) {
    let cluster = node.status().cluster_id;
    let place = directory.map(|path| (path, cluster));
    let mut saved = BTreeMap::new();
    if let Some((path, cluster)) = place.clone() {
        let read = runtime::blocking(move || etcd_addresses::read(&path, &cluster)).await;
        saved = read.ok().flatten().unwrap_or_default();
        node.add_etcd_addresses(saved.clone());
    }
    loop {
        let asked_at = clock::now();
        node.learn_etcd_addresses().await;
        let learnt = node.etcd_addresses();
        let known = learnt.clone();
        if let Some((path, cluster)) = place.clone().filter(|_| known != saved) {
            let write =
                move || etcd_addresses::write(&path, cluster, known.clone()).map(|()| known);
            match runtime::blocking(write).await.flatten() {
                Ok(written) => saved = written,
                Err(error) => {
                    tracing::debug!("the members' etcd addresses were not saved: {error}")
                }
            }
        }
        runtime::sleep(MISSING_INTERVAL).await;
        while clock::since(asked_at) < REFRESH_INTERVAL
            && node.knows_etcd_addresses()
            && node.etcd_addresses() == learnt
        {
            runtime::sleep_aligned(MISSING_INTERVAL).await;
        }
    }
}
