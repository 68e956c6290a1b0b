//! Keeps the members' addresses of the etcd API, on a node with `-etcd-addr`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use conclave_base::runtime::{self, clock};
use conclave_core::node::Node;
use conclave_core::storage::etcd_addresses;

/// Intervals at which the members are asked: while an address is missing, and otherwise.
const MISSING_INTERVAL: Duration = Duration::from_millis(250);
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);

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
