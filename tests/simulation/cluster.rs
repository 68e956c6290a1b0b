//! Simulated nodes: the real Raft settings, state machine and service over a simulated disk and
//! network, started and crashed as processes are.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use conclave_server::events::Events;
use conclave_server::metrics::Metrics;
use conclave_server::mutants::Mutant;
use conclave_server::node::{BackgroundTasks, Consensus, Contact, Node, NodeOptions, RoundTrips};
use conclave_server::raft::{ClusterId, Member, NodeId, RaftOptions, openraft_config};
use conclave_server::runtime;
use conclave_server::storage::{Raft, Snapshots, StateMachine, Storage, may_be_bound};
use parking_lot::Mutex;

use crate::disk::SimDisk;
use crate::lease_checks::{ENDED_EARLY, OUTLIVED};
use crate::ledger::Ledger;
use crate::liveness::{FAILED_TRANSFER, ONE_LINK, SLOW_DISKS};
use crate::network::{Endpoint, Network, Rtts, SimNode, WeakNet};
use crate::raft_links::SimLinks;

/// A deliberate defect that the checks must detect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sabotage {
    Nothing,
    /// A restarted leader resumes leadership without an election.
    LeaderRestore,
    /// A restarted voter votes before the leader lease that it may have granted has expired.
    NoSilence,
    /// The view reports an applied index that is too high by one.
    AppliedAhead,
    /// The disk reports buffered writes as synced.
    EarlySync,
    /// A leader uses its own lease even when a voter grants a shorter one.
    OwnLease,
    /// A leader without a quorum never stops sending heartbeats.
    NeverSilent,
    /// A mutant is enabled in the server code.
    Mutant(Mutant),
}

impl Sabotage {
    /// All deliberate defects.
    pub(crate) const ALL: [Self; 15] = [
        Self::LeaderRestore,
        Self::NoSilence,
        Self::AppliedAhead,
        Self::EarlySync,
        Self::OwnLease,
        Self::NeverSilent,
        Self::Mutant(Mutant::TokenPerLock),
        Self::Mutant(Mutant::ReleaseByAnybody),
        Self::Mutant(Mutant::ResumeOffByOne),
        Self::Mutant(Mutant::SilentLag),
        Self::Mutant(Mutant::LateVotesIgnored),
        Self::Mutant(Mutant::NoWaitForVotes),
        Self::Mutant(Mutant::TransferWithoutEnd),
        Self::Mutant(Mutant::RenewalIgnored),
        Self::Mutant(Mutant::KeyOutlivesLease),
    ];

    /// Returns the mutant to enable in the server code.
    pub(crate) const fn mutant(self) -> Option<Mutant> {
        match self {
            Self::Mutant(mutant) => Some(mutant),
            _ => None,
        }
    }

    /// Returns the prefix of the expected violation. Other checks may fail too.
    pub(crate) const fn shows_as(self) -> &'static str {
        match self.mutant() {
            Some(Mutant::TokenPerLock | Mutant::ReleaseByAnybody) => "locks",
            Some(Mutant::ResumeOffByOne | Mutant::SilentLag) => "watcher",
            Some(Mutant::LateVotesIgnored | Mutant::NoWaitForVotes) => SLOW_DISKS,
            Some(Mutant::TransferWithoutEnd) => FAILED_TRANSFER,
            Some(Mutant::RenewalIgnored) => ENDED_EARLY,
            Some(Mutant::KeyOutlivesLease) => OUTLIVED,
            None if matches!(self, Self::NeverSilent) => ONE_LINK,
            _ => "",
        }
    }
}

/// The parts of a node that survive a restart.
struct SimMachine {
    disk: SimDisk,
    round_trip: Duration,
    snapshots: Snapshots,
    /// Stopped with the process.
    background_tasks: Option<BackgroundTasks>,
}

/// The nodes of one run.
#[derive(Clone)]
pub(crate) struct SimCluster {
    pub(crate) network: Network,
    pub(crate) ids: Vec<NodeId>,
    machines: Arc<Mutex<BTreeMap<NodeId, SimMachine>>>,
    next_number: Arc<Mutex<u64>>,
    /// While this flag is set, clients only read.
    pub(crate) quiet: Arc<AtomicBool>,
    calm: Arc<AtomicBool>,
    pub(crate) ledger: Ledger,
    plan: SimPlan,
}

/// The parameters of a run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SimPlan {
    pub(crate) size: u64,
    /// Number of changes that a node retains; `None` means the production default.
    pub(crate) kept: Option<usize>,
    /// The `-round-trip` setting to roll out. Node 1 starts with it; other nodes adopt it when they
    /// restart.
    pub(crate) round_trip: Duration,
    pub(crate) sabotage: Sabotage,
}

pub(crate) fn member(id: NodeId) -> Member {
    Member {
        name: format!("node{id}"),
        http: format!("host{id}:1"),
        raft: format!("host{id}:2"),
    }
}

fn options(round_trip: Duration) -> RaftOptions {
    RaftOptions {
        // Small, so that snapshots are built and sent within a run.
        snapshot_log_bytes: 30_000,
        snapshot_log_keep: 40,
        ..RaftOptions::for_round_trip(round_trip)
    }
}

impl SimCluster {
    /// Starts all nodes and initialises the cluster with them as voters.
    pub(crate) async fn start(plan: SimPlan) -> Self {
        let cluster = Self {
            network: Network::default(),
            ids: (1..=plan.size).collect(),
            machines: Arc::default(),
            next_number: Arc::default(),
            quiet: Arc::default(),
            calm: Arc::default(),
            ledger: Ledger::default(),
            plan,
        };
        for id in &cluster.ids {
            let lies = plan.sabotage == Sabotage::EarlySync;
            let machine = SimMachine {
                disk: SimDisk::new(lies, cluster.ledger.clone(), cluster.calm.clone()),
                snapshots: Storage::in_memory().snapshots,
                round_trip: match id {
                    1 => plan.round_trip,
                    _ => RaftOptions::ROUND_TRIP,
                },
                background_tasks: None,
            };
            cluster.machines.lock().insert(*id, machine);
            cluster.boot(*id).await;
        }
        let members: BTreeMap<_, _> = cluster.ids.iter().map(|id| (*id, member(*id))).collect();
        let first = cluster
            .network
            .process(cluster.ids[0])
            .expect("node 1 runs");
        first.raft.initialize(members).await.expect("an empty log");
        cluster
    }

    /// Starts a node's process, as `app::start` does.
    pub(crate) async fn boot(&self, id: NodeId) {
        let number = {
            let mut next = self.next_number.lock();
            *next += 1;
            *next
        };
        let (disk, snapshots, options) = {
            let machines = self.machines.lock();
            let machine = &machines[&id];
            let options = options(machine.round_trip);
            (machine.disk.clone(), machine.snapshots.clone(), options)
        };
        self.network.connect(id, number);
        let endpoint = Endpoint {
            network: self.network.clone(),
            id,
            number,
        };
        let events = self.plan.kept.map_or_else(Events::default, Events::keeping);
        let mut state_machine = StateMachine::new(snapshots.clone(), events);
        if self.plan.sabotage == Sabotage::AppliedAhead {
            state_machine.run_ahead();
        }
        let published = state_machine.published();
        let reported = Rtts {
            own: options.round_trip,
            others: RoundTrips::default(),
        };
        let links = SimLinks {
            endpoint: endpoint.clone(),
            consensus: Arc::new(OnceLock::new()),
            reported: reported.clone(),
            may_be_silent: self.plan.sabotage != Sabotage::NeverSilent,
        };
        let mut log = disk.open();
        let config = Arc::new(self.config(&options));
        let built = Raft::build(id, config, links.clone(), log.clone(), state_machine).await;
        let Ok(raft) = built else {
            return; // crashed again meanwhile
        };
        let bound = may_be_bound(&mut log, &published, id).await;
        if self.plan.sabotage != Sabotage::NoSilence && bound.unwrap_or(true) {
            runtime::sleep(options.lease()).await;
        }
        let mut consensus =
            Consensus::new(raft.clone(), id, &options, published).monitoring(log.monitor);
        if self.plan.sabotage != Sabotage::OwnLease {
            consensus = consensus.among(reported.others.clone());
        }
        drop(links.consensus.set(consensus.clone()));
        raft.run();
        let peers = Arc::new(endpoint.clone());
        let node = Node::new(
            node_options(id, options),
            consensus.clone(),
            peers,
            Contact::default(),
        );
        let background_tasks = BackgroundTasks::start(&node, |_members| {});
        let mut machines = self.machines.lock();
        if let Some(machine) = machines.get_mut(&id).filter(|_| endpoint.is_alive()) {
            machine.background_tasks = Some(background_tasks);
            let process = SimNode::new(number, node, (raft, consensus), snapshots, reported);
            self.network.start(id, process);
        }
    }

    fn config(&self, options: &RaftOptions) -> openraft::Config {
        let mut config = openraft_config("simulation", options).expect("good settings");
        if self.plan.sabotage == Sabotage::LeaderRestore {
            config.enable_leader_restore = Some(true);
        }
        config
    }

    /// Crashes a node: stops its process and may lose its unsynced writes.
    pub(crate) async fn crash(&self, id: NodeId) {
        let process = self.network.stop(id);
        {
            let mut machines = self.machines.lock();
            if let Some(machine) = machines.get_mut(&id) {
                machine.background_tasks = None;
                machine.disk.crash();
                machine.round_trip = self.plan.round_trip;
            }
        }
        self.network.end_connections(id, &self.ids);
        if let Some(process) = process {
            // The process is already cut off from disk and network; this only stops its tasks.
            drop(process.raft.shutdown().await);
        }
    }

    /// Drops all processes and returns a handle to check that they were freed. The network and the
    /// processes form a reference cycle, which would otherwise leak.
    pub(crate) fn end(&self) -> WeakNet {
        for id in &self.ids {
            drop(self.network.stop(*id));
        }
        self.network.remains()
    }

    /// Makes every sync of these nodes take this much longer.
    pub(crate) fn slow_down_disks(&self, ids: &[NodeId], by: Duration) {
        let machines = self.machines.lock();
        ids.iter().for_each(|id| machines[id].disk.slow_down(by));
    }

    /// Heals all faults and stops injecting new ones.
    pub(crate) fn calm_down(&self) {
        self.network.heal();
        self.slow_down_disks(&self.ids, Duration::ZERO);
        self.calm.store(true, Ordering::SeqCst);
    }

    /// Returns whether fault injection has ended.
    pub(crate) fn is_calm(&self) -> bool {
        self.calm.load(Ordering::SeqCst)
    }

    /// Returns a node that considers itself the leader, if any.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        let leads = |id: &NodeId| {
            let process = self.network.process(*id);
            process.is_some_and(|process| process.raft.is_leader())
        };
        self.ids.iter().copied().find(leads)
    }
}

fn node_options(id: NodeId, raft: RaftOptions) -> NodeOptions {
    NodeOptions {
        etcd: None,
        cluster: ClusterId([7; 16]),
        env: "sim".to_owned(),
        member: member(id),
        raft,
        ui_build: "",
        secret_id: None,
        is_exposed: false,
        read_only: false,
        metrics: Metrics::default(),
        memory: conclave_server::node::MemoryLimits::default(),
    }
}
