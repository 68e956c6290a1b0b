//! Starts Raft, for the server and for the simulation. A restarted voter takes no part in an election
//! while a leader lease that it has granted may still run (invariant 14).

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use arc_swap::ArcSwap;
use conclave_base::runtime::{self, clock};
use openraft::RaftLogReader;
use openraft::storage::RaftLogStorage;

use super::links::{RaftNetwork, Transport};
use super::{Consensus, Facts, FullDisks, RoundTrips, VotingModes};
use crate::raft::timeouts::Timeouts;
use crate::raft::{
    ClusterId, Entry, NodeId, Payload, RaftOptions, TypeConfig, fatal_reason, openraft_config,
};
use crate::storage::{
    DiskSpace, ErasableFiles, ExtraLog, PublishedState, Raft, StateMachine, SyncMonitor,
};

/// What Raft needs besides its log, its state machine and its transport.
#[derive(Debug)]
pub struct ConsensusSetup {
    pub cluster: ClusterId,
    pub id: NodeId,
    pub options: RaftOptions,
    /// When recovery began. Every lease that the node granted before its restart is older.
    pub began: Instant,
    /// The monitor of the log's syncs.
    pub syncs: SyncMonitor,
    /// The members' `-round-trip` values, from which each voter's lease is computed.
    pub round_trips: RoundTrips,
    /// Which members may be promoted, this node included.
    pub voting_modes: VotingModes,
    /// This node's free disk space, which limits proposals.
    pub disk: DiskSpace,
    /// The other members that report a full disk.
    pub full_disks: FullDisks,
}

/// Why Raft did not start.
#[derive(Debug, thiserror::Error)]
pub enum RaftStartError {
    #[error("raft configuration: {0}")]
    Configuration(String),
    #[error("cannot recover the data directory")]
    Recovery(#[from] io::Error),
}

impl Consensus {
    /// Loads the snapshot, replays the log and runs Raft. The second result is for the code that
    /// answers other members.
    ///
    /// # Errors
    ///
    /// The timeouts contradict each other, or the snapshot or the log cannot be read.
    pub async fn start(
        setup: ConsensusSetup,
        mut log: impl RaftLogStorage<TypeConfig>,
        machine: StateMachine,
        transport: impl Transport,
    ) -> Result<(Self, Raft), RaftStartError> {
        let config = openraft_config(&setup.cluster.to_string(), &setup.options)
            .map_err(RaftStartError::Configuration)?;
        let published = machine.published();
        let extra_log = machine.extra_log(setup.options.extra_log_bytes);
        let files = machine.erasable_files();
        let reader = log.get_log_reader().await;
        let handle = Arc::new(OnceLock::new());
        let network = RaftNetwork::new(transport, handle.clone());
        let built = Raft::build(setup.id, config.into(), network, log, machine).await;
        let raft = built.map_err(|error| io::Error::other(fatal_reason(&error)))?;
        outlast_lease(&setup, reader, &published).await?;
        let consensus =
            handle.get_or_init(|| Self::new(raft.clone(), setup, published, extra_log, files));
        raft.run();
        Ok((consensus.clone(), raft))
    }

    fn new(
        raft: Raft,
        setup: ConsensusSetup,
        published: Arc<PublishedState>,
        extra_log: Option<ExtraLog>,
        erasable_files: ErasableFiles,
    ) -> Self {
        let this = Self {
            raft,
            id: setup.id,
            lease: setup.options.lease(),
            election_timeout: setup.options.election_min,
            quorum_round: Timeouts::quorum_round(&setup.options),
            election: Arc::default(),
            is_unfit: Arc::default(),
            has_diverged: Arc::default(),
            is_paused: Arc::default(),
            announced: Arc::default(),
            pauses: Arc::default(),
            queued_proposals: super::QueuedProposals::default(),
            abandoned: Arc::default(),
            syncs: setup.syncs,
            round_trips: setup.round_trips,
            voting_modes: setup.voting_modes,
            retention_limit: Arc::default(),
            erased_log: Arc::default(),
            erasable_files,
            extra_log: extra_log.map(Arc::new),
            member_logs: Arc::default(),
            facts: Arc::new(ArcSwap::from_pointee(Facts::unknown())),
            term_changed: Arc::default(),
            refreshing: Arc::default(),
            ended: Arc::default(),
            published,
            disk: setup.disk,
            full_disks: setup.full_disks,
            slow_appends: super::links::SlowAppends::default(),
        };
        this.refresh_facts();
        this
    }
}

/// Waits out any leader lease that this node may have granted before its restart.
async fn outlast_lease(
    setup: &ConsensusSetup,
    log: impl RaftLogReader<TypeConfig>,
    published: &PublishedState,
) -> io::Result<()> {
    let lease = setup.options.lease();
    let left = lease.saturating_sub(clock::since(setup.began));
    if !left.is_zero() && may_be_bound(log, published, setup.id).await? {
        tracing::info!("delaying Raft for {left:.0?}: a leader lease may still be running");
        runtime::sleep(left).await;
    }
    Ok(())
}

/// Returns whether this node may have granted a leader lease that openraft does not renew at a
/// start, because the unsynced record of the term's winner is lost. The only voter of a cluster
/// has granted no lease to another node.
async fn may_be_bound(
    mut log: impl RaftLogReader<TypeConfig>,
    published: &PublishedState,
    id: NodeId,
) -> io::Result<bool> {
    if log.read_vote().await?.is_none_or(|vote| vote.committed) {
        return Ok(false);
    }
    let applied = published.position().applied_index;
    let above = log.try_get_log_entries(applied + 1..).await?;
    let changes = |entry: &Entry| matches!(entry.payload, Payload::Membership(_));
    Ok(**published.voters() != [id] || above.iter().any(changes))
}
