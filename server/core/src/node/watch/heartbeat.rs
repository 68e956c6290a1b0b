//! Stream heartbeats: the cluster status, collected once for all watchers.

use std::sync::Arc;
use std::time::{Duration, Instant};

use conclave_base::runtime::{self, clock};
use conclave_shared::ClusterStatus;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio::sync::oneshot;

use crate::node::Node;

/// Default interval between heartbeats.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
/// How long a collected cluster status is cached and shared by all watchers.
const MAX_STATUS_AGE: Duration = Duration::from_millis(900);

/// The cluster status at one moment.
#[derive(Debug, Clone)]
pub struct ClusterSample {
    pub cluster: ClusterStatus,
    taken: Instant,
}

impl Node {
    /// Returns the cluster status. A separate task collects it: a watcher whose client does not
    /// read is not polled, and would block the other watchers.
    pub(in crate::node) fn heartbeat(&self) -> BoxFuture<'static, Arc<ClusterSample>> {
        let (sender, heartbeat) = oneshot::channel();
        let node = self.clone();
        runtime::detach(async move { drop(sender.send(node.ask_members().await)) });
        async move {
            match heartbeat.await {
                Ok(heartbeat) => heartbeat,
                // The node is stopping.
                Err(oneshot::error::RecvError { .. }) => std::future::pending().await,
            }
        }
        .boxed()
    }

    /// Queries every member's status, at most about once a second. All watchers share the result.
    async fn ask_members(&self) -> Arc<ClusterSample> {
        let mut last = self.0.watches.heartbeat.lock().await;
        if let Some(last) = last.as_ref()
            && clock::since(last.taken) < MAX_STATUS_AGE
        {
            return last.clone();
        }
        let heartbeat = Arc::new(ClusterSample {
            cluster: self.cluster().await,
            taken: clock::now(),
        });
        *last = Some(heartbeat.clone());
        heartbeat
    }
}
