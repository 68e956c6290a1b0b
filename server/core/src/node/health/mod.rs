//! What a node knows of its own and its members' health.

mod behind;
mod divergence;
mod etcd_addresses;
mod lag;
mod outages;
mod quorum;
mod replicas;
mod stalled_followers;
pub(super) mod status;
mod strangers;
pub(super) mod table;
mod timeline;
mod working_leader;

use std::sync::OnceLock;
use std::time::Instant;

use conclave_base::runtime::clock;
use parking_lot::Mutex;

use super::Node;
use super::consensus::{Consensus, Facts};
use crate::raft::RaftOptions;

/// What a node has observed of the cluster.
pub(super) struct HealthState {
    /// The term and time at which this node became leader; `None` while it is not the leader.
    elected: Mutex<Option<(u64, Instant)>>,
    state_age: behind::StateAge,
    /// The leader's view of its members.
    attention: Mutex<quorum::QuorumMonitor>,
    replicas: Mutex<replicas::ReplicaComparisons>,
    divergence: divergence::Divergence,
    recent_log: Mutex<lag::RecentLog>,
    timeline: Mutex<timeline::Timeline>,
    /// Reads the figures of the multi-master keys; set once, before requests are served.
    multi_summary: OnceLock<status::MultiSource>,
    /// Reads the state of the scheduled backups; set once, if the node makes any.
    backups: OnceLock<status::BackupStatusSource>,
    /// The address of the etcd API that each member last reported.
    etcd_addresses: Mutex<etcd_addresses::KnownEtcdAddresses>,
    strangers: Mutex<strangers::StrangerList>,
}

impl HealthState {
    pub(super) fn new(options: &RaftOptions, consensus: &Consensus) -> Self {
        Self {
            elected: Mutex::new(None),
            state_age: behind::StateAge::at_start(consensus),
            attention: Mutex::default(),
            replicas: Mutex::default(),
            divergence: divergence::Divergence::default(),
            recent_log: Mutex::new(lag::RecentLog::new(options.heartbeat_wait)),
            timeline: Mutex::new(timeline::Timeline::new(
                consensus.published().position().applied_term,
            )),
            multi_summary: OnceLock::new(),
            backups: OnceLock::new(),
            etcd_addresses: Mutex::default(),
            strangers: Mutex::default(),
        }
    }
}

impl Node {
    pub(super) fn note_election(&self, facts: &Facts) {
        let mut elected = self.0.health.elected.lock();
        match (self.is_leader(facts), *elected) {
            (true, Some((term, _))) if term == facts.term => {}
            (true, _) => *elected = Some((facts.term, clock::now())),
            (false, _) => *elected = None,
        }
    }
}
