//! Faults between the nodes of a cluster: cuts, one way or both, delays, losses, limited rates,
//! resets, large packets that vanish, connections that a firewall forgets, ports that cannot be
//! dialled.
//!
//! A TCP proxy sits in front of each node's peer port. It identifies the dialling node through the
//! kernel (see `dialler`), so it need not parse the protocol. Faults follow TCP semantics: a loss
//! is a delay, and bytes held by a cut arrive in order after healing. The proxies run on their own
//! thread.

mod dialler;
mod echo;
mod link;
mod live;
mod proxy;
mod rules;

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conclave_test_support::Random;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;
use tokio::task::AbortHandle;

use crate::cluster::Ports;
pub use echo::measure_round_trip;
use link::Shares;
use live::LiveConnections;
use proxy::Proxy;
pub use rules::DialRule;
use rules::{Rule, Rules};

/// Number of ports tried for a proxy before giving up.
const PORTS_TRIED: usize = 50;

/// A node's current process id; 0 while it is down. Clones share the value.
#[derive(Debug, Clone, Default)]
pub(crate) struct ProcessId(Arc<AtomicU32>);

impl ProcessId {
    pub(crate) fn set(&self, pid: u32) {
        self.0.store(pid, Ordering::SeqCst);
    }

    pub(crate) fn get(&self) -> u32 {
        self.0.load(Ordering::SeqCst)
    }
}

/// The links between the nodes of one cluster, addressed by node index. Clones are cheap and share
/// their state.
///
/// Every call takes effect before it returns. Rules are per direction and survive a node's restart.
#[derive(Debug, Clone)]
pub struct Links(Arc<LinksInner>);

/// State shared by the proxy tasks. Holding it does not keep the proxies alive.
#[derive(Debug, Clone)]
struct ProxyContext {
    rules: watch::Sender<Rules>,
    nodes: Arc<Mutex<Vec<ProcessId>>>,
    random: Arc<Mutex<Random>>,
    shares: Shares,
    live: LiveConnections,
}

#[derive(Debug)]
struct LinksInner {
    shared: ProxyContext,
    /// The accepting task of each node's proxy.
    proxies: Mutex<Vec<AbortHandle>>,
    /// Always `Some`, except during drop.
    runtime: Option<Runtime>,
}

impl Drop for LinksInner {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl Links {
    /// Starts the thread that runs the proxies; `add` creates them.
    ///
    /// # Panics
    ///
    /// The thread cannot be started.
    pub(crate) fn start() -> Self {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("links")
            .enable_all()
            .build()
            .expect("a thread for the links");
        Self(Arc::new(LinksInner {
            shared: ProxyContext {
                rules: watch::Sender::default(),
                nodes: Arc::default(),
                random: Arc::new(Mutex::new(Random::new(0))),
                shares: Shares::default(),
                live: LiveConnections::default(),
            },
            proxies: Mutex::default(),
            runtime: Some(runtime),
        }))
    }

    /// Reserves ports for a node and starts its proxy, replacing any earlier one.
    ///
    /// # Panics
    ///
    /// No free ports are found.
    pub(crate) fn add(&self, index: usize, process: &ProcessId) -> Ports {
        for _ in 0..PORTS_TRIED {
            let ports = Ports::reserve().behind_proxy();
            if self.try_add(index, process.clone(), ports).is_ok() {
                return ports;
            }
        }
        panic!("cannot bind a port for the proxy after {PORTS_TRIED} attempts");
    }

    fn try_add(&self, index: usize, process: ProcessId, ports: Ports) -> std::io::Result<()> {
        let inner = &self.0;
        let runtime = inner
            .runtime
            .as_ref()
            .expect("the runtime is set until drop");
        let proxy = Proxy::bind(inner.shared.clone(), index, ports)?;
        let mut nodes = lock(&inner.shared.nodes);
        let mut proxies = lock(&inner.proxies);
        if index < nodes.len() {
            proxies[index].abort();
            nodes[index] = process;
            proxies[index] = runtime.spawn(proxy.run()).abort_handle();
        } else {
            assert_eq!(index, nodes.len(), "nodes are added in their order");
            nodes.push(process);
            proxies.push(runtime.spawn(proxy.run()).abort_handle());
        }
        Ok(())
    }

    /// Sets the random seed for packet loss; 0 by default.
    pub fn seed(&self, seed: u64) {
        *lock(&self.0.shared.random) = Random::new(seed);
    }

    /// Holds back traffic from one node to another. Neither node can open a new connection to the
    /// other until both directions are healed.
    pub fn cut(&self, from: usize, to: usize) {
        self.change(&[(from, to)], |rule| rule.cut = true);
    }

    /// Cuts a node off from all others, both ways.
    pub fn isolate(&self, node: usize) {
        let others: Vec<_> = (0..self.nodes()).filter(|other| *other != node).collect();
        self.partition(&[node], &others);
    }

    /// Cuts all links between two groups of nodes, in both directions.
    pub fn partition(&self, one: &[usize], other: &[usize]) {
        let pairs = one
            .iter()
            .flat_map(|a| other.iter().flat_map(move |b| [(*a, *b), (*b, *a)]));
        self.change(&pairs.collect::<Vec<_>>(), |rule| rule.cut = true);
    }

    /// Delays traffic from one node to another, preserving order. A new connection takes an extra
    /// round trip for the TCP handshake.
    pub fn delay(&self, from: usize, to: usize, by: Duration) {
        self.change(&[(from, to)], |rule| rule.delay = by);
    }

    /// Adds `round_trip` to the link between two nodes, on top of [`Self::delay`]. Zero ends that.
    pub fn detour(&self, one: usize, other: usize, round_trip: Duration) {
        self.change(&[(one, other), (other, one)], |rule| {
            rule.detour = round_trip / 2
        });
    }

    /// Sets the round trip between all nodes. That is no fault: delays add to it, and healing keeps it.
    pub fn set_distance(&self, round_trip: Duration) {
        self.0
            .shared
            .rules
            .send_modify(|rules| rules.distance = round_trip);
    }

    /// Loses each chunk from one node to another with `probability`. The chunk and everything after
    /// it arrive 200 ms later, as after a TCP retransmission.
    pub fn loss(&self, from: usize, to: usize, probability: f64) {
        self.change(&[(from, to)], |rule| rule.loss = probability);
    }

    /// Limits the total bandwidth from one node to another, in bytes per second; `None` removes the
    /// limit. Connections share the bandwidth in turn, and a faster sender blocks.
    ///
    /// # Panics
    ///
    /// The rate is below 1,000 bytes per second.
    pub fn rate(&self, from: usize, to: usize, rate: Option<u64>) {
        assert!(rate.is_none_or(|rate| rate >= 1_000), "{rate:?}");
        self.change(&[(from, to)], |rule| rule.rate = rate);
    }

    /// Simulates an MTU black hole: holds back any chunk larger than `bytes`, and all later data on
    /// its connection. `None` removes the limit. Small writes that arrive together may count as one
    /// chunk.
    ///
    /// # Panics
    ///
    /// The limit is not below 16 KiB.
    pub fn largest(&self, from: usize, to: usize, bytes: Option<usize>) {
        assert!(bytes.is_none_or(|bytes| bytes < proxy::PIECE), "{bytes:?}");
        self.change(&[(from, to)], |rule| {
            (rule.largest, rule.spares_replies) = (bytes, false);
        });
    }

    /// As [`Self::largest`], but only on connections that `from` has dialled. That keeps a leader's
    /// entries from a follower, while the follower's own calls get replies of any size.
    ///
    /// # Panics
    ///
    /// As [`Self::largest`].
    pub fn largest_request(&self, from: usize, to: usize, bytes: usize) {
        assert!(bytes < proxy::PIECE, "{bytes}");
        self.change(&[(from, to)], |rule| {
            (rule.largest, rule.spares_replies) = (Some(bytes), true);
        });
    }

    /// Sets the rule for new connections from one node to another. Existing connections and those
    /// dialled in the other direction are unaffected.
    pub fn dials(&self, from: usize, to: usize, dials: DialRule) {
        self.change(&[(from, to)], |rule| rule.dials = dials);
    }

    /// Silently drops all traffic on the existing connections between two nodes, like a restarted
    /// firewall. Healing does not restore them; new connections work. Suppressing TCP
    /// acknowledgements needs a C compiler; without one, the kernel still acknowledges the data.
    ///
    /// # Panics
    ///
    /// The socket filter cannot be attached.
    pub fn forget(&self, one: usize, other: usize) {
        self.forget_each(|from, to| (from, to) == (one, other) || (from, to) == (other, one));
    }

    /// Like [`Self::forget`] for the connections that one node has opened. A follower still gets
    /// heartbeats, so only its own calls can reveal the loss.
    ///
    /// # Panics
    ///
    /// The socket filter cannot be attached.
    pub fn forget_dialled_by(&self, node: usize) {
        self.forget_each(|from, _| from == node);
    }

    /// Like [`Self::forget`] for all pairs of nodes.
    ///
    /// # Panics
    ///
    /// The socket filter cannot be attached.
    pub fn forget_all(&self) {
        self.forget_each(|_, _| true);
    }

    fn forget_each(&self, is_meant: impl Fn(usize, usize) -> bool) {
        let shared = &self.0.shared;
        let forgotten = shared.live.deafen(is_meant);
        let forget = |_: &mut Rules| forgotten.iter().for_each(|live| live.forget());
        shared.rules.send_modify(forget);
    }

    /// Returns how many bytes one node has delivered to another so far, over all connections
    /// together.
    #[must_use]
    pub fn carried(&self, from: usize, to: usize) -> u64 {
        self.0.shared.shares.of(from, to).carried()
    }

    /// Resets all connections between two nodes, cut or not. Both sides see the reset, and data in
    /// flight is lost.
    pub fn reset(&self, one: usize, other: usize) {
        self.0
            .shared
            .rules
            .send_modify(|rules| rules.reset(one, other));
    }

    /// Removes the cut in one direction. Delays and losses remain.
    pub fn mend(&self, from: usize, to: usize) {
        self.change(&[(from, to)], |rule| rule.cut = false);
    }

    /// Removes all rules and delivers held data. Forgotten connections are not restored.
    pub fn heal(&self) {
        self.0.shared.rules.send_modify(Rules::heal);
    }

    /// Returns true if one direction has no rule.
    pub(crate) fn is_faultless(&self, from: usize, to: usize) -> bool {
        self.0.shared.rules.borrow().rule(from, to) == Rule::default()
    }

    fn change(&self, pairs: &[(usize, usize)], change: impl Fn(&mut Rule)) {
        self.0.shared.rules.send_modify(|rules| {
            for (from, to) in pairs {
                change(rules.rule_mut(*from, *to));
            }
        });
    }

    fn nodes(&self) -> usize {
        lock(&self.0.shared.nodes).len()
    }
}

/// Poisoning is harmless: a panic cannot leave this data inconsistent.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests;
