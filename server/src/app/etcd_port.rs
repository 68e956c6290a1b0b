//! The listeners of a node with `-etcd-addr`.

use std::sync::Arc;

use conclave_api::serving::{Edge, Threads};
use conclave_core::raft::timeouts::STOP_ETCD_WAIT;
use futures::FutureExt as _;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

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
            let serve = conclave_api::etcd::serve(
                listener,
                edge.clone(),
                clients.clone(),
                port.stop.clone(),
            );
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
        if tokio::time::timeout(STOP_ETCD_WAIT, self.listeners.wait())
            .await
            .is_err()
        {
            tracing::debug!("some clients of the etcd API did not leave within {STOP_ETCD_WAIT:?}");
        }
    }
}
