//! Starting Raft and the service for a known identity, and stopping them.

mod bound_recorder;
pub(crate) mod disk;
mod etcd_addresses;
mod history_task;
mod multi_erasure;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use conclave_api::multi::Multi;
use conclave_base::runtime::{self, Task, clock};
use conclave_core::events::Events;
use conclave_core::history::History;
use conclave_core::metrics::Metrics;
use conclave_core::node::{
    BackgroundTasks, Consensus, ConsensusSetup, Contact, FullDisks, MemoryLimits, Node,
    NodeOptions, VotingMode,
};
use conclave_core::raft::timeouts::{STOP_HANDOVER_WAIT, STOP_LAST_HANDOVER_WAIT};
use conclave_core::raft::{Member, NodeId};
use conclave_core::storage::{
    DataDirectory, Formation, HealingRecord, Identity, LogStore, LowerBound, StateMachine, Storage,
};
use conclave_shared::{MemberAddress, Role};
use futures::future::OptionFuture;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use self::bound_recorder::{BoundRecorder, FINISH_WAIT};
use self::history_task::HistoryTask;
use crate::backup::BackupScheduler;
use crate::config::Config;
use crate::network::{
    Addresses, ConflictGuard, LocalNode, PeerServer, PeerServices, PeerTransport, Peers,
    offer_callbacks, share,
};

/// Capacity of the queue of reconnected members; larger than any cluster.
const MAX_RECONNECTED_MEMBERS: usize = 64;
const MEMBERSHIP_WAIT: Duration = Duration::from_secs(3);
const MEMBERSHIP_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// What a node needs to run, besides its identity and its storage.
pub(crate) struct Components<'a> {
    pub(crate) config: &'a Config,
    pub(crate) directory: Option<&'a DataDirectory>,
    pub(crate) peers: &'a PeerServer,
    pub(crate) metrics: &'a Metrics,
    pub(crate) multi: &'a Multi,
    pub(crate) backups: Option<&'a BackupScheduler>,
    /// Maximum number of change streams.
    pub(crate) max_streams: usize,
}

/// A running node, with the tasks and stores that it needs until it stops.
#[derive(Debug)]
pub(crate) struct RunningNode {
    pub(crate) node: Node,
    /// The identity as it was at the start.
    pub(crate) identity: Identity,
    /// When the node founded its cluster without flags, if that was at this start.
    pub(crate) founded_alone_at: Option<Instant>,
    pub(crate) peers: Peers,
    /// Tasks that stop with the node.
    pub(crate) tasks: Vec<Task>,
    _background_tasks: BackgroundTasks,
    recorder: HistoryTask,
    multi: Multi,
    pub(crate) log: LogStore,
    bound: Option<BoundRecorder>,
}

impl RunningNode {
    /// Returns the members, which Raft publishes shortly after it starts.
    pub(crate) async fn wait_for_membership(&self) -> Vec<MemberAddress> {
        let until = clock::now() + MEMBERSHIP_WAIT;
        while self.node.members().is_empty() && clock::now() < until {
            runtime::sleep(MEMBERSHIP_POLL_INTERVAL).await;
        }
        self.node.members()
    }

    /// Returns the index of the last entry in the log, or in a snapshot that was just installed.
    pub(crate) fn last_index(&self) -> u64 {
        last_index(&self.node, &self.log)
    }

    /// Hands over leadership, refuses peers with the reason `why`, stops Raft, and then closes the
    /// log and the history.
    pub(crate) async fn stop(self, peers: &PeerServer, why: &'static str) {
        self.hand_over(STOP_HANDOVER_WAIT).await;
        self.close(peers, why).await;
    }

    /// As [`Self::stop`], with a snapshot for the next start in the time that the handover leaves. That
    /// time counts from `began`.
    pub(crate) async fn stop_for_exit(self, began: Instant, peers: &PeerServer) {
        let left = || STOP_HANDOVER_WAIT.saturating_sub(clock::since(began));
        self.hand_over(left()).await;
        let (term, limit) = (
            self.node.status().term,
            left().saturating_sub(STOP_LAST_HANDOVER_WAIT),
        );
        if runtime::timeout(limit, self.node.snapshot_before_stop())
            .await
            .is_err()
        {
            tracing::info!("no time is left for a snapshot: the next start replays the log");
        }
        // Another stopping node may have handed over to this one meanwhile.
        if self.node.status().term != term {
            self.hand_over(left()).await;
        }
        self.close(peers, "it is stopping").await;
    }

    async fn hand_over(&self, limit: Duration) {
        if runtime::timeout(limit, self.node.hand_over_to_stop())
            .await
            .is_err()
        {
            tracing::warn!(
                "stopping without a successor: no handover within {STOP_HANDOVER_WAIT:?}"
            );
        }
    }

    async fn close(self, peers: &PeerServer, why: &'static str) {
        self.multi.hand_on().await;
        peers.wait(why);
        self.stop_raft(FINISH_WAIT).await;
    }

    /// Stops Raft at once, and returns the last index of its log. Nothing writes to the data directory
    /// afterwards.
    pub(crate) async fn stop_for_good(self) -> u64 {
        let (node, log) = (self.node.clone(), self.log.clone());
        self.stop_raft(Duration::MAX).await;
        last_index(&node, &log)
    }

    /// Stops Raft, and closes the files. Waits up to `limit` for the lower bound.
    async fn stop_raft(self, limit: Duration) {
        self.node.shutdown().await;
        self.log.close().await;
        let bound = OptionFuture::from(self.bound.map(|bound| bound.finish(limit)));
        futures::future::join(bound, self.recorder.stop()).await;
    }

    /// Closes the history after Raft has stopped with a fatal error.
    pub(crate) async fn abandon(self) {
        self.recorder.stop().await;
    }
}

fn last_index(node: &Node, log: &LogStore) -> u64 {
    let applied = node.status().applied_index;
    applied.max(log.next_index().saturating_sub(1))
}

/// Starts the node with this identity.
pub(crate) async fn start(
    parts: &Components<'_>,
    storage: Storage,
    identity: Identity,
) -> anyhow::Result<RunningNode> {
    let http = parts.config.http.to_string();
    let last_address = parts.directory.and_then(|it| it.last_address());
    if let Some(directory) = parts.directory
        && last_address.as_ref() != Some(&http)
        && let Err(error) = directory.note_address(&http)
    {
        // Not fatal: a node must be able to start on a full disk.
        tracing::warn!(%error, "cannot record this node's address in the data directory: {error}");
    }
    let mut started = start_node(parts, storage, identity, last_address.as_deref()).await?;
    if let Some(path) = &parts.config.data_dir {
        let node = &started.node;
        let log = started.log.clone();
        started.bound = Some(BoundRecorder::start(
            path.clone(),
            &started.identity,
            node.clone(),
            log,
        ));
    }
    if parts.config.etcd.is_some() {
        let addresses =
            etcd_addresses::keep_addresses(started.node.clone(), parts.config.data_dir.clone());
        started.tasks.push(runtime::spawn(addresses));
    }
    if let Some(backups) = parts.backups {
        let task = backups.start(started.node.clone(), parts.multi.clone());
        started.tasks.push(task);
    }
    Ok(started)
}

/// Recovers the state, starts Raft and the service, and begins serving peers. `last_address` is
/// the one with which the data directory last ran.
async fn start_node(
    parts: &Components<'_>,
    storage: Storage,
    identity: Identity,
    last_address: Option<&str>,
) -> anyhow::Result<RunningNode> {
    let (config, metrics, multi) = (parts.config, parts.metrics, parts.multi);
    let began = clock::now();
    let must_campaign = write_founding_log(config, &storage, &identity).await?;
    let (addresses, disk) = (Addresses::default(), disk::of(config)?);
    let machine = StateMachine::new(storage.snapshots.clone(), Events::default())
        .measured(metrics.clone())
        .following(&storage.log)
        .on_disk(disk.clone());
    let recorder = HistoryTask::open(config, &identity, &machine, (&storage, disk.clone())).await?;
    let voting = recall_members(config, &identity, &addresses);
    let local = local(config, &identity, voting, multi);
    let (full_disks, syncs) = (FullDisks::default(), storage.log.monitor());
    let (returned, returning) = mpsc::channel(MAX_RECONNECTED_MEMBERS);
    let network = PeerTransport::new(&local, &addresses, full_disks.clone(), returned);
    let setup = ConsensusSetup {
        cluster: identity.cluster,
        id: identity.id,
        options: config.raft_options,
        began,
        syncs: syncs.clone(),
        round_trips: addresses.round_trips().clone(),
        voting_modes: addresses.voting_modes().clone(),
        disk: disk.clone(),
        full_disks,
    };
    let starting = Consensus::start(setup, storage.log.clone(), machine, network);
    // Recovery runs on a consensus thread instead of the main thread. The allocator reuses memory
    // best on the thread that allocated it.
    let (consensus, raft) = AbortOnDropHandle::new(tokio::spawn(starting)).await??;

    let asking = Peers::new(local.clone(), addresses.clone());
    let options = node_options(parts, &identity, local.memory.clone());
    let (calls, notified) = (Arc::new(asking.clone()), addresses.clone());
    let node = Node::new(options, consensus.clone(), calls, Contact::default());
    prepare(&node, parts, &identity, last_address, &recorder.history);
    let background_tasks = BackgroundTasks::start(&node, move |members| notified.set(members));
    if must_campaign {
        raft.trigger().elect(false).await?;
    }
    let sharing = start_sharing(multi, &local, &addresses, &consensus);
    parts.peers.run(PeerServices {
        local,
        invited: identity.unconfirmed.then(|| member_of(config, &identity)),
        raft,
        consensus: consensus.clone(),
        snapshots: storage.snapshots,
        disk: disk.clone(),
        contact: node.contact().clone(),
        conflicts: ConflictGuard::new(storage.log.clone(), node.contact().clone()),
        handler: Arc::new(node.clone()),
        addresses,
        callbacks: asking.callbacks(),
        multi: multi.clone(),
    });
    Ok(RunningNode {
        tasks: vec![
            start_callbacks(asking.clone(), &node, consensus, returning),
            sharing,
            runtime::spawn(sample(node.clone(), metrics.clone())),
            runtime::spawn(disk::watch(config.clone(), disk, syncs)),
        ],
        peers: asking,
        node,
        _background_tasks: background_tasks,
        recorder,
        identity,
        founded_alone_at: None,
        bound: None,
        log: storage.log,
        multi: multi.clone(),
    })
}

/// Gives a node whose tasks do not run yet its stores, tells it whether it has restarted or
/// diverged, and holds back a new address.
fn prepare(
    node: &Node,
    parts: &Components<'_>,
    identity: &Identity,
    last_address: Option<&str>,
    history: &History,
) {
    node.attach_history(history.clone());
    node.attach_multi_summary(parts.multi.summariser());
    node.attach_multi_eraser(multi_erasure::eraser(parts.multi.clone()));
    if last_address.is_some() && !identity.unconfirmed {
        node.note_own_restart();
    }
    let directory = parts.config.data_dir.as_deref();
    if let Some(index) = directory.and_then(|path| LowerBound::of(path, identity)?.diverged_at) {
        node.begin_divergence(index);
    }
    node.hold_address_change();
}

/// Writes a founder's first log entries. Returns true if the node must then start an election.
async fn write_founding_log(
    config: &Config,
    storage: &Storage,
    identity: &Identity,
) -> anyhow::Result<bool> {
    if identity.formation != Formation::Formed {
        return Ok(false);
    }
    let founders = founders(config, identity);
    // A sole voter elects itself at once. A second election would only cost a term and a sync.
    let has_other_voters = founders.len() > 1;
    let written = storage.write_founding_log(founders).await;
    Ok(written.context("cannot form the cluster")? && has_other_voters)
}

fn node_options(parts: &Components<'_>, identity: &Identity, memory: MemoryLimits) -> NodeOptions {
    let (config, metrics) = (parts.config, parts.metrics);
    NodeOptions {
        cluster: identity.cluster,
        env: config.shown_env.clone(),
        member: member_of(config, identity),
        raft: config.raft_options,
        ui_build: conclave_api::http::UI_BUILD,
        read_only: config.read_only,
        non_voter: config.non_voter,
        secret_ids: config
            .security
            .iter()
            .flat_map(|it| it.secret_ids.clone())
            .collect(),
        is_securing: config.is_securing(),
        is_demo: crate::config::demo::is_in_demo(),
        metrics: metrics.clone(),
        memory,
        max_streams: parts.max_streams,
        etcd: config.etcd.as_ref().map(|it| it.advertised.to_string()),
    }
}

/// Keeps contact with members that cannot dial this node.
fn start_callbacks(
    asking: Peers,
    node: &Node,
    consensus: Consensus,
    returning: mpsc::Receiver<NodeId>,
) -> Task {
    let leads = move || consensus.facts().role == Role::Leader;
    runtime::spawn(offer_callbacks(
        asking,
        Arc::new(node.clone()),
        leads,
        returning,
    ))
}

/// Starts sending multi-master changes to the other members.
fn start_sharing(
    multi: &Multi,
    local: &LocalNode,
    addresses: &Addresses,
    consensus: &Consensus,
) -> Task {
    let (local, addresses) = (local.clone(), addresses.clone());
    runtime::spawn(share(multi.clone(), local, addresses, consensus.clone()))
}

/// Tells `addresses` what the flags and the data directory say of the members. Returns this node's
/// voting mode.
fn recall_members(config: &Config, identity: &Identity, addresses: &Addresses) -> VotingMode {
    let (directory, modes) = (config.data_dir.as_deref(), addresses.voting_modes());
    let bound = directory.and_then(|path| LowerBound::of(path, identity));
    for id in bound.iter().flat_map(|it| &it.in_memory) {
        addresses.note_in_memory(*id);
    }
    for id in bound.into_iter().flat_map(|it| it.read_replicas) {
        modes.note(id, VotingMode::NonVoter);
    }
    let own = match directory.and_then(|path| HealingRecord::of(path, identity)) {
        Some(healing) if healing.was_voter => VotingMode::MayVote,
        _ => voting_mode(config),
    };
    modes.note(identity.id, own);
    own
}

fn local(config: &Config, identity: &Identity, voting: VotingMode, multi: &Multi) -> LocalNode {
    LocalNode {
        cluster: identity.cluster,
        id: identity.id,
        name: identity.name.clone(),
        raft: config.raft.to_string(),
        round_trip: config.raft_options.round_trip,
        voting,
        security: config.security.clone(),
        memory: MemoryLimits::new(config.memory_limit, multi.footprint()),
        process: Some(crate::network::OwnProcess::starting(
            config.data_dir.as_deref(),
        )),
    }
}

/// Samples the node's metrics every second. Missed samples are not filled in.
async fn sample(node: Node, metrics: Metrics) {
    loop {
        runtime::sleep(metrics.until_next_sample()).await;
        metrics.sample(&node.status());
    }
}

/// Returns the initial membership, which is identical on all founders.
fn founders(config: &Config, identity: &Identity) -> BTreeMap<NodeId, Member> {
    match &identity.founding {
        None => BTreeMap::from([(identity.id, member_of(config, identity))]),
        Some(founding) => founding
            .founders
            .iter()
            .map(|founder| (founder.id, founder.member.clone()))
            .collect(),
    }
}

/// Returns this node's membership entry.
pub(crate) fn member(config: &Config) -> Member {
    Member {
        name: config.name.clone(),
        http: config.http.to_string(),
        raft: config.raft.to_string(),
    }
}

/// Returns the voting mode that the flags ask for.
pub(crate) const fn voting_mode(config: &Config) -> VotingMode {
    if config.non_voter {
        VotingMode::NonVoter
    } else {
        VotingMode::MayVote
    }
}

pub(crate) fn member_of(config: &Config, identity: &Identity) -> Member {
    Member {
        name: identity.name.clone(),
        ..member(config)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use conclave_core::raft::{ClusterId, RaftOptions};
    use conclave_core::storage::DiskSpace;

    use super::*;

    #[tokio::test]
    async fn a_raft_that_has_panicked_is_noticed() {
        let (cluster, id) = (ClusterId([7; 16]), 1);
        let member = Member {
            name: "n".into(),
            http: "127.0.0.1:1".into(),
            raft: "127.0.0.1:2".into(),
        };
        let local = LocalNode {
            cluster,
            id,
            name: member.name.clone(),
            ..LocalNode::default()
        };
        let (addresses, options) = (Addresses::default(), RaftOptions::default());
        let (returned, _returning) = mpsc::channel(1);
        let network = PeerTransport::new(&local, &addresses, FullDisks::default(), returned);
        let Storage { log, snapshots } = Storage::in_memory();
        let machine = StateMachine::new(snapshots, Events::default());
        let setup = ConsensusSetup {
            cluster,
            id,
            options,
            began: clock::now(),
            syncs: log.monitor(),
            round_trips: addresses.round_trips().clone(),
            voting_modes: addresses.voting_modes().clone(),
            disk: DiskSpace::default(),
            full_disks: FullDisks::default(),
        };
        let started = Consensus::start(setup, log, machine, network).await;
        let (consensus, raft) = started.unwrap();
        let options = NodeOptions {
            max_streams: 2_048,
            cluster,
            env: String::new(),
            member,
            raft: options,
            ui_build: "",
            secret_ids: Vec::new(),
            is_securing: false,
            is_demo: false,
            read_only: false,
            non_voter: false,
            metrics: Metrics::default(),
            memory: MemoryLimits::default(),
            etcd: None,
        };
        let peers = Arc::new(Peers::new(local, addresses));
        let node = Node::new(options, consensus, peers, Contact::default());
        let _background_tasks = BackgroundTasks::start(&node, |_members| {});
        assert_eq!(node.fatal(), None);
        drop(raft.external_request(|_state| panic!("on purpose")).await);
        let noticed = async {
            while node.fatal().is_none() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        let noticed = tokio::time::timeout(Duration::from_secs(5), noticed).await;
        assert!(noticed.is_ok(), "the Raft panic was not reported");
    }
}
