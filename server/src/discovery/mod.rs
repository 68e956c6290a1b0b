//! Finds other nodes through multicast DNS. Results are only hints, which the peer protocol
//! verifies.
//!
//! Each node advertises `_conclave._tcp.local.` with the TXT entries `id`, `env`, `cluster`,
//! `haddr` and `raddr`. It uses every interface, including loopback, so that nodes on one machine
//! find each other too. The instance name is random at each start, which avoids conflicts.
//!
//! Only a node without a cluster or a leader sends queries, at growing intervals (RFC 6762 §5.2). The backoff does
//! not slow discovery down, because a new node announces itself and sends its own queries.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use mdns_sd::{ResolvedService, ServiceDaemon, ServiceEvent, ServiceInfo};
use parking_lot::Mutex;
use tokio::sync::watch;

const SERVICE: &str = "_conclave._tcp.local.";
/// Maximum number of adverts tracked; further ones are ignored.
const MAX_ADVERTS: usize = 256;
/// Initial and maximum delay before restarting a search that the library has ended.
const MIN_SEARCH_DELAY: Duration = Duration::from_secs(5);
const MAX_SEARCH_DELAY: Duration = Duration::from_secs(3_600);
/// Timeout for sending the mDNS goodbye packet.
const GOODBYE_TIMEOUT: Duration = Duration::from_millis(500);

/// The data that a node advertises.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Advert {
    /// Name of the node.
    pub id: String,
    pub env: String,
    /// The node's cluster id, once it belongs to a cluster.
    pub cluster: Option<String>,
    /// Addresses of the client API and of the peer protocol, `host:port`.
    pub haddr: String,
    pub raddr: String,
}

impl Advert {
    fn read(found: &ResolvedService) -> Option<Self> {
        let entry = |name| Some(found.txt_properties.get_property_val_str(name)?.to_owned());
        Some(Self {
            id: entry("id")?,
            env: entry("env")?,
            cluster: entry("cluster").filter(|cluster| !cluster.is_empty()),
            haddr: entry("haddr")?,
            raddr: entry("raddr")?,
        })
    }
}

/// Multicast DNS cannot be used.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub(crate) struct DiscoveryError(#[from] mdns_sd::Error);

/// Advertises this node until stopped, and searches for other nodes on demand.
pub(crate) struct Discovery {
    daemon: ServiceDaemon,
    /// The mDNS instance name of this process.
    instance: String,
    found: Arc<Mutex<BTreeMap<String, Advert>>>,
    /// Turns the search for other nodes on and off.
    searches: watch::Sender<bool>,
    search: tokio::task::JoinHandle<()>,
}

impl std::fmt::Debug for Discovery {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Discovery")
            .field("instance", &self.instance)
            .finish_non_exhaustive()
    }
}

impl Discovery {
    /// Starts advertising this node.
    ///
    /// # Errors
    ///
    /// Multicast DNS is unavailable, or the advert is too large.
    pub(crate) fn start(advert: &Advert) -> Result<Self, DiscoveryError> {
        Self::over(ServiceDaemon::new()?, advert)
    }

    fn over(daemon: ServiceDaemon, advert: &Advert) -> Result<Self, DiscoveryError> {
        let instance = format!("conclave-{:016x}", rand::random::<u64>());
        let found: Arc<Mutex<BTreeMap<String, Advert>>> = Arc::default();
        let (searches, wanted) = watch::channel(false);
        let search = tokio::spawn(search(
            daemon.clone(),
            (instance.clone(), advert.env.clone()),
            found.clone(),
            wanted,
        ));
        let this = Self {
            daemon,
            instance,
            found,
            searches,
            search,
        };
        this.advertise(advert)?;
        Ok(this)
    }

    /// Replaces this node's advert.
    ///
    /// # Errors
    ///
    /// The advert is too large, or the mDNS daemon has stopped.
    pub(crate) fn advertise(&self, advert: &Advert) -> Result<(), DiscoveryError> {
        let entries = [
            ("id", advert.id.as_str()),
            ("env", &advert.env),
            ("cluster", advert.cluster.as_deref().unwrap_or_default()),
            ("haddr", &advert.haddr),
            ("raddr", &advert.raddr),
        ];
        let port = advert.haddr.rsplit_once(':').map_or("", |(_, port)| port);
        let host = format!("{}.local.", self.instance);
        let port = port.parse().unwrap_or_default();
        let service = ServiceInfo::new(SERVICE, &self.instance, &host, (), port, &entries[..])?;
        let mut service = service.enable_addr_auto();
        // The name is random, so there is no need to probe for conflicts.
        service.set_requires_probe(false);
        Ok(self.daemon.register(service)?)
    }

    /// Returns the other nodes found in this environment, without duplicates. The first call starts
    /// the search.
    #[must_use]
    pub(crate) fn found(&self) -> Vec<Advert> {
        self.search(true);
        let found = self.found.lock();
        let mut adverts: Vec<_> = found.values().cloned().collect();
        adverts.sort_unstable();
        // A node that was killed and restarted has two adverts for a while.
        adverts.dedup_by(|a, b| a.raddr == b.raddr);
        adverts
    }

    /// Ends the search, until the next call of [`found`](Self::found). This node stays
    /// discoverable.
    pub(crate) fn rest(&self) {
        self.search(false);
    }

    fn search(&self, wanted: bool) {
        self.searches
            .send_if_modified(|searches| std::mem::replace(searches, wanted) != wanted);
    }

    /// Withdraws the advert and shuts down.
    pub(crate) async fn stop(self) {
        self.search.abort();
        if let Ok(unregistered) = self
            .daemon
            .unregister(&format!("{}.{SERVICE}", self.instance))
        {
            drop(tokio::time::timeout(GOODBYE_TIMEOUT, unregistered.recv_async()).await);
        }
        if let Ok(ended) = self.daemon.shutdown() {
            drop(tokio::time::timeout(GOODBYE_TIMEOUT, ended.recv_async()).await);
        }
    }
}

/// Keeps `found` up to date while `wanted` is true, and clears it when `wanted` turns false.
async fn search(
    daemon: ServiceDaemon,
    own: (String, String),
    found: Arc<Mutex<BTreeMap<String, Advert>>>,
    mut wanted: watch::Receiver<bool>,
) {
    while wanted.wait_for(|wanted| *wanted).await.is_ok() {
        tokio::select! {
            () = follow(&daemon, &own, &found) => {}
            _ = wanted.wait_for(|wanted| !*wanted) => {}
        }
        if let Err(error) = daemon.stop_browse(SERVICE) {
            tracing::debug!(%error, "cannot end the search by multicast DNS: {error}");
        }
        found.lock().clear();
    }
}

/// Collects results until dropped. A new search would reset the library's query backoff, so the
/// search is restarted only if the library ends it.
async fn follow(
    daemon: &ServiceDaemon,
    own: &(String, String),
    found: &Mutex<BTreeMap<String, Advert>>,
) {
    let mut pause = MIN_SEARCH_DELAY;
    loop {
        match daemon.browse(SERVICE) {
            Ok(events) => {
                while let Ok(event) = events.recv_async().await {
                    take(event, own, &mut found.lock());
                }
            }
            Err(error) => {
                tracing::warn!(%error, "cannot search by multicast DNS: {error}");
            }
        }
        tokio::time::sleep(pause).await;
        pause = (2 * pause).min(MAX_SEARCH_DELAY);
    }
}

fn take(event: ServiceEvent, (own, env): &(String, String), found: &mut BTreeMap<String, Advert>) {
    match event {
        ServiceEvent::ServiceResolved(service) => {
            let is_own = service.fullname.starts_with(own.as_str());
            let advert = Advert::read(&service).filter(|it| !is_own && it.env == *env);
            let Some(advert) = advert else {
                return;
            };
            let is_known = found.contains_key(&service.fullname);
            if is_known || found.len() < MAX_ADVERTS {
                let before = found.insert(service.fullname.clone(), advert.clone());
                if before.as_ref() != Some(&advert) {
                    tracing::debug!(?advert, "found `{}` at {}", advert.id, advert.raddr);
                }
            }
        }
        ServiceEvent::ServiceRemoved(_, name) => {
            found.remove(&name);
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use conclave_base::runtime::clock;
    use mdns_sd::IfKind;

    use super::*;

    /// Longest wait for a query.
    const ASKED_WITHIN: Duration = Duration::from_secs(30);

    /// Starts discovery on loopback only.
    fn start() -> Discovery {
        let daemon = ServiceDaemon::new().unwrap();
        daemon.disable_interface(IfKind::All).unwrap();
        daemon.enable_interface(IfKind::LoopbackV4).unwrap();
        let advert = Advert {
            id: "node0".to_owned(),
            env: format!("unit-{:x}", rand::random::<u64>()),
            cluster: None,
            haddr: "localhost:11000".to_owned(),
            raddr: "localhost:12000".to_owned(),
        };
        Discovery::over(daemon, &advert).unwrap()
    }

    async fn queries(discovery: &Discovery) -> i64 {
        let counted = discovery.daemon.get_metrics().unwrap();
        let counted = counted.recv_async().await.unwrap();
        counted.get("browse").copied().unwrap_or(0)
    }

    /// Waits until the node has sent `times` queries.
    async fn wait_for_queries(discovery: &Discovery, times: i64) {
        let begin = clock::now();
        loop {
            let seen = queries(discovery).await;
            if seen >= times {
                return;
            }
            assert!(begin.elapsed() < ASKED_WITHIN, "{seen} of {times} queries");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    #[tokio::test]
    async fn nobody_is_asked_for_before_the_search_and_after_it() {
        let discovery = start();
        assert_eq!(queries(&discovery).await, 0);
        for _ in 0..2 {
            let _nobody = discovery.found();
            let before = queries(&discovery).await;
            wait_for_queries(&discovery, before + 1).await;
            discovery.rest();
            // The next query would come after a second.
            tokio::time::sleep(Duration::from_millis(1_500)).await;
            assert_eq!(queries(&discovery).await, before + 1);
        }
        discovery.stop().await;
    }
}
