//! The simulated network. Messages are delayed, lost, or held back by partitions and delivered
//! late, as with TCP. Delivery does not depend on whether the sender still waits for the response.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use conclave_base::runtime;
use conclave_core::node::{
    BeatReceiver, CallError, Consensus, InvitedNode, MakeInvitation, Node, PeerClient, PeerHandler,
    PeerReply, PeerRequest, RoundTrips, ServiceError, VotingMode, VotingModes,
};
use conclave_core::raft::{Member, NodeId};
use conclave_core::storage::{Raft, Snapshots};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use crate::append_links::STALL_TIMEOUT;
use crate::delays::DelayPoint;
use crate::disk::RunContext;
use crate::members::voting_mode_of;
use crate::random;

/// One running process.
#[derive(Clone)]
pub(crate) struct SimNode {
    /// Unique to this process.
    pub(crate) number: u64,
    pub(crate) node: Node,
    pub(crate) raft: Raft,
    pub(crate) consensus: Consensus,
    pub(crate) snapshots: Snapshots,
    pub(crate) reported: Handshakes,
    /// The receiving ends of heartbeat connections.
    pub(crate) beats: Arc<Mutex<BTreeMap<u64, BeatReceiver>>>,
}

/// What a node states in its handshakes, and what its peers have stated.
#[derive(Clone)]
pub(crate) struct Handshakes {
    pub(crate) round_trip: Duration,
    pub(crate) voting: VotingMode,
    pub(crate) round_trips: RoundTrips,
    pub(crate) voting_modes: VotingModes,
}

impl Handshakes {
    /// Records the handshake of the node `id`.
    pub(crate) fn note(&self, id: NodeId, theirs: &Self) {
        self.round_trips.note(id, theirs.round_trip);
        self.voting_modes.note(id, theirs.voting);
    }
}

impl SimNode {
    pub(crate) fn new(
        number: u64,
        node: Node,
        (raft, consensus): (Raft, Consensus),
        snapshots: Snapshots,
        reported: Handshakes,
    ) -> Self {
        Self {
            number,
            node,
            raft,
            consensus,
            snapshots,
            reported,
            beats: Arc::default(),
        }
    }
}

#[derive(Default)]
struct Fabric {
    /// The processes that serve requests.
    processes: Mutex<BTreeMap<NodeId, SimNode>>,
    /// Number of each node's running process, which may not serve requests yet.
    alive: Mutex<BTreeMap<NodeId, u64>>,
    /// Ordered pairs whose messages are held or lost.
    cuts: Mutex<BTreeSet<(NodeId, NodeId)>>,
    /// Nodes that answer requests but cannot open a connection, as behind a firewall.
    walled: Mutex<BTreeSet<NodeId>>,
    /// Nodes whose messages take a much longer random time.
    jittery: Mutex<BTreeSet<NodeId>>,
    /// The time that is added to every message to or from a node.
    delays: Mutex<BTreeMap<NodeId, Duration>>,
    /// The time that is added between two nodes, by ordered pair.
    link_delays: Mutex<BTreeMap<(NodeId, NodeId), Duration>>,
    /// Ordered pairs whose term requests are answered despite any fault.
    term_links: Mutex<BTreeSet<(NodeId, NodeId)>>,
    /// Bandwidth limits by node, in log entries per second.
    rates: Mutex<BTreeMap<NodeId, u64>>,
    /// Message size limits by node, in log entries. Larger messages are lost.
    largest: Mutex<BTreeMap<NodeId, u64>>,
    /// How many times all in-flight messages were dropped.
    forgotten: AtomicU64,
    is_reliable: AtomicBool,
    /// Nodes that wait for an invitation, by address, and the id that each was given.
    joining: Mutex<BTreeMap<String, (Member, Option<NodeId>)>>,
    healed: Notify,
    connections: AtomicU64,
}

/// The network of one run. Clones share their state.
#[derive(Clone, Default)]
pub(crate) struct Network(Arc<Fabric>);

/// The message was lost.
pub(crate) struct NetLoss;

/// A weak reference that detects whether a network and its nodes leaked.
pub(crate) struct WeakNet(Weak<Fabric>);

impl WeakNet {
    pub(crate) fn are_there(&self) -> bool {
        self.0.strong_count() > 0
    }
}

impl Network {
    /// Allows a node's new process to send messages.
    pub(crate) fn connect(&self, id: NodeId, number: u64) {
        self.0.alive.lock().insert(id, number);
    }

    /// Lets a connected process serve requests.
    pub(crate) fn start(&self, id: NodeId, process: SimNode) {
        self.0.processes.lock().insert(id, process);
    }

    /// Disconnects a crashed process in both directions.
    pub(crate) fn stop(&self, id: NodeId) -> Option<SimNode> {
        self.0.alive.lock().remove(&id);
        self.0.processes.lock().remove(&id)
    }

    pub(crate) fn remains(&self) -> WeakNet {
        WeakNet(Arc::downgrade(&self.0))
    }

    /// Notifies the peers that a node's connections have closed, as the kernel does after a crash.
    pub(crate) fn end_connections(&self, id: NodeId, all: &[NodeId]) {
        for &other in all.iter().filter(|other| **other != id) {
            let network = self.clone();
            runtime::detach(async move {
                if network.hop(id, other, 0).await.is_ok()
                    && let Some(process) = network.process(other)
                {
                    process.node.heartbeats_ended(id).await;
                }
            });
        }
    }

    pub(crate) fn process(&self, id: NodeId) -> Option<SimNode> {
        self.0.processes.lock().get(&id).cloned()
    }

    /// Completes when a node's process with this number has ended.
    pub(crate) async fn ended(&self, id: NodeId, number: u64) {
        while self.0.alive.lock().get(&id) == Some(&number) {
            runtime::sleep(Duration::from_millis(250)).await;
        }
    }

    /// Lets an empty node wait for a leader's invitation. Returns its id once it has one.
    pub(crate) fn invited_as(&self, member: &Member) -> Option<NodeId> {
        let mut joining = self.0.joining.lock();
        joining
            .entry(member.raft.clone())
            .or_insert_with(|| (member.clone(), None))
            .1
    }

    pub(crate) fn cut(&self, from: NodeId, to: NodeId) {
        self.0.cuts.lock().insert((from, to));
    }

    /// Keeps a node from sending requests. Its responses still arrive.
    pub(crate) fn wall_in(&self, id: NodeId) {
        self.0.walled.lock().insert(id);
    }

    pub(crate) fn add_jitter(&self, id: NodeId) {
        self.0.jittery.lock().insert(id);
    }

    /// Slows all links of one node by `one_way` in each direction, without loss.
    pub(crate) fn delay_links(&self, id: NodeId, one_way: Duration) {
        self.0.delays.lock().insert(id, one_way);
    }

    /// Slows the link between two nodes by `one_way` in each direction, without loss.
    pub(crate) fn delay_link(&self, one: NodeId, other: NodeId, one_way: Duration) {
        let both = [((one, other), one_way), ((other, one), one_way)];
        self.0.link_delays.lock().extend(both);
    }

    /// Keeps the connection for term reports working. The nodes' other connections may fail.
    pub(crate) fn pass_term_requests(&self, from: NodeId, to: NodeId) {
        self.0.term_links.lock().insert((from, to));
    }

    /// Returns a number for a new heartbeat connection.
    pub(crate) fn next_connection(&self) -> u64 {
        self.0.connections.fetch_add(1, Ordering::Relaxed)
    }

    /// Limits what a node sends, in log entries per second.
    pub(crate) fn limit_rate(&self, id: NodeId, entries: u64) {
        self.0.rates.lock().insert(id, entries);
    }

    /// Drops a node's messages above this number of log entries, like a path with too small an MTU.
    pub(crate) fn lose_larger(&self, id: NodeId, entries: u64) {
        self.0.largest.lock().insert(id, entries);
    }

    /// Silently drops all in-flight messages, like a firewall that loses its connection table.
    pub(crate) fn forget(&self) {
        self.0.forgotten.fetch_add(1, Ordering::SeqCst);
    }

    pub(crate) fn heal(&self) {
        self.0.cuts.lock().clear();
        self.0.walled.lock().clear();
        self.0.jittery.lock().clear();
        self.0.delays.lock().clear();
        self.0.link_delays.lock().clear();
        self.0.rates.lock().clear();
        self.0.largest.lock().clear();
        self.0.healed.notify_waiters();
    }

    /// Ends the random loss of messages, so that a script does not depend on its seed.
    pub(crate) fn make_reliable(&self) {
        self.0.is_reliable.store(true, Ordering::SeqCst);
    }

    fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.0.cuts.lock().contains(&(from, to))
    }

    /// Simulates the transit of one message with the given number of log entries.
    pub(crate) async fn hop(&self, from: NodeId, to: NodeId, entries: u64) -> Result<(), NetLoss> {
        self.transmit(from, entries).await;
        self.travel(from, to, entries).await
    }

    /// Waits as long as a node's bandwidth limit demands for this many log entries.
    pub(crate) async fn transmit(&self, from: NodeId, entries: u64) {
        let rate = self.0.rates.lock().get(&from).copied();
        if let Some(rate) = rate {
            runtime::sleep(Duration::from_micros(1_000_000 * entries / rate)).await;
        }
    }

    /// Delays or loses a message that has left its sender.
    pub(crate) async fn travel(
        &self,
        from: NodeId,
        to: NodeId,
        entries: u64,
    ) -> Result<(), NetLoss> {
        let forgotten = self.0.forgotten.load(Ordering::SeqCst);
        let ends = [from, to];
        let has_jitter = ends.iter().any(|id| self.0.jittery.lock().contains(id));
        let longest = if has_jitter { 80_000 } else { 2_000 };
        let delay_of = |id| self.0.delays.lock().get(&id).copied().unwrap_or_default();
        let of_link = self.0.link_delays.lock().get(&(from, to)).copied();
        let delay = delay_of(from) + delay_of(to) + of_link.unwrap_or_default();
        runtime::sleep(delay + Duration::from_micros(50 + random::below(longest))).await;
        let largest = self.0.largest.lock().get(&from).copied();
        let is_unlucky = random::once_in(200) && !self.0.is_reliable.load(Ordering::SeqCst);
        if is_unlucky || largest.is_some_and(|largest| entries > largest) {
            return Err(NetLoss);
        }
        while self.is_cut(from, to) {
            // TCP retransmits half of the blocked messages once the partition heals.
            if random::once_in(2) {
                return Err(NetLoss);
            }
            self.0.healed.notified().await;
        }
        if self.0.forgotten.load(Ordering::SeqCst) != forgotten {
            // No reset arrives, so the sender notices the loss only as a stall.
            runtime::sleep(STALL_TIMEOUT).await;
            return Err(NetLoss);
        }
        Ok(())
    }
}

/// One process' end of the network.
#[derive(Clone)]
pub(crate) struct Endpoint {
    pub(crate) network: Network,
    pub(crate) context: RunContext,
    pub(crate) id: NodeId,
    /// Identifies the process; a node gets a new number at each restart.
    pub(crate) number: u64,
}

impl Endpoint {
    pub(crate) fn is_alive(&self) -> bool {
        self.network.0.alive.lock().get(&self.id) == Some(&self.number)
    }

    /// Returns whether this process can send requests.
    pub(crate) fn can_send(&self) -> bool {
        self.is_alive() && !self.network.0.walled.lock().contains(&self.id)
    }

    /// Sends a message with the given number of log entries and waits for the response.
    pub(crate) async fn exchange<T, F>(
        &self,
        to: NodeId,
        entries: u64,
        limit: Duration,
        serve: impl FnOnce(SimNode) -> F + Send + 'static,
    ) -> Result<T, NetLoss>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        if !self.can_send() {
            return Err(NetLoss);
        }
        let (answer, answered) = oneshot::channel();
        let (network, from) = (self.network.clone(), self.id);
        runtime::detach(async move {
            let way = async {
                network.hop(from, to, entries).await?;
                let process = network.process(to).ok_or(NetLoss)?;
                let number = process.number;
                let result = serve(process).await;
                network.hop(to, from, 0).await?;
                // A crashed process sends no response.
                let alive = network.process(to).is_some_and(|p| p.number == number);
                if alive { Ok(result) } else { Err(NetLoss) }
            };
            if let Ok(result) = way.await {
                // The caller may have stopped waiting.
                drop(answer.send(result));
            }
        });
        match runtime::timeout(limit, answered).await {
            Ok(Ok(result)) => Ok(result),
            Ok(Err(_)) | Err(runtime::Elapsed) => Err(NetLoss),
        }
    }
}

impl PeerClient for Endpoint {
    fn call(
        &self,
        to: NodeId,
        request: PeerRequest,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Result<PeerReply, ServiceError>, CallError>> {
        Box::pin(async move {
            if matches!(request, PeerRequest::Term)
                && self.network.0.term_links.lock().contains(&(self.id, to))
                && let Some(process) = self.network.process(to)
            {
                return Ok(process.node.handle(self.id, request).await);
            }
            let cut = self.network.is_cut(self.id, to) || self.network.is_cut(to, self.id);
            let down = self.network.process(to).is_none();
            // Without a connection the request is not sent. With one, its outcome is unknown.
            if (cut || down) && random::once_in(2) {
                runtime::sleep(Duration::from_millis(5)).await;
                return Err(CallError::NotSent("cannot connect".into()));
            }
            let (from, delays) = (self.id, self.context.delays.clone());
            let serve = move |process: SimNode| async move {
                let mut reply = process.node.handle(from, request).await;
                // As a leader does whose link to the caller is full.
                if matches!(reply, Ok(PeerReply::Got(_))) && random::once_in(4) {
                    reply = reply.map(PeerReply::without_value);
                }
                if matches!(reply, Ok(PeerReply::ReadIndex(_) | PeerReply::Term(_))) {
                    delays.pass(DelayPoint::ReadIndexReply).await;
                }
                reply
            };
            let answer = self.exchange(to, 0, timeout, serve).await;
            answer.map_err(|NetLoss| CallError::Lost("no answer".into()))
        })
    }

    fn invite(
        &self,
        raft_address: String,
        make: MakeInvitation,
    ) -> BoxFuture<'_, Result<(Member, NodeId), ServiceError>> {
        Box::pin(async move {
            let joining = &self.network.0.joining;
            let (member, has) = joining.lock()[&raft_address].clone();
            let invited = InvitedNode {
                member: member.clone(),
                id: has,
                voting: voting_mode_of(&member),
            };
            let offered = make(invited).await?.id;
            let mut joining = joining.lock();
            let (_, id) = joining.get_mut(&raft_address).expect("no node is removed");
            Ok((member, *id.get_or_insert(offered)))
        })
    }
}
